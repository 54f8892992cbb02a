/// How a handler blocks its client, and how it runs again when a key has changed.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2PeerWire
import A2RESP

/// The state of a command that is rerun for a blocked client.
public struct Serving {
    public let waiter: Waiter
    /// The locked partitions. Keys in other partitions must not be accessed.
    let held: PartitionSet
    /// This run has claimed the waiter, so its reply goes to the client.
    public fileprivate(set) var hasClaimed = false

    public init(_ waiter: Waiter, held: PartitionSet) {
        self.waiter = waiter
        self.held = held
    }
}

extension Invocation {
    /// Blocks the client on the keys at these argument indexes. In a transaction it replies null instead, and in a
    /// rerun it does nothing. `command` is what to run when the keys change, if it differs from the original call.
    public mutating func block(
        on keys: Range<Int>, _ type: ValueType, timeoutMilliseconds: Int64, destination: Int? = nil,
        running command: Transaction? = nil
    ) {
        if serving != nil { return }
        if isInTransaction { return destination == nil ? reply.nullArray() : reply.null() }
        effect = .block(
            Waiter(
                session: session, arguments: arguments, protocolVersion: reply.protocolVersion,
                command: command ?? Transaction(keeping: self.command, arguments), keys: keys, type: type,
                timeoutMilliseconds: timeoutMilliseconds, destination: destination))
    }

    /// Whether the handler may access the key at an argument index. False only in a rerun for a blocked client that has
    /// not locked the key's partition.
    public func mayLook(at index: Int) -> Bool {
        serving?.pointee.held.contains(partitions.index(of: arguments[index])) ?? true
    }

    /// Must be called before a blocking command consumes anything. Returns false if the client is no longer waiting.
    public func claim() -> Bool {
        guard let serving else { return true }
        if !serving.pointee.hasClaimed { serving.pointee.hasClaimed = serving.pointee.waiter.claim() }
        return serving.pointee.hasClaimed
    }

    /// Schedules a recheck of a key that will become ready for a blocked client without another write.
    public func lookAgain(at key: KeyHandle) {
        if partitions.isSingle { return }
        node.listeners[key.partitionIndex].stalled.insert(
            WaitedKey(database: key.database, name: key.name.array))
    }

    /// Announces to peers that this node consumes a queue. Returns the turn schedule if a peer consumes it too.
    public func turns(of key: KeyHandle, group: ByteView = .empty) -> Turns? {
        // A strong keyspace's owner serves the consumers of all nodes.
        if partitions.isSingle { return nil }
        let waited = WaitedKey(database: key.database, name: key.name.array)
        let queue = Topic(.queue, [UInt8(key.database)] + waited.name + [0] + group.raw)
        node.listeners[key.partitionIndex].noteUse(of: queue, waited, nowMilliseconds, node.listeners.interest)
        guard !key.isStandalone, var turns = node.listeners.interest.turns(of: queue, own: node.id) else { return nil }
        turns.pooledReplicas = node.cluster.withLock { $0.pooledReplicas }
        if !group.isEmpty, node.cluster.source.isMigrating, node.cluster.source.phase(of: key.database) != nil {
            node.listeners.interest.leaveToOneNode(&turns, generation: node.cluster.source.generation, nowMilliseconds)
        }
        return turns
    }
}
