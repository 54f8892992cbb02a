/// The interface between commands and the server process. It is injected, so that commands are deterministic in the
/// simulator.
import A2Backlog
import A2Base
import A2Consensus
import A2Options

/// The node's identity, fixed at startup.
public struct NodeIdentity: Sendable {
    /// 40 hex digits, new with every start.
    public var runID = String(repeating: "0", count: 40)
    public var startMilliseconds: Int64 = 0
    public var processID = 0
    public var systemName = ""
    public var executable = ""
    public var configurationFile = ""
    public var physicalMemoryBytes = 0
    public var loopCount = 1
    /// "epoll", as INFO's multiplexing_api.
    public var pollingInterface = "epoll"

    public init() {}
}

/// A snapshot of process and machine statistics.
public struct ProcessReadings: Sendable {
    public var residentBytes = 0
    /// Resident memory that the `PageSource` keeps for later allocations.
    public var freePageBytes = 0
    public var userCPUMicroseconds: Int64 = 0
    public var systemCPUMicroseconds: Int64 = 0
    public var childrenUserCPUMicroseconds: Int64 = 0
    public var childrenSystemCPUMicroseconds: Int64 = 0
    /// CPU time of the thread that accepts connections.
    public var mainThreadUserCPUMicroseconds: Int64 = 0
    public var mainThreadSystemCPUMicroseconds: Int64 = 0
    /// The actual client port, which the system may have chosen.
    public var port = 0
    public var peerPort = 0
    /// Traffic on peer links.
    public var peerInputBytes: UInt64 = 0
    public var peerOutputBytes: UInt64 = 0
    public var connectedClients = 0
    public var blockedClients = 0
    public var connectionsReceived: UInt64 = 0
    public var connectionsRejected: UInt64 = 0
    public var handshakesFailed: UInt64 = 0
    public var clientsEvicted: UInt64 = 0
    /// Idle connections that MIGRATE keeps.
    public var keyMigrationConnections = 0
    /// Nil if there is no TLS port.
    public var certificate: (fingerprint: String, secondsLeft: Int, lifetimeSeconds: Int)?
    /// The authority that expires first in the chain of that certificate.
    public var issuer: (name: String, secondsLeft: Int, lifetimeSeconds: Int)?
    public var monitorCount = 0
    public var inputBytes: UInt64 = 0
    public var outputBytes: UInt64 = 0
    public var reads: UInt64 = 0
    public var writes: UInt64 = 0
    /// Iterations of all event loops.
    public var loopTurns: UInt64 = 0
    public var inputBufferBytesMax = 0
    public var outputBufferBytesMax = 0
    public var clientBytes = 0
    /// The origins of all clients while their number is near maxclients. Below that, the origins of the last minute's
    /// new clients while the number of clients grows, and otherwise empty.
    public var clientOrigins = FrequentValues<ClientOrigin>()
    /// CPU time of all event loops.
    public var loopCPUMicroseconds: Int64 = 0
    /// The client that has waited longest for a reply. The reading is up to a second old.
    public var oldestWait: OldestWait?
    public var stuckReader: StuckReader?
    public var hasStalledLoop = false

    public init() {}
}

public struct ProcessInterface: Sendable {
    /// Read for INFO and similar commands.
    public var readings: @Sendable () -> ProcessReadings = { ProcessReadings() }
    /// Total traffic of all event loops. Read ten times a second.
    public var traffic: @Sendable () -> (inputBytes: UInt64, outputBytes: UInt64) = { (0, 0) }
    /// The current Unix time in microseconds, finer than the loop's cached time; 0 if unavailable.
    public var wallMicroseconds: @Sendable () -> Int64 = { 0 }
    /// The current time of the monotonic clock.
    public var monotonicTime: @Sendable () -> MonotonicTime = { .zero }
    /// The current time of the raw clock, which quotas use.
    public var rawMilliseconds: @Sendable () -> Int64 = { 0 }
    /// Validates a CONFIG SET or a reload of the file before it takes effect, given the new settings and the changed
    /// options. Nil accepts the change.
    public var objection: @Sendable (Settings, [Option]) -> ChangeError? = { _, _ in nil }
    /// Called after CONFIG SET or a reload of the file, with the new settings and the changed options.
    public var onConfigurationChange: @Sendable (Settings, [Option]) -> Void = { _, _ in }
    /// Called on each node when the Redis server to follow, or the state of a migration, has changed.
    public var onSourceChange: @Sendable () -> Void = {}
    /// Called when the `ClusterRecords` have changed, with their partition locked.
    public var onRecordsChange: @Sendable () -> Void = {}
    /// Writes a line to the server log, at a Redis log level from 0 to 3.
    public var log: @Sendable (_ level: Int, _ text: String) -> Void = { _, _ in }
    /// Recent log events.
    public var events: @Sendable () -> [RecentEvents.Event] = { [] }
    /// This node's view of the open strong keyspaces.
    public var keyspaceStatuses: @Sendable () -> [KeyspaceStatus] = { [] }
    /// MEMORY PURGE: gives free memory back to the system.
    public var releaseMemory: @Sendable () -> Void = {}
    /// A2.DEBUG CLOCK, DISK and HANG.
    public var shiftWallClock: @Sendable (_ milliseconds: Int32) -> Void = { _ in }
    public var simulateDisk: @Sendable (_ isFull: Bool) -> Void = { _ in }
    public var hangDisk: @Sendable (_ milliseconds: Int64) -> Void = { _ in }
    /// Announces that a merge is about to lock this partition for a long time, so that the loops avoid it. Returns the
    /// function that ends the reservation.
    public var reserveForMerge: @Sendable (_ partition: Int) -> () -> Void = { _ in {} }
    /// Creates a temporary file. Returns nil on a node without a disk, and if the file cannot be created.
    public var makeSpool: @Sendable () -> Spool? = { nil }
    /// Why the process can open no further file; nil if it can.
    public var descriptorShortage: @Sendable () -> String? = { nil }
    /// An upper bound of the file descriptors that the process can still open; nil without a limit.
    public var freeDescriptorCount: @Sendable () -> Int? = { nil }
    /// Returns cryptographically random bytes.
    public var secretBytes: @Sendable (Int) -> [UInt8] = { [UInt8](repeating: 0, count: $0) }
    /// For ACL LOAD and ACL SAVE.
    public var readFile: @Sendable (String) throws(ValueError) -> [UInt8] = { _ in [] }
    public var replaceFile: @Sendable (String, [UInt8]) throws(ValueError) -> Void = { _, _ in }
    /// The length of one tick of the executor's counter.
    public var nanosecondsPerTick = 1.0

    public init() {}
}

/// A temporary file for bytes that are too many to keep in memory.
public struct Spool {
    /// Returns false, and adds nothing, if the disk has no room.
    public let append: (ByteView) -> Bool
    /// Maps the bytes appended so far into memory. The system reads the pages as they are used, and may drop them
    /// again.
    public let map: () -> LargeBody?

    public init(append: @escaping (ByteView) -> Bool, map: @escaping () -> LargeBody?) {
        self.append = append
        self.map = map
    }
}
