/// How a handler blocks its client, and how it runs again when a key has changed.
import Base
import CRDT
import Engine
import NodeState
import RESP
import Replication

/// A command runs again for its blocked client.
public struct Serving {
    public let waiter: Waiter
    /// The keys in other partitions are not to be looked at.
    let held: PartitionSet
    /// This run has claimed the waiter: its reply is the client's.
    public fileprivate(set) var hasClaimed = false

    public init(_ waiter: Waiter, held: PartitionSet) {
        self.waiter = waiter
        self.held = held
    }
}

extension Invocation {
    /// The command has found nothing. `command` is what runs when the keys change, where that is not the call as it came.
    mutating func block(
        on keys: Range<Int>, _ type: ValueType, timeoutMilliseconds: Int64, destination: Int? = nil,
        running command: Transaction? = nil
    ) {
        if serving != nil { return }
        if isInTransaction { return destination == nil ? reply.nullArray() : reply.null() }
        effect = .block(
            Waiter(
                session, arguments, protocolVersion: reply.protocolVersion,
                command ?? Transaction(keeping: self.command, arguments), keys: keys, type,
                timeoutMilliseconds: timeoutMilliseconds, destination: destination))
    }

    /// Whether the partition of the key at an argument index is held.
    func mayLook(at index: Int) -> Bool {
        serving?.pointee.held.contains(Slots.partition(of: arguments[index])) ?? true
    }

    /// To be called before a blocking command takes anything. False where its client no longer waits.
    public func claim() -> Bool {
        guard let serving else { return true }
        if !serving.pointee.hasClaimed { serving.pointee.hasClaimed = serving.pointee.waiter.claim() }
        return serving.pointee.hasClaimed
    }

    /// The key holds something that time alone will free for a blocked client.
    func lookAgain(at key: KeyHandle) {
        node.listeners[key.partitionIndex].stalled.insert(
            WaitedKey(database: key.database, name: key.name.array))
    }

    /// Tells peers that this node hands a queue out. Returns the turns where any of them does too.
    func turns(of key: KeyHandle, group: ByteView = .empty) -> Turns? {
        let waited = WaitedKey(database: key.database, name: key.name.array)
        let queue = Topic(.queue, [UInt8(key.database)] + waited.name + [0] + group.raw)
        node.listeners[key.partitionIndex].noteUse(of: queue, waited, nowMilliseconds, node.listeners.interest)
        return key.isStandalone ? nil : node.listeners.interest.turns(of: queue, own: node.replica.node)
    }
}
