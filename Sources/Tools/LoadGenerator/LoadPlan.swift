/// The parameters of a load, fixed before the workers start.
import A2Base
import A2OS
import A2RESPClient
import A2ToolSupport

/// A server under load.
public struct LoadTarget: Sendable {
    public var endpoint: Endpoint
    public var usesRESP3: Bool
    /// If set, the load goes to this port as gRPC calls.
    public var grpcPort: UInt16?

    public var loadPort: UInt16 { grpcPort ?? endpoint.port }

    public init(_ endpoint: Endpoint, usesRESP3: Bool = false) {
        self.endpoint = endpoint
        self.usesRESP3 = usesRESP3
    }

    /// The target's name in reports. The name of the default connection would not say which server that is.
    public var name: String { endpoint.name == NamedNodes.defaultName ? endpoint.description : endpoint.label }

    func connect() throws(SystemError) -> Int32 {
        if let path = endpoint.socketPath { return try Socket.connect(path: path).release() }
        return try Socket.connect(address: endpoint.host, port: loadPort).release()
    }

    /// The setup commands of every connection, and their number of replies.
    var prologue: (bytes: [UInt8], replies: Int) {
        var commands: [[String]] = []
        // gRPC needs no AUTH, because each call carries the password.
        if grpcPort != nil { return (Array("*1\r\n$4\r\nPING\r\n".utf8), 1) }
        if usesRESP3 {
            commands.append(endpoint.helloCommand(clientName: nil))
        } else if let command = endpoint.authCommand {
            commands.append(command)
        }
        if endpoint.database != 0 { commands.append(["SELECT", "\(endpoint.database)"]) }
        var buffer = ByteBuffer()
        for command in commands { buffer.append(request: command.map { Array($0.utf8) }) }
        return (buffer.array, commands.count)
    }
}

public enum LoadMode: Sendable {
    /// A connection sends again when it has all replies.
    case closed
    case open(RatePlan, Arrival)
    /// Requests at their recorded times.
    case recorded(RecordedLoad)

    var isOpen: Bool {
        switch self {
        case .closed: false
        case .open: true
        case .recorded(let load): load.speed > 0
        }
    }
}

public struct LoadPlan: Sendable {
    public var name = ""
    public var targets: [LoadTarget] = []
    public var commands: [RequestPlan] = []
    /// How often each command comes, in relation to the others.
    public var weights: [Int] = []
    public var distribution = KeyDistribution.uniform
    public var shape = RequestShape()
    public var mode = LoadMode.closed
    /// The number of clients of all targets together.
    public var clients = 50
    /// Whether each client has a connection to every target. Without `routes`, the client uses them in turn.
    public var takesTurns = false
    /// If set, a client that has a connection to every target uses the one that serves the request's key.
    public var routes: SlotRoutes?
    public var pipeline = 1
    /// The number of requests to send; nil sends until the time is over.
    public var requests: Int?
    public var durationSeconds: Double?
    public var warmupSeconds = 0.0
    public var threads = 1
    public var keepsAlive = true
    public var intervalSeconds = 1.0
    public var seed: UInt64 = 1
    /// Count acknowledged requests by key.
    public var tracksKeys = false
    /// Whether each interval keeps its histograms, for the interval log.
    public var logsHistograms = false
    /// Whether the run continues however long all connections are down. Otherwise it fails after
    /// `outageNanosecondsMax`. Lost connections reconnect in either case.
    public var outlastsOutages = false

    public var isOpen: Bool { mode.isOpen }

    /// The steps of a ramp; empty for a constant or unlimited rate.
    public var rampSteps: [RatePlan.Step] {
        if case .open(let rates, _) = mode, rates.isRamp { rates.steps } else { [] }
    }

    /// The request number is the key number, so each key is used exactly once across all workers.
    public var countsThroughKeys = false

    public init() {}

    /// How long to wait for pending replies after the run ends.
    static let graceNanoseconds: Int64 = 5_000_000_000
    /// A run fails once a worker has had no connection for this time, unless `outlastsOutages` is set.
    static let outageNanosecondsMax: Int64 = 10_000_000_000
}

/// Recorded requests to replay.
public struct RecordedLoad: Sendable {
    public struct Request: Sendable, Equatable {
        let nanoseconds: Int64
        let offset: Int
        let count: Int
        let client: Int
        let database: Int
        let command: Int

        public init(nanoseconds: Int64, offset: Int, count: Int, client: Int, database: Int, command: Int) {
            self.nanoseconds = nanoseconds
            self.offset = offset
            self.count = count
            self.client = client
            self.database = database
            self.command = command
        }
    }

    public var bytes: [UInt8] = []
    public var requests: [Request] = []
    public var commandNames: [String] = []
    /// The factor by which the replay is faster than the recording. 1 keeps the recorded pace, and 0 sends as fast as
    /// replies come.
    public var speed = 1.0

    public init() {}
}
