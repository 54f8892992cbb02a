/// Making partitions what they were at a moment, out of an earlier snapshot and all of the log behind it.
///
/// A write belongs to the past if the node had logged it by then, or if its stamp is earlier. The first alone would miss
/// what peers had written and not yet delivered. The second alone would miss writes whose stamps lead the clock, as they
/// do after a restart. Either way the past has an unbroken front of each origin's frames.

import Base
import CRDT
import Engine
import Replication

/// Where the past ends.
public struct PastEnd: Sendable {
    /// The first millisecond that is left out.
    public let unixMilliseconds: Int64
    /// By partition, the frame that the past ends before, in place of the time. A FLUSHALL reaches each at another time.
    public let frames: [Int: Stamp]

    /// No flush takes longer from one partition to the next.
    public static let flushPauseMillisecondsMax: Int64 = 10_000

    public init(unixMilliseconds: Int64, frames: [Int: Stamp] = [:]) {
        self.unixMilliseconds = unixMilliseconds
        self.frames = frames
    }

    /// The latest time that leaves a frame out.
    public static func unixMilliseconds(of stamp: Stamp, loggedAt logged: Int64) -> Int64 {
        min(stamp.unixMilliseconds, logged)
    }

    fileprivate func firstStampLeftOut(in partition: Int) -> Stamp {
        let sinceEpoch = UInt64(max(unixMilliseconds - Stamp.epochMilliseconds, 0))
        return frames[partition] ?? Stamp(rawValue: sinceEpoch << (Stamp.counterBits + Stamp.replicaBits))
    }
}

public struct MomentReplayer<Locking: PartitionLocking>: ~Copyable {
    private enum Phase {
        /// The log has not come to the moment: every entry counts.
        case beforeTime, beforeFrame
        /// Only what was written earlier counts.
        case after
        /// A state has replaced the partition since: no later entry speaks of the moment.
        case replaced
    }

    private struct Course {
        let end: Stamp
        var phase: Phase
        /// What the node has applied after the moment, replayed or not.
        var arrived = VersionVector()
        var wasAlone = false
        var hasDoubt = false

        var isBefore: Bool { phase == .beforeTime || phase == .beforeFrame }
    }

    private var replayer: LogReplayer<Locking>
    private let partitions: PartitionArray
    private let range: Range<Int>
    private let end: PastEnd
    private var courses: [Course]
    private var hasPassedTime = false
    /// As the log has last told them.
    private var cut = Stamp.zero
    private var fences = VersionVector()
    /// Replicas whose writes around the moment came in a state, mixed with later ones. The past may lack some of them.
    public private(set) var doubted: Set<Replica> = []

    /// `replayer` owns the partitions of `range`, and has loaded a snapshot that was complete before the end.
    public init(
        _ replayer: consuming LogReplayer<Locking>, _ partitions: PartitionArray, range: Range<Int>, end: PastEnd
    ) {
        self.replayer = replayer
        self.partitions = partitions
        self.range = range
        self.end = end
        courses = (0..<Slots.partitionCount).map {
            Course(end: end.firstStampLeftOut(in: $0), phase: end.frames[$0] == nil ? .beforeTime : .beforeFrame)
        }
    }

    /// The next entry of the log. `leftOut` gets the frames that do not belong to the past.
    public mutating func replay(
        _ record: LogRecord, loggedAt unixMilliseconds: Int64, leftOut: (FrameHeader, ByteView) -> Void
    ) throws(ReplayFailure) {
        if !hasPassedTime, unixMilliseconds >= end.unixMilliseconds {
            hasPassedTime = true
            for partition in range where courses[partition].phase == .beforeTime { pass(partition) }
        }
        switch record {
        case .frames: try replayFrames(record, leftOut)
        case .state(let partition, let flags, let state):
            guard range.contains(partition) else { return }
            if courses[partition].isBefore { return try replayer.replay(record) }
            if flags.contains(.replaces) { courses[partition].phase = .replaced }
            if courses[partition].phase == .after { try replayLate(state, of: partition, record) }
        case .keyStates(let partition, _):
            if courses[partition].isBefore { try replayer.replay(record) }
        case .event(.cuts(let cut, _, let fences)):
            self.cut = max(self.cut, cut)
            self.fences.formUnion(fences)
            // A later cut would settle what frames of the past have yet to meet.
            if !hasPassedTime { try replayer.replay(record) }
        case .event: try replayer.replay(record)
        }
    }

    private mutating func pass(_ partition: Int) {
        courses[partition].phase = .after
        courses[partition].wasAlone = partitions[partition].pointee.isStandalone
    }

    // MARK: frames

    private mutating func replayFrames(_ record: LogRecord, _ leftOut: (FrameHeader, ByteView) -> Void)
        throws(ReplayFailure)
    {
        var frames = LoggedFrames(record)
        while let (header, records) = try frames.next(where: { range.contains($0) }) {
            let partition = header.partition
            if courses[partition].phase == .beforeFrame, header.stamp == courses[partition].end { pass(partition) }
            if courses[partition].isBefore {
                try replayer.replay(header, records)
                continue
            }
            courses[partition].arrived.advance(to: header.stamp)
            if try isLate(header, in: record) { try replayer.replay(header, records) } else { leftOut(header, records) }
        }
    }

    /// Whether a frame that was logged after the moment belongs before it.
    private func isLate(_ header: FrameHeader, in record: LogRecord) throws(ReplayFailure) -> Bool {
        guard courses[header.partition].phase == .after, header.stamp < courses[header.partition].end,
            header.prev == partitions[header.partition].pointee.causal.latestStamp(of: header.origin)
        else { return false }
        // The frames of a transaction have stamps of their own, and belong to the past all or none.
        var group = LoggedFrames(record)
        while let other = try group.next()?.header {
            if other.stamp >= courses[other.partition].end { return false }
        }
        return true
    }

    // MARK: states

    /// A repair after the moment: it may bring earlier writes, later ones, or both.
    private mutating func replayLate(_ state: ByteView, of partition: Int, _ record: LogRecord) throws(ReplayFailure) {
        let course = courses[partition]
        let lastFrame = end.frames.values.max()
        // All that the node's own write has removed stands before it in the log.
        if lastFrame?.replica.node == replayer.replica.node { return }
        // Part of a peer's flush may have come as a state, and the log does not say what it has removed.
        let unseenFlush = end.frames[partition] == nil ? lastFrame : nil
        guard cut < course.end || unseenFlush != nil else { return }
        let past = partitions[partition].pointee.versions
        let sifted: SiftedState
        do throws(StateFailure) {
            sifted = try SiftedState(state) { $0 < course.end && !past.covers($0) }
        } catch { throw .malformed("a state") }
        let known = VersionVector(past.stamps + course.arrived.stamps + fences.stamps)
        if let flush = unseenFlush, known[flush.replica] < sifted.shown[flush.replica],
            known[flush.replica].unixMilliseconds < flush.unixMilliseconds + PastEnd.flushPauseMillisecondsMax
        {
            doubted.insert(flush.replica)
        }
        let late = sifted.shown.stamps.filter { max(known[$0.replica], cut) < min($0, course.end) }
        courses[partition].arrived.formUnion(sifted.covered)
        if late.isEmpty { return }
        if !course.hasDoubt, sifted.shown.stamps.allSatisfy({ $0 < course.end || past.covers($0) }) {
            return try replayer.replay(record)
        }
        courses[partition].hasDoubt = true
        // The past of a node that had no peers is its own.
        if course.wasAlone { return }
        doubted.formUnion(late.map(\.replica))
        try sifted.keyStates.withView { (states) throws(ReplayFailure) in
            try replayer.replay(.keyStates(partition: partition, states))
        }
    }
}

/// A state, of which only some cells are wanted.
private struct SiftedState {
    /// The versions that a join reaches, and the later ones that the cells may show.
    let covered: VersionVector
    private(set) var shown: VersionVector
    /// The wanted cells, as `Partition.adopt(keyStates:)` takes them.
    let keyStates: [UInt8]

    init(_ state: ByteView, wants: (_ lastWrite: Stamp) -> Bool) throws(StateFailure) {
        var reader = try StateReader(state)
        covered = reader.head.context.versions
        shown = covered
        var cells = ByteBuffer()
        cells.append(StateExport.version)
        cells.append(littleEndian: Stamp.zero.rawValue)
        while let item = try reader.next() {
            if case .slice(let context) = item { shown.formUnion(context.versions) }
            guard case .entry(let entry) = item, let stamp = entry.lastWrite else { continue }
            shown.advance(to: stamp)
            if wants(stamp) { entry.encode(to: &cells) }
        }
        keyStates = cells.array
    }
}

extension StateEntry {
    fileprivate var lastWrite: Stamp? {
        switch self {
        case .plain(let plain): plain.stamp
        case .general(_, let state): state.modified
        case .name: nil
        }
    }
}
