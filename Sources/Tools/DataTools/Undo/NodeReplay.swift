/// The partitions of one node at a moment. The tool may run next to a node whose data fills memory, so it replays only
/// some partitions at a time.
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
    private var share: Share?

    /// Nil if the log begins later. `shareBytes` is the amount of snapshot and log replayed at a time.
    init?(_ source: ClusterHistory.Source, end: PastEnd, keys: KeySelection, shareBytes: Int, tool: Tool) throws {
        let archive = source.archive
        let earlier = archive.starts.prefix { $0.unixMilliseconds < end.unixMilliseconds }
        guard let found = try LogArchive.firstWhole(of: earlier.reversed(), in: keys.partitions, tool) else {
            return nil
        }
        self.source = source
        self.end = end
        self.keys = keys
        self.tool = tool
        start = found.start
        snapshot = found.snapshot
        let logEnd =
            archive.starts.dropFirst(earlier.count).first?.walk.upperBound ?? archive.segments.last?.header.position
            ?? 0
        let bytes = start.uncompressedBytes + max(Int(logEnd) - Int(start.walk.lowerBound), 0)
        partitionsPerShare = (Slots.partitionCount - 1) / (bytes / shareBytes + 1) + 1
    }

    func share(of partition: Int) throws(ToolFailure) -> Share {
        if let share, share.range.contains(partition) { return share }
        share = nil
        do {
            let next = try replay((partition..<partition + partitionsPerShare).clamped(to: keys.partitions))
            share = next
            return next
        } catch let failure as StorageError {
            throw .storage(failure)
        } catch { throw error as? ToolFailure ?? .corrupt("\(error)") }
    }

    private func replay(_ range: Range<Int>) throws -> Share {
        let archive = source.archive
        let progress = Progress(tool, "reading \(archive.path)")
        defer { progress.end() }
        let node = try ScratchNode(archive.identity, snapshot)
        var replayer = MomentReplayer(
            try node.load(range, nowMilliseconds: end.unixMilliseconds, progress), node.partitions, range: range,
            end: end)
        var later = Array(repeating: LaterWrites(), count: Slots.partitionCount)
        try archive.forEachBatch(from: start.walk.lowerBound) { batch in
            // Log written during the snapshot's scan belongs to it, even if the clock was set back.
            let time = batch.end <= start.walk.upperBound ? .min : batch.unixMilliseconds
            try batch.forEachRecord {
                try replayer.replay($0, loggedAt: time) { later[$0.partition].note($0.stamp, $1, of: keys) }
            }
            progress.show(TimeText.utc(batch.unixMilliseconds))
        }
        return Share(range: range, node: node, later: later, doubted: replayer.doubted)
    }
}
