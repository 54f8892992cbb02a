/// A node that restarts in the middle of a full resync has partitions at two different cuts.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

/// The last node is the one that falls behind and restarts.
private struct InterruptedResync {
    let cluster: SimulatedCluster
    private let tags = (0..<24).map { "{\($0)}" }

    var behind: SimulatedNode { cluster.nodes[cluster.nodes.count - 1] }
    var others: [SimulatedNode] { cluster.members.filter { $0 !== behind } }

    /// Each round has an increment, a patch, a removal and a TTL in many partitions.
    func write(round: Int, at node: SimulatedNode) {
        let lines = tags.flatMap {
            [
                "INCR \($0)count", "HINCRBY \($0)hash field 1", "APPEND \($0)text x", "SREM \($0)set \(round)",
                "EXPIRE \($0)lease \(round * 100_000)",
            ]
        }
        _ = cluster.ask(node, lines.map(\.words))
    }

    func fill() {
        let lines = tags.flatMap {
            ["SET \($0)count 100", "SET \($0)text x", "SADD \($0)set 0 1 2 3 4 5 6 7 8 9", "SET \($0)lease v"]
        }
        _ = cluster.ask(cluster[1], lines.map(\.words))
    }

    func counts() -> Set<String?> { Set(cluster.ask(behind, tags.map { ["GET", $0 + "count"] }).map(\.text)) }

    func setLinks(_ policy: String) {
        _ = cluster.ask(behind, others.map { "A2.LINK \($0.id) \(policy)".words })
    }

    func awaitStable(after milliseconds: Int64, at node: SimulatedNode) {
        cluster.wait {
            let lag = cluster.info(node).integer("a2_stable_ms") ?? -1
            return lag >= 0 && cluster.nowMilliseconds - lag > milliseconds ? nil : "the writes are not stable"
        }
    }

    func audit(rounds: Int, at node: SimulatedNode) {
        for tag in tags {
            let lines = [
                "GET \(tag)count", "HGET \(tag)hash field", "STRLEN \(tag)text", "SMEMBERS \(tag)set",
                "TTL \(tag)lease",
            ]
            let replies = cluster.ask(node, lines.map(\.words))
            let found = replies.dropLast().flatMap(\.leaves)
            let ttlRounds = ((replies[4].integer ?? 0) + 1000) / 100_000
            cluster.expect(
                found == ["\(100 + rounds)", "\(rounds)", "\(1 + rounds)", "0"] && ttlRounds == rounds,
                "node \(node.id) has \(replies.map(\.leaves)) for \(tag)")
        }
    }
}

@Suite(.longRunning, .needsDebugBuild) struct ResyncTests {
    enum Variant: CaseIterable { case twoNodes, snapshot, spread, deadMember }

    private static let roundCount = 9

    @Test("The partitions that are not resynced yet do not get the cuts of the others", arguments: Variant.allCases)
    func restartInResync(variant: Variant) {
        let layout =
            switch variant {
            case .twoNodes, .snapshot: Layout(regions: [2])
            case .spread: Layout(regions: [1, 1], copies: 1)
            case .deadMember: Layout(regions: [3])
            }
        simulate(layout) { cluster in
            let story = InterruptedResync(cluster: cluster)
            let behind = story.behind
            story.fill()
            cluster.pass(milliseconds: 2000)

            // The links break after the first round has become stable, while the second one is on its way.
            // The delay grows in two steps, because a holder that is suspected holds its clients back.
            story.setLinks("DELAY 2000")
            cluster.pass(milliseconds: 2500)
            story.setLinks("DELAY 4000")
            cluster.pass(milliseconds: 1000)
            story.write(round: 1, at: cluster[1])
            let firstMilliseconds = cluster.nowMilliseconds
            cluster.pass(milliseconds: 3800)
            story.write(round: 2, at: cluster[1])
            story.awaitStable(after: firstMilliseconds, at: behind)
            cluster.pass(milliseconds: 1200)
            story.setLinks("BLOCK")
            cluster.expect(story.counts() == ["101"], "the second round has arrived")
            if variant == .deadMember {
                cluster[2].process?.kill()
                cluster[2].isMember = false
            }
            // After a crash, a node cannot serve a peer from its log.
            for node in story.others { cluster.ask(node, "SAVE") }
            cluster.crash(story.others, losesPower: false)

            story.setLinks("UP")
            story.setLinks("DELAY 300")
            cluster.wait { story.counts().contains("102") ? nil : "no resync begins" }
            cluster.pass(milliseconds: 600)
            for node in story.others { cluster.ask(node, "A2.LINK \(behind.id) BLOCK") }
            cluster.pass(milliseconds: 1000)
            cluster.expect(story.counts() == ["101", "102"], "the resync has ended")
            if variant == .snapshot { cluster.ask(behind, "SAVE") }
            cluster.stop(behind)
            cluster.start(behind)
            cluster.ask(behind, "SET writable 1")
            cluster.pass(milliseconds: 1000)

            story.setLinks("DELAY 300")
            story.write(round: 3, at: behind)
            for node in story.others { cluster.ask(node, "A2.LINK \(behind.id) UP") }
            for round in 4...Self.roundCount {
                cluster.pass(milliseconds: 250)
                story.write(round: round, at: behind)
            }
            story.setLinks("UP")
            cluster.pass(milliseconds: 4000)
            for node in cluster.members { story.audit(rounds: Self.roundCount, at: node) }
        }
    }

    @Test("A join under writes keeps its progress when its link breaks again and again") func keepsProgress() {
        simulate(Layout(regions: [2])) { cluster in
            let increments = (0..<1000).map { ["INCR", "key:\($0)"] }
            _ = cluster.ask(cluster[1], increments)
            cluster.awaitAgreement()
            cluster.stop(cluster[2])
            cluster.replaceDisk(of: cluster[2])
            cluster.start(cluster[2])
            // With four requests at a time, an undisturbed join takes over six seconds.
            for _ in 0..<12 where cluster.client(2).call("PING").errorText != nil {
                _ = cluster.ask(cluster[1], ["A2.LINK 2 UP".words, "A2.LINK 2 DELAY 100".words])
                cluster.wait { cluster.info(cluster[1])["a2_peers_up"] == "1" ? nil : "the link is down" }
                cluster.pass(milliseconds: 1500)
                cluster.ask(cluster[1], "A2.LINK 2 BLOCK")
                _ = cluster.ask(cluster[1], increments)
            }
            cluster.expect(cluster.client(2).call("PING").errorText == nil, "the join does not end")
            cluster.ask(cluster[1], "A2.LINK 2 UP")
            cluster.awaitAgreement()
            let count = cluster.figure("a2_states_joined", at: 2)
            cluster.expect(count < 320, "the node has joined \(count) states")
        }
    }

    @Test("A node resumes from the stable cut of its snapshot, although most partitions were never written")
    func cutOfSnapshot() {
        simulate(Layout(regions: [2])) { cluster in
            cluster.ask(cluster[1], "SET k v")
            let writtenMilliseconds = cluster.nowMilliseconds
            cluster.pass(milliseconds: 5000)
            cluster.ask(cluster[1], "SAVE")
            cluster[2].process?.kill()
            cluster.crash([cluster[1]], losesPower: false)
            InterruptedResync(cluster: cluster).awaitStable(after: writtenMilliseconds, at: cluster[1])
        }
    }
}
