/// `a2 snapshot restore --until` on the directories of nodes that have had snapshots, crashes and late writes.
import A2Admin
import A2Options
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

private final class History {
    private let cluster: SimulatedCluster
    /// For each moment, the expected replies to `readings` and the number of increments, given that all earlier writes
    /// had arrived.
    private var moments: [(unixMilliseconds: Int64, shown: [[String]], count: Int)] = []
    private var count = 0

    private static let readings = [
        "GET text", "PEXPIRETIME text", "HMGET hash 0 1 2", "SMISMEMBER set 0 1 2", "LRANGE list 0 -1",
        "ZRANGE scores 0 -1 WITHSCORES", "XRANGE stream - +", "XPENDING stream g",
    ].map(\.words)

    init(_ cluster: SimulatedCluster) {
        self.cluster = cluster
        cluster.ask(cluster[1], "XGROUP CREATE stream g 0 MKSTREAM")
        cluster.awaitEqualData()
    }

    private func write(at node: SimulatedNode) {
        let name = cluster.random(below: 3)
        let value = cluster.random(below: 1000)
        let line = cluster.pick([
            "SET text \(value)", "APPEND text x", "PEXPIREAT text 400000000\(1000 + value)",
            "HSET hash \(name) \(value)",
            "HDEL hash \(name)", "SADD set \(name)", "SREM set \(name)", "RPUSH list \(value)", "LPOP list",
            "ZINCRBY scores \(value) \(name)", "XADD stream MAXLEN 5 * f \(value)",
            "XREADGROUP GROUP g c COUNT 1 STREAMS stream >", "DEL \(cluster.pick(["text", "hash", "list", "scores"]))",
        ])
        cluster.ask(node, line)
    }

    private func incrementEverywhere() {
        for node in cluster.members { cluster.ask(node, "INCR count") }
        count += cluster.members.count
    }

    /// Writes on all nodes. One is cut off, so its earlier writes reach the others after some later ones.
    func addMoment() {
        let away = cluster.pick(cluster.members).id
        cluster.setLinks(of: away, "BLOCK")
        for _ in 0..<30 { write(at: cluster.pick(cluster.members)) }
        incrementEverywhere()
        // After a crash, stamps lead the clock by up to a lease.
        cluster.pass(milliseconds: 4000)
        let moment = (unixMilliseconds: cluster[1].machine.unixMilliseconds, count: count)
        cluster.pass(milliseconds: 20)
        incrementEverywhere()
        cluster.setLinks(of: away, "UP")
        cluster.awaitPlacement()
        cluster.awaitEqualData(milliseconds: 20_000)
        moments.append((moment.unixMilliseconds, cluster.ask(cluster[1], Self.readings).map(\.leaves), moment.count))
    }

    func restoreEachMoment(from sources: [SimulatedNode], into target: SimulatedNode) {
        var refusalCount = 0
        for (moment, source) in moments.flatMap({ moment in sources.map { (moment, $0) } }) {
            cluster.ask(target, "FLUSHALL")
            let line = "restore /data --until \(moment.unixMilliseconds) --into \(target.machine.host):6379"
            let (isSuccess, output) = cluster.run(.snapshot, line, on: source, main: SnapshotMain.run)
            // A state has no times, so the tool refuses a moment for which the node got writes that way.
            if output.contains("arrived by state transfer") {
                refusalCount += 1
                continue
            }
            cluster.expect(isSuccess, "on node \(source.id), \(line): \(output)")
            cluster.expect("GET count", at: target.id, gives: "\(moment.count)")
            let shown = cluster.ask(target, Self.readings).map(\.leaves)
            cluster.expect(shown == moment.shown, "node \(source.id) restores \(shown), not \(moment.shown)")
        }
        cluster.expect(refusalCount < moments.count * sources.count / 2, "\(refusalCount) restores are refused")
    }
}

@Suite(.longRunning, .needsDebugBuild) struct UndoTests {
    @Test("Any directory gives the keys of an earlier moment, with the writes that had not arrived yet")
    func randomMoments() {
        simulate(Layout(options: ["snapshot-keep-hours=24"])) { cluster in
            let history = History(cluster)
            for _ in 0..<8 {
                history.addMoment()
                cluster.ask(cluster.pick(cluster.members), "SAVE")
                cluster.inject(cluster.pick([.snapshot, .restart, .kill, .powerLoss, .blackout]))
            }
            let sources = cluster.members
            for node in sources { cluster.stop(node) }
            let target = cluster.addNode(inRegion: 0)
            target.hasSeeds = false
            cluster.start(target)
            history.restoreEachMoment(from: sources, into: target)
        }
    }

    @Test("Undo fetches the history of distant nodes while they create and drop keyspaces")
    func besideConversions() {
        let scenario = Scenario(
            layout: Layout(
                regions: [2, 1, 2], copies: 2, hasSmallLimits: true, options: ["threads=1", "snapshot-keep-hours=24"]),
            clients: [.conversions, .accounts(.converted)],
            faults: [[Incident(.changeOwner, at: .node(4), milliseconds: 6000)], [Incident(.undo, at: .node(2))]],
            thinkMilliseconds: 300)
        for seed in Search.seeds(count: 1) { #expect(scenario.run(seed: seed).failure == nil, "A2_SEED=\(seed)") }
    }
}
