/// The nodes of `a2 demo`: child processes on loopback, with delays and failures on their links.
import A2Base
import A2OS
import A2Options
import A2RESP
import A2RESPClient

final class DemoCluster {
    static let regions = ["eu", "us", "ap"]
    /// One way, by the indices of two regions: Frankfurt, Virginia and Singapore.
    static let delayMilliseconds = [[0, 45, 80], [45, 0, 110], [80, 110, 0]]

    let scratch: ScratchDirectory
    /// The first region then has two more nodes, and two copies of each partition.
    let isSpread: Bool
    /// A region's first node has the name of the region.
    let names: [String]
    private var ports: [UInt16] = []
    private var processes: [Subprocess?]
    /// Each is the set of its two ends.
    private var downLinks: Set<Set<Int>> = []

    private static let patienceMilliseconds: Int64 = 60_000

    init(isSpread: Bool) throws(SystemError) {
        self.isSpread = isSpread
        names = Self.regions + (isSpread ? ["eu2", "eu3"] : [])
        processes = names.map { _ in nil }
        scratch = try ScratchDirectory(prefix: "a2-demo")
    }

    var nodes: Range<Int> { names.indices }

    private func region(of node: Int) -> Int { node < Self.regions.count ? node : 0 }

    func endpoint(_ node: Int) -> Endpoint { Endpoint(port: ports[node], name: names[node]) }

    func isRunning(_ node: Int) -> Bool { processes[node].map { $0.exitStatus == nil } ?? false }

    /// Founds the cluster.
    func launch() throws {
        for attempt in 1... {
            ports = try Endpoint.unused(2 * nodes.count).map(\.port)
            do {
                for node in nodes { try spawn(node, directory: "\(scratch.path)/\(attempt)") }
                for node in nodes { try waitUntilReady(node) }
                try waitForLinks()
                if isSpread { for node in nodes { try waitUntilPlaced(node) } }
                return
            } catch ClientError.closed where attempt < 3 {
                // Another program may have taken a port in the meantime.
                for node in nodes { kill(node) }
            }
        }
    }

    func end() {
        for node in nodes { kill(node) }
        scratch.remove()
    }

    // MARK: Processes

    private var directory = ""

    private func spawn(_ node: Int, directory: String) throws(SystemError) {
        self.directory = directory
        _ = RawFile.makeDirectory(directory, permissions: 0o700)
        let name = names[node]
        let peerPorts = ports[nodes.count...]
        let options: KeyValuePairs = [
            "config": "/dev/null", "cluster": "demo", "node-id": "\(node + 1)", "name": name,
            "region": Self.regions[region(of: node)], "copies": isSpread ? "2" : "all",
            "data-dir": "\(directory)/\(name)", "bind": "127.0.0.1", "port": "\(ports[node])",
            "peer-port": "\(ports[nodes.count + node])",
            "peer": peerPorts.map { "127.0.0.1:\($0)" }.joined(separator: ","),
            "threads": "1", "maxclients": "256", "maxmemory": "256mb", "window-bytes": "4mb",
            "log-segment-bytes": "1mb",
            "enable-debug-command": "local",
        ]
        let log = try Files.open(logPath(node), for: .append)
        processes[node] = try Subprocess(
            ProcessFacts.executablePath, ["serve"] + options.map { "--\($0)=\($1)" }, environment: Self.environment,
            output: log.number, keeping: scratch.lease)
    }

    /// The user's own settings are meant for other nodes.
    static var environment: [String: String] {
        Environment.all.filter { !$0.key.hasPrefix("A2") && $0.key != "REDISCLI_AUTH" }
    }

    private func logPath(_ node: Int) -> String { "\(directory)/\(names[node]).log" }

    func kill(_ node: Int) {
        processes[node]?.kill()
        processes[node] = nil
    }

    /// Restarts nodes, and restores the state of their links, which a node does not persist.
    func restart(_ stopped: [Int]) throws {
        for node in stopped { try spawn(node, directory: directory) }
        for node in stopped { try wait(for: node, "to start") { _ in try !peers(of: node).isEmpty } }
        for node in stopped { try configureLinks(of: node, to: Array(nodes)) }
        for node in stopped { try waitUntilReady(node) }
        try waitForLinks()
    }

    // MARK: Links

    func cut(_ node: Int, from others: [Int]) throws {
        for other in others where other != node { downLinks.insert([node, other]) }
        try configureLinks(of: node, to: others)
        for other in others { try configureLinks(of: other, to: [node]) }
        // A2.LINK replies before the link is closed, and the next write must not slip through.
        for (end, far) in others.flatMap({ [(node, $0), ($0, node)] }) where end != far && isRunning(end) {
            try wait(for: end, "to close its links") { _ in
                try !isLinked(end, far, in: ["outgoing", "incoming"], all: false)
            }
        }
    }

    func heal() throws {
        let healed = downLinks
        downLinks = []
        for node in nodes { try configureLinks(of: node, to: nodes.filter { healed.contains([node, $0]) }) }
        try waitForLinks()
        try waitForReplication()
    }

    /// Until the running nodes have each other's earlier writes. No link may be down.
    func waitForReplication() throws(ClientError) {
        let running = nodes.filter(isRunning)
        for node in running { try run([replicationWait], on: node) }
    }

    /// For the other running holders of a partition. In a spread demo, one node is not among them.
    var replicationWait: [[UInt8]] {
        request("WAIT \(max(nodes.count(where: isRunning) - (isSpread ? 2 : 1), 0)) 30000")
    }

    func addDelays() throws { for node in nodes { try configureLinks(of: node, to: Array(nodes)) } }

    private func configureLinks(of node: Int, to others: [Int]) throws {
        guard isRunning(node) else { return }
        let commands = others.filter { $0 != node }.flatMap { other in
            let link = "A2.LINK \(other + 1) "
            return downLinks.contains([node, other])
                ? [link + "BLOCK"]
                : [link + "UP", link + "DELAY \(Self.delayMilliseconds[region(of: node)][region(of: other)])"]
        }
        try run(commands.map { request($0) }, on: node)
    }

    private func peers(of node: Int) throws -> [ReplyValue] {
        try run([request("A2.PEERS")], on: node)[0].elements ?? []
    }

    private func isLinked(_ node: Int, _ other: Int, in directions: [String], all: Bool) throws -> Bool {
        try peers(of: node).contains { peer in
            let up = directions.count { peer[$0]?.text == "up" }
            return peer["id"]?.integer == Int64(other + 1) && up >= (all ? directions.count : 1)
        }
    }

    private func waitForLinks() throws {
        for node in nodes where isRunning(node) {
            for other in nodes where other != node && isRunning(other) && !downLinks.contains([node, other]) {
                try wait(for: node, "to link with \(names[other])") { _ in
                    try isLinked(node, other, in: ["outgoing", "incoming"], all: true)
                }
            }
        }
    }

    // MARK: Asking

    /// Throws on an error reply.
    @discardableResult
    func run(_ commands: [[[UInt8]]], on node: Int) throws(ClientError) -> [ReplyValue] {
        let connection = try Connection(endpoint(node), clientName: "a2-demo", isGivenUp: ConsoleSession.isSignalled)
        let replies = try connection.pipeline(commands, timeoutMilliseconds: Int(Self.patienceMilliseconds))
        if let error = replies.lazy.compactMap(\.errorText).first { throw .refused("\(names[node]): \(error)") }
        return replies
    }

    private func waitUntilReady(_ node: Int) throws {
        try wait(for: node, "to become ready") { node in try !run([request("A2.READY")], on: node).isEmpty }
    }

    /// A node's report of its peers is a moment old.
    func waitForMissingCopies() throws {
        for node in nodes where isRunning(node) && region(of: node) == 0 {
            try wait(for: node, "to notice the missing copies") { node in
                InfoText(try run([request("INFO placement")], on: node)[0].text ?? "")["a2_partitions_short"] != "0"
            }
        }
    }

    private func waitUntilPlaced(_ node: Int) throws {
        try wait(for: node, "to take its partitions") { node in
            let info = InfoText(try run([request("INFO placement")], on: node)[0].text ?? "")
            return info["a2_moves"] == "0" && info["a2_plan_pending"] == "0"
        }
    }

    private func wait(for node: Int, _ goal: String, until isMet: (Int) throws -> Bool) throws {
        let deadline = SystemClock.monotonicMilliseconds + Self.patienceMilliseconds
        while (try? isMet(node)) != true {
            if ConsoleSession.isSignalled() { throw ClientError.interrupted }
            if let ended = nodes.first(where: { processes[$0]?.exitStatus != nil }) {
                processes[ended] = nil
                let line = (try? Files.read(logPath(ended)))?.split(separator: 0x0A).last ?? []
                throw ClientError.closed("\(names[ended]) has stopped: \(String(decoding: line, as: UTF8.self))")
            }
            guard SystemClock.monotonicMilliseconds < deadline else {
                throw ClientError.timeout("\(names[node]) has failed \(goal) in time")
            }
            MachineFacts.pause(milliseconds: 20)
        }
    }
}
