/// A blocked client, with all that another thread needs to run its command: the session and the reply belong to its loop.
import Base
import CRDT
import Engine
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

    public init(
        _ session: borrowing Session, _ arguments: Arguments, protocolVersion: UInt8, _ command: Transaction,
        keys: Range<Int>, _ type: ValueType, timeoutMilliseconds: Int64, destination: Int?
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

    /// Serving, the timeout, CLIENT UNBLOCK and the end of the connection compete for a waiter. True for the first.
    public func claim() -> Bool { !claimed.exchange(true, ordering: .acquiringAndReleasing) }

    public var isClaimed: Bool { claimed.load(ordering: .acquiring) }
}
