/// A console session: a connection that reconnects, the server's metadata, and the output.
import A2Base
import A2CEdit
import A2OS
import A2Options
import A2RESP
import A2RESPClient

/// Why a command has no reply.
enum CallFailure: Error {
    case client(ClientError)
    /// Ctrl-C.
    case interrupted
    /// SIGTERM or SIGHUP.
    case ended
}

final class ConsoleSession {
    var settings: ConsoleSettings
    let nodes: NamedNodes
    /// The nodes given with --node, for views and @all.
    private(set) var givenNodes: [Endpoint]
    private(set) var endpoint: Endpoint
    let version: Connection.ProtocolVersion
    /// The connect timeout.
    let timeoutMilliseconds: Int
    private(set) var connection: Connection?
    var prompt: PromptState
    var catalog = Catalog.builtIn
    let output = Output()
    let signals: Int32
    /// Lines are typed on a terminal.
    let isInteractive: Bool
    let isTerminalOutput: Bool
    /// Receives unsolicited messages, in batches.
    var showPushes: ([ReplyValue]) -> Void = { _ in }
    /// The handlers for the pending replies to commands that the console has issued itself, oldest first. These replies
    /// arrive before that of the user's next command.
    private var background: [(ConsoleSession, ReplyValue) -> Void] = []
    /// Asks the user a question and returns the answer. Nil where nobody can be asked, as in a script.
    var askLine: ((String) -> String?)?
    /// The cached connections of `@name` commands and of redirections.
    var others: [OtherNode: Connection] = [:]
    let cluster = ClusterMemory()
    /// The permitted targets of MOVED and ASK, from the last CLUSTER NODES.
    var shardNodes: [ShardNode] = []
    var isQuitting = false
    /// Set in `a2 demo`.
    var demo: Demo?
    /// Output goes to a shell command, not to the terminal.
    var isPiping = false
    /// The server's INFO at connect time. Only an interactive session asks for it.
    private(set) var server: NodeReading?
    /// The colour of the prompt. It is kept while switching between nodes of one cluster.
    private(set) var colour: NodeColour?
    /// The rest of the last reply, for `:more`.
    var unshown: ArraySlice<UInt8> = []

    init(
        _ endpoint: Endpoint, settings: ConsoleSettings, nodes: NamedNodes, givenNodes: [Endpoint],
        version: Connection.ProtocolVersion, timeoutMilliseconds: Int, isInteractive: Bool, signals: Int32
    ) {
        self.endpoint = endpoint
        self.settings = settings
        self.nodes = nodes
        self.givenNodes = givenNodes
        self.version = version
        self.timeoutMilliseconds = timeoutMilliseconds
        self.isInteractive = isInteractive
        self.signals = signals
        colour = nodes.colour(of: endpoint)
        isTerminalOutput = Terminal.isTerminal(1)
        prompt = PromptState(label: endpoint.label, database: endpoint.database)
    }

    /// The format of replies. Output to a pipe is raw by default, without types and quotes.
    var format: ReplyFormat {
        if isPiping, settings.format == .typed || settings.format == .pretty { return .raw }
        return settings.format ?? (isTerminalOutput && !isPiping ? .pretty : .raw)
    }

    var style: ReplyStyle {
        var rows: Int32 = 0
        var columns: Int32 = 0
        a2_terminal_size(&rows, &columns)
        return ReplyStyle(
            usesColor: settings.usesColor && !isPiping, width: Int(columns), isTerminal: isTerminalOutput && !isPiping,
            isUnicode: settings.isUnicode)
    }

    // MARK: Connecting

    /// For CLIENT LIST. The connections of the views and the status line use another name.
    static let clientName = "a2-console"

    /// Reconnects to the same server, with the prompt's database.
    func connect(timeoutMilliseconds: Int? = nil) throws(ClientError) {
        var target = endpoint
        target.database = prompt.database
        lost()
        use(try open(target, timeoutMilliseconds: timeoutMilliseconds ?? self.timeoutMilliseconds))
    }

    /// Connects elsewhere. On failure the current connection is kept.
    func connect(to other: Endpoint) throws(ClientError) {
        let made = try open(other, timeoutMilliseconds: timeoutMilliseconds)
        lost()
        endpoint = other
        others = [:]
        shardNodes = []
        if !cluster.nodes.contains(where: { $0.endpoint.description == other.description }) {
            if !givenNodes.contains(where: { $0.description == other.description }) { givenNodes = [] }
            cluster.forgetAll()
            colour = nil
        }
        colour = nodes.colour(of: other) ?? colour
        use(made)
    }

    /// Switches to another node of a Redis Cluster, keeping the old connection for later redirections.
    func move(to other: Connection) {
        var left = endpoint
        left.database = prompt.database
        others[OtherNode(other.endpoint)] = nil
        others[OtherNode(left)] = connection
        connection = other
        endpoint.host = other.endpoint.host
        endpoint.port = other.endpoint.port
        endpoint.socketPath = nil
        endpoint.name = nil
        prompt.connected(label: endpoint.label, database: prompt.database)
    }

    /// Ctrl-C or a termination signal; polled while connecting.
    static let isSignalled: @Sendable () -> Bool = {
        a2_console_signals_peek() & Int32(A2_SIGNALLED_INTERRUPT | A2_SIGNALLED_END) != 0
    }

    private func open(_ target: Endpoint, timeoutMilliseconds: Int) throws(ClientError) -> Connection {
        let made = try Connection(
            target, protocolVersion: version, timeoutMilliseconds: timeoutMilliseconds, clientName: Self.clientName,
            mayBeUnauthenticated: isInteractive, isGivenUp: Self.isSignalled)
        let asks = isInteractive && !made.needsAuthentication
        learnServer(asks ? try made.call("INFO", timeoutMilliseconds: self.timeoutMilliseconds) : .null, at: target)
        return made
    }

    private func learnServer(_ information: ReplyValue, at target: Endpoint) {
        let fields = ClusterReply(information).informationFields
        server = fields.isEmpty ? nil : NodeReading(label: target.description, address: target.description)
        server?.take(information: fields)
    }

    /// The node's name in the prompt: the user's name for it, else the server's own name, else its address.
    private var label: String { nodes.find(endpoint.label)?.name ?? server?.promptName ?? endpoint.label }

    private func use(_ made: Connection) {
        connection = made
        prompt.connected(label: label, database: made.endpoint.database)
        if isInteractive, !made.needsAuthentication { learnCommands(made) }
    }

    /// Requests the metadata for hints and completion in the background.
    private func learnCommands(_ connection: Connection) {
        catalog = .builtIn
        if (server?.majorVersion ?? 7) >= 7 {
            connection.append(request("COMMAND DOCS"))
            background.append { session, reply in session.catalog.readDocs(reply) }
        }
        connection.append([Array("COMMAND".utf8)])
        background.append { session, reply in session.catalog.readCommands(reply) }
        _ = try? connection.flush()
    }

    /// Drops a connection that broke while `words` awaited their reply. Returns a message about the state that was
    /// lost; nil if none was.
    @discardableResult
    func lost(during words: [[UInt8]] = []) -> String? {
        let loss = prompt.loss(during: words)
        connection?.close()
        connection = nil
        background = []
        prompt.disconnected()
        return loss
    }

    /// Returns an open connection, detecting a close before anything is sent. Throws if state was lost: a command meant
    /// for a MULTI would otherwise run at once.
    func connected() throws(ClientError) -> Connection {
        if let connection {
            if connection.isOpen, (try? takeIdle()) != nil { return connection }
            if let loss = lost() { throw .closed("connection lost; \(loss)") }
        }
        try connect()
        guard let connection else { throw .closed("not connected") }
        return connection
    }

    /// Handles input that arrived while no command was waiting.
    func takeIdle() throws(ClientError) {
        guard let connection else { return }
        try connection.flush()
        while let reply = try connection.receive() {
            if background.isEmpty { showPushes([reply]) } else { background.removeFirst()(self, reply) }
        }
        showPushes(of: connection)
    }

    private func showPushes(of connection: Connection) {
        if connection.hasPushes { showPushes(connection.takePushes()) }
    }

    /// Keeps the credentials of a typed AUTH for the views, and for the connection that follows a lost one.
    func rememberCredentials(_ words: [[UInt8]]) {
        let texts = words.prefix(8).map { String(decoding: $0, as: UTF8.self) }
        var given = texts.dropFirst()
        switch texts.first?.uppercased() {
        case "AUTH": break
        case "HELLO":
            guard let place = texts.firstIndex(where: { $0.uppercased() == "AUTH" }) else { return }
            given = texts.dropFirst(place + 1).prefix(2)
        default: return
        }
        guard let password = given.last else { return }
        endpoint.user = given.count > 1 ? given.first : nil
        endpoint.password = password
        // The other connections belong to the former user.
        others = [:]
        guard let connection, connection.needsAuthentication else { return }
        connection.hasAuthenticated()
        guard isInteractive else { return }
        learnServer((try? ask("INFO")) ?? .null, at: endpoint)
        prompt.label = label
        learnCommands(connection)
    }

    // MARK: Queries

    /// Waits for the next reply that no `background` handler expects, and shows pushes meanwhile. Nil if the monotonic
    /// `deadline` passes first.
    func nextReply(_ connection: Connection, deadline: MonotonicTime? = nil) throws(CallFailure) -> ReplyValue? {
        while true {
            do {
                while let reply = try connection.receive() {
                    showPushes(of: connection)
                    if connection === self.connection, !background.isEmpty {
                        background.removeFirst()(self, reply)
                    } else {
                        return reply
                    }
                }
                showPushes(of: connection)
                try connection.flush()
            } catch { throw .client(error) }
            var interests = [
                Readiness(connection.descriptor, wantsWrite: connection.wantsWrite), Readiness(signals),
            ]
            let left = deadline.map { max($0 - SystemClock.monotonicTime, 0) }
            let outcome = Readiness.wait(&interests, timeoutMilliseconds: left.map { Int($0) } ?? -1)
            if outcome == .timedOut, deadline != nil { return nil }
            try throwOnSignal()
        }
    }

    func throwOnSignal() throws(CallFailure) {
        let bits = a2_console_signals_take()
        if bits & Int32(A2_SIGNALLED_END) != 0 { throw .ended }
        if bits & Int32(A2_SIGNALLED_INTERRUPT) != 0 { throw .interrupted }
        if bits & Int32(A2_SIGNALLED_SUSPEND) != 0 { a2_terminal_suspend() }
    }

    /// Sends a command and returns its reply without printing it. Does not follow MOVED or ASK.
    func ask(_ words: [[UInt8]], on other: Connection? = nil) throws(CallFailure) -> ReplyValue {
        do {
            let connection: Connection
            if let other { connection = other } else { connection = try connected() }
            try connection.send(words)
            guard let reply = try nextReply(connection) else { throw CallFailure.interrupted }
            return reply
        } catch let error as ClientError {
            throw .client(error)
        } catch let error as CallFailure {
            throw error
        } catch { preconditionFailure("\(error)") }
    }

    func ask(_ words: String...) throws(CallFailure) -> ReplyValue { try ask(words.map { Array($0.utf8) }) }

    /// The next reply, if it arrives before the monotonic `deadline`. A late reply on the prompt's connection is
    /// dropped when it arrives.
    func reply(of connection: Connection, before deadline: MonotonicTime) -> ReplyValue? {
        if let reply = try? nextReply(connection, deadline: deadline) { return reply }
        if connection === self.connection { background.append { _, _ in } }
        return nil
    }

    static func globEscaped(_ bytes: [UInt8]) -> [UInt8] {
        bytes.flatMap { "*?[]\\^".utf8.contains($0) ? [UInt8(ascii: "\\"), $0] : [$0] }
    }
}
