/// The partitions of one node at a moment. The tool may run next to a node whose data fills memory, so it replays only
/// some partitions at a time.
import A2Backlog
import A2Backup
import A2Base
import A2Execution
import A2Keyspace
import A2PeerWire
import A2Storage
import A2ToolSupport

final class NodeReplay {
    struct Share {
        let range: Range<Int>
        let node: ScratchNode
        let later: [LaterWrites]
        /// See `MomentReplayer.doubted`.
        let doubted: Set<Replica>
    }

    let source: ClusterHistory.Source
    private let end: PastEnd
    private let keys: KeySelection
    private let start: LogArchive.Start
    private let snapshot: SnapshotReader?
    private let tool: Tool
    private let partitionsPerShare: Int
    /// The log up to this position is replayed whatever its timestamps say.
    private let floorPosition: UInt64
    private var share: Share?
    /// Whether the shares so far lack a write that precedes a later occurrence of the time, after a clock was set back.
    private(set) var isTimeRepeated = false
    /// The log sorted by share in a temporary file. Nil if there is one share, or no room for the file; each share then
    /// reads the whole log.
    private lazy var spool = partitionsPerShare < keys.partitions.count ? try? makeSpool() : nil

    /// Nil if the log begins after `end`. `shareBytes` is the amount of snapshot and log replayed at a time.
    init?(_ source: ClusterHistory.Source, end: PastEnd, keys: KeySelection, shareBytes: Int, tool: Tool) throws {
        let archive = source.archive
        let cutPosition = try source.cut.flatMap(archive.position)
        let end =
            source.cut.map {
                PastEnd(unixMilliseconds: $0.unixMilliseconds, lateWrites: $0.takesLateWrites ? .separable : .own)
            }
            ?? end
        let earlier = archive.starts.prefix {
            $0.unixMilliseconds < end.unixMilliseconds || source.cut?.isAfterSnapshots == true
        }
        guard let found = try LogArchive.firstWhole(of: earlier.reversed(), in: keys.partitions, tool) else {
            return nil
        }
        self.source = source
        self.end = end
        self.keys = keys
        self.tool = tool
        start = found.start
        snapshot = found.snapshot
        // Log written during the snapshot's scan belongs to it, even if the clock was set back.
        floorPosition = max(start.walk.upperBound, cutPosition ?? 0)
        let logEnd =
            cutPosition ?? archive.starts.dropFirst(earlier.count).first?.walk.upperBound
            ?? archive.segments.last?.header.position ?? 0
        let bytes = start.uncompressedBytes + max(Int(logEnd) - Int(start.walk.lowerBound), 0)
        partitionsPerShare = (Slots.partitionCount - 1) / (bytes / shareBytes + 1) + 1
    }

    func share(of partition: Int) throws(ToolFailure) -> Share {
        if let share, share.range.contains(partition) { return share }
        share = nil
        do {
            let first = partition - partition % partitionsPerShare
            let next = try replay((first..<first + partitionsPerShare).clamped(to: keys.partitions))
            share = next
            return next
        } catch let failure as StorageError {
            throw .storage(failure)
        } catch { throw error as? ToolFailure ?? .corrupt("\(error)") }
    }

    private func readLog(
        _ progress: Progress, _ body: (_ kind: Int, ByteView, _ unixMilliseconds: Int64) throws -> Void
    ) throws {
        try source.archive.forEachBatch(from: start.walk.lowerBound) { batch in
            // Batches up to `floorPosition` are dated so that they are always replayed. In a backup, all later ones are
            // dated as after the time to restore, even if the clock was set back.
            let time =
                batch.end <= floorPosition ? .min : source.cut == nil ? batch.unixMilliseconds : end.unixMilliseconds
            for entry in batch.entries { try body(entry.kind, entry.content, time) }
            progress.show(TimeText.utc(batch.unixMilliseconds))
        }
    }

    private func makeSpool() throws -> LogSpool {
        let progress = Progress(tool, "sorting the log of \(source.archive.path)")
        defer { progress.end() }
        let spool = try LogSpool(partitionsPerShare: partitionsPerShare)
        try readLog(progress, spool.add)
        probe("a replay sorts its log into shares")
        return spool
    }

    private func replay(_ range: Range<Int>) throws -> Share {
        let archive = source.archive
        let progress = Progress(tool, "reading \(archive.path)")
        defer { progress.end() }
        let node = try ScratchNode(archive.identity, snapshot, quarantine: archive.quarantine)
        var replayer = MomentReplayer(
            try node.load(range, nowMilliseconds: end.unixMilliseconds, progress), node.partitions, range: range,
            end: end)
        var later = Array(repeating: LaterWrites(), count: Slots.partitionCount)
        var isCutByTime = false
        func take(_ kind: Int, _ content: ByteView, _ time: Int64) throws {
            try replayer.replay(LogEntryContent(checking: kind, content), loggedAt: time) {
                later[$0.partition].note($0.stamp, $1, of: keys)
                if end.frames[$0.partition] == nil, later[$0.partition].concernsSelection { isCutByTime = true }
            }
            if isCutByTime, time < end.unixMilliseconds - ClockLead.precisionMilliseconds { isTimeRepeated = true }
        }
        do {
            if let spool {
                try spool.forEachRecord(concerning: range.lowerBound, take)
            } else {
                try readLog(progress, take)
            }
        } catch let failure as ReplayFailure {
            throw ToolFailure.corrupt("the log of \(archive.path) contains \(failure)")
        }
        return Share(range: range, node: node, later: later, doubted: replayer.doubted)
    }
}
