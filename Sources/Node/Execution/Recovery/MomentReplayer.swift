/// Point-in-time recovery: rebuilds partitions as of a given time, from an earlier snapshot and the log after it.
///
/// A write is included if the node had logged it by then, or if its stamp is earlier. The first test alone would miss
/// peers' writes still in flight. The second alone would miss writes whose stamps run ahead of the clock, as after a
/// restart. Either way the result is a gapless prefix of each origin's frames.

import A2Backlog
import A2Base
import A2CRDT
import A2Keyspace
import A2PeerWire

/// The target of a point-in-time recovery: the moment at which the replayed history ends.
public struct PastEnd: Sendable {
    /// Which writes are included because of an earlier stamp, although they were logged after the target time.
    public enum LateWrites: Sendable {
        /// Only this node's own writes. The logs of the other authors are replayed too, each by its own clock.
        case own
        /// All writes except those that arrived in a state together with later writes.
        case separable
        case all
    }

    public let lateWrites: LateWrites
    /// The first millisecond that is excluded.
    public let unixMilliseconds: Int64
    /// By partition, the stamp of the first excluded frame, which overrides the time. A FLUSHALL reaches each partition
    /// at a different time.
    public let frames: [Int: Stamp]

    /// An upper bound on a flush's delay from one partition to the next.
    public static let flushPauseMillisecondsMax: Int64 = 10_000

    public init(unixMilliseconds: Int64, frames: [Int: Stamp] = [:], lateWrites: LateWrites = .all) {
        self.lateWrites = lateWrites
        self.unixMilliseconds = unixMilliseconds
        self.frames = frames
    }

    /// The latest target time that excludes a frame.
    public static func unixMilliseconds(of stamp: Stamp, loggedAt logged: Int64) -> Int64 {
        min(stamp.unixMilliseconds, logged)
    }

    fileprivate func firstStampLeftOut(in partition: Int) -> Stamp {
        let sinceEpoch = UInt64(max(unixMilliseconds - Stamp.epochMilliseconds, 0))
        return frames[partition] ?? Stamp(rawValue: sinceEpoch << (Stamp.counterBits + Stamp.replicaBits))
    }
}

public struct MomentReplayer: ~Copyable {
    private enum Phase {
        /// The log has not reached the target, so every entry applies.
        case beforeTime, beforeFrame
        /// Only writes with earlier stamps apply.
        case after
        /// A state has since replaced the partition, so no later entry is relevant.
        case replaced
    }

    private struct Course {
        let end: Stamp
        var phase: Phase
        /// The writes that the node applied after the target, replayed or not.
        var arrived = VersionVector()
        var wasAlone = false
        var hasDoubt = false

        var isBefore: Bool { phase == .beforeTime || phase == .beforeFrame }
    }

    private var replayer: LogReplayer
    private let partitions: PartitionArray
    private let range: Range<Int>
    private let end: PastEnd
    private var courses: [Course]
    private var hasPassedTime = false
    /// The latest cut and fences that the log has recorded.
    private var cut = Stamp.zero
    private var fences = VersionVector()
    /// Replicas whose writes around the target arrived in a state, mixed with later ones. The result may lack some.
    public private(set) var doubted: Set<Replica> = []

    /// `replayer` owns the partitions of `range`, and has loaded a snapshot completed before the target.
    public init(
        _ replayer: consuming LogReplayer, _ partitions: PartitionArray, range: Range<Int>, end: PastEnd
    ) {
        self.replayer = replayer
        self.partitions = partitions
        self.range = range
        self.end = end
        courses = (0..<Slots.partitionCount).map {
            Course(end: end.firstStampLeftOut(in: $0), phase: end.frames[$0] == nil ? .beforeTime : .beforeFrame)
        }
    }

    /// Replays the next entry of the log. `leftOut` receives the excluded frames.
    public mutating func replay(
        _ record: LogEntryContent, loggedAt unixMilliseconds: Int64, leftOut: (FrameHeader, ByteView) -> Void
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
            if courses[partition].phase == .after, end.lateWrites != .own {
                try replayLate(state, of: partition, record)
            }
        case .keyStates(let partition, _):
            if courses[partition].isBefore { try replayer.replay(record) }
        case .event(.cuts(let cut, _, let fences)):
            self.cut = max(self.cut, cut)
            self.fences.formUnion(fences)
            // A later cut would settle history that included frames still need to merge with.
            if !hasPassedTime { try replayer.replay(record) }
        case .event(.holds(let holding, _)) where hasPassedTime:
            // The partitions stay as they were at the target. Later entries of a dropped one belong to a new copy.
            for partition in range where !holding[partition].isHeld { courses[partition].phase = .replaced }
        case .event: try replayer.replay(record)
        }
    }

    private mutating func pass(_ partition: Int) {
        courses[partition].phase = .after
        courses[partition].wasAlone = partitions[partition].pointee.isStandalone
    }

    // MARK: frames

    private mutating func replayFrames(_ record: LogEntryContent, _ leftOut: (FrameHeader, ByteView) -> Void)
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

    /// Whether a frame that was logged after the target is included nevertheless, because of its earlier stamp.
    private func isLate(_ header: FrameHeader, in record: LogEntryContent) throws(ReplayFailure) -> Bool {
        guard courses[header.partition].phase == .after, header.stamp < courses[header.partition].end,
            end.lateWrites != .own || replayer.hasWritten(as: header.origin),
            header.prev == partitions[header.partition].pointee.causal.latestStamp(of: header.origin)
        else { return false }
        // The frames of a transaction have different stamps, but are included all or none.
        var group = LoggedFrames(record)
        while let other = try group.next()?.header {
            if other.stamp >= courses[other.partition].end { return false }
        }
        return true
    }

    // MARK: states

    /// Handles a state logged after the target, which may contain earlier writes, later ones, or both.
    private mutating func replayLate(_ state: ByteView, of partition: Int, _ record: LogEntryContent)
        throws(ReplayFailure)
    {
        let course = courses[partition]
        let lastFrame = end.frames.values.max()
        // Flushes are counted by their frames. If a later one has arrived in a state, the target is the wrong flush.
        if end.frames.count > 1, let flushes = try? StateReader(state).head.flushes {
            doubted.formUnion(flushes.filter { $0 > course.end && !course.arrived.covers($0) }.map(\.replica))
        }
        // If the target is this node's own write, ignore the state: everything that the write removed precedes it in
        // the log.
        if let lastFrame, replayer.hasWritten(as: lastFrame.replica) { return }
        // Part of a peer's flush may have arrived as a state, and the log does not say what it removed.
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
        // A node that had no peers at the target had only its own writes.
        if course.wasAlone || end.lateWrites == .separable { return }
        doubted.formUnion(late.map(\.replica))
        try sifted.keyStates.withView { (states) throws(ReplayFailure) in
            try replayer.replay(.keyStates(partition: partition, states))
        }
    }
}

/// A state filtered to the wanted cells.
private struct SiftedState {
    /// The version vector that a join of the state reaches. `shown` also covers the later writes that its cells may
    /// include.
    let covered: VersionVector
    private(set) var shown: VersionVector
    /// The wanted cells, in the encoding that `KeyStates` reads.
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
    public var lastWrite: Stamp? {
        switch self {
        case .plain(let plain): plain.stamp
        case .general(_, let state): state.modified
        case .name: nil
        }
    }
}
