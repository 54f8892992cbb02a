/// Anti-entropy between copies that have equal stamps: a majority of all holders decides, or else the operator.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

/// There are ten keys, so that for some of them the damaged value has a larger fingerprint than the intact one.
private let keys = (0..<10).map { "price:\($0)" }
private let prices: [String?] = (0..<10).map { "19.9\($0)" }

extension SimulatedCluster {
    /// The node's local value of each of `keys`; nil for a key that it lacks, or whose partition it does not hold.
    fileprivate func copies(at id: Int) -> [String?] {
        client(id).run([["READONLY"]] + keys.map { ["GET", $0] }).dropFirst().map { $0.isError ? nil : $0.text }
    }

    fileprivate func writePrices() {
        expectedErrors.append("although both have applied the same writes")
        _ = ask(self[1], zip(keys, prices).map { ["SET", $0, $1 ?? ""] })
        pass(milliseconds: 1500)
    }

    fileprivate func damagePrices(on id: Int) { client(id).run(keys.map { ["A2.DEBUG", "CORRUPT", $0] }) }

    fileprivate func disputes(at id: Int) -> [ReplyValue] { ask(self[id], "A2.DISPUTES LIST").elements ?? [] }

    fileprivate func awaitDisputes(_ count: Int, at id: Int) {
        wait(milliseconds: 8000) {
            disputes(at: id).count == count ? nil : "node \(id) lists \(disputes(at: id).count)"
        }
    }

    fileprivate func expectPrices(at ids: [Int]) {
        for id in ids { expect(copies(at: id) == prices, "node \(id) has \(copies(at: id))") }
    }
}

@Suite(.longRunning, .needsDebugBuild) struct DisputeTests {
    private static let everySecond = ["repair-interval=1"]

    @Test(
        "Two good copies repair a damaged one, whichever node begins, and the repair outlasts a crash",
        arguments: [1, 3])
    func majority(syncing: Int) {
        simulate(Layout(options: ["repair-interval=3600"])) { cluster in
            cluster.writePrices()
            cluster.damagePrices(on: 3)
            cluster.ask(cluster[3], "SAVE")
            cluster.ask(cluster[syncing], "A2.SYNC")
            cluster.pass(milliseconds: 2000)
            cluster.expectPrices(at: [1, 2, 3])
            for id in 1...3 { cluster.awaitDisputes(0, at: id) }
            cluster.crash([cluster[3]], losesPower: false)
            cluster.expectPrices(at: [3])
        }
    }

    @Test("Only the holders of a spread key vote") func spread() {
        simulate(Layout(regions: [3, 1], copies: 2, options: Self.everySecond)) { cluster in
            cluster.writePrices()
            cluster.damagePrices(on: 4)
            cluster.expect(cluster.copies(at: 4) != prices, "nothing is damaged")
            cluster.pass(milliseconds: 4000)
            cluster.expectPrices(at: [1, 2, 3, 4])
        }
    }

    @Test("Three of five copies decide beside a dead member, also for writes that are not stable") func deadOfFive() {
        simulate(Layout(regions: [5], options: Self.everySecond)) { cluster in
            cluster[5].process?.kill()
            cluster.writePrices()
            cluster.damagePrices(on: 4)
            cluster.pass(milliseconds: 4000)
            cluster.expectPrices(at: [1, 2, 3, 4])
        }
    }

    @Test("Two equal copies of four are no majority, although a member is dead") func deadOfFour() {
        simulate(Layout(regions: [4], options: Self.everySecond)) { cluster in
            cluster.writePrices()
            cluster[4].process?.kill()
            for id in [2, 3] { cluster.damagePrices(on: id) }
            cluster.awaitDisputes(2 * keys.count, at: 1)
            cluster.expectPrices(at: [1])
        }
    }

    @Test("A node that joins during a dispute copies one of the values, and has no vote", arguments: [1, 2])
    func joiner(damaged: Int) {
        simulate(Layout(regions: [2], options: Self.everySecond)) { cluster in
            cluster.writePrices()
            cluster.damagePrices(on: damaged)
            for id in [1, 2] { cluster.awaitDisputes(keys.count, at: id) }
            let before = [1, 2].map(cluster.copies)
            cluster.join(inRegion: 0)
            cluster.pass(milliseconds: 3000)
            cluster.expect([1, 2].map(cluster.copies) == before, "the joiner has decided")
        }
    }

    @Test("Without a majority nothing changes until the operator chooses", arguments: [2, 3])
    func operatorChooses(nodeCount: Int) {
        simulate(Layout(regions: [nodeCount], options: Self.everySecond)) { cluster in
            cluster.writePrices()
            if nodeCount == 3 { cluster[3].process?.kill() }
            cluster.damagePrices(on: 2)
            let damaged = cluster.copies(at: 2)
            cluster.pass(milliseconds: 6000)
            cluster.expectPrices(at: [1])
            cluster.expect(cluster.copies(at: 2) == damaged, "node 2 has guessed")
            cluster.expect(
                cluster.hasFinding("keys-diverged", about: "disputed", at: cluster[2]), "there is no finding")
            cluster.expect(cluster.info(cluster[2])["a2_keys_diverged"] == "10", "a dispute is counted in every round")

            let listed = cluster.disputes(at: 2).first { $0["key"]?.text == keys[0] }
            cluster.expect(
                listed?["value"]?.text == damaged[0] && listed?["other-value"]?.text == prices[0],
                "the list has \(listed?.leaves ?? [])")
            cluster.expect(cluster.ask(cluster[2], "A2.DISPUTES HELP").leaves.contains("LIST"), "there is no help")
            cluster.expect(cluster.client(2).call("A2.DISPUTES TAKE 1 0 other").isError, "any key can be taken")
            cluster.ask(cluster[2], listed?["take-other"]?.text ?? "")
            cluster.ask(cluster[2], ["SET", keys[1], prices[1] ?? ""].joined(separator: " "))
            cluster.awaitDisputes(keys.count - 2, at: 2)
            cluster.ask(cluster[2], "A2.DISPUTES TAKE 1")
            for id in [2, 1] { cluster.awaitDisputes(0, at: id) }
            cluster.expectPrices(at: [1, 2])
        }
    }
}
