/// The parameters of a load, fixed before the workers start.
import Base
import Client
import OS

/// A server under load.
public struct LoadTarget: Sendable {
    public var endpoint: Endpoint
    public var usesRESP3: Bool
    /// The load goes to this port as gRPC calls.
    var grpcPort: UInt16?

    var loadPort: UInt16 { grpcPort ?? endpoint.port }

    public init(_ endpoint: Endpoint, usesRESP3: Bool = false) {
        self.endpoint = endpoint
        self.usesRESP3 = usesRESP3
    }

    /// Its name in reports.
    public var name: String { endpoint.label }

    func connect() throws(SystemError) -> Int32 {
        if let path = endpoint.socketPath { return try Socket.connect(path: path).release() }
        return try Socket.connect(address: endpoint.host, port: loadPort).release()
    }

    /// The setup commands of every connection, and their number of replies.
    var prologue: (bytes: [UInt8], replies: Int) {
        var commands: [[String]] = []
        // Each call carries the password.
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

enum LoadMode: Sendable {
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

struct LoadPlan: Sendable {
    var name = ""
    var targets: [LoadTarget] = []
    var commands: [RequestPlan] = []
    /// How often each command comes, in relation to the others.
    var weights: [Int] = []
    var distribution = KeyDistribution.uniform
    var shape = RequestShape()
    var mode = LoadMode.closed
    /// Of all targets together.
    var clients = 50
    /// A client has a connection to every target and takes turns.
    var takesTurns = false
    var pipeline = 1
    /// Nil: until the time is over.
    var requests: Int?
    var durationSeconds: Double?
    var warmupSeconds = 0.0
    var threads = 1
    var keepsAlive = true
    var intervalSeconds = 1.0
    var seed: UInt64 = 1
    /// Count acknowledged requests by key.
    var tracksKeys = false
    /// Keep every interval's histograms, encoded.
    var logsHistograms = false
    /// Lost connections may reconnect. Otherwise the run ends when the last one is lost.
    var outlastsOutages = false

    var isOpen: Bool { mode.isOpen }

    /// The steps of a ramp; empty for a constant or unlimited rate.
    var rampSteps: [RatePlan.Step] {
        if case .open(let rates, _) = mode, rates.isRamp { rates.steps } else { [] }
    }

    /// The request number is the key number, so each key is used exactly once across all workers.
    var countsThroughKeys = false

    /// How long to wait for pending replies after the run ends.
    static let graceNanoseconds: Int64 = 5_000_000_000
    /// Without any connection for so long, a run ends.
    static let outageNanosecondsMax: Int64 = 10_000_000_000
}

/// Recorded requests to replay.
struct RecordedLoad: Sendable {
    struct Request: Sendable, Equatable {
        let nanoseconds: Int64
        let offset: Int
        let count: Int
        let client: Int
        let database: Int
        let command: Int
    }

    var bytes: [UInt8] = []
    var requests: [Request] = []
    var commandNames: [String] = []
    /// 1: at their own pace; 0: as fast as replies come.
    var speed = 1.0
}

/// A fatal error, with its exit status.
public struct BenchFailure: Error, Sendable, Equatable, CustomStringConvertible {
    public let description: String
    public let exitStatus: Int32
}
