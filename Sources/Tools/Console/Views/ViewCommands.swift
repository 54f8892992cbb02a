/// The views as commands: `:lag`, `:digest --partitions` and the like, typed or given with -c.
///
/// To add one, add a row to `ConsoleCommand.views` and one here, and either a `Survey` or a query in
/// `ClusterQuestions` with its view. All take --json and --timeout.
import A2Base
import A2OS
import A2Options
import A2RESPClient
import A2ToolSupport

/// The console state that a view needs.
struct ViewContext {
    /// The nodes that were named; the others are learned from them.
    var endpoints: [Endpoint]
    var memory = ClusterMemory()
    var database = 0
    var style = ViewStyle()
    var isJSON = false
    /// Whether standard input and output are a terminal, so that a view may use the full screen.
    var isTerminal = false
    var isReadOnly = false
    var connectionFlags = ""
    var isStopped: () -> Bool = { false }
    /// Runs a line of the console for the command bar. Returns whether the view continues.
    var runLine: (String) -> Bool = { _ in true }
    var perform: (KeyAction) -> KeyAction.Outcome = { _ in .unchanged }
    var print: (String) -> Void = { Terminal.draw($0) }

    /// The address of the first named node.
    var namedAddress: String { endpoints.first?.description ?? "" }
}

/// A usage error, with the correct usage.
struct ViewUsage: Error, Equatable, CustomStringConvertible {
    let description: String
}

struct ViewCommand: Sendable {
    let row: ConsoleCommand
    /// The flag that selects this view among those of one name.
    let variant: String?
    /// The view's own flags: `flags` take no value, and `valued` take one.
    let flags: [String]
    let valued: [String]
    let takesKey: Bool
    let defaultKey: String?
    fileprivate let run: @Sendable (ViewInvocation) throws(ViewUsage) -> Int32

    private init(
        _ name: String, variant: String? = nil, flags: [String] = [], valued: [String] = [], takesKey: Bool = false,
        defaultKey: String? = nil,
        run: @escaping @Sendable (ViewInvocation) throws(ViewUsage) -> Int32
    ) {
        row = ConsoleCommand.named(name)
        self.variant = variant
        self.flags = flags + (variant.map { [$0] } ?? [])
        self.valued = valued
        self.takesKey = takesKey
        self.defaultKey = defaultKey
        self.run = run
    }

    var name: String { row.name }
    var usage: String { row.usage }

    static let all: [ViewCommand] = [
        ViewCommand("top", valued: ["interval"], run: top),
        ViewCommand("status", valued: ["wait"], run: status),
        ViewCommand("keys", takesKey: true, defaultKey: "*", run: KeyBrowser.run),
        ViewCommand("lag", variant: "versions", run: { $0.run(VersionSurvey(), rowsMax: .max) }),
        ViewCommand("lag", variant: "probe", valued: ["from", "limit"], run: probe),
        ViewCommand("lag", run: { $0.show($0.questions.lag()) }),
        ViewCommand("digest", flags: ["partitions", "all"], run: SurveyCommands.digest),
        ViewCommand("show", variant: "nodes", takesKey: true, run: { $0.show($0.questions.diff($0.key)) }),
        ViewCommand(
            "show", variant: "meta", flags: ["all"], takesKey: true,
            run: { $0.show($0.questions.meta($0.key, all: $0.has("all"))) }),
        ViewCommand("past", valued: ["since"], run: SurveyCommands.past),
        ViewCommand("events", variant: "audit", flags: ["all"], valued: ["since"], run: SurveyCommands.audit),
        ViewCommand("events", flags: ["all"], valued: ["since"], run: SurveyCommands.events),
        ViewCommand("slow", flags: ["all"], valued: ["since"], run: SurveyCommands.slow),
        ViewCommand("clients", flags: ["all", "blocked"], valued: ["by"], run: SurveyCommands.clients),
        ViewCommand("memory", flags: ["all"], valued: ["limit"], run: SurveyCommands.memory),
        ViewCommand("hot", flags: ["all"], valued: ["monitor"], run: SurveyCommands.hot),
        ViewCommand("conflicts", run: { $0.run(ConflictSurvey(), rowsMax: .max) }),
        ViewCommand("queues", flags: ["all"], run: SurveyCommands.queues),
        ViewCommand(
            "groups", takesKey: true,
            run: { $0.run(GroupSurvey(key: $0.key), database: $0.context.database, rowsMax: .max) }),
        ViewCommand("placement", run: { $0.run(PlacementSurvey(), rowsMax: .max) }),
        ViewCommand("keyspaces", run: { $0.run(KeyspaceSurvey(), rowsMax: .max) }),
        ViewCommand(
            "quota", takesKey: true,
            run: { $0.run(QuotaSurvey(key: $0.key), database: $0.context.database, rowsMax: .max) }),
    ]

    /// The view with this name, in the variant that `words`, the arguments after the name, select; nil if there is
    /// none.
    static func named(_ name: String, _ words: [[UInt8]]) -> ViewCommand? {
        all.first { $0.name == name && $0.variant.map { words.contains(Array("--\($0)".utf8)) } != false }
    }

    /// Takes the words after the name. Returns the exit status.
    func run(_ words: [[UInt8]], _ context: ViewContext) throws(ViewUsage) -> Int32 {
        let invocation = try ViewInvocation(self, words, context)
        defer { invocation.questions.gatherer.close() }
        return try run(invocation)
    }
}

/// One call of a view.
struct ViewInvocation {
    let context: ViewContext
    let questions: ClusterQuestions
    private(set) var key: [UInt8] = []
    private var values: [String: String] = [:]

    init(_ command: ViewCommand, _ words: [[UInt8]], _ context: ViewContext) throws(ViewUsage) {
        var keys = [[UInt8]]()
        var values = [String: String]()
        var context = context
        var rest = words[...]
        while let word = rest.popFirst() {
            let text = String(decoding: word, as: UTF8.self)
            guard text.hasPrefix("--"), text.utf8.count > 2 else {
                keys.append(word)
                continue
            }
            let parts = text.dropFirst(2).split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let name = String(parts[0])
            if name == "json" || command.flags.contains(name), parts.count == 1 {
                values[name] = ""
            } else if name == "timeout" || command.valued.contains(name) {
                guard
                    let value = parts.count > 1
                        ? String(parts[1]) : rest.popFirst().map({ String(decoding: $0, as: UTF8.self) })
                else { throw ViewUsage(description: "--\(name) needs a value: \(command.usage)") }
                values[name] = value
            } else {
                if text == "--watch" { throw ViewUsage(description: "--watch is now :top, which shows the lag live") }
                throw ViewUsage(description: "unknown flag '\(text)': \(command.usage)")
            }
        }
        if keys.isEmpty, let key = command.defaultKey { keys = [Array(key.utf8)] }
        guard keys.count == (command.takesKey ? 1 : 0) else {
            throw ViewUsage(description: "wrong number of arguments: \(command.usage)")
        }
        if values["json"] != nil { context.isJSON = true }
        self.context = context
        self.values = values
        key = keys.first ?? []
        let gatherer = ClusterGatherer(context.endpoints, memory: context.memory)
        gatherer.isStopped = context.isStopped
        gatherer.connectionFlags = context.connectionFlags
        questions = ClusterQuestions(gatherer: gatherer, database: context.database)
        if let limit = try milliseconds("timeout") {
            gatherer.limits = ClusterLimits(
                connectMilliseconds: limit, silenceMilliseconds: limit, scanMilliseconds: max(limit, 60_000))
        }
    }

    func has(_ flag: String) -> Bool { values[flag] != nil }

    func value(_ flag: String) -> String? { values[flag] }

    func milliseconds(_ flag: String, hoursMax: Int = 1) throws(ViewUsage) -> Int64? {
        guard let text = values[flag] else { return nil }
        guard let duration = parseDuration(text), duration >= .milliseconds(10), duration <= .seconds(3600 * hoursMax)
        else {
            throw ViewUsage(
                description: "--\(flag) takes a time from 10ms to \(hoursMax)h such as 500ms or 2s, not '\(text)'")
        }
        let parts = duration.components
        return parts.seconds * 1000 + parts.attoseconds / 1_000_000_000_000_000
    }

    @discardableResult
    func show(_ view: some ClusterView) -> Int32 {
        // Nodes whose replies were abandoned must not be shown as down.
        if !context.isJSON, view.asked.contains(where: { $0.condition == .silent(ClusterLink.cancelled) }) {
            context.print("interrupted before all nodes had answered\n")
            return ExitStatus.negative
        }
        context.print(context.isJSON ? view.json.text + "\n" : view.lines(context.style).written(context.style))
        return view.status
    }

    /// Waits a while; false when it is time to stop.
    func pause(milliseconds: Int64) -> Bool {
        let end = SystemClock.monotonicTime + milliseconds
        while !context.isStopped() {
            let left = end - SystemClock.monotonicTime
            if left <= 0 { return true }
            ClusterPoll.sleep(until: [], timeoutMilliseconds: min(left, 50))
        }
        return false
    }
}

@Sendable
private func status(_ invocation: ViewInvocation) throws(ViewUsage) -> Int32 {
    let wait = invocation.value("wait") == "0ms" ? 0 : try invocation.milliseconds("wait", hoursMax: 1000)
    let deadline = SystemClock.monotonicTime + (wait ?? 0)
    let gatherer = invocation.questions.gatherer
    // Shortens the connect timeout for discovered nodes, because a machine that is off never answers and would delay
    // the status.
    if !invocation.has("timeout") { gatherer.limits.peerConnectMilliseconds = 600 }
    while true {
        let saved = (try? NamedNodes.load())?.endpoints.first { $0.description == invocation.context.namedAddress }
        var reading = gatherer.read()
        if wait == nil, reading.nodes.allSatisfy({ $0.condition.isSilent && !$0.isRefusing }),
            case let peers = invocation.context.endpoints.flatMap(\.configuredPeers), !peers.isEmpty
        {
            gatherer.guess(peers)
            reading = gatherer.read()
        }
        let view = ViewStatus(reading: reading, isGate: wait != nil, savedConnection: saved?.name)
        // Retries after a network failure too, because a node that does not answer may be restarting.
        guard [ExitStatus.negative, ExitStatus.network].contains(view.status),
            SystemClock.monotonicTime < deadline,
            invocation.pause(milliseconds: 250)
        else { return invocation.show(view) }
    }
}

extension Endpoint {
    /// If this is the node of this machine's configuration file: its peers, which probably have the same client port.
    fileprivate var configuredPeers: [Endpoint] {
        guard isLoopback, socketPath == nil, let file = try? ConfigurationFile.local(),
            let settings = try? Settings.load(flags: [], environment: [:], file: file).settings,
            [settings.integer(.port), settings.integer(.tlsPort)].contains(Int(port))
        else { return [] }
        return settings.list(.peer).prefix(3).compactMap { peer in
            peer.lastIndex(of: ":").flatMap { sibling("\(peer[..<$0]):\(port)") }
        }
    }
}

@Sendable
private func probe(_ invocation: ViewInvocation) throws(ViewUsage) -> Int32 {
    let limit = try invocation.milliseconds("limit")
    var probe = ClusterProbe(gatherer: invocation.questions.gatherer)
    if let limit { probe.limitMilliseconds = limit }
    if let name = invocation.value("from") {
        let reading = invocation.questions.gatherer.read()
        guard let place = reading.nodes.firstIndex(where: { $0.isCalled(name) }) else {
            let known = reading.nodes.map(\.label).joined(separator: ", ")
            throw ViewUsage(description: "--from: there is no node '\(name)', but \(known)")
        }
        probe.writer = place
    }
    return invocation.show(ViewProbe(reading: probe.run()))
}

@Sendable
private func top(_ invocation: ViewInvocation) throws(ViewUsage) -> Int32 {
    let watch = ClusterWatch(invocation.questions.gatherer)
    if let interval = try invocation.milliseconds("interval") { watch.refreshMilliseconds = interval }
    let context = invocation.context
    let session = ViewTopSession(watch, context)
    defer { session.close() }
    if context.isTerminal, !context.isJSON, let status = session.runFullScreen() { return status }
    // For a script, print once, after digests were compared and differences resampled, unless that takes long.
    watch.isHurried = true
    let deadline = SystemClock.monotonicTime + watch.gatherer.limits.silenceMilliseconds
    while !context.isStopped() {
        _ = session.turn()
        if session.isComplete || watch.reading != nil && SystemClock.monotonicTime > deadline { break }
        ClusterPoll.sleep(until: session.links, timeoutMilliseconds: 20)
    }
    guard let view = session.view(context.style) else { return ExitStatus.negative }
    return invocation.show(view)
}
