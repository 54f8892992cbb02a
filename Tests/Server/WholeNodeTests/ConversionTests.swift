/// A2.KEYSPACE ADOPT and RELEASE under clients and faults.
import A2Base
import A2NodeState
import A2RESP
import A2RESPClient
import A2Simulator
import A2Strong
import A2TestSupport
import Testing

private let adopt = "A2.KEYSPACE ADOPT v PREFIX v:"
private let release = "A2.KEYSPACE RELEASE v"
private let regions = Layout(regions: [1, 1, 1])

extension SimulatedCluster {
    /// Runs `body` while a client of the node increments a counter, and checks that each increment counts once.
    fileprivate func counting(at node: Int, _ body: () -> Void) {
        var isCounting = true
        var count: Int64 = 0
        let writer = client(node)
        let join = concurrently { [self] in
            while isCounting {
                count += 1
                let reply = writer.call("INCR v:count")
                expect(reply == .integer(count), "increment \(count) gives \(reply.leaves)")
                pass(milliseconds: 3)
            }
        }
        body()
        pass(milliseconds: 200)
        isCounting = false
        join()
    }

    /// Starts an ADOPT at node 1, and returns once `node` has frozen the keys. The returned function waits for the
    /// ADOPT, which must give `reply`.
    fileprivate func adoptUntilFrozen(at node: Int, giving reply: String) -> () -> Void {
        let join = concurrently { self.expect(adopt + " FORCE", at: 1, gives: reply) }
        let observer = client(node)
        while observer.call("A2.KEYSPACE OF v:").isNull { pass(milliseconds: 1) }
        return join
    }
}

@Suite(.longRunning, .needsDebugBuild) struct ConversionTests {
    @Test("A forwarded transaction that its home reaches only after an adoption does not write the hidden CRDT key")
    func lateTransaction() {
        simulate(Layout(copies: 1)) { cluster in
            let tags = 0..<12
            for tag in tags { cluster.ask(cluster[1], "SET v:{\(tag)} 5") }
            let path = cluster.network.path(from: 3, to: 2)
            for tag in tags { cluster.ask(cluster[3], "GET v:{\(tag)}") }
            let delay = exchange(&path.delayMicroseconds, with: 2_500_000)
            let joins = tags.map { tag in
                cluster.concurrently {
                    // The home admits the RENAME under its new map of keyspaces. That admission must not count for the
                    // transaction after it.
                    let lines = ["RENAME {\(tag)}a {\(tag)}b", "MULTI", "INCR v:{\(tag)}", "EXEC"]
                    let reply = cluster.client(3).run(lines.map(\.words))[3]
                    cluster.expect(reply.leaves == ["6"], "the increment of v:{\(tag)} gives \(reply.leaves)")
                }
            }
            cluster.pass(milliseconds: 5)
            path.delayMicroseconds = delay
            cluster.expect(adopt + " FORCE", at: 1, gives: "OK")
            for join in joins { join() }
            for tag in tags { cluster.expect("GET v:{\(tag)}", at: 1, gives: "6") }
        }
    }

    @Test(
        "All types, TTLs and consumer groups go there and back",
        arguments: [Layout(regions: [1]), regions, Layout(copies: 2)])
    func allTypes(layout: Layout) {
        simulate(layout) { cluster in
            let many = (0..<1200).map { "\($0)" }.joined(separator: " ")
            for node in cluster.nodes {
                let lines = [
                    "SET v:lock me EX 900", "RPUSH v:list " + many, "EXPIRE v:list 900", "SADD v:set " + many,
                    "ZADD v:due " + many,
                    "HSET v:hash b 1 a 2", "HEXPIRE v:hash 900 FIELDS 1 a", "PFADD v:seen \(node.id)",
                    "XADD v:log * f 1", "SET other 1",
                ]
                _ = cluster.ask(node, lines.map(\.words))
                cluster.awaitAgreement()
            }
            for line in ["XGROUP CREATE v:log g 0", "XREADGROUP GROUP g w STREAMS v:log >"] {
                cluster.ask(cluster[1], line)
            }
            let reads = [
                "GET v:lock", "PEXPIRETIME v:lock", "LRANGE v:list 0 -1", "PEXPIRETIME v:list", "SORT_RO v:set",
                "ZRANGE v:due 0 -1 WITHSCORES", "HGETALL v:hash", "HPEXPIRETIME v:hash FIELDS 2 a b", "PFCOUNT v:seen",
                "XRANGE v:log - +", "XPENDING v:log g", "XREADGROUP GROUP g w STREAMS v:log >", "DBSIZE",
            ].map(\.words)
            let before = cluster.ask(cluster[1], reads)
            for (line, keyspace) in [(adopt, "v"), (adopt, "v"), (release, ""), (release, ""), (adopt, "v")] {
                cluster.expect(line, at: 1, gives: "OK")
                for node in cluster.nodes {
                    cluster.expect("A2.KEYSPACE OF v:lock", at: node.id, gives: keyspace)
                    for (index, reply) in cluster.ask(node, reads).enumerated() {
                        cluster.expect(
                            reply == before[index], "\(line) changes \(reads[index]) to \(reply.leaves.prefix(9))")
                    }
                }
            }
        }
    }

    @Test("Clients see no error and lose no write", arguments: [regions, Layout(copies: 2)]) func underLoad(
        layout: Layout
    ) {
        simulate(layout) { cluster in
            cluster.serving([.conversions], thinkMilliseconds: 20) { cluster.pass(milliseconds: 6000) }
        }
    }

    @Test("A blocked client keeps waiting, with the time that it has left", arguments: [regions, Layout(copies: 2)])
    func blockedClients(layout: Layout) {
        simulate(layout, mutation: StrongFaults.leavesWaiters, symptom: "BLPOP") { cluster in
            for line in [adopt + " FORCE", release] {
                let start = cluster.nowMilliseconds
                let workers = [
                    cluster.concurrently { cluster.expect("BLPOP v:jobs 4", at: 2, gives: "v:jobs one") },
                    cluster.concurrently { cluster.expect("XREAD BLOCK 6000 STREAMS v:log $", at: 3, gives: "v:log") },
                    cluster.concurrently { cluster.expect("BLPOP v:idle 5", at: 3, gives: "") },
                ]
                cluster.pass(milliseconds: 1000)
                cluster.expect(line, at: 1, gives: "OK")
                for write in ["RPUSH v:jobs one", "XADD v:log * f 1"] { cluster.ask(cluster[1], write) }
                for join in workers { join() }
                cluster.expect(5000..<5300 ~= cluster.nowMilliseconds - start, "the timeout has changed")
            }
        }
    }

    @Test("A client that has blocked before an adoption keeps waiting when its former home stops") func formerHome() {
        simulate(Layout(copies: 2)) { cluster in
            let keys = (0..<8).map { "v:jobs\($0)" }
            let workers = keys.map { key in
                cluster.concurrently { cluster.expect("BLPOP \(key) 25", at: 3, gives: "\(key) one") }
            }
            cluster.pass(milliseconds: 1000)
            cluster.expect(adopt + " FORCE", at: 1, gives: "OK")
            for id in 1...2 { cluster.restart(cluster[id]) }
            for key in keys { cluster.ask(cluster[3], "RPUSH \(key) one") }
            for join in workers { join() }
        }
    }

    @Test("A WATCH from before a conversion fails its transaction", arguments: [regions, Layout(copies: 2)])
    func watches(layout: Layout) {
        simulate(layout) { cluster in
            let client = cluster.client(2)
            let transaction = ["MULTI", "INCR v:k", "EXEC"].map(\.words)
            for line in [adopt + " FORCE", release] {
                client.call("WATCH v:k")
                cluster.expect(line, at: 1, gives: "OK")
                cluster.expect(client.run(transaction)[2].isNull, "a watch outlasts \(line)")
                cluster.expect(
                    client.run([["WATCH", "v:k"]] + transaction)[3].elements?.count == 1, "a new watch fails")
            }
        }
    }

    @Test("KEYS lists each spread key once while the nodes change sides one by one") func listing() {
        simulate(Layout(copies: 2, delayMicroseconds: 5000)) { cluster in
            _ = cluster.ask(cluster[1], (0..<30).map { ["SET", "v:\($0)", "1"] })
            var isDone = false
            let readers = cluster.nodes.map { node in
                cluster.concurrently {
                    while !isDone { cluster.expect(cluster.ask(node, "KEYS *").leaves.count == 30, "KEYS is wrong") }
                }
            }
            for line in [adopt + " FORCE", release] { cluster.expect(line, at: 1, gives: "OK") }
            isDone = true
            for join in readers { join() }
        }
    }

    /// The owner copies the keys. It then hands over, so that the outcome need not wait behind the copies on its link.
    @Test("The copies of a failed release stay hidden although they arrive after the cleanup") func lateCopies() {
        simulate(Layout()) { cluster in
            for line in ["A2.KEYSPACE CREATE v PREFIX v:", "A2.KEYSPACE OWNER v 1", "FT.CREATE i SCHEMA n NUMERIC"] {
                cluster.ask(cluster[1], line)
            }
            _ = cluster.ask(cluster[1], (0..<30).map { ["HSET", "v:\($0)", "n", "1"] })
            let path = cluster.network.path(from: 1, to: 3)
            path.delayMicroseconds = 800_000
            var isCopying = false
            cluster.onProbe = { _, name in if name == "a release writes keys" { isCopying = true } }
            let join = cluster.concurrently { cluster.client(2).call(release) }
            while !isCopying { cluster.pass(milliseconds: 1) }
            cluster.ask(cluster[2], "A2.KEYSPACE OWNER v 2")
            cluster.wait { cluster[3].hasLogged("has not released") ? nil : "the release does not fail" }
            for _ in 0..<400 {
                for line in ["DBSIZE", "FT.SEARCH i * LIMIT 0 0"] { cluster.expect(line, at: 3, gives: "30") }
                cluster.expect(cluster.ask(cluster[3], "KEYS *").leaves.count == 30, "KEYS is wrong")
                cluster.pass(milliseconds: 5)
            }
            join()
        }
    }

    @Test("A conversion that cannot work says why, and changes nothing") func refusals() {
        simulate(Layout()) { cluster in
            for mixed in ["MSET v:k 1 other 1", "EVAL redis.call('get','v:k')redis.call('get','other') 0"] {
                let join = cluster.concurrently {
                    cluster.expect(
                        adopt, at: 1, gives: "ERR nothing was changed, because on node 2 a client uses these keys")
                }
                cluster.pass(milliseconds: 1000)
                cluster.ask(cluster[2], mixed)
                join()
            }
            let worker = cluster.concurrently { cluster.expect("BRPOP v:jobs jobs 2", at: 2, gives: "") }
            cluster.pass(milliseconds: 100)
            cluster.expect(adopt, at: 1, gives: "ERR nothing was changed, because on node 2 a client uses these keys")
            worker()
            cluster.expect("MGET v:k other", at: 3, gives: "1 1")
            cluster.stop(cluster[3])
            cluster.expect(adopt, at: 1, gives: "ERR node 3 ")
        }
    }

    @Test("The freeze holds all commands", arguments: [adopt, release]) func freeze(line: String) {
        simulate(regions, mutation: StrongFaults.servesWhileFrozen, symptom: "increment") { cluster in
            if line == release { cluster.ask(cluster[1], "A2.KEYSPACE CREATE v PREFIX v:") }
            cluster.counting(at: 3) { cluster.expect(line, at: 1, gives: "OK") }
        }
    }

    @Test("A read during the freeze sees the last write") func frozenReads() {
        simulate(regions, mutation: StrongFaults.readsWhileFrozen, symptom: "GET") { cluster in
            var isDone = false
            let join = cluster.concurrently {
                cluster.expect(adopt + " FORCE", at: 1, gives: "OK")
                isDone = true
            }
            let client = cluster.client(3)
            while !isDone {
                let count = client.call("INCR v:count")
                cluster.pass(milliseconds: 5)
                cluster.expect(client.call("GET v:count").leaves == count.leaves, "GET is stale")
            }
            join()
        }
    }

    @Test("No member deletes the copies of a release") func releasedCopies() {
        simulate(regions, mutation: StrongFaults.cleansUpDuringRelease, symptom: "GET") { cluster in
            for line in ["A2.KEYSPACE CREATE v PREFIX v:", "SET v:k kept", release] { cluster.ask(cluster[1], line) }
            cluster.expect("GET v:k", at: 2, gives: "kept")
        }
    }

    /// The link from the writing node to the copying node is slow. Neither of them is the owner, because the owner's
    /// messages would queue behind the writes on that link and hide the race.
    @Test("The last writes reach their destination before the conversion ends", arguments: [adopt, release])
    func barrier(line: String) {
        simulate(Layout(regions: [3, 1], copies: 1), mutation: StrongFaults.skipsBarrier, symptom: "lacks") { cluster in
            if line == release { cluster.ask(cluster[1], "A2.KEYSPACE CREATE v PREFIX v: VOTERS 1") }
            for path in [2, 3].flatMap({ cluster.paths(cluster[$0], cluster[4]) }) { path.delayMicroseconds = 300_000 }
            var isDone = false
            let join = cluster.concurrently {
                cluster.expect(line + (line == adopt ? " VOTERS 1 FORCE" : ""), at: 1, gives: "OK")
                isDone = true
            }
            let writer = cluster.client(4)
            for count in (Int64(1)...).lazy.prefix(while: { _ in !isDone }) {
                let replies = writer.run((0..<8).map { ["INCR", "v:\($0)"] })
                cluster.expect(replies.allSatisfy { $0 == .integer(count) }, "a counter lacks writes: \(replies)")
                cluster.pass(milliseconds: 20)
            }
            join()
        }
    }

    @Test("Released keys are on the disks before the keyspace gives them up") func durableRelease() {
        simulate(Layout(regions: [1], fsync: "everysec"), mutation: StrongFaults.reportsBeforeSync, symptom: "GET") {
            cluster in
            for line in ["A2.KEYSPACE CREATE v PREFIX v:", "SET v:k kept"] { cluster.ask(cluster[1], line) }
            cluster[1].machine.syncMicroseconds = 20_000
            cluster.concurrently { cluster.client(1).call(release) }
            let observer = cluster.client(1)
            while !observer.call("A2.KEYSPACE OF v:").isNull { cluster.pass(milliseconds: 1) }
            cluster.crash([cluster[1]], losesPower: true)
            cluster.expect("GET v:k", at: 1, gives: "kept")
        }
    }

    @Test("A member that dies in the freeze holds the clients for PAUSE only") func deadMember() {
        simulate(regions, mutation: StrongFaults.pausesWithoutLimit, symptom: "increment") { cluster in
            // The node must die before it reports that it has frozen.
            var isFrozen = false
            cluster.onProbe = { node, name in
                guard node.id == 3, name == "a conversion has frozen a member" else { return }
                isFrozen = true
                node.process?.setPaused(true)
                node.process?.sleep(microseconds: 0)
            }
            cluster.counting(at: 2) {
                let join = cluster.concurrently {
                    cluster.expect(
                        adopt + " FORCE", at: 1, gives: "ERR nothing was changed, because node 3 was not ready")
                }
                cluster.wait { isFrozen ? nil : "node 3 does not freeze" }
                cluster[3].process?.kill()
                join()
            }
        }
    }

    @Test("A frozen member that hears no outcome accepts no write") func isolatedMember() {
        simulate(regions, mutation: StrongFaults.thawsAlone, symptom: "SET") { cluster in
            let join = cluster.adoptUntilFrozen(at: 3, giving: "OK")
            // The reports of node 3 reach the owner, but no message gets back to node 3.
            cluster.pass(milliseconds: 50)
            cluster.cutting([1, 2].map { cluster.network.path(from: $0, to: 3) }) {
                cluster.pass(milliseconds: 8000)
                cluster.expect(cluster.client(3).call("SET v:k late").isError, "SET succeeds on a hidden key")
            }
            join()
        }
    }

    @Test("A conversion outlasts a request that gets no answer") func unansweredReport() {
        simulate(Layout(options: ["strong-timeout=1000"])) { cluster in
            _ = cluster.ask(cluster[1], ["SET v:k kept", "WAIT 2 0"].map(\.words))
            var isRepeated = false
            cluster.onProbe = { _, name in
                isRepeated = isRepeated || name == "a member repeats its report of a conversion"
            }
            let join = cluster.concurrently { cluster.expect(adopt, at: 1, gives: "OK") }
            cluster.pass(milliseconds: 1000)
            cluster.isolate(cluster[3]) { cluster.pass(milliseconds: 2500) }
            join()
            cluster.expect(isRepeated, "every request was answered")
            cluster.expect("GET v:k", at: 3, gives: "kept")
        }
    }

    @Test("A restart of the copier aborts, because it has missed deletions") func restartedCopier() {
        simulate(Layout()) { cluster in
            cluster.ask(cluster[1], "SET v:k 1")
            cluster.concurrently { cluster.client(1).call(adopt + " VOTERS 1") }
            cluster.pass(milliseconds: 1000)
            cluster.crash([cluster[1]], losesPower: false) { cluster.ask(cluster[2], "DEL v:k") }
            cluster.pass(milliseconds: 5000)
            cluster.expect("EXISTS v:k", at: 2, gives: "0")
        }
    }

    @Test("A conversion is aborted if its copier leaves", arguments: [adopt, release]) func departedCopier(line: String)
    {
        for faults in [[], StrongFaults.forgetsCopiers] {
            // A new owner has no report of node 2, and the remaining member has nothing to copy.
            var coordinator = ConversionCoordinator()
            coordinator.faults = faults
            var state = ConversionState()
            state.attempt = line == adopt ? 0 : 1
            state.phase = .frozen
            state.copiers = Array(repeating: 2, count: Slots.partitionCount)
            var report = ConversionReport(ConversionOrder())
            report.order.attempt = state.attempt
            report.stage = .done
            _ = coordinator.take(report, from: 1, number: 1, state: &state, now: .zero)
            coordinator.review(&state, owner: 1, knownMembers: [1], now: .zero)
            #expect(!state.isUnderWay && state.failure.isEmpty == !faults.isEmpty)
        }
    }

    @Test("The keys survive a RELEASE during which the owner leaves", arguments: [0, 40, 80, 160, 320])
    func departedOwner(delayMilliseconds: Int) {
        simulate(Layout(regions: [2, 1, 1])) { cluster in
            for line in ["A2.KEYSPACE CREATE v PREFIX v:", "SET v:k kept"] { cluster.ask(cluster[1], line) }
            let join = cluster.concurrently { cluster.client(3).call(release) }
            cluster.pass(milliseconds: delayMilliseconds)
            cluster.leave(cluster[1], losesPower: false)
            join()
            cluster.expect("GET v:k", at: 3, gives: "kept")
        }
    }

    @Test("The first report of a process aborts a copy that has begun", arguments: [[], StrongFaults.admitsLatecomers])
    func latecomer(faults: StrongFaults) {
        var coordinator = ConversionCoordinator()
        coordinator.faults = faults
        var state = ConversionState()
        state.phase = .copying
        state.copiers = Array(repeating: 1, count: Slots.partitionCount)
        _ = coordinator.take(ConversionReport(ConversionOrder()), from: 1, number: 1, state: &state, now: .zero)
        #expect(state.phase == (faults.isEmpty ? .returned : .copying))
    }

    @Test("A key that was deleted while it was strong does not return") func hiddenKeys() {
        simulate(Layout(), mutation: StrongFaults.skipsCleanup, symptom: "EXISTS") { cluster in
            for line in ["SET v:k 1", adopt + " FORCE", "DEL v:k", release] { cluster.ask(cluster[1], line) }
            cluster.expect("EXISTS v:k", at: 2, gives: "0")
        }
    }

    @Test("The option strong adopts existing keys") func declared() {
        simulate(Layout(regions: [1])) { cluster in
            cluster.ask(cluster[1], "SET v:k old")
            cluster.restart(cluster[1]) { cluster[1].options = ["strong=0:v:"] }
            cluster.expect("A2.GET v:k", at: 1, gives: "old")
            cluster.expect(
                "A2.KEYSPACE RELEASE db0-v:", at: 1,
                gives: "ERR nothing was changed, because on node 1 the option strong")
        }
    }

    @Test(
        "Neither a report of an earlier attempt nor a joiner's sponsor ends a conversion",
        arguments: [StrongFaults.ignoresAttempt, .ignoresJoiners])
    func reports(rule: StrongFaults) {
        for faults in [[], rule] {
            var coordinator = ConversionCoordinator()
            coordinator.faults = faults
            var state = ConversionState()
            state.attempt = 2
            state.phase = .frozen
            var report = ConversionReport(ConversionOrder())
            report.order.attempt = rule == .ignoresAttempt ? 1 : 2
            report.members = rule == .ignoresJoiners ? [1, 2] : [1]
            report.stage = .done
            _ = coordinator.take(report, from: 1, number: 1, state: &state, now: .zero)
            coordinator.review(&state, owner: 1, knownMembers: [1], now: .zero)
            #expect(state.phase == (faults.isEmpty ? .frozen : .returned))
        }
    }
}
