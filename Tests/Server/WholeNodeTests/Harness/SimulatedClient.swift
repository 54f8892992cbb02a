/// A connection to a simulated node, which is opened again after a failure.
import A2RESP
import A2RESPClient
import A2Simulator

final class SimulatedClient {
    /// The commands that are sent first on each new connection.
    var setup: [[String]] = []
    var usesRESP3 = false
    private let endpoint: Endpoint
    private let trace: ((String) -> Void)?
    private var connection: Connection?

    /// Longer than any fault, so that the server decides the outcome whenever it can.
    private static let timeoutMilliseconds = 30_000

    init(_ endpoint: Endpoint, trace: ((String) -> Void)?) {
        self.endpoint = endpoint
        self.trace = trace
    }

    @discardableResult
    func call(_ line: String) -> ReplyValue { run([line.words])[0] }

    /// Pipelines the commands. A broken connection gives each of them UNCERTAIN, and a missing one UNSENT.
    @discardableResult
    func run(_ commands: [[String]]) -> [ReplyValue] {
        var replies: [ReplyValue]
        var code = "UNSENT"
        do {
            let connection = try connect()
            code = "UNCERTAIN"
            replies = try Self.pipeline(commands, on: connection)
        } catch {
            connection = nil
            replies = commands.map { _ in .error(Array("\(code) \(error)".utf8)) }
        }
        trace?("\("\(commands)".prefix(300)) → \("\(replies.map(\.leaves))".prefix(300))")
        return replies
    }

    /// The messages and invalidations that have arrived.
    func takePushes() -> [[String]] {
        _ = try? connection?.receive()
        return connection?.takePushes().map(\.leaves) ?? []
    }

    func connect() throws(ClientError) -> Connection {
        if let connection { return connection }
        let opened = try Connection(endpoint, protocolVersion: usesRESP3 ? .three : .two)
        if let text = try Self.pipeline(setup, on: opened).compactMap(\.errorText).first { throw .connect(text) }
        connection = opened
        return opened
    }

    private static func pipeline(_ commands: [[String]], on connection: Connection) throws(ClientError) -> [ReplyValue]
    {
        try connection.pipeline(commands.map { $0.map { Array($0.utf8) } }, timeoutMilliseconds: timeoutMilliseconds)
    }
}

extension String {
    var words: [String] { split(separator: " ").map(String.init) }
}
