/// A point-in-time snapshot reconstructed from a data directory.
///
/// The tool runs next to the node, whose data may fill memory, so it replays only some partitions at a time.

import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2OS
import A2Options
import A2PeerWire
import A2Storage
import A2ToolSupport

/// The keys that `--key` and `--db` name.
struct KeySelection {
    let pattern: [UInt8]
    var databases: Set<Int>

    init(_ tool: Tool) throws {
        pattern = Array((tool.value("key") ?? "*").utf8)
        databases =
            try tool.arguments.integer("db", in: 0...Limits.databasesMax - 1).map { [$0] }
            ?? Set(0..<Limits.databasesMax)
    }

    /// A single partition if the pattern is a literal name.
    var partitions: Range<Int> {
        if pattern.contains(where: "*?[\\".utf8.contains) { return 0..<Slots.partitionCount }
        let partition = pattern.withView { Slots.partition(of: $0) }
        return partition..<partition + 1
    }

    func contains(_ name: ByteView, database: Int) -> Bool {
        databases.contains(database) && matches(name)
    }

    func matches(_ name: ByteView) -> Bool { pattern.withView { GlobPattern($0).matchesName(name) } }
}

final class PastSnapshot: SnapshotSource {
    let archive: LogArchive
    let moment: UndoMoment
    let keys: KeySelection
    let strong: PastStrongKeys
    /// The doubted replicas of the partitions read so far: see `MomentReplayer.doubted`.
    private(set) var doubted: Set<Replica> = []
    /// Likewise: those of which the node had no copy at the moment.
    private(set) var absent = PartitionSet()
    private let start: LogArchive.Start
    private let snapshot: SnapshotReader?
    private let tool: Tool
    private let partitionsPerShare: Int
    private var share: Share?

    private struct Share {
        let range: Range<Int>
        let node: ScratchNode
        let later: [LaterWrites]
    }

    var name: String { "\(archive.path) before \(TimeText.utc(moment.end.unixMilliseconds))" }

    var description: SnapshotDescription {
        let header = SnapshotHeader(
            createdUnixMilliseconds: moment.end.unixMilliseconds, owner: archive.identity.owner,
            clusterName: archive.identity.clusterName, databaseCount: UInt32(Limits.storedDatabases), start: 0,
            formatLevel: archive.identity.formatLevel)
        return SnapshotDescription(header: header, footer: nil)
    }

    /// The amount of snapshot and log replayed at a time.
    private static let shareBytes = 512 << 20

    init(
        archive: LogArchive, histories: [KeyspaceHistory], moment: UndoMoment, keys: KeySelection, tool: Tool
    )
        throws
    {
        self.archive = archive
        self.moment = moment
        self.keys = keys
        self.tool = tool
        let earlier = archive.starts.prefix { $0.unixMilliseconds < moment.end.unixMilliseconds }
        guard let found = try LogArchive.firstWhole(of: earlier.reversed(), in: keys.partitions, tool) else {
            throw ToolFailure.refused(
                "the log begins later than \(TimeText.utc(moment.end.unixMilliseconds)): \(archive.reachText). Another node may reach further"
            )
        }
        (start, snapshot) = found
        strong = try PastStrongKeys(histories, moment, keys)
        let end =
            archive.starts.dropFirst(earlier.count).first?.walk.upperBound ?? archive.segments.last?.header.position
            ?? 0
        let bytes = start.uncompressedBytes + max(Int(end) - Int(start.walk.lowerBound), 0)
        partitionsPerShare = (Slots.partitionCount - 1) / (bytes / Self.shareBytes + 1) + 1
    }

    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        let state = try holds(partition) ? try share(of: partition).node.state(partition) : StateExport.empty(partition)
        return strong.keys.added(to: state, of: partition)
    }

    func holds(_ partition: Int) throws(ToolFailure) -> Bool {
        try share(of: partition).node.partitions[partition].pointee.phase.hasData
    }

    func node(holding partition: Int) throws(ToolFailure) -> ScratchNode { try share(of: partition).node }

    func laterWrites(_ partition: Int) throws(ToolFailure) -> LaterWrites { try share(of: partition).later[partition] }

    func forEachSection(_ body: SectionBody) throws(ToolFailure) -> SnapshotFooter {
        try forEachState(origin: try share(of: 0).node.origin, body)
    }

    private func share(of partition: Int) throws(ToolFailure) -> Share {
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
        let progress = Progress(tool, "reading \(archive.path)")
        defer { progress.end() }
        let node = try ScratchNode(archive.identity, snapshot)
        var replayer = MomentReplayer(
            try node.load(range, nowMilliseconds: moment.end.unixMilliseconds, progress), node.partitions, range: range,
            end: moment.end)
        var later = Array(repeating: LaterWrites(), count: Slots.partitionCount)
        try archive.forEachBatch(from: start.walk.lowerBound) { batch in
            // Log written during the snapshot's scan belongs to it, even if the clock was set back.
            let time = batch.end <= start.walk.upperBound ? .min : batch.unixMilliseconds
            try batch.forEachRecord {
                try replayer.replay($0, loggedAt: time) { later[$0.partition].note($0.stamp, $1, of: keys) }
            }
            progress.show(TimeText.utc(batch.unixMilliseconds))
        }
        doubted.formUnion(replayer.doubted)
        for partition in range where !node.partitions[partition].pointee.phase.hasData { absent.insert(partition) }
        return Share(range: range, node: node, later: later)
    }
}

/// The keys of a partition that clients rewrote after they were lost. If such a key is missing now, it was deleted or
/// expired. That counts as a newer write, although the node has no trace of it.
struct LaterWrites {
    private struct Database {
        var flush: Stamp?
        /// By the hash of the name.
        var removals: [UInt64: Stamp] = [:]
        var renewals: [UInt64: Stamp] = [:]
    }

    private var databases = Array(repeating: Database(), count: Limits.storedDatabases)
    private let seed = Entropy.seed

    func renewal(of key: VisibleKey) -> Stamp? {
        databases[key.database].renewals.isEmpty ? nil : databases[key.database].renewals[keyHash(key.name, seed: seed)]
    }

    mutating func note(_ stamp: Stamp, _ records: ByteView, of keys: KeySelection) {
        KeyTouch.forEach(in: records) { touch in
            switch touch {
            case .flush(let database): databases[database] = Database(flush: stamp)
            case .removal(let place) where keys.contains(place.key, database: place.database):
                if databases[place.database].flush != nil { return }
                databases[place.database].removals[keyHash(place.key, seed: seed)].lower(to: stamp)
            case .change(let place) where keys.contains(place.key, database: place.database):
                let hash = keyHash(place.key, seed: seed)
                guard let lost = databases[place.database].flush ?? databases[place.database].removals[hash] else {
                    return
                }
                if lost == stamp {
                    // The frame has replaced a collection.
                    databases[place.database].removals[hash] = nil
                } else {
                    databases[place.database].renewals[hash].lower(to: stamp)
                }
            case .removal, .change, .loss: break
            }
        }
    }
}

extension Stamp? {
    fileprivate mutating func lower(to stamp: Stamp) { self = Swift.min(self ?? stamp, stamp) }
}
