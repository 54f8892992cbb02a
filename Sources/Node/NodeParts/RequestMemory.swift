/// Limits the memory that one request may use for its reply and for the values it writes.
///
/// The `maxmemory` check before a command only accounts for earlier commands, and a tiny request can demand gigabytes.
/// Replies, transactions, scripts and commands that expand their arguments all take their limit from here.
import A2Base
import A2RESP

public struct RequestMemory {
    /// The memory that every request may use, so that ordinary requests work on a full node as they do on Redis.
    public static let bytesMin = 16 << 20
    /// Without `maxmemory`, a request may use at most this much plus the size of the data. It is twice the largest
    /// string.
    private static let defaultBytes = 1 << 30

    private let limitBytes: Int
    private let dataBytes: Int
    private let clientBytes: Int
    private let spareBytes: Int
    private let makesRoom: Bool

    public init(limitBytes: Int, dataBytes: Int, clientBytes: Int, spareBytes: Int, makesRoom: Bool) {
        self.limitBytes = limitBytes
        self.dataBytes = dataBytes
        self.clientBytes = clientBytes
        self.spareBytes = spareBytes
        self.makesRoom = makesRoom
    }

    /// The limit for memory that is freed after the request. A full node must still answer reads, so this is in
    /// addition to the data, and shared by all clients.
    public var temporaryBytesMax: Int {
        let share = Self.sharedBytesMax(limitBytes, dataBytes, spareBytes)
        return max(limitBytes > 0 ? share - clientBytes : bytesMaxWithoutLimit, Self.bytesMin)
    }

    /// The limit of the temporary memory of all clients together. It is at most half of the spare memory, because a
    /// growing buffer briefly exists twice, but never below `bytesMin`.
    public static func sharedBytesMax(_ limitBytes: Int, _ dataBytes: Int, _ spareBytes: Int) -> Int {
        max(min(limitBytes > 0 ? max(limitBytes, dataBytes) : .max, spareBytes / 2), bytesMin)
    }

    /// The limit for stored values. With an eviction policy or a tier, later writes remove the excess.
    public var valueBytesMax: Int {
        let free = max(limitBytes - dataBytes - clientBytes, makesRoom ? min(limitBytes, spareBytes) / 2 : 0)
        return max(limitBytes > 0 ? free : bytesMaxWithoutLimit, Self.bytesMin)
    }

    /// A request's limit on a node without `maxmemory`. It is at most a quarter of the free memory, because a growing
    /// buffer briefly exists twice.
    private var bytesMaxWithoutLimit: Int {
        min(Self.defaultBytes + dataBytes, (spareBytes - clientBytes) / 4)
    }

    public func admits(_ demand: ReplyDemand) -> Bool {
        demand.ownBytes + max(demand.heldBytes - dataBytes, 0) <= temporaryBytesMax
    }

    public var refusal: CommandError {
        limitBytes > 0
            ? .outOfMemory : .fixed("OOM the request needs more memory than it may take while 'maxmemory' is not set")
    }
}
