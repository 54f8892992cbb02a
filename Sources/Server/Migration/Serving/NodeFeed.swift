/// Reads all keys that a node's clients see, CRDT and strong alike, and then their changes, for a Redis server.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS

final class NodeFeed {
    typealias Pause = () throws(ReplicaFailure) -> Void

    let strong: StrongKeyReader
    private let node: Node
    private let client: DirectClient
    private let crdt: KeyFeed

    /// `changes` must already be subscribed to the node's writes.
    init(_ host: MigrationHost, changes: ChangeFeed, databases: DatabaseMap = .whole, tracksChanges: Bool)
        throws(ReplicaFailure)
    {
        node = host.node
        client = host.client(replaysPrimary: false)
        crdt = KeyFeed(
            changes, partitions: 0..<Slots.partitionCount, databases: databases.targets(below: node.clientDatabaseCount)
        )
        strong = try StrongKeyReader(host, tracksChanges: tracksChanges, databases: databases)
    }

    /// Passes each key to `show` once. `pause` is called after each key or batch, while no partition is locked.
    func forEachKey(_ show: (FedKey) -> Void, pause: Pause) throws(ReplicaFailure) {
        while !crdt.isWalked {
            crdt.walk(client.visitNow) { if !isHidden($0.key) { show($0) } }
            try pause()
        }
        try strong.forEachKey(show, afterBatch: pause)
        try strong.check()
    }

    /// Shows the changed CRDT keys, system keys included, and one batch of each keyspace that has changes.
    func forEachChanged(_ show: (FedKey) -> Void, pause: Pause) throws(ReplicaFailure) {
        crdt.beginChanges(nowMilliseconds: SystemClock.wallMilliseconds)
        while crdt.readChange(client.visitNow, show: { showChanged($0, show) }) { try pause() }
        try strong.forEachChanged(show)
    }

    /// Marks the key as changed, so that `forEachChanged` shows it again as a whole.
    func repeatLater(_ key: WaitedKey) { if !strong.repeatLater(key) { crdt.changes.note(key) } }

    private func showChanged(_ fed: FedKey, _ show: (FedKey) -> Void) {
        guard fed.key.database == QuotaLedger.database else {
            if !isHidden(fed.key) { show(fed) }
            return
        }
        // Spending tokens changes only the ledger, which the quotas of this name in all databases share. So show each
        // of these quotas.
        for database in 0..<node.clientDatabaseCount {
            let key = WaitedKey(database: database, name: fed.key.name)
            let quota = fed.handle.inDatabase(database)
            if quota.type == .quota, crdt.changes.isWanted(key) { show(FedKey(key, quota, in: fed.visit)) }
        }
    }

    /// Whether the key is a CRDT copy of a strong key. Such copies exist for a while during and after a conversion.
    private func isHidden(_ key: WaitedKey) -> Bool {
        node.cluster.keyspaces.generation != 0
            && key.name.withView { node.cluster.keyspaces.map.keyspace(of: $0, database: key.database) } != nil
    }
}
