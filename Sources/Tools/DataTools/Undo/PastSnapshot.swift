/// A point-in-time snapshot reconstructed from the directories of one or more nodes.
///
/// Each partition is the join of the copies that the nodes had then, because any one may have lagged or been cut off.
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2RedisLink
import A2Storage
import A2ToolSupport

/// The keys that `--key` and `--db` name.
struct KeySelection {
    private(set) var pattern = Array("*".utf8)
    var databases = Set(0..<Limits.databasesMax)

    /// All keys.
    init() {}

    init(pattern: [UInt8]) { self.pattern = pattern }

    init(_ tool: Tool) throws {
        if let given = tool.value("key") { pattern = Array(given.utf8) }
        if let database = try tool.arguments.integer("db", in: 0...Limits.databasesMax - 1) { databases = [database] }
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
    let history: ClusterHistory
    let moment: UndoMoment
    let keys: KeySelection
    let strong: PastStrongKeys
    let lostShares: LostShares
    /// The doubted replicas of the partitions read so far: see `MomentReplayer.doubted`.
    private(set) var doubted: Set<Replica> = []
    /// Of the partitions read so far, those of which no node had a copy at the moment.
    private(set) var absent = PartitionSet()
    private let replays: [NodeReplay]

    /// Whether the moment is ambiguous, because a clock was set back. Call after reading all partitions.
    var isTimeRepeated: Bool { strong.isTimeRepeated || replays.contains(where: \.isTimeRepeated) }
    var archive: LogArchive { replays[0].source.archive }
    var name: String { "\(archive.path) before \(TimeText.utc(moment.end.unixMilliseconds))" }

    var description: SnapshotDescription {
        let header = SnapshotHeader(
            createdUnixMilliseconds: moment.end.unixMilliseconds, owner: archive.identity.owner,
            clusterName: archive.identity.clusterName, databaseCount: UInt32(Limits.storedDatabases), start: 0,
            formatLevel: archive.identity.formatLevel)
        return SnapshotDescription(header: header, footer: nil)
    }

    init(_ history: ClusterHistory, keyspaces: [KeyspaceHistory], moment: UndoMoment, keys: KeySelection, tool: Tool)
        throws
    {
        self.history = history
        self.moment = moment
        self.keys = keys
        // Small keys take several times the memory of their records, and a partition's state is copied.
        let fittingBytes = max(ProcessFacts.freeMemoryBytes / 8 / max(history.sources.count, 1), 1 << 20)
        let shareBytes = min(workLimit(512 << 20, small: 256 << 10) / min(history.sources.count, 4), fittingBytes)
        replays = try history.sources.enumerated().compactMap { index, source in
            try NodeReplay(source, end: moment.end(inArchiveAt: index), keys: keys, shareBytes: shareBytes, tool: tool)
        }
        guard !replays.isEmpty else {
            throw ToolFailure.refused(
                "the log begins later than \(TimeText.utc(moment.end.unixMilliseconds)): \(history.archives[0].reachText). Another node may reach further"
            )
        }
        lostShares = LostShares(in: history.archives.map(\.identity), before: moment.end.unixMilliseconds)
        strong = try PastStrongKeys(keyspaces, moment, keys) {
            let catalog = try PastSnapshot(
                history, keyspaces: [], moment: moment, keys: KeySelection(pattern: KeyspaceCatalog.key.array),
                tool: tool)
            return try KeyspaceCatalog(in: catalog.state(OpenKeyspace.catalogPartition))
        }
    }

    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        let state = try holds(partition) ? try node(holding: partition).state(partition) : StateExport.empty(partition)
        return try strong.keys.added(to: state, of: partition)
    }

    func holds(_ partition: Int) throws(ToolFailure) -> Bool { try !copies(of: partition).isEmpty }

    /// The indices in `replays` of the nodes whose copies of the partition reach the moment.
    func holders(of partition: Int) throws(ToolFailure) -> [Int] {
        var holders: [Int] = []
        for (index, replay) in replays.enumerated() where replay.source.cut?.endsEarly != true {
            if try replay.share(of: partition).node.partitions[partition].pointee.phase.hasData {
                holders.append(index)
            }
        }
        return holders
    }

    /// The partition's state on one of the nodes that `holders(of:)` returns. Call it before any other read of the
    /// partition, because such a read merges the nodes' copies.
    func state(_ partition: Int, ofHolder holder: Int) throws(ToolFailure) -> [UInt8] {
        try replays[holder].share(of: partition).node.state(partition)
    }

    func node(holding index: Int) throws(ToolFailure) -> ScratchNode {
        let nodes = try copies(of: index).map(\.node)
        func covers(_ node: ScratchNode, _ other: ScratchNode) -> Bool {
            node.partitions[index].pointee.versions.covers(other.partitions[index].pointee.versions)
        }
        guard let best = nodes.first(where: { node in nodes.allSatisfy { covers(node, $0) } }) ?? nodes.first else {
            return try replays[0].share(of: index).node
        }
        var context = ExecutionContext(random: SeededRandom(seed: 1))
        context.nowMilliseconds = moment.end.unixMilliseconds
        for other in nodes where !covers(best, other) {
            let outcome = other.state(index).withView { best.partitions[index].pointee.joinState($0, &context) }
            guard case .joined = outcome else { throw .corrupt("the copies of partition \(index) cannot be merged") }
        }
        best.partitions[index].pointee.removeOverruledValuesWithoutFrames(&context)
        return best
    }

    /// The selected keys, as they were at the moment. `body` must not keep their names.
    func forEachKey(in index: Int, _ body: (VisibleKey) throws(ToolFailure) -> Void) throws(ToolFailure) {
        let time = moment.end.unixMilliseconds
        if try holds(index) {
            let node = try node(holding: index)
            defer { extendLifetime(node) }
            let reader = PartitionReader(node.partitions[index], at: time)
            try reader.forEachKey(of: keys, lostShares: lostShares) { (key) throws(ToolFailure) in
                let place = CellPlace(database: key.database, key: key.name)
                if !strong.keys.hiding.contains(where: { $0.contains(place) }) { try body(key) }
            }
        }
        // Strong keys do not depend on the partitions that a node holds.
        try strong.keys.state(of: index)?.loaded(partition: index, at: time).forEachKey(of: keys, body)
    }

    func laterWrites(_ partition: Int) throws(ToolFailure) -> [LaterWrites] {
        try copies(of: partition).map { $0.later[partition] }
    }

    func forEachSection(_ body: SectionBody) throws(ToolFailure) -> SnapshotFooter {
        try forEachState(origin: try replays[0].share(of: 0).node.origin, body)
    }

    /// The nodes' copies of a partition, first those that reach the moment. Empty if none reaches it.
    private func copies(of partition: Int) throws(ToolFailure) -> [NodeReplay.Share] {
        var reaching: [NodeReplay.Share] = []
        var earlier: [NodeReplay.Share] = []
        for replay in replays {
            let share = try replay.share(of: partition)
            guard share.node.partitions[partition].pointee.phase.hasData else { continue }
            if replay.source.cut?.endsEarly == true { earlier.append(share) } else { reaching.append(share) }
        }
        guard let first = reaching.first else {
            absent.insert(partition)
            return []
        }
        doubted.formUnion(reaching.reduce(first.doubted) { $0.intersection($1.doubted) })
        return reaching.sorted { $0.doubted.count < $1.doubted.count } + earlier
    }
}

/// The keys of a partition that clients rewrote after they were lost. If such a key is missing now, it was deleted
/// again or expired. An undo treats that as a newer write, although the node has no trace of it.
struct LaterWrites {
    private struct Database {
        var flush: Stamp?
        /// By the hash of the name.
        var removals: [UInt64: Stamp] = [:]
        var renewals: [UInt64: Stamp] = [:]
    }

    private var databases = Array(repeating: Database(), count: Limits.storedDatabases)
    private let seed = HashSeed.secret(from: Entropy.seed)
    /// Whether a write has concerned one of the selected keys.
    private(set) var concernsSelection = false

    func renewal(of key: VisibleKey) -> Stamp? {
        databases[key.database].renewals.isEmpty ? nil : databases[key.database].renewals[keyHash(key.name, seed: seed)]
    }

    mutating func note(_ stamp: Stamp, _ records: ByteView, of keys: KeySelection) {
        let isOverruling = FrameDeletions(of: records).enforced != nil
        KeyTouch.forEach(in: records) { touch in
            switch touch {
            case .flush(let database):
                if keys.databases.contains(database) { concernsSelection = true }
                databases[database] = Database(flush: stamp)
            case .removal(let place) where keys.contains(place.key, database: place.database):
                concernsSelection = true
                // A write that the deletion has overruled was lost with it, and is no newer than it.
                if isOverruling { databases[place.database].renewals[keyHash(place.key, seed: seed)] = nil }
                if databases[place.database].flush != nil { return }
                databases[place.database].removals[keyHash(place.key, seed: seed)].lower(to: stamp)
            case .change(let place) where keys.contains(place.key, database: place.database):
                concernsSelection = true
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
