/// Writes one shard's keys to this node.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2JSON
import A2Keyspace
import A2NodeState
import A2OS
import A2PeerWire
import A2RDB

final class ShardWriter {
    let client: DirectClient
    /// The databases that the source fills, by their numbers in this cluster.
    let databases: [Int]
    private let run: FollowRun
    private let node: Node
    private let positions: SourcePositions
    private let shard: SourceShard
    private let index: Int
    /// For each hash slot, whether the shard owns it; nil if the shard has all slots.
    private let ownsSlot: [Bool]?
    /// Called while the writer waits, so that the source does not drop the link.
    var keepAlive: () throws(FollowFailure) -> Void = {}
    private var bytesSinceCheck = 0

    /// These constants limit how long a frame of loaded keys keeps readers waiting.
    private static let frameKeysMax = 16
    private static let frameBytesMax = 4096

    init(run: FollowRun, shard: SourceShard, index: Int, positions: SourcePositions) {
        self.run = run
        node = run.host.node
        databases = run.order.databases.targets(below: node.clientDatabaseCount)
        self.shard = shard
        self.index = index
        self.positions = positions
        client = run.host.client(replaysPrimary: true)
        var owns = [Bool](repeating: false, count: Slots.count)
        for slot in shard.slots.joined() { owns[slot] = true }
        ownsSlot = shard.hasAllSlots ? nil : owns
    }

    var forAnotherThread: @Sendable () -> ShardWriter {
        { [run, shard, index, positions] in ShardWriter(run: run, shard: shard, index: index, positions: positions) }
    }

    var position: SourcePositions.Shard { positions[index] }
    var isPartOfCluster: Bool { ownsSlot != nil }
    /// Whether the cluster may have function libraries that are not this shard's: those of other shards, or of the
    /// applications in other databases.
    var sharesLibraries: Bool { isPartOfCluster || !run.order.databases.isWhole }

    func publish(_ change: (inout ShardProgress) -> Void) { run.publish { change(&$0.shards[index]) } }

    func owns(_ name: ByteView) -> Bool { ownsSlot?[Slots.slot(of: name)] ?? true }

    static func slotHasMoved(_ name: ByteView) -> String {
        "the slot of the key \(name.quoted) has moved between shards, whose commands may arrive in any order"
    }

    // MARK: Transactions

    /// Waits until this node has all partitions and may write, and no long script runs. Such a script holds its
    /// partitions, and waiting for one of them while holding the others would block those too.
    private func awaitTurn() throws(FollowFailure) {
        while true {
            guard run.isActive else { throw .cancelled }
            if !run.isOfMigration, let obstacle = node.obstacleToRedisReplication(as: .replica) {
                throw .stop(obstacle)
            }
            let now = SystemClock.wallMilliseconds
            if try run.host.holdsAllPartitions(), node.systemGate == nil, run.host.mayWrite(now),
                node.scripts.long.withLock({ $0 == nil })
            {
                return client.setClock(now)
            }
            try keepAlive()
            MigrationHost.sleep(milliseconds: 2)
        }
    }

    /// The failure if the partition is still moving to this node; otherwise nil. It is checked under the lock, because
    /// `awaitTurn` may have seen the partitions that this node held for an earlier `SourceOrder`.
    private static func move(of visit: PartitionVisit) -> FollowFailure? {
        visit.partition.pointee.phase.takesClients ? nil : .link("a partition is moving to this node")
    }

    /// Runs `body` in a transaction, and stores the shard's position, which `body` may change, together with its
    /// writes. Nothing is written if `body` throws.
    func transact(_ body: (inout SourcePositions.Shard) throws(FollowFailure) -> Void) throws(FollowFailure) {
        try awaitTurn()
        var position = position
        client.begin()
        do throws(FollowFailure) {
            guard run.isActive else { throw .cancelled }
            if node.cluster.holdings.isSpread {
                for partition in 0..<Slots.partitionCount {
                    if let move = Self.move(of: client.held(partition)) { throw move }
                }
            }
            try body(&position)
        } catch {
            client.rollBack()
            throw error
        }
        positions.store(position, at: index, as: node.replica, client)
        // Peers must not get these frames before they are on disk. After a crash the follower resumes at the position
        // on its disk, so commands that a peer already had would be applied twice.
        let backlog = node.backlog
        backlog.log?.withhold(upTo: backlog.end + 1)
        client.commit()
        backlog.log?.withhold(upTo: backlog.end)
        run.host.announceWrites()
    }

    func requireMemory() throws(FollowFailure) {
        client.makeRoom()
        guard node.memory.isOverLimit, !node.memory.canSpill else { return }
        throw .stop("the source's data does not fit into maxmemory: raise it, then repeat REPLICAOF or a2 migrate")
    }

    // MARK: Removing keys

    /// Deletes the keys in the shard's slots from these databases, for FLUSHDB and FLUSHALL. Call inside a transaction.
    func flush(_ databases: [Int]) {
        if databases.isEmpty { return }
        for partition in 0..<Slots.partitionCount { flush(databases, in: client.held(partition)) }
    }

    private func flush(_ databases: [Int], in visit: PartitionVisit) {
        let first = visit.partition.pointee.index * Slots.perPartition
        let owned = ownsSlot?[first..<first + Slots.perPartition].count { $0 } ?? Slots.perPartition
        if owned == Slots.perPartition { return visit.flush(databases) }
        for database in databases where owned > 0 {
            for name in ownedNames(in: database, visit) {
                name.withView { _ = visit.key($0, database: database).delete() }
            }
        }
    }

    private func ownedNames(in database: Int, _ visit: PartitionVisit, limit: Int = .max) -> [[UInt8]] {
        var names: [[UInt8]] = []
        var cursor: UInt64? = 0
        while let at = cursor, names.count < limit {
            cursor = visit.visitKeys(database, from: at) { if owns($0.name) { names.append($0.name.array) } }
        }
        return names
    }

    private func hasKeys(moreThan count: Int) -> Bool {
        var missing = count + 1
        for partition in 0..<Slots.partitionCount {
            let first = partition * Slots.perPartition
            if ownsSlot?[first..<first + Slots.perPartition].contains(true) == false { continue }
            for database in databases where missing > 0 {
                missing -= client.visit(partition) { ownedNames(in: database, $0, limit: missing).count }
            }
        }
        return missing <= 0
    }

    // MARK: Full transfers

    /// Removes the shard's keys in every region before a full transfer. It throws `stop` instead if the source seems to
    /// have lost its data: if the source has no keys or, in a migration, where clients refill it at once, far fewer
    /// than this node. `keyCount` is the source's number of keys; nil skips that check, as after a flush at the source.
    func beginTransfer(keyCount: Int?) throws(FollowFailure) {
        publish { $0.phase = .waiting }
        while !run.isOnlyWriter {
            guard run.isActive else { throw .cancelled }
            try keepAlive()
            MigrationHost.sleep(milliseconds: 2)
        }
        try awaitTurn()
        if node.cluster.holdings.isSpread, !run.order.isForced { try withdrawOrderIfKeysExist() }
        if let keyCount, keyCount == 0 || run.isOfMigration,
            !run.order.isForced || position.loadedUnder == run.order.id,
            hasKeys(moreThan: keyCount == 0 ? 0 : 2 * keyCount + 10)
        {
            throw .stop(
                "the source has \(keyCount == 0 ? "no" : "only \(keyCount)") keys, perhaps after a restart without its data. "
                    + "The keys here were kept. Run "
                    + (run.isOfMigration
                        ? "a2 migrate with --cancel --force and then REPLICAOF NO ONE to use them, or with --force to remove them"
                        : "REPLICAOF NO ONE to use them, or REPLICAOF with FORCE to remove them"))
        }
        try transact {
            $0.stream = nil
            $0.isLoading = true
        }
        publish {
            $0.phase = .loading
            $0.loadedKeys = 0
            $0.loadedBytes = 0
        }
        for partition in 0..<Slots.partitionCount {
            try awaitTurn()
            try write(in: partition) { visit in
                client.openDraft()
                flush(databases, in: visit)
            }
            run.host.announceWrites()
        }
    }

    /// Cancels the order if this cluster has keys that the source's would replace. The check of REPLICAOF itself
    /// covered only the partitions that this node had at that time. Once a position is stored, the keys are those of an
    /// earlier transfer, and do not count.
    private func withdrawOrderIfKeysExist() throws(FollowFailure) {
        client.begin()
        let keyCount = (0..<Slots.partitionCount).reduce(0) { sum, partition in
            databases.reduce(sum) { $0 + client.held(partition).keyCount(database: $1) }
        }
        guard run.isActive, keyCount > 0, !client.held(StoredSource.partition).storedSource.hasPosition else {
            return client.rollBack()
        }
        client.held(StoredSource.partition).storedSource.store(nil)
        client.commit()
        run.host.announceWrites()
        run.host.warn(
            "REPLICAOF \(run.order.address) is withdrawn: this cluster has \(keyCount) keys, which the source's keys "
                + "would replace. Add FORCE to allow that")
        throw .cancelled
    }

    func endTransfer(libraries: [[UInt8]], at stream: StreamPosition?) throws(FollowFailure) {
        try transact { (position) throws(FollowFailure) in
            try load(libraries)
            position = SourcePositions.Shard(loadedUnder: run.order.id, stream: stream)
        }
        publish {
            $0.phase = .following
            $0.offset = stream?.offset ?? $0.offset
            $0.fullTransfers += 1
        }
    }

    /// Loads the source's function libraries, after deleting all others unless `sharesLibraries`. Call inside a
    /// transaction.
    func load(_ libraries: [[UInt8]]) throws(FollowFailure) {
        if !sharesLibraries { _ = client.call(.init(words: "FUNCTION", "FLUSH")) }
        for text in libraries {
            guard let error = client.call(.init(words: "FUNCTION", "LOAD", "REPLACE") + [text]) else { continue }
            let firstLine = Array(text.prefix { $0 != 10 }).withView(\.quoted)
            throw .stop("a2 cannot load the function library \(firstLine): \(error). \(FollowFailure.remedy)")
        }
    }

    /// Runs `body` under the partition's lock. The order is checked under that lock, so that the follower cannot
    /// overwrite a client's write after the order has ended.
    private func write(in partition: Int, _ body: (PartitionVisit) -> Void) throws(FollowFailure) {
        let failure = client.visit(partition) { visit -> FollowFailure? in
            guard run.isActive else { return .cancelled }
            if let move = Self.move(of: visit) { return move }
            body(visit)
            return nil
        }
        if let failure { throw failure }
    }

    /// Throws if the key has a type or a database that a2 cannot store, or is not in the shard's slots.
    func check(_ item: RDBItem, _ reader: RDBReader, database: Int) throws(FollowFailure) {
        let name = reader.name
        var problem: String?
        if case .unsupported(let type) = item.checkingDocument(reader.value) {
            problem = "a2 cannot store the key \(name.quoted), a \(type)"
        }
        if case .collection(.quota, _) = item { problem = "the key \(name.quoted) is a quota" }
        if database >= node.configuration.selectableCount {
            problem = "the key \(name.quoted) is in database \(database), which a2 does not have"
        }
        if !owns(name) { problem = Self.slotHasMoved(name) }
        if let problem { throw .stop("\(problem). \(FollowFailure.remedy)") }
    }

    /// Replaces or deletes the key, in a frame of its own.
    func store(_ key: SourceKey) throws(FollowFailure) {
        bytesSinceCheck += 1024 + key.value.count
        if bytesSinceCheck > 256 << 10 { try pauseBetweenKeys() }
        try write(in: Slots.partition(of: key.name)) { Self.replace(key, $0) }
    }

    /// Replaces keys of one partition, several in each frame. `next` supplies the keys, and returns nil after the last.
    func store(in partition: Int, next: () -> SourceKey?) throws(FollowFailure) {
        try pauseBetweenKeys()
        var pending = next()
        while pending != nil {
            try write(in: partition) { visit in
                client.openDraft()
                var count = 0
                var bytes = 0
                while let key = pending, count < Self.frameKeysMax, bytes < Self.frameBytesMax {
                    Self.replace(key, visit)
                    pending = next()
                    count += 1
                    bytes += key.value.count
                }
            }
        }
        run.host.announceWrites()
    }

    private static func replace(_ source: SourceKey, _ visit: PartitionVisit) {
        // Clamp the deadline, because records reserve the extreme values for "ended" and "never".
        let deadline = source.deadline.map { min(max($0, Lifetime.longAgo + 1), .max - 1) }
        let key = visit.key(source.name, database: source.database)
        switch source.item {
        case .string: key.set(.bytes(source.value), deadline: deadline.map { .at(milliseconds: $0) } ?? .none)
        case .collection(let type, let count):
            _ = key.replace(with: type, source.value, partsPerElement: count, deadline: deadline)
        case .empty, .unsupported, nil: key.delete()
        }
    }

    /// Announces the writes so far, checks the memory, and waits until the node may write. Also call it before the
    /// first of a series of keys, and after the last.
    func pauseBetweenKeys() throws(FollowFailure) {
        bytesSinceCheck = 0
        run.host.announceWrites()
        try requireMemory()
        try keepAlive()
        try awaitTurn()
    }
}
