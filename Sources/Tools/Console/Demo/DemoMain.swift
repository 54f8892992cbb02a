/// `a2 demo`: starts the nodes, and runs the console with extra commands for the tour and for causing failures.
import A2Base
import A2OS
import A2Options
import A2RESPClient
import A2ToolSupport
import Synchronization

public enum DemoMain {
    public static func run(_ arguments: ParsedArguments) -> Int32 {
        do {
            var words = arguments.values("command").map { "--command=" + $0 }
            words += ["json", "quiet"].filter(arguments.has).map { "--" + $0 }
            words += try arguments.choice("color").map { ["--color", $0] } ?? []
            // Without HOME, no named connection of the user can be mistaken for a node of the demo.
            let environment = NodeProcesses.environment.filter { !["HOME", "XDG_CONFIG_HOME"].contains($0.key) }
            var plan = try ConsolePlan(
                ParsedArguments(.console, ["--port", "1"] + words),
                environment: environment.merging(["A2_CONFIG": "/dev/null"]) { $1 })
            if let notice = Version.slowBuildNotice, !plan.settings.isQuiet {
                Terminal.printError("a2: this build is \(notice)\n")
            }
            let cluster = try DemoCluster(isSpread: arguments.has("spread"))
            defer { cluster.processes.end() }
            let demo = try Demo(cluster, hasLoad: !arguments.has("no-load"))
            Environment.set("A2_CONSOLE_HISTORY", to: cluster.processes.path + "/history")
            Environment.set("A2_CONSOLE_RC", to: "")
            plan.givenNodes = cluster.nodes.map(cluster.endpoint)
            plan.endpoint = plan.givenNodes[0]
            // The names of the demo's nodes mean nothing to a command outside it.
            plan.settings.connectionFlags = " --node \(plan.endpoint.description)"
            if plan.way == .lines, plan.isOnTerminal, !plan.settings.isQuiet { Terminal.print(demo.welcome) }
            return try ConsoleMain.run(plan, demo: demo)
        } catch {
            Terminal.printError("a2: \(error)\n")
            return error is UsageError ? ExitStatus.usage : (error as? ClientError)?.exitStatus ?? ExitStatus.negative
        }
    }
}

struct Demo {
    let cluster: DemoCluster
    let shop = DemoShop()

    private static let isRunning = Atomic(false)

    /// For help and completion. Empty in any other console.
    static var commands: [ConsoleCommand] { isRunning.load(ordering: .relaxed) ? ConsoleCommand.demo : [] }

    init(_ cluster: DemoCluster, hasLoad: Bool) throws {
        self.cluster = cluster
        try cluster.launch()
        try cluster.run(DemoShop.sampleData + [cluster.replicationWait], on: 0)
        try cluster.run([request("A2.KEYSPACE CREATE locks PREFIX lock:")], on: 0)
        try cluster.addDelays()
        if hasLoad { try shop.open(at: cluster.nodes.map(cluster.endpoint)) }
        Self.isRunning.store(true, ordering: .relaxed)
    }

    var welcome: String {
        let nodes = cluster.nodes.map { "  \(cluster.names[$0])  redis-cli -p \(cluster.endpoint($0).port)\n" }
        let tour =
            cluster.isSpread
            ? "placement, forwarding and the loss of a node" : "a conflict, a lock, digests and an undo"
        return "Three regions are running, 45 to 110 ms apart, with the data of a small shop.\n"
            + "Keys that begin with lock: are strong, and all others are CRDTs.\n"
            + (cluster.isSpread ? "The region eu spreads two copies of them over three nodes: see :placement.\n" : "")
            + nodes.joined() + """

                  :tour     \(tour), in two minutes
                  :top      watch the cluster        @ap GET visits   ask another region
                  :cut ap   disconnect a region      :heal            reconnect it
                  :kill us  crash a node             :start us        restart it
                  :help     all commands             :quit            remove everything


                """
    }

    /// Runs a command of the demo and returns its exit status; nil if the demo has no such command.
    func run(_ name: String, _ words: [[UInt8]], _ session: ConsoleSession) -> Int32? {
        guard let row = ConsoleCommand.demo.first(where: { $0.name == name }) else { return nil }
        let texts = words.map { String(decoding: $0, as: UTF8.self) }
        if let unknown = texts.first(where: { !cluster.names.contains($0) }), !row.arguments.isEmpty {
            let names = cluster.names.dropLast().joined(separator: ", ") + " and \(cluster.names.last ?? "")"
            return session.fail("there is no node '\(unknown)'; the demo has \(names)", ExitStatus.usage)
        }
        let nodes = texts.compactMap { cluster.names.firstIndex(of: $0) }
        do {
            let outcome: String
            switch (name, texts.count) {
            case ("tour", 0): return try DemoTour(demo: self, session: session).run()
            case ("cut", 1),
                ("cut", 2) where Set(nodes).count == nodes.count:
                try cluster.cut(nodes[0], from: nodes.count == 2 ? [nodes[1]] : Array(cluster.nodes))
                let others = texts.count == 2 ? texts[1] : "its peers"
                outcome = "\(texts[0]) cannot reach \(others). Both sides accept writes; :heal reconnects them."
            case ("heal", 0):
                try cluster.heal()
                outcome = "All running nodes are connected, and have merged their writes."
            case ("kill", 1): outcome = try kill(nodes[0], session)
            case ("start", 0), ("start", 1): outcome = try start(nodes.isEmpty ? Array(cluster.nodes) : nodes)
            default: return session.fail("Usage: " + row.usage, ExitStatus.usage)
            }
            session.output.append(outcome + "\n")
            session.finishOutput()
            return ExitStatus.success
        } catch ClientError.interrupted {
            return session.failed(.client(.interrupted))
        } catch { return session.fail("\(error)", ExitStatus.negative) }
    }

    private func kill(_ node: Int, _ session: ConsoleSession) throws(ClientError) -> String {
        let name = cluster.names[node]
        guard cluster.isRunning(node) else { throw .refused("\(name) is not running; :start \(name) starts it") }
        cluster.kill(node)
        var outcome = "\(name) was killed; :start \(name) restarts it."
        if session.endpoint.port == cluster.endpoint(node).port,
            let other = cluster.nodes.first(where: cluster.isRunning)
        {
            try session.connect(to: cluster.endpoint(other))
            outcome += " The console is now on \(cluster.names[other])."
        }
        return outcome
    }

    private func start(_ nodes: [Int]) throws -> String {
        let stopped = nodes.filter { !cluster.isRunning($0) }
        guard !stopped.isEmpty else { throw ClientError.refused("nothing to start; :kill NODE stops a node") }
        try cluster.restart(stopped)
        return stopped.map { cluster.names[$0] }.joined(separator: ", ") + ": recovered from the log, and ready."
    }
}
