/// A blocked client, with all that another thread needs to run its command: the session and the reply belong to its loop.
import Base
import CRDT
import Engine
import RESP
import Replication
import Synchronization

public struct WaitedKey: Hashable, Sendable {
    public let database: Int
    public let name: [UInt8]

    public init(database: Int, name: [UInt8]) {
        self.database = database
        self.name = name
    }

    public var partition: Int { name.withView { Slots.partition(of: $0) } }
}

public final class Waiter: @unchecked Sendable {
    public let client: ClientAddress
    public let database: Int
    public let protocolVersion: UInt8
    public let command: Transaction
    /// Each once.
    public let keys: [WaitedKey]
    public let type: ValueType
    /// 0: never.
    public let timeoutMilliseconds: Int64
    /// Where BLMOVE pushes to.
    public let destination: WaitedKey?
    /// The command that puts back what was popped for it. The thread that has claimed the waiter writes it.
    public var restitution: [[UInt8]] = []
    private let claimed = Atomic<Bool>(false)

    fileprivate init(
        _ call: borrowing Invocation, _ command: Transaction, keys: Range<Int>, _ type: ValueType,
        timeoutMilliseconds: Int64, destination: Int?
    ) {
        let (database, arguments) = (call.session.database, call.arguments)
        var seen: Set<WaitedKey> = []
        self.keys = keys.map { WaitedKey(database: database, name: arguments[$0].array) }
            .filter { keys.count == 1 || seen.insert($0).inserted }
        self.destination = destination.map { WaitedKey(database: database, name: arguments[$0].array) }
        self.database = database
        self.command = command
        self.type = type
        self.timeoutMilliseconds = timeoutMilliseconds
        client = call.session.place
        protocolVersion = call.reply.protocolVersion
    }

    /// Serving, the timeout, CLIENT UNBLOCK and the end of the connection compete for a waiter. True for the first.
    public func claim() -> Bool { !claimed.exchange(true, ordering: .acquiringAndReleasing) }

    public var isClaimed: Bool { claimed.load(ordering: .acquiring) }
}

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
                self, command ?? Transaction(keeping: self.command, arguments), keys: keys, type,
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
        node.listeners[key.partition.pointee.index].stalled.insert(
            WaitedKey(database: key.database, name: key.name.array))
    }

    /// Tells peers that this node hands a queue out. Returns the turns where any of them does too.
    func turns(of key: KeyHandle, group: ByteView = .empty) -> Turns? {
        let waited = WaitedKey(database: key.database, name: key.name.array)
        let queue = Topic(.queue, [UInt8(key.database)] + waited.name + [0] + group.raw)
        node.listeners[key.partition.pointee.index].noteUse(of: queue, waited, nowMilliseconds, node.interest)
        return key.partition.pointee.isStandalone ? nil : node.interest.turns(of: queue, own: node.replica.node)
    }
}
