/// How much memory one request may take, for its reply and for the values that it writes.
///
/// The check of `maxmemory` before a command knows only what earlier commands took, and a request of a few bytes can ask
/// for gigabytes. Replies, transactions, scripts and the commands that expand their arguments all get their bound here.
import Base
import Engine
import RESP
import Synchronization

public struct RequestMemory {
    /// Always granted, so that ordinary requests work on a full node as they do on Redis.
    public static let bytesMin = 16 << 20
    /// Without `maxmemory`, in addition to the size of the data: twice the largest string.
    private static let defaultBytes = 1 << 30

    private let limitBytes: Int
    private let dataBytes: Int
    private let clientBytes: Int
    private let machineBytes: Int
    private let evicts: Bool

    /// `countedBytes` is the part of `MemoryBudget.clientBytes` that belongs to the request itself.
    public init(_ node: Node, countedBytes: Int = 0) {
        limitBytes = node.memory.limitBytes
        dataBytes = node.memory.dataBytes
        clientBytes = node.memory.clientBytes.load(ordering: .relaxed) - countedBytes
        machineBytes = node.identity.usableMemoryBytes
        evicts = node.memory.evictionPolicy != .noEviction
    }

    /// For memory that is given back after the request. A full node has to answer reads, so this comes on top of the data,
    /// and all clients share it.
    public var temporaryBytesMax: Int {
        max(limitBytes > 0 ? max(limitBytes, dataBytes) - clientBytes : bytesMaxWithoutLimit, Self.bytesMin)
    }

    /// For memory that stays. Where keys are evicted, the next writes make up for it.
    public var valueBytesMax: Int {
        let free = max(limitBytes - dataBytes - clientBytes, evicts ? limitBytes / 2 : 0)
        return max(limitBytes > 0 ? free : bytesMaxWithoutLimit, Self.bytesMin)
    }

    /// A quarter of the free memory, because a buffer that grows exists twice for a moment.
    private var bytesMaxWithoutLimit: Int {
        min(Self.defaultBytes + dataBytes, (machineBytes - dataBytes - clientBytes) / 4)
    }

    public func admits(_ demand: ReplyDemand) -> Bool {
        demand.ownBytes + max(demand.heldBytes - dataBytes, 0) <= temporaryBytesMax
    }

    public var refusal: CommandError {
        limitBytes > 0
            ? .outOfMemory : .fixed("OOM the request needs more memory than it may take while 'maxmemory' is not set")
    }
}
