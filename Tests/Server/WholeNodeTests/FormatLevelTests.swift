/// Clusters whose nodes run two releases. The level that only test builds have stands in for the next one.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    fileprivate func install(_ release: Release, on ids: Int...) {
        for id in ids { restart(self[id]) { self[id].install(release) } }
        pass(milliseconds: 1000)
    }

    @discardableResult
    fileprivate func raise(at id: Int) -> ReplyValue {
        defer { pass(milliseconds: 1000) }
        return client(id).call("A2.UPGRADE 5")
    }

    fileprivate func increment(at ids: Int...) {
        for id in ids { ask(self[id], "INCR n") }
        pass(milliseconds: 500)
    }

    fileprivate func expect(levels: [Int64], count: Int? = nil) {
        let found = levels.indices.map { figure("a2_format_level", at: $0 + 1) }
        expect(found == levels, "the levels are \(found), not \(levels)")
        guard let count else { return }
        awaitEqualData(milliseconds: 20_000)
        expect("GET n", at: 1, gives: "\(count)")
    }
}

@Suite(.longRunning, .needsDebugBuild) struct FormatLevelTests {
    @Test("The level rises only once every member reads it, and until then the older binary can return")
    func rollingUpgrade() {
        simulate(Layout()) { cluster in
            for (id, release) in [(1, Release.next), (2, .next), (1, .present), (3, .next)] {
                cluster.install(release, on: id)
                cluster.raise(at: 2)
                cluster.increment(at: 1, 2, 3)
                cluster.expect(levels: [4, 4, 4])
            }
            let refusal = cluster.raise(at: 2).errorText ?? ""
            cluster.expect(refusal == "ERR node-1 reads format levels up to 4: upgrade or remove it first", refusal)
            cluster.install(.next, on: 1)
            cluster.raise(at: 2)
            cluster.increment(at: 1, 2, 3)
            cluster.expect(levels: [5, 5, 5], count: 15)
            // The log now has frames of both levels.
            cluster.install(.next, on: 3)
            cluster.expect(levels: [5, 5, 5], count: 15)
        }
    }

    @Test("An absent member holds the level back, unless it has announced the next", arguments: [false, true])
    func absentMember(hasAnnounced: Bool) {
        simulate(Layout()) { cluster in
            cluster.install(.next, on: 1, 2)
            if hasAnnounced { cluster.install(.next, on: 3) }
            cluster.restart(cluster[3]) {
                cluster.raise(at: 1)
                cluster.increment(at: 1, 2)
            }
            cluster.pass(milliseconds: 1000)
            cluster.expect(levels: hasAnnounced ? [5, 5, 5] : [4, 4, 4], count: 2)
        }
    }

    @Test("An older binary that returns unnoticed gets nothing of the new level, and its writes merge later")
    func returnsUnnoticed() {
        simulate(Layout()) { cluster in
            cluster.install(.next, on: 1, 2, 3)
            cluster.isolate(cluster[1]) {
                cluster.stop(cluster[3])
                cluster[3].install(.present)
                cluster.start(cluster[3])
                cluster.pass(milliseconds: 2000)
                cluster.raise(at: 1)
                cluster.expect(levels: [5, 4, 4])
            }
            cluster.pass(milliseconds: 12_000)
            cluster.increment(at: 1, 2, 3)
            cluster.expect(levels: [5, 5, 4])
            cluster.expect("GET n", at: 3, gives: "1")
            let isRefused = cluster[3].log.contains {
                $0.contains("(format level 4)") && $0.contains("(format level 5)")
            }
            cluster.expect(isRefused, "node 3 does not say why it has no links")
            cluster.install(.next, on: 3)
            cluster.expect(levels: [5, 5, 5], count: 3)
        }
    }

    @Test("A new node adopts the level, and one with an older binary cannot join", arguments: [false, true])
    func joiner(isOlder: Bool) {
        simulate(Layout()) { cluster in
            cluster.install(.next, on: 1, 2, 3)
            cluster.raise(at: 1)
            cluster.increment(at: 1, 2, 3)
            let joiner = cluster.addNode(inRegion: 0)
            joiner.install(isOlder ? .present : .next)
            cluster.start(joiner)
            cluster.pass(milliseconds: 5000)
            cluster.expect("GET n", at: 4, gives: isOlder ? "LOADING" : "3")
            cluster.expect(levels: [5, 5, 5, isOlder ? 2 : 5])
            cluster.expect(cluster.ask(cluster[1], "A2.PEERS").elements?.count == (isOlder ? 2 : 3), "wrong members")
        }
    }

    @Test(
        "Clients keep their guarantees while binaries and the level change under other faults",
        arguments: TestEnvironment.runsSlowTests ? [nil, 2] : [nil])
    func mixedLevels(copies: Int?) {
        simulate(Layout(copies: copies, fsync: "everysec")) { cluster in
            cluster.serving([.ledger, .sessions(copies == nil ? .local : .spread)], thinkMilliseconds: 200) {
                for node in cluster.nodes {
                    node.busyParts.insert(.process)
                    let join = cluster.concurrently { cluster.inject(cluster.pick([.kill, .powerLoss, .isolation])) }
                    cluster.crash([node], losesPower: cluster.pick([false, true])) { node.install(.next) }
                    node.busyParts.remove(.process)
                    cluster.raise(at: cluster.pick([1, 2, 3]))
                    join()
                }
                cluster.ask(cluster[1], "A2.UPGRADE 5")
                cluster.inject(.blackout)
            }
            cluster.expect(levels: [5, 5, 5])
        }
    }
}
