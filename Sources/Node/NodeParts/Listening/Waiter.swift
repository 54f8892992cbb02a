/// A blocked client, with all that another thread needs to run its command. Its loop still owns the session and reply.
import A2Base
import A2CRDT
import Synchronization

public struct WaitedKey: Hashable, Comparable, Sendable {
    public let database: Int
    public let name: [UInt8]

    public init(database: Int, name: [UInt8]) {
        self.database = database
        self.name = name
    }

    public var partition: Int { name.withView { Slots.partition(of: $0) } }

    public static func < (left: WaitedKey, right: WaitedKey) -> Bool {
        left.name == right.name ? left.database < right.database : left.name.lexicographicallyPrecedes(right.name)
    }
}

public final class Waiter: @unchecked Sendable {
    public let client: ClientAddress
    public let database: Int
    public let protocolVersion: UInt8
    public let command: Transaction
    /// The keys that the client waits on, without duplicates.
    public let keys: [WaitedKey]
    public let type: ValueType
    /// 0 means no timeout.
    public let timeoutMilliseconds: Int64
    /// The destination of BLMOVE.
    public let destination: WaitedKey?
    /// The command that pushes back the elements popped for this client, in case the reply cannot be delivered; empty
    /// if there is none. Written by the thread that claimed the waiter.
    public var restitution: [[UInt8]] = []
    /// The monotonic time at which its loop has suspended the client.
    public var start: MonotonicTime = .zero
    private let claimed = Atomic<Bool>(false)

    public init(
        session: borrowing Session, arguments: Arguments, protocolVersion: UInt8, command: Transaction,
        keys: Range<Int>, type: ValueType, timeoutMilliseconds: Int64, destination: Int?
    ) {
        let database = session.database
        var seen: Set<WaitedKey> = []
        self.keys = keys.map { WaitedKey(database: database, name: arguments[$0].array) }
            .filter { keys.count == 1 || seen.insert($0).inserted }
        self.destination = destination.map { WaitedKey(database: database, name: arguments[$0].array) }
        self.database = database
        self.command = command
        self.type = type
        self.timeoutMilliseconds = timeoutMilliseconds
        client = session.place
        self.protocolVersion = protocolVersion
    }

    /// Serving, the timeout, CLIENT UNBLOCK and disconnection race to claim a waiter. Returns true for the winner.
    public func claim() -> Bool { !claimed.exchange(true, ordering: .acquiringAndReleasing) }

    public var isClaimed: Bool { claimed.load(ordering: .acquiring) }
}
