/// Whole nodes on simulated machines. Each runs `ServerMain` with all its threads, and is reached only through RESP.
///
/// A test's body is the main thread of one more process, that of the operator and the clients. It waits in simulated
/// time. A2_SIM_TRACE prints the faults and the nodes' logs, and with the value 2 also the tests' commands.
import A2Base
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2Simulator
import A2Storage
import A2TestSupport

@testable import A2Server
@testable import A2ServerParts

final class SimulatedNode {
    let machine: SimMachine
    let region: Int
    var process: SimProcess?
    var isAskedToStop = false
    /// False once the node has left or was expelled.
    var isMember = true
    /// The parts of the node that a fault currently affects. No other fault picks these parts.
    var busyParts: Set<Fault.Part> = []
    /// The node's name, if it is started with one. The cluster then assigns its node id.
    var name: String?
    var options: [String] = []
    /// Whether the node is started with the option `peer`. Without it, the node knows only the members on its disk.
    var hasSeeds = true
    /// When its last process was started.
    var startMilliseconds: Int64 = 0
    /// When the node last started, or last recovered from a full disk or from a pause that its peers could notice.
    var returnMilliseconds: Int64 = 0
    /// By peer, the end of the last lack of descriptors that left the node without a link to that peer.
    var redialMilliseconds: [Int: Int64] = [:]
    /// The periods in which it was paused, or its disk hung.
    var stalls: [ClosedRange<Int64>] = []
    /// When it last acknowledged a write of its beacon.
    var beaconMilliseconds: Int64 = 0
    /// The duration of a sync on its slow disk, and the time by which the last of these has ended.
    var slowSyncs: (milliseconds: Int64, untilMilliseconds: Int64) = (0, 0)
    /// The errors that faults allow this node to log: a line must contain one of `texts`, and be logged by
    /// `untilMilliseconds`.
    var allowedErrors: [(texts: [String], untilMilliseconds: Int64)] = []
    /// How often its process has met a clone that has written. It counts each such contact as a fork.
    var forksOfClones: Int64 = 0
    var wasReplacedBesideDeadMember = false
    /// For a clone, the node whose disk and configuration it has copied; nil for other nodes.
    var original: SimulatedNode?
    /// The log lines of all processes that this node has run.
    var log: [String] = []

    init(_ machine: SimMachine, region: Int) {
        self.machine = machine
        self.region = region
    }

    var id: Int { machine.number }
    var endpoint: Endpoint { Endpoint(host: machine.host, port: 6379) }

    /// Sets the release that the node runs from its next start on.
    func install(_ release: Release) {
        machine.environment["A2TEST_NEXT_RELEASE"] = release == .present ? nil : "\(release.rawValue)"
    }

    func hasLogged(_ text: String) -> Bool { log.contains { $0.contains(text) } }
}

final class SimulatedCluster {
    struct Outcome: Equatable {
        /// The first failed check, which ends the run.
        let failure: String?
        let trace: UInt64
        let simulatedMilliseconds: Int64
        let tally: Tally
    }

    let layout: Layout
    let network: SimNetwork
    let store = SimStore()
    var guarantees: Guarantees
    var tally = Tally()
    var judgedClients: [JudgedClient] = []
    /// Any node may log an error that contains one of these texts. Other errors fail the run, unless a fault allows
    /// them.
    var expectedErrors: [String] = []
    /// Members that are dead for good, and were not expelled.
    var lostNodes: [SimulatedNode] = []
    var disksLostBesideDeadMember = 0
    /// Whether tools get the `poison` too. A tool then crashes on the log of a node that has applied it and has not
    /// been restarted since.
    var poisonsTools = false
    /// Whether a test restarts the nodes that crash, as `followingRemedies` does. An unrequested exit is then no
    /// failure.
    var isSupervising = false
    /// The data on which the process of any node crashes; nil for none. Setting it affects the running processes too.
    var poison: Poison? { didSet { for node in nodes { node.process?.poison = poison } } }
    /// The number of calls of `changingPlacement` that are under way. `calmCount` is the same for `calmly`.
    var placementChangeCount = 0
    var calmCount = 0
    /// When the faults under way will have ended.
    var repairMilliseconds: Int64 = 0
    /// The steps that operations have deferred to the quiet end of the run, and the checks deferred until all copies
    /// agree.
    var finalSteps: [() -> Void] = []
    var finalChecks: [() -> Void] = []
    /// Whether an operator adopts and releases the keys of `Service.converted`.
    var hasConversions = false
    /// The cells that `AccountWorkload` has written. A resync merges a partition, which may have all of them, in one turn.
    var accountCellCount = 0
    /// Whether a database moves from a Redis server and back.
    var hasMigration = false
    /// The id of the keyspace "s", as the log names it.
    var keyspaceID: String?
    /// The scenario has the fault `fullProcess`.
    var fillsProcess = false
    /// Runs on the thread of the node that has reached the probe.
    var onProbe: ((SimulatedNode, String) -> Void)?
    private(set) var nodes: [SimulatedNode] = []
    /// Machines that were started from the image of a node. They are no members, and have no clients.
    var clones: [SimulatedNode] = []
    private let scheduler: SimScheduler
    private let mutations: Mutations
    private var clients: SimProcess?
    private var failure: String?

    private static let traceLevel = TestEnvironment.integer("A2_SIM_TRACE") ?? 0
    private static let regionDelayMicroseconds = 15_000

    /// Starts the nodes, waits until they are ready, and runs `body`.
    static func run(
        _ layout: Layout, seed: UInt64, mutations: Mutations = Mutations(), _ body: @escaping (SimulatedCluster) -> Void
    ) -> Outcome {
        let cluster = SimulatedCluster(layout, seed: seed, mutations: mutations)
        cluster.clients = SimProcess(on: SimMachine(number: 0, cluster.network)) {
            cluster.found()
            body(cluster)
            for node in cluster.nodes { cluster.checkPeakMemory(of: node) }
            cluster.scheduler.isStopped = true
            return 0
        }
        Invariants.observe(cluster.fail, during: cluster.scheduler.run)
        cluster.clients?.kill()
        for node in cluster.nodes + cluster.clones {
            node.process?.kill()
            node.machine.disk = SimDisk(seed: 0)
        }
        return Outcome(
            failure: cluster.failure, trace: cluster.scheduler.trace, simulatedMilliseconds: cluster.nowMilliseconds,
            tally: cluster.tally)
    }

    private init(_ layout: Layout, seed: UInt64, mutations: Mutations) {
        self.layout = layout
        self.mutations = mutations
        guarantees = Guarantees(layout)
        scheduler = SimScheduler(seed: seed)
        network = SimNetwork(scheduler)
        network.windowBytes = pick([16 << 10, 256 << 10])
    }

    private func found() {
        for (region, count) in layout.regions.enumerated() {
            for _ in 0..<count { addNode(inRegion: region) }
        }
        for node in nodes { start(node) }
        awaitReady(nodes)
        awaitPlacement()
        defer { readPlacement() }
        guard layout.hasKeyspace else { return }
        ask(self[1], "A2.KEYSPACE CREATE s PREFIX \(Layout.strongPrefix)")
        for node in nodes { ask(node, "A2.GET \(Layout.strongPrefix)") }
    }

    // MARK: Time, chance and checks

    var nowMilliseconds: Int64 { scheduler.nowNanoseconds / 1_000_000 }

    /// The true Unix time, without the error of any node's clock.
    var unixMilliseconds: Int64 { SimProcess.unixStartMilliseconds + nowMilliseconds }

    func pass(milliseconds: Int) { clients?.sleep(microseconds: milliseconds * 1000) }

    /// Runs `body` on a thread of its own. Returns a function that waits for that thread to end.
    @discardableResult
    func concurrently(_ body: @escaping () -> Void) -> () -> Void {
        let thread = clients?.startThread(name: "client", stackBytes: 1 << 20, body) ?? 0
        return { self.clients?.join(thread: thread) }
    }

    func random(below bound: Int) -> Int { scheduler.random.below(bound) }

    func newSeed() -> UInt64 { scheduler.random.next() }

    func pick<Choice>(_ choices: [Choice]) -> Choice { choices[random(below: choices.count)] }

    func note(_ text: @autoclosure () -> String, level: Int = 1) {
        if Self.traceLevel >= level { print("\(nowMilliseconds) \(text())") }
    }

    /// Ends the run as soon as the calling thread waits.
    func fail(_ text: String) {
        note("FAILED: \(text)")
        failure = failure ?? "at \(nowMilliseconds) ms: \(text)"
        scheduler.isStopped = true
    }

    func expect(_ condition: Bool, _ text: @autoclosure () -> String) { if !condition { fail(text()) } }

    /// Polls until `obstacle` returns nil. The time counts from the end of the faults that are under way.
    func wait(milliseconds: Int64 = 60_000, _ obstacle: () -> String?) {
        let start = nowMilliseconds
        while let text = obstacle() {
            expect(nowMilliseconds < max(start, repairMilliseconds) + milliseconds, "after \(milliseconds) ms, \(text)")
            pass(milliseconds: min(20 + Int(nowMilliseconds - start) / 4, 500))
        }
    }

    // MARK: Nodes

    subscript(id: Int) -> SimulatedNode { clones.first { $0.id == id } ?? nodes[id - 1] }

    var members: [SimulatedNode] { nodes.filter(\.isMember) }

    @discardableResult
    func addNode(inRegion region: Int) -> SimulatedNode {
        let node = SimulatedNode(SimMachine(number: nodes.count + 1, network), region: region)
        node.machine.store = store
        node.machine.hasSmallLimits = layout.hasSmallLimits
        node.machine.countsMemory = layout.memoryLimitMegabytes != nil
        node.install(layout.release)
        node.machine.coreCount = pick([1, 2])
        node.machine.syncMicroseconds = pick([300, 300, 3000])
        node.machine.wallOffsetMilliseconds = Int64(random(below: 5))
        replaceDisk(of: node)
        for other in nodes {
            let delay = other.region == region ? layout.delayMicroseconds : Self.regionDelayMicroseconds
            for path in paths(node, other) { path.delayMicroseconds = delay }
        }
        // Replies to clients are left out of the trace, because the memory figures of INFO depend on the block sizes
        // that malloc happens to return.
        network.path(from: node.id, to: 0).isTraced = false
        nodes.append(node)
        return node
    }

    func replaceDisk(of node: SimulatedNode) {
        if !lostNodes.isEmpty { disksLostBesideDeadMember += 1 }
        node.machine.disk = SimDisk(seed: newSeed(), revealsCopies: true)
        try? node.machine.disk.makeDirectory("/tmp", permissions: 0)
        node.machine.disk.setBytes(Array("the secret of a simulated cluster".utf8), of: "/secret")
    }

    /// The log and the backlog are small, so that a short run fills them. OpenSSL has its own entropy, so TLS is off.
    private func arguments(of node: SimulatedNode) -> [String] {
        if let original = node.original {
            return arguments(of: original).filter { !$0.hasPrefix("--bind=") } + [
                "--bind=\(node.machine.host)", "--advertise=\(original.machine.host):16379",
            ]
        }
        var options = [
            node.name.map { "name=" + $0 } ?? "node-id=\(node.id)", "region=r\(node.region)",
            "bind=\(node.machine.host)", "peer-port=16379",
            layout.hasDisks ? "data-dir=/data" : "ephemeral", "fsync=\(layout.fsync)", "window-bytes=1mb",
            "log-segment-bytes=1mb",
            "snapshot-after-bytes=1mb", "snapshot-keep-hours=0", "log-format=plain", "enable-debug-command=yes",
            "audit-file=", "consistency=\(layout.consistency)",
        ]
        if node.hasSeeds { options += members.filter { $0 !== node }.map { "peer=\($0.machine.host):16379" } }
        if let copies = layout.copies { options.append("copies=\(copies)") }
        if layout.spills, layout.hasDisks, node.id % 3 != 0 {
            options += ["tier-dir=/data/tier", "tier-size=4mb", "maxmemory=1gb"]
        }
        if let policy = layout.evictionPolicy { options += ["maxmemory=4mb", "maxmemory-policy=\(policy)"] }
        if let limit = layout.memoryLimitMegabytes { options.append("memory-limit=\(limit)mb") }
        if layout.hasSecret { options += ["peer-secret-file=/secret", "peer-key-file=/key", "peer-plaintext"] }
        return (options + layout.options + node.options).map { "--" + $0 }
    }

    func start(_ node: SimulatedNode) {
        note("node \(node.id) starts")
        checkPeakMemory(of: node)
        node.startMilliseconds = nowMilliseconds
        node.returnMilliseconds = nowMilliseconds
        let process = SimProcess(on: node.machine, mutations: mutations) { [self] in
            do {
                let flags = try ParsedArguments(.serve, arguments(of: node)).options
                var launch = try Launch(flags: flags, environment: ["TIER_SPILLS_ALL": "1"])
                // These options are set after parsing, because the parser refuses such small values.
                for option in [Option.backlogBytes, .logSegmentBytes, .snapshotAfterBytes, .peerBufferBytes]
                where layout.hasSmallLimits {
                    launch.settings.set(option, .integer(128 << 10), from: .flag(option.name))
                }
                return ServerMain.run(launch)
            } catch {
                fail("\(error)")
                return 1
            }
        }
        process.onOutput = { [self] line in
            note("[\(node.id)] \(line.dropLast())")
            node.log.append(line)
            followVoters(inLogLine: line)
            if line.contains("are refused and replication to this node is paused") {
                guarantees.noteOnset(ofOutageOf: node.id, at: nowMilliseconds)
            }
            if line.contains("again: writes are accepted") { node.returnMilliseconds = nowMilliseconds }
            expect(
                !["impossible", "malformed"].contains(where: line.contains), "node \(node.id) rejects a peer: \(line)")
            if line.contains("synchronize the clocks"), guarantees.clockErrors.isEmpty,
                !expectedErrors.contains("clock")
            {
                fail("every clock is right, but node \(node.id) logs \(line)")
            }
            guard line.hasPrefix("<3>") else { return }
            // A line that is logged just after a pause may have been caused before it, so it is dated at the start of
            // the pause.
            let time = node.stalls.last { $0.upperBound > nowMilliseconds - 1000 }?.lowerBound ?? nowMilliseconds
            let allowed = node.allowedErrors.filter { time <= $0.untilMilliseconds }.flatMap(\.texts)
            expect((allowed + expectedErrors).contains(where: line.contains), "node \(node.id) logs \(line)")
        }
        process.onProbe = { [self] in onProbe?(node, $0.description) }
        process.poison = poison
        node.process = process
        node.isAskedToStop = false
        node.forksOfClones = 0
        watchExit(of: node)
    }

    func watchExit(of node: SimulatedNode) {
        node.process?.onExit = { [self] status in
            if isSupervising { return noteLoss(ofProcessOf: node) }
            expect(node.isAskedToStop && status == 0, "node \(node.id) exits with \(status)")
        }
    }

    /// Runs a tool of a2 on the node's machine, and waits for its end.
    func run(
        _ subcommand: Subcommand, _ line: String, on node: SimulatedNode, main: @escaping (ParsedArguments) -> Int32
    )
        -> (isSuccess: Bool, output: String)
    {
        let tool = SimProcess(on: node.machine) {
            (try? ParsedArguments(subcommand, line.words)).map(main) ?? ExitStatus.usage
        }
        var output = ""
        if poisonsTools { tool.poison = poison }
        tool.onTrap = { [self] in fail("a2 \(subcommand.name) \(line) crashes") }
        tool.onOutput = { output += $0 }
        wait(milliseconds: 300_000) { tool.state == .running ? "a2 \(subcommand.name) \(line) does not end" : nil }
        note("a2 \(subcommand.name) \(line): \(output)")
        return (tool.state == .exited(status: 0), output)
    }

    func stop(_ node: SimulatedNode) {
        node.isAskedToStop = true
        node.process?.send(.terminate)
        wait { node.process?.state == .running ? "node \(node.id) does not stop" : nil }
    }

    /// The network paths between the two nodes, in both directions.
    func paths(_ one: SimulatedNode, _ other: SimulatedNode) -> [SimNetwork.Path] {
        [network.path(from: one.id, to: other.id), network.path(from: other.id, to: one.id)]
    }

    /// The network paths between `node` and all other nodes, in both directions.
    func paths(_ node: SimulatedNode) -> [SimNetwork.Path] { nodes.filter { $0 !== node }.flatMap { paths(node, $0) } }

    func cutting(_ paths: [SimNetwork.Path], _ body: () -> Void) {
        for path in paths { path.cuts += 1 }
        body()
        for path in paths { path.cuts -= 1 }
    }

    // MARK: Asking

    func client(_ id: Int) -> SimulatedClient {
        SimulatedClient(self[id].endpoint, trace: Self.traceLevel < 2 ? nil : { self.note("(\(id)) \($0)") })
    }

    /// Repeats the commands until none fails.
    @discardableResult
    func ask(_ node: SimulatedNode, _ commands: [[String]]) -> [ReplyValue] {
        let client = client(node.id)
        if layout.consistency != "local" { client.setup = [["A2.CONSISTENCY", "LOCAL"]] }
        var replies: [ReplyValue] = []
        wait {
            replies = client.run(commands)
            // The node has left the cluster while the caller was waiting for it.
            if !node.isMember, node.isAskedToStop, node.process?.state != .running { return nil }
            return replies.compactMap(\.errorText).first.map { "node \(node.id) fails \(commands[0]): \($0)" }
        }
        return replies
    }

    @discardableResult
    func ask(_ node: SimulatedNode, _ line: String) -> ReplyValue { ask(node, [line.words])[0] }

    func info(_ node: SimulatedNode, _ sections: String = "a2 replication placement") -> InfoText {
        InfoText(ask(node, "INFO " + sections).text ?? "")
    }

    func awaitReady(_ nodes: [SimulatedNode]) { for node in nodes { ask(node, "A2.READY") } }

    /// Waits until all members are linked, and hold their planned partitions.
    func awaitPlacement() {
        for node in members {
            wait(milliseconds: 120_000) {
                let info = info(node)
                guard node.isMember else { return nil }
                var wanted = [
                    ("a2_peers_up", members.count - 1), ("a2_plan_pending", 0),
                    (lostNodes.isEmpty ? "a2_moves" : "a2_partitions_short", 0), ("a2_catching_up", 0),
                ]
                // Beside a dead member, only a third copy lets a new one earn its vote.
                if lostNodes.isEmpty || layout.copies == 3 { wanted.append(("a2_votes_pending", 0)) }
                let open = wanted.first { info[$0.0] != "\($0.1)" }
                return open.map { "node \(node.id) has \($0.0):\(info[$0.0] ?? "")" }
            }
        }
    }
}
