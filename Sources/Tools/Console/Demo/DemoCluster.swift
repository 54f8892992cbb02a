/// The nodes of `a2 demo`: child processes on loopback, with delays and failures on their links.
import A2Base
import A2Health
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

final class DemoCluster {
    static let regions = ["eu", "us", "ap"]
    /// The one-way delay between two regions, indexed like `regions`. They stand for Frankfurt, Virginia and Singapore.
    static let delayMilliseconds = [[0, 45, 80], [45, 0, 110], [80, 110, 0]]

    let processes: NodeProcesses
    /// If true, the first region has two more nodes, and keeps two copies of each partition.
    let isSpread: Bool
    /// The names of the nodes. A region's first node has the name of the region.
    let names: [String]
    private var ports: [UInt16] = []
    /// The links that are down, each as the set of its two nodes.
    private var downLinks: Set<Set<Int>> = []

    private static let patienceMilliseconds: Int64 = 60_000

    init(isSpread: Bool) throws(ToolFailure) {
        self.isSpread = isSpread
        names = Self.regions + (isSpread ? ["eu2", "eu3"] : [])
        processes = try NodeProcesses(tool: "demo")
    }

    var nodes: Range<Int> { names.indices }

    private func region(of node: Int) -> Int { node < Self.regions.count ? node : 0 }

    func endpoint(_ node: Int) -> Endpoint { Endpoint(port: ports[node], name: names[node]) }

    func isRunning(_ node: Int) -> Bool { processes.isRunning(node + 1) }

    /// Founds the cluster.
    func launch() throws {
        for attempt in 1... {
            ports = try NodeProcesses.freePorts(2 * nodes.count)
            self.attempt = attempt
            do {
                for node in nodes { try spawn(node) }
                for node in nodes { try waitUntilReady(node) }
                try waitForLinks()
                if isSpread { for node in nodes { try waitUntilPlaced(node) } }
                return
            } catch is ToolFailure where attempt < 3 {
                // Another program may have taken a port in the meantime.
                for node in nodes { kill(node) }
            }
        }
    }

    // MARK: Processes

    /// The number of the attempt to found the cluster. It is part of the data directories' names, so that each attempt
    /// starts afresh.
    private var attempt = 0

    private func spawn(_ node: Int) throws(ToolFailure) {
        let options: KeyValuePairs = [
            "cluster": "demo", "name": names[node], "copies": isSpread ? "2" : "all", "bind": "127.0.0.1",
            "data-dir": "\(processes.path)/\(names[node])-\(attempt)", "port": "\(ports[node])", "maxclients": "256",
            "maxmemory": "256mb", "window-bytes": "4mb", "log-segment-bytes": "1mb",
        ]
        try processes.start(
            node + 1, region: Self.regions[region(of: node)], peerPort: ports[nodes.count + node],
            peers: Array(ports[nodes.count...]), options.map { "--\($0)=\($1)" })
    }

    func kill(_ node: Int) { processes.kill(node + 1) }

    /// Restarts nodes, and restores the state of their links, which a node does not persist.
    func restart(_ stopped: [Int]) throws {
        for node in stopped { try spawn(node) }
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
                try !isLinked(end, far, in: [\.outgoing, \.incoming], all: false)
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

    /// Waits until the running nodes have each other's earlier writes. No link may be down.
    func waitForReplication() throws(ClientError) {
        let running = nodes.filter(isRunning)
        for node in running { try run([replicationWait], on: node) }
    }

    /// A WAIT command for all other running holders of a partition. In a spread demo, one node is not a holder.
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

    private func peers(of node: Int) throws -> [PeerReading] {
        PeerReading.all(in: try run([request(PeerReading.command)], on: node)[0])
    }

    private func isLinked(_ node: Int, _ other: Int, in directions: [KeyPath<PeerReading, LinkState>], all: Bool) throws
        -> Bool
    {
        try peers(of: node).contains { peer in
            peer.id == other + 1 && directions.count { peer[keyPath: $0] == .up } >= (all ? directions.count : 1)
        }
    }

    private func waitForLinks() throws {
        for node in nodes where isRunning(node) {
            for other in nodes where other != node && isRunning(other) && !downLinks.contains([node, other]) {
                try wait(for: node, "to link with \(names[other])") { _ in
                    try isLinked(node, other, in: [\.outgoing, \.incoming], all: true)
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

    /// Waits until the running nodes of the first region report partitions that are short of copies. Their view of
    /// their peers lags by a moment.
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
        let deadline = SystemClock.monotonicTime + Self.patienceMilliseconds
        while (try? isMet(node)) != true {
            if ConsoleSession.isSignalled() { throw ClientError.interrupted }
            try processes.checkRunning()
            guard SystemClock.monotonicTime < deadline else {
                throw ClientError.timeout("\(names[node]) has failed \(goal) in time")
            }
            MachineFacts.pause(milliseconds: 20)
        }
    }
}
