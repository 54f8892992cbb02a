/// What the process around the node tells it and does for it. Everything here is injected, so that the
/// commands above it stay deterministic in the simulator.
import Options

/// This node's names, fixed when it starts.
public struct NodeIdentity: Sendable {
    /// 40 hex digits, new with every start.
    public var runID = String(repeating: "0", count: 40)
    public var startMilliseconds: Int64 = 0
    public var processID = 0
    public var systemName = ""
    public var executable = ""
    public var configurationFile = ""
    public var physicalMemoryBytes = 0
    /// The same, or the limit of the process' container where that is lower.
    public var usableMemoryBytes = Int.max
    public var loopCount = 1
    /// "epoll", as INFO's multiplexing_api.
    public var pollingInterface = "epoll"

    public init() {}
}

/// Readings of the process and its machine at one moment.
public struct ProcessReadings: Sendable {
    public var residentBytes = 0
    public var userCPUMicroseconds: Int64 = 0
    public var systemCPUMicroseconds: Int64 = 0
    public var childrenUserCPUMicroseconds: Int64 = 0
    public var childrenSystemCPUMicroseconds: Int64 = 0
    /// Of the thread that accepts connections.
    public var mainThreadUserCPUMicroseconds: Int64 = 0
    public var mainThreadSystemCPUMicroseconds: Int64 = 0
    /// The port clients connect to, when it was left to the system.
    public var port = 0
    public var peerPort = 0
    /// Over links with peers.
    public var peerInputBytes: UInt64 = 0
    public var peerOutputBytes: UInt64 = 0
    public var connectedClients = 0
    public var blockedClients = 0
    public var connectionsReceived: UInt64 = 0
    public var connectionsRejected: UInt64 = 0
    public var handshakesFailed: UInt64 = 0
    /// Nil where there is no TLS port.
    public var certificate: (fingerprint: String, secondsLeft: Int)?
    public var inputBytes: UInt64 = 0
    public var outputBytes: UInt64 = 0
    public var reads: UInt64 = 0
    public var writes: UInt64 = 0
    /// Turns of all loops.
    public var loopTurns: UInt64 = 0
    public var inputBufferBytesMax = 0
    public var outputBufferBytesMax = 0
    public var clientBytes = 0

    public init() {}
}

public struct ProcessInterface: Sendable {
    /// Read for INFO and the like.
    public var readings: @Sendable () -> ProcessReadings = { ProcessReadings() }
    /// Bytes moved so far over all loops: read ten times a second.
    public var traffic: @Sendable () -> (inputBytes: UInt64, outputBytes: UInt64) = { (0, 0) }
    /// Unix microseconds now, finer than the time of the loop's turn; 0 where there is no such clock.
    public var wallMicroseconds: @Sendable () -> Int64 = { 0 }
    /// Of the monotonic clock, now.
    public var steadyMilliseconds: @Sendable () -> Int64 = { 0 }
    /// Before CONFIG SET takes effect: why the process cannot follow these settings, of which some have changed.
    public var objection: @Sendable (Settings, [Option]) -> ChangeError? = { _, _ in nil }
    /// After CONFIG SET: the settings as they are now, and which of them changed.
    public var onConfigurationChange: @Sendable (Settings, [Option]) -> Void = { _, _ in }
    /// A line in the process' log, with Redis' level from 0 to 3.
    public var log: @Sendable (_ level: Int, _ text: String) -> Void = { _, _ in }
    /// What the log has said lately.
    public var events: @Sendable () -> [RecentEvents.Event] = { [] }
    /// MEMORY PURGE: gives free memory back to the system.
    public var releaseMemory: @Sendable () -> Void = {}
    /// The peer thread is about to hold a partition for long, and loops are to keep out of it; nil when that is over.
    public var reserveForJoin: @Sendable (Int?) -> Void = { _ in }
    /// So many bytes that cannot be guessed.
    public var secretBytes: @Sendable (Int) -> [UInt8] = { [UInt8](repeating: 0, count: $0) }
    /// For ACL LOAD and ACL SAVE.
    public var readFile: @Sendable (String) throws(ValueError) -> [UInt8] = { _ in [] }
    public var replaceFile: @Sendable (String, [UInt8]) throws(ValueError) -> Void = { _, _ in }
    /// How long a tick of the executor's counter takes.
    public var nanosecondsPerTick = 1.0

    public init() {}
}
