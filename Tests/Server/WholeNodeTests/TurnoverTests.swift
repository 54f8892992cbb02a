/// Machines come and go. A2_REPLACEMENTS sets how many are replaced.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct TurnoverTests {
    @Test("Machines with new names reuse the ids of those that are gone") func newNames() {
        let count = TestEnvironment.integer("A2_REPLACEMENTS") ?? 6
        simulate(Layout()) { cluster in
            for number in 0..<count {
                let node = cluster.nodes[number % 3]
                let witness = cluster.nodes[(number + 1) % 3]
                let id = cluster.info(node)["a2_node_id"] ?? ""
                _ = cluster.ask(node, ["INCR n".words, "WAIT 2 0".words])
                cluster.stop(node)
                cluster.ask(witness, "A2.EXPEL \(id) DEAD")
                cluster.replaceDisk(of: node)
                node.name = "machine\(number)"
                cluster.start(node)
                cluster.awaitReady([node])
                cluster.pass(milliseconds: 4000)
                cluster.expect((cluster.info(node).integer("a2_node_id") ?? 0) <= 6, "machine \(number) gets a new id")
            }
            let total = cluster.ask(cluster[1], ["A2.CONSISTENCY QUORUM".words, "INCRBY n 0".words]).last
            cluster.expect(total == .integer(Int64(count)), "the counter is \(total?.leaves ?? [])")
        }
    }

    @Test("A removed node waits, with or without its disk, until it is admitted") func removal() {
        simulate(Layout()) { cluster in
            let node = cluster[3]
            cluster.ask(node, "A2.RETIRE 3")
            cluster.leave(node, losesPower: false)
            for isEmpty in [false, true] {
                if isEmpty {
                    cluster.stop(node)
                    cluster.replaceDisk(of: node)
                }
                cluster.start(node)
                cluster.pass(milliseconds: 3000)
                let reply = cluster.client(3).call("A2.READY").errorText ?? "OK"
                cluster.expect(reply.contains("a2 cluster add node-3"), "the removed node says \(reply)")
            }
            cluster.ask(cluster[1], "A2.ADMIT node-3")
            cluster.awaitReady([node])
        }
    }

    @Test("A joining node never calls a right password wrong") func loginDuringJoin() {
        simulate(Layout()) { cluster in
            _ = cluster.ask(cluster[1], ["ACL SETUSER shop on >right".words, "WAIT 2 0".words])
            let joiner = cluster.addNode(inRegion: 0)
            func expectLogin(_ password: String, _ code: String) {
                let reply = cluster.client(joiner.id).call("AUTH shop \(password)").errorText ?? "OK"
                cluster.expect(reply.hasPrefix(code), "the \(password) password gets \(reply)")
            }
            cluster.cutting(cluster.paths(joiner)) {
                cluster.start(joiner)
                cluster.pass(milliseconds: 3000)
                expectLogin("right", "LOADING")
            }
            cluster.awaitReady([joiner])
            expectLogin("right", "OK")
            expectLogin("wrong", "WRONGPASS")
        }
    }

    @Test("A login at a joining node gives no right that the cluster has revoked", arguments: [true, false])
    func rightsDuringJoin(isRevoked: Bool) {
        simulate(Layout(regions: [1], hasSecret: true)) { cluster in
            let owner = cluster.client(1)
            owner.call("SET salary secret")
            if isRevoked { owner.call("ACL SETUSER default off") }
            let joiner = cluster.addNode(inRegion: 0)
            joiner.options = ["requirepass=early"]
            var endpoint = joiner.endpoint
            endpoint.password = "early"
            let client = SimulatedClient(endpoint, trace: nil)
            cluster.cutting(cluster.paths(joiner)) {
                cluster.start(joiner)
                cluster.pass(milliseconds: 3000)
                for line in ["INFO", "A2.PEERS", "A2.HEALTH", "CONFIG GET port", "CLIENT SETNAME early"] {
                    cluster.expect(!client.call(line).isError, "\(line) is refused")
                }
                cluster.expect(client.call("CONFIG GET requirepass").leaves == [], "a secret is shown")
                for line in [
                    "CONFIG SET backup-to /tmp", "CONFIG REWRITE", "ACL LIST", "ACL SETUSER intruder on", "MONITOR",
                    "A2.EXPORT 0", "A2.RELAY 1 1000 INFO", "SUBSCRIBE news", "CLIENT TRACKING ON BCAST",
                    "CLIENT PAUSE 9",
                ] {
                    let reply = client.call(line).errorText ?? "OK"
                    cluster.expect(reply.hasPrefix("LOADING"), "\(line) gets \(reply)")
                }
            }
            cluster.wait { joiner.hasLogged("finished loading") ? nil : "the node has not joined" }
            let reply = client.call("GET salary")
            cluster.expect((reply.text == "secret") != isRevoked, "the earlier login reads \(reply.leaves)")
        }
    }

    @Test("A rate whose tokens an expelled home has spent admits again after one window, and no sooner")
    func rateOfExpelledHome() {
        simulate(Layout(copies: 2)) { cluster in
            let keys = (0..<12).map { "quota\($0)" }
            func take(_ key: String) -> Bool { cluster.ask(cluster[1], "QUOTATAKE 1 \(key)").leaves.first == "0" }
            for key in keys { cluster.ask(cluster[1], "QUOTASET \(key) 4 20") }
            cluster.pass(milliseconds: 500)
            let start = cluster.nowMilliseconds
            for key in keys { cluster.expect((0..<4).allSatisfy { _ in take(key) }, "\(key) lacks tokens") }
            cluster.stop(cluster[3])
            cluster[3].isMember = false
            cluster.ask(cluster[1], "A2.EXPEL 3 DEAD")
            let expulsion = cluster.nowMilliseconds
            while cluster.nowMilliseconds < start + 19_000 {
                cluster.expect(!keys.contains(where: take), "a token is spent twice in one window")
                cluster.pass(milliseconds: 500)
            }
            cluster.pass(milliseconds: Int(expulsion + 22_000 - cluster.nowMilliseconds))
            for key in keys { cluster.expect(take(key), "\(key) still admits nothing") }
        }
    }

    @Test("Quotas move with their partitions, and lose no token") func quotas() {
        simulate(Layout(copies: 2)) { cluster in
            let keys = (0..<12).map { "quota\($0)" }
            func take(_ count: Int) -> [Int] {
                keys.map { key in
                    (0..<count).count { _ in cluster.ask(cluster[1], "QUOTATAKE 1 \(key)").leaves.first == "0" }
                }
            }
            func define(limit: Int) {
                for (index, key) in keys.enumerated() {
                    cluster.ask(cluster[1], "QUOTASET \(key) \(limit) \(index % 2 * 3600)")
                }
                cluster.pass(milliseconds: 500)
            }
            define(limit: 10)
            cluster.expect(take(7).allSatisfy { $0 == 7 }, "a home gets no tokens from the other holder")
            cluster.leave(cluster[3], losesPower: false)
            let rest = take(7)
            cluster.expect(rest.allSatisfy { $0 == 3 }, "\(rest) tokens were left")
            define(limit: 20)
            let added = take(12)
            cluster.expect(added.allSatisfy { $0 == 10 }, "a higher limit has added \(added) tokens")
        }
    }

    @Test("A node leaves although its clients have drawn on budgets, whose other holders are short of tokens")
    func busyBudgets() {
        simulate(Layout(copies: 2)) { cluster in
            let keys = (0..<40).map { "budget\($0)" }
            for key in keys { cluster.ask(cluster[1], "QUOTASET \(key) 1000000 0") }
            // The new node has no share, so it keeps asking the other holders.
            cluster.join(inRegion: 0)
            cluster.writing(at: 2, everyMilliseconds: 200, { _ in keys.map { "QUOTATAKE 1 " + $0 } }) {
                cluster.pass(milliseconds: 2000)
                let milliseconds = cluster.milliseconds { cluster.leave(cluster[1], losesPower: false) }
                cluster.expect(milliseconds < 25_000, "the node takes \(milliseconds) ms to leave")
            }
        }
    }
}
