/// The parsed arguments of `a2 console`: where to connect and what to do.
import A2Base
import A2Commands
import A2Health
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient

struct ConsolePlan {
    enum Way: Equatable {
        /// Typed, or a script on standard input.
        case lines
        case commands([String])
        case command([[UInt8]])
        case mode(ConsoleMode)
    }

    var endpoint = Endpoint()
    var givenNodes: [Endpoint] = []
    var nodes = NamedNodes()
    var version = Connection.ProtocolVersion.preferThree
    var settings = ConsoleSettings()
    var way = Way.lines
    var repetitions = 1
    var intervalMilliseconds = 0
    var timeoutMilliseconds = 5000
    var pattern: [UInt8]?
    var count = 0
    let isOnTerminal: Bool

    init(_ arguments: ParsedArguments, environment: [String: String]) throws {
        isOnTerminal = Terminal.isTerminal(0) && Terminal.isTerminal(1)
        nodes = try NamedNodes.load(environment)
        var operands = arguments.operands
        try readEndpoint(arguments, environment, &operands)
        try readSettings(arguments, environment)
        settings.connectionFlags = endpoint.connectionFlags(
            arguments, isOperand: operands.count < arguments.operands.count)
        if !["stdin", "tag", "eval"].contains(where: arguments.has), let format = Self.formatFlag(ending: operands) {
            settings.format = format
            operands.removeLast()
        }
        if let timeout = try arguments.duration("timeout") {
            guard timeout.milliseconds > 0 else { throw arguments.usage("--timeout: longer than 0") }
            timeoutMilliseconds = timeout.milliseconds
        }
        if let times = try arguments.integer("repeat", in: -1...Int.max) { repetitions = times }
        if let interval = try arguments.duration("interval") { intervalMilliseconds = interval.milliseconds }
        pattern = try arguments.value("pattern").map { try word($0, arguments) }
        count = try arguments.integer("count", in: 1...1_000_000_000) ?? 0
        try readWay(arguments, operands)
    }

    private mutating func readEndpoint(
        _ arguments: ParsedArguments, _ environment: [String: String], _ operands: inout [String]
    ) throws {
        let port = try arguments.integer("port", in: 1...65535).map { UInt16($0) }
        givenNodes = try arguments.list("node").map { try nodes.resolve($0) }
        if let uri = arguments.value("uri") {
            endpoint = try nodes.resolve(uri)
        } else if let first = operands.first, namesNode(first, arguments) {
            endpoint = try nodes.resolve(first)
            operands.removeFirst()
        } else if let first = givenNodes.first {
            endpoint = first
        } else if !["host", "port", "socket"].contains(where: arguments.has) {
            endpoint = try nodes.defaultEndpoint()
        } else if !arguments.has("socket") {
            endpoint = try nodes.endpoint(host: arguments.value("host"), port: port)
            endpoint.name = nil
        }
        if let host = arguments.value("host") { endpoint.host = host }
        if let port { endpoint.port = port }
        if let path = arguments.value("socket") { endpoint.socketPath = path }
        if arguments.has("ipv4"), arguments.has("ipv6") { throw arguments.usage("-4 and -6 exclude each other") }
        if arguments.has("ipv4") { endpoint.family = .preferFour }
        if arguments.has("ipv6") { endpoint.family = .preferSix }
        for index in givenNodes.indices { givenNodes[index].family = endpoint.family }
        if let user = arguments.value("user") { endpoint.user = user }
        if let database = try arguments.integer("db", in: 0...Int(Int32.max)) { endpoint.database = database }
        if let password = try password(arguments, environment) {
            let isFromFlag = ["password", "password-file", "askpass", "user"].contains(where: arguments.has)
            if isFromFlag || endpoint.password == nil { endpoint.password = password }
            let replacesSaved = isFromFlag && ConsoleMain.printsView(arguments.invoked)
            for (index, node) in givenNodes.enumerated() where node.password == nil || replacesSaved && node.name != nil
            {
                givenNodes[index].password = password
                givenNodes[index].user = endpoint.user
            }
        }
        if arguments.has("resp2"), arguments.has("resp3") { throw arguments.usage("-2 and -3 exclude each other") }
        version = arguments.has("resp2") ? .two : arguments.has("resp3") ? .three : .preferThree
    }

    /// Whether the first operand is a node. With --eval it is a key, which may look like HOST:PORT.
    private func namesNode(_ operand: String, _ arguments: ParsedArguments) -> Bool {
        if ConsoleMain.printsView(arguments.invoked) { return true }
        if nodes.find(operand) != nil || operand.contains("://") { return true }
        if arguments.has("eval") { return false }
        if Endpoint.isAddress(operand) { return true }
        // Looking up a member opens a connection, so skip it if the operand is a command or a flag has chosen the
        // server.
        let isCommand = operand.hasPrefix(":") || operand.withBytes { CommandTable.shared.find($0) != nil }
        return !isCommand && !["host", "port", "socket", "node"].contains(where: arguments.has)
            && nodes.member(named: operand) != nil
    }

    private func password(_ arguments: ParsedArguments, _ environment: [String: String]) throws -> String? {
        if let given = arguments.value("password") { return given }
        if let path = arguments.value("password-file") {
            do { return try Files.firstLine(of: path) } catch { throw arguments.usage("--password-file: \(error)") }
        }
        if arguments.has("askpass") {
            guard let answer = Terminal.askSecret("Password: ") else {
                throw arguments.usage("--askpass needs a terminal")
            }
            return answer
        }
        if let variable = environment["REDISCLI_AUTH"], !variable.isEmpty { return variable }
        return nil
    }

    /// The format that a flag after the command asks for, as in GET k --json. Nil if the word may be an argument: a
    /// command that writes, such as RPUSH k a --json, keeps every word that it can take.
    private static func formatFlag(ending operands: [String]) -> ReplyFormat? {
        let formats: [String: ReplyFormat] = [
            "--json": .json, "--raw": .raw, "--csv": .csv, "--table": .table, "--no-raw": .typed,
        ]
        let words = operands.drop { $0.hasPrefix("@") }.dropLast().map { Array($0.utf8) }
        guard let format = operands.last.flatMap({ formats[$0] }),
            let found = words.first?.withView({ CommandTable.shared.find($0) })
        else { return nil }
        let second = found.pointee.isContainer ? words.dropFirst().first : nil
        let row = (second?.withView { found.pointee.subcommand(named: $0) } ?? found).pointee
        guard row.accepts(argumentCount: words.count) else { return nil }
        let onlyReads = !row.flags.isDisjoint(with: [.readOnly, .informative]) && !row.flags.contains(.runsScript)
        return onlyReads || !row.accepts(argumentCount: words.count + 1) ? format : nil
    }

    private mutating func readSettings(_ arguments: ParsedArguments, _ environment: [String: String]) throws {
        let formats = ["raw", "json", "csv", "table"].filter { arguments.has($0) }
        if formats.count + (arguments.has("no-raw") ? 1 : 0) > 1 {
            throw arguments.usage("--raw, --no-raw, --json, --csv and --table exclude each other")
        }
        settings.format = arguments.has("no-raw") ? .typed : formats.first.flatMap { ReplyFormat(rawValue: $0) }
        if let text = arguments.value("delimiter") { settings.delimiters.elements = Array(text.utf8) }
        settings.delimiters.pairs = version == .three ? [0x20] : settings.delimiters.elements
        if let text = arguments.value("reply-delimiter") { settings.delimiters.replies = Array(text.utf8) }
        if arguments.has("fail"), arguments.has("no-fail") {
            throw arguments.usage("-e and --no-fail exclude each other")
        }
        settings.isReadOnly = arguments.has("read-only")
        settings.isSure = arguments.has("yes")
        settings.goesOnAfterErrors = arguments.has("no-fail")
        settings.isQuiet = arguments.has("quiet")
        settings.usesPager = environment["PAGER"].map { !$0.isEmpty } ?? false
        settings.hasCursor = !["dumb", ""].contains(environment["TERM"] ?? "")
        let isPlain = environment["NO_COLOR"].map { !$0.isEmpty } ?? false || environment["TERM"] == "dumb"
        switch try arguments.choice("color") {
        case "always": settings.usesColor = true
        case "never": settings.usesColor = false
        default: settings.usesColor = Terminal.isTerminal(1) && !isPlain
        }
    }

    /// The bytes of an argument. With --quoted-input it is unquoted as on a console line.
    private func word(_ text: String, _ arguments: ParsedArguments) throws(UsageError) -> [UInt8] {
        guard arguments.has("quoted-input") else { return Array(text.utf8) }
        guard let words = Quoting.words(of: text), words.count == 1 else {
            throw arguments.usage("--quoted-input: \(text) is not one word; write \"...\" around it")
        }
        return words[0]
    }

    private mutating func read(view: String, _ arguments: ParsedArguments) throws {
        if !arguments.operands.isEmpty, arguments.has("node") || arguments.has("uri") {
            throw arguments.usage("give the node either as an operand or with a flag, not both")
        }
        if arguments.has("node"), ["host", "port", "socket"].contains(where: arguments.has) {
            throw arguments.usage("give the node either with --node or with -h, -p or -s, not both")
        }
        let flags = try ["interval", "timeout", "wait"].compactMap { flag in
            try arguments.duration(flag).map { " --\(flag) \($0.milliseconds)ms" }
        }
        way = .commands([view + flags.joined()])
    }

    private mutating func readWay(_ arguments: ParsedArguments, _ operands: [String]) throws {
        if let view = ConsoleMain.views[arguments.invoked.path] { return try read(view: view, arguments) }
        let modes = ConsoleMode.allCases.filter { arguments.has($0.rawValue) }
        let lines = arguments.values("command")
        if modes.count > 1 {
            throw arguments.usage("--\(modes[0].rawValue) and --\(modes[1].rawValue) exclude each other")
        }
        if let path = arguments.value("eval") {
            if !modes.isEmpty || !lines.isEmpty { throw arguments.usage("--eval takes keys and arguments, no command") }
            var words = try operands.map { try word($0, arguments) }
            let keyCount = operands.firstIndex(of: ",") ?? words.count
            if keyCount < words.count { words.remove(at: keyCount) }
            do { way = .command([Array("EVAL".utf8), try Files.read(path), Array("\(keyCount)".utf8)] + words) } catch {
                throw arguments.usage("--eval: \(error)")
            }
            return
        }
        if let mode = modes.first {
            if !operands.isEmpty || !lines.isEmpty { throw arguments.usage("--\(mode.rawValue) takes no command") }
            way = .mode(mode)
            return
        }
        if !lines.isEmpty {
            if !operands.isEmpty {
                throw arguments.usage("-c and a command exclude each other; " + ConsoleCommand.clusterFlagAdvice)
            }
            way = .commands(lines)
            return
        }
        guard !operands.isEmpty else {
            if arguments.has("stdin") || arguments.has("tag") { throw arguments.usage("-x needs a command") }
            return
        }
        var words = try operands.map { try word($0, arguments) }
        if let tag = arguments.value("tag") {
            guard let place = words.firstIndex(of: Array(tag.utf8)) else {
                throw arguments.usage("-X: '\(tag)' is none of the arguments")
            }
            words[place] = StandardInput.all()
        } else if arguments.has("stdin") {
            words.append(StandardInput.all())
        }
        way = .command(words)
    }
}

extension Endpoint {
    /// The flags with which another command reaches the same node, each after a space. A URI may contain a password, so it
    /// is not repeated.
    public func connectionFlags(_ arguments: ParsedArguments, isOperand: Bool = false) -> String {
        var words: [String] = []
        if let socketPath {
            words = ["-s", socketPath]
        } else if isOperand || ["node", "uri", "host", "port"].contains(where: arguments.has) {
            let isSaved = name != nil || security != nil
            words = ["--node", (scheme == .encrypted && !isSaved ? "rediss://" : "") + label]
        }
        for flag in ["user", "password-file"] { words += arguments.value(flag).map { ["--" + flag, $0] } ?? [] }
        if arguments.has("password") || arguments.has("askpass") { words.append("--askpass") }
        if arguments.has("tls") { words.append("--tls") }
        return (words + ClientSecurity.givenFlags).map { " " + $0.shellWord }.joined()
    }
}
