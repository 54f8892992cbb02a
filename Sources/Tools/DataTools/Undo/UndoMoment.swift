/// The point that `a2 undo` or `--until` names: a time, a flush in the log, or one write of one key.

import A2Base
import A2CRDT
import A2Consensus
import A2Execution
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Storage
import A2ToolSupport

struct UndoMoment {
    let end: PastEnd
    /// A description of the event at that point, such as "a flush"; nil unless it was found in the log.
    private(set) var event: String?
    /// The databases that the flush emptied; nil if the point is no flush. Keys missing from other databases were
    /// removed for other reasons.
    private(set) var databases: Set<Int>?
    /// By strong keyspace, the first excluded frame, which overrides the time.
    private(set) var strongFrames: [KeyspaceID: Stamp] = [:]

    /// For each archive, the partitions for which its log contains the frame that `end` names. Empty if `end` is only a
    /// time.
    private(set) var loggedFrames: [PartitionSet] = []

    /// `end`, restricted to the frames in one archive's log. A replay that waited for a missing frame would never stop.
    func end(inArchiveAt index: Int) -> PastEnd {
        PastEnd(
            unixMilliseconds: end.unixMilliseconds, frames: end.frames.filter { loggedFrames[index].contains($0.key) })
    }

    enum Request {
        case time(unixMilliseconds: Int64)
        /// The flush with this number, counted backwards: 1 is the latest.
        case flush(number: Int)
        case write(Stamp, partition: Int)

        init(_ text: String, _ keys: KeySelection) throws(UsageError) {
            let words = text.lowercased().split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            if words[0].hasPrefix("flush") {
                guard words[0] == "flush", let number = words.count == 1 ? 1 : Int(words[1]), number > 0 else {
                    throw UsageError(
                        "write flush for the last FLUSHALL or FLUSHDB, and flush:2 for the one before")
                }
                self = .flush(number: number)
            } else if let stamp = Stamp(text: text), !stamp.isZero {
                guard keys.partitions.count == 1 else {
                    throw UsageError("a stamp names a write of one key: give that key to --key, or a time instead")
                }
                self = .write(stamp, partition: keys.partitions.lowerBound)
            } else {
                self = .time(
                    unixMilliseconds: try TimeText.past(text, flag: nil, now: SystemClock.wallMilliseconds))
            }
        }
    }

    static func find(_ request: Request, in archives: [LogArchive], _ histories: [KeyspaceHistory], _ tool: Tool) throws
        -> UndoMoment
    {
        switch request {
        case .time(let time): UndoMoment(end: PastEnd(unixMilliseconds: time))
        case .flush(let number): try findFlush(number, in: archives, histories, tool)
        case .write(let stamp, let partition):
            try findWrite(stamp, in: histories) ?? findWrite(stamp, partition, in: archives)
        }
    }

    private static func findWrite(_ stamp: Stamp, in histories: [KeyspaceHistory]) throws -> UndoMoment? {
        for history in histories {
            var found: Int64?
            try history.forEachFrame { if $0.header.stamp == stamp { found = $0.unixMilliseconds } }
            guard let found else { continue }
            return UndoMoment(
                end: PastEnd(unixMilliseconds: found), event: "the write \(stamp)", strongFrames: [history.id: stamp])
        }
        return nil
    }

    private static func findWrite(_ stamp: Stamp, _ partition: Int, in archives: [LogArchive]) throws -> UndoMoment {
        let times: [Int64?] = try archives.map { archive in
            var found: Int64?
            for index in archive.segments.indices.reversed() where found == nil {
                try archive.forEachFrame(inSegmentAt: index, where: { $0 == partition }) { header, _, time in
                    if header.stamp == stamp { found = time }
                }
            }
            return found
        }
        guard let time = times.compactMap({ $0 }).min() else {
            throw ToolFailure.refused("the log holds no write \(stamp) of this key; \(archives[0].reachText)")
        }
        return UndoMoment(
            end: PastEnd(unixMilliseconds: time, frames: [partition: stamp]), event: "the write \(stamp)",
            loggedFrames: times.map { $0 == nil ? PartitionSet() : PartitionSet(partition) })
    }

    /// A flush this shortly before another is probably part of the same mistake.
    private static let nearMilliseconds: Int64 = 60_000

    /// The frames of at least the last `number` flushes, in log order.
    private static func flushParts(_ number: Int, in archive: LogArchive, strongParts: [Flush.StrongPart], tool: Tool)
        throws -> [Flush.Part]
    {
        var parts = [Flush.Part]()
        // By partition and deletion, the databases in which it has overruled keys.
        var overruled: [Int: [Stamp: Set<Int>]] = [:]
        let progress = Progress(tool, "looking for the flush")
        for index in archive.segments.indices.reversed() {
            var found: [Flush.Part] = []
            try archive.forEachFrame(inSegmentAt: index, where: { _ in true }) { header, records, time in
                var databases: Set<Int> = []
                let deletions = FrameDeletions(of: records)
                KeyTouch.forEach(in: records) {
                    if case .flush(let database) = $0, database < Limits.databasesMax { databases.insert(database) }
                    if case .removal(let place) = $0, let deletion = deletions.enforced {
                        overruled[header.partition, default: [:]][deletion, default: []].insert(place.database)
                    }
                }
                if !databases.isEmpty || deletions.hasFlush {
                    found.append(Flush.Part(header: header, unixMilliseconds: time, databases: databases))
                }
            }
            for (index, part) in found.enumerated() {
                found[index].databases.formUnion(overruled[part.header.partition]?[part.header.stamp] ?? [])
            }
            parts = found + parts
            let flushes = Flush.lastFirst(of: parts, strongParts, isSpread: archive.isSpread)
            var batches = archive.segments[index].batches(upTo: .max)
            guard let reached = batches.next()?.unixMilliseconds else { continue }
            if flushes.count >= number, reached < flushes[number - 1].unixMilliseconds - nearMilliseconds { break }
            progress.show(TimeText.utc(reached))
        }
        progress.end()
        return parts
    }

    private static func findFlush(
        _ number: Int, in archives: [LogArchive], _ histories: [KeyspaceHistory], _ tool: Tool
    ) throws -> UndoMoment {
        let flushes = try flushes(atLeast: number, in: archives, histories, tool)
        guard flushes.count >= number else {
            throw ToolFailure.refused(
                "the log holds \(flushes.isEmpty ? "no" : "only \(flushes.count)") FLUSHALL or FLUSHDB; \(archives[0].reachText). "
                    + "Try the node that received the command, or give a time")
        }
        let flush = flushes[number - 1]
        if let earlier = flushes.dropFirst(number).first?.end.unixMilliseconds,
            earlier >= flush.end.unixMilliseconds - nearMilliseconds
        {
            tool.warn(
                "another flush came shortly before, at \(TimeText.utc(earlier)): the time flush:\(number + 1) undoes that one"
            )
        }
        return flush
    }

    /// The moments just before the latest flushes, the latest first. Returns at least `number`, unless the log holds
    /// fewer.
    static func flushes(
        atLeast number: Int, in archives: [LogArchive], _ histories: [KeyspaceHistory], _ tool: Tool
    ) throws -> [UndoMoment] {
        let archive = archives[0]
        let strongParts = try Flush.strongParts(in: histories)
        let logged = try archives.map { try flushParts(number, in: $0, strongParts: strongParts, tool: tool) }
        var parts = logged[0]
        if logged.count > 1 {
            var seen: [Int: Set<Stamp>] = [:]
            parts = logged.joined().sorted { $0.unixMilliseconds < $1.unixMilliseconds }
                .filter { seen[$0.header.partition, default: []].insert($0.header.stamp).inserted }
        }
        return Flush.lastFirst(of: parts, strongParts, isSpread: archive.isSpread).map { flush in
            UndoMoment(
                end: PastEnd(unixMilliseconds: flush.unixMilliseconds, frames: flush.frames),
                // With spread data each home deletes its own keys, and only the audit log has the client's node.
                event: flush.last.map { archive.isSpread ? "a flush" : "a flush on \($0.header.origin.label)" }
                    ?? "a flush of strong keys",
                databases: flush.databases, strongFrames: flush.strongFrames,
                loggedFrames: logged.map { parts in
                    PartitionSet(
                        parts.filter { flush.frames[$0.header.partition] == $0.header.stamp }.map(\.header.partition))
                })
        }
    }
}

/// One FLUSHALL or FLUSHDB. It visits the partitions in order and writes a frame in each that has keys, or in all of
/// them if it may overrule the writes of peers.
private struct Flush {
    struct Part {
        let header: FrameHeader
        let unixMilliseconds: Int64
        /// The databases that have lost keys by it.
        var databases: Set<Int>
    }

    /// The flush of one strong keyspace, which precedes those of the partitions.
    struct StrongPart {
        let keyspace: KeyspaceID
        let database: Int
        let stamp: Stamp
        let unixMilliseconds: Int64
    }

    /// The flush's frame in the highest partition so far; nil if it has removed only strong keys.
    var last: Part?
    var strongFrames: [KeyspaceID: Stamp] = [:]
    var unixMilliseconds = Int64.max
    var frames: [Int: Stamp] = [:]
    var databases: Set<Int> = []

    /// The flushes in the logs of the strong keyspaces, in order of time.
    static func strongParts(in histories: [KeyspaceHistory]) throws -> [StrongPart] {
        var parts: [StrongPart] = []
        for history in histories {
            try history.forEachFrame { frame in
                KeyTouch.forEach(in: frame.records) { touch in
                    guard case .flush(history.definition.database) = touch,
                        !parts.contains(where: { $0.keyspace == history.id && $0.stamp == frame.header.stamp })
                    else { return }
                    parts.append(
                        StrongPart(
                            keyspace: history.id, database: history.definition.database, stamp: frame.header.stamp,
                            unixMilliseconds: frame.unixMilliseconds))
                }
            }
        }
        return parts.sorted { $0.unixMilliseconds < $1.unixMilliseconds }
    }

    /// Groups the parts into flushes, the latest first. The logs do not say which strong flushes belong to one command,
    /// so each joins the nearest flush in time. A flush that has removed nothing is left out.
    static func lastFirst(of parts: [Part], _ strongParts: [StrongPart], isSpread: Bool) -> [Flush] {
        var flushes = lastFirst(of: parts, isSpread: isSpread).filter { !$0.databases.isEmpty }
        for part in strongParts.reversed() {
            func distance(_ index: Int) -> Int64 { abs(flushes[index].unixMilliseconds - part.unixMilliseconds) }
            let nearest = flushes.indices.min { distance($0) < distance($1) }.flatMap {
                distance($0) < PastEnd.flushPauseMillisecondsMax && flushes[$0].strongFrames[part.keyspace] == nil
                    ? $0 : nil
            }
            let index = nearest ?? flushes.firstIndex { $0.unixMilliseconds < part.unixMilliseconds } ?? flushes.count
            if nearest == nil { flushes.insert(Flush(unixMilliseconds: part.unixMilliseconds), at: index) }
            flushes[index].strongFrames[part.keyspace] = part.stamp
            flushes[index].databases.insert(part.database)
        }
        return flushes
    }

    /// Groups `parts`, which are in log order, into flushes. In a spread cluster all homes flush their partitions at
    /// the same time, so the parts of one flush have several authors and any order.
    private static func lastFirst(of parts: [Part], isSpread: Bool) -> [Flush] {
        var flushes: [Flush] = []
        for part in parts {
            let latest = flushes.lastIndex { isSpread || $0.last?.header.origin == part.header.origin }
            let index =
                latest.flatMap { flushes[$0].goesOn(with: part, inAnyOrder: isSpread) ? $0 : nil } ?? flushes.count
            if index == flushes.count { flushes.append(Flush(last: part)) }
            flushes[index].add(part)
        }
        return flushes.reversed()
    }

    private func goesOn(with part: Part, inAnyOrder: Bool) -> Bool {
        guard let last, frames[part.header.partition] == nil,
            part.unixMilliseconds - last.unixMilliseconds < PastEnd.flushPauseMillisecondsMax
        else { return false }
        // A peer's frame may have been delayed until after those of later partitions.
        return inAnyOrder || part.header.partition > last.header.partition
            || part.unixMilliseconds <= last.unixMilliseconds
    }

    private mutating func add(_ part: Part) {
        if part.header.partition > (last?.header.partition ?? -1) { last = part }
        unixMilliseconds = min(unixMilliseconds, part.unixMilliseconds)
        frames[part.header.partition] = part.header.stamp
        databases.formUnion(part.databases)
    }
}

extension LogArchive {
    var isSpread: Bool {
        KeptReplication(identity.members)?.members.contains { $0.placement.copies != nil } == true
    }

    fileprivate func forEachFrame(
        inSegmentAt index: Int, where isWanted: (_ partition: Int) -> Bool,
        _ body: (FrameHeader, _ records: ByteView, _ unixMilliseconds: Int64) -> Void
    ) throws {
        try forEachBatch(inSegmentAt: index) { batch in
            try batch.forEachRecord { record in
                var frames = LoggedFrames(record)
                while let (header, records) = try frames.next(where: isWanted) {
                    body(header, records, PastEnd.unixMilliseconds(of: header.stamp, loggedAt: batch.unixMilliseconds))
                }
            }
        }
    }
}
