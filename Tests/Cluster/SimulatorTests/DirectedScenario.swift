/// A cluster in which nothing happens but the commands and faults that a test asks for.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Membership
import A2NodeState
import A2RESP
import Testing

@testable import A2Simulator

struct DirectedScenario {
    let cluster: Cluster

    /// `seeds`: the configured peers of each node; nodes without an entry are started later.
    init(
        _ seeds: [[Int]], backlogBytes: Int = 1 << 16, _ profile: ClusterPlan.Profile = .calm,
        seed: UInt64 = 7,
        adjust: (inout ClusterPlan) -> Void = { _ in }
    ) {
        var plan = ClusterPlan(profile, nodes: seeds.count)
        plan.faults = []
        plan.driftMax = 0
        plan.skewMilliseconds = 5
        plan.backlogBytes = backlogBytes
        adjust(&plan)
        cluster = Cluster(seed: seed, plan: plan)
        for (index, seeds) in seeds.enumerated() { cluster.start(index, seeds: seeds) }
    }

    /// Returns a cluster in which every node has all others as its peers, and accepts writes.
    static func mesh(
        _ count: Int, backlogBytes: Int = 1 << 16, _ profile: ClusterPlan.Profile = .calm
    ) -> DirectedScenario {
        let scenario = DirectedScenario(
            (0..<count).map { index in (0..<count).filter { $0 != index } }, backlogBytes: backlogBytes, profile)
        scenario.pass(1500)
        return scenario
    }

    func pass(_ milliseconds: Int64) { cluster.advance(to: cluster.now + milliseconds) }

    func node(_ index: Int) -> ClusterNode {
        guard let node = cluster.slots[index].node else { preconditionFailure("node \(index) does not run") }
        return node
    }

    func report(_ index: Int) -> ClusterReport { node(index).report }

    @discardableResult
    func run(_ index: Int, _ command: String, later milliseconds: Int64 = 2) -> ReplyValue {
        pass(milliseconds)
        let node = node(index)
        node.core.setClock(cluster.moment(index).unixMilliseconds)
        cluster.renewLease(index)
        node.core.monotonicTime = cluster.moment(index).monotonic
        let reply = node.core.run(command.split(separator: " ").map { Array($0.utf8) })
        cluster.readOwnFrames(index, node)
        cluster.planTurn(index, in: 1)
        return reply
    }

    /// Runs a command on a new connection, without passing time. Nil if the client has to wait.
    @discardableResult
    func call(_ index: Int, _ words: [String]) -> ReplyValue? {
        let core = node(index).core
        let client = ScratchClient()
        core.setClock(cluster.moment(index).unixMilliseconds)
        core.monotonicTime = cluster.moment(index).monotonic
        client.session.pointee.place = ClientAddress(loop: 0, slot: 0, client: 0)
        Transaction(words: words.map { Array($0.utf8) }).forEach {
            _ = core.executor.dispatch($0, $1, reply: client.reply, session: client.session)
        }
        core.drainBacklog()
        cluster.readOwnFrames(index, node(index))
        cluster.planTurn(index, in: 1)
        var output = ByteBuffer()
        var parser = ReplyParser()
        output.append(client.reply.pointee.takeAll())
        return if case .reply(let value) = parser.next(&output) { value } else { nil }
    }

    /// Runs a command whose frame, if it is a large one, is dropped before it is sent: peers get the write by state transfer.
    func runAndDropLargeFrame(_ index: Int, _ command: String) {
        run(index, command)
        let backlog = node(index).core.node.backlog
        backlog.releaseLargeFrames(acknowledged: backlog.end, isPeerAway: false)
    }

    /// Repeats a command while it is refused, for a minute at most.
    func runUntilTaken(_ index: Int, _ command: String) {
        var reply = run(index, command)
        for _ in 0..<12_000 {
            guard case .error = reply, cluster.failures.isEmpty else { break }
            reply = run(index, command, later: 5)
        }
        if case .error(let text) = reply { Issue.record("refused for good: \(text), \(cluster.failures)") }
    }

    /// Nothing gets through between two nodes, in either direction; their connections stay until they notice.
    func part(_ left: Int, _ right: Int) {
        cluster.cuts[left][right] = true
        cluster.cuts[right][left] = true
    }

    func join(_ left: Int, _ right: Int) {
        cluster.heal(left, right)
        cluster.heal(right, left)
    }

    func breakConnections() { for number in cluster.openConnections { cluster.reset(number) } }

    func crash(_ index: Int) { cluster.crash(index, returns: false) }

    /// Stops a node in order and starts it again at once.
    func restart(_ index: Int, seeds: [Int]) {
        cluster.end(index, node(index), isSilent: false, isClean: true)
        cluster.start(index, seeds: seeds)
    }

    /// Runs the cluster until every node has every write and all merge metadata has settled. Returns the failed checks.
    func rest() -> [String] {
        cluster.quiesce()
        return cluster.failures
    }

    /// The distinct values that the nodes show.
    func shown(_ key: String) -> Set<String> {
        Set(
            cluster.members.map { index in
                let core = node(index).core
                core.setClock(cluster.moment(index).unixMilliseconds)
                return text(core.view(Array(key.utf8), at: core.moment([Slots.partition(key)])))
            })
    }

    var frameCount: Int { cluster.members.reduce(0) { $0 + node($1).core.sent.count } }
    func sum(_ field: (ClusterReport) -> UInt64) -> UInt64 { cluster.members.reduce(0) { $0 + field(report($1)) } }
}
