/// Each rule of the path of a strong command, with the story in which a client would miss it.
import A2RESP
import A2RESPClient
import A2Simulator
import A2Strong
import A2TestSupport
import Testing

extension SimulatedCluster {
    func makeOwner(_ id: Int) {
        ask(self[id], "A2.KEYSPACE OWNER s \(id)")
        wait {
            ask(self[id], "A2.KEYSPACE INFO s")["owner"]?.integer == Int64(id) ? nil : "node \(id) is not the owner"
        }
        ask(self[id], "SET s:owner \(id)")
        pass(milliseconds: 200)
    }

    /// Sends a command now. Returns a function that waits for its reply.
    func begin(_ line: String, on client: SimulatedClient) -> () -> ReplyValue {
        var reply = ReplyValue.null
        let join = concurrently { reply = client.call(line) }
        pass(milliseconds: 50)
        return {
            join()
            return reply
        }
    }

    /// A request of node 3 is stuck on its way to node 1, and node 2 answers its repetition. The first copy arrives
    /// after `meanwhile`, when node 1 is the owner again.
    fileprivate func deliverLate(_ line: String, meanwhile: (SimulatedClient) -> Void) {
        makeOwner(1)
        let client = client(3)
        cutting([network.path(from: 3, to: 1)]) {
            let reply = begin(line, on: client)
            makeOwner(2)
            expect(!reply().isError, "the new owner does not answer")
            meanwhile(client)
            makeOwner(1)
        }
        pass(milliseconds: 500)
    }
}

@Suite(.longRunning, .needsDebugBuild) struct StrongRequestTests {
    private let layout = Layout(hasKeyspace: true)

    @Test("A write whose reply is lost with its owner runs once") func lostReply() {
        simulate(layout, mutation: StrongFaults.omitsRows, symptom: "the counter is") { cluster in
            cluster.makeOwner(1)
            cluster.network.path(from: 1, to: 3).cuts = 1
            let reply = cluster.begin("INCR s:n", on: cluster.client(3))
            cluster.wait { cluster.ask(cluster[1], "GET s:n").isNull ? "the write is not committed" : nil }
            cluster[1].process?.losePower()
            _ = reply()
            let value = cluster.ask(cluster[2], "GET s:n").leaves
            cluster.expect(value == ["1"], "the counter is \(value)")
        }
    }

    @Test("A late copy of a request does not overwrite the client's next write") func overtakenRequest() {
        simulate(layout, mutation: StrongFaults.runsOlderRequests, symptom: "has run again") { cluster in
            cluster.deliverLate("SET s:k old") { $0.call("SET s:k new") }
            cluster.expect(cluster.ask(cluster[1], "GET s:k").leaves == ["new"], "the first write has run again")
        }
    }

    @Test("A late copy of a refused SET NX does not take the lock") func writeWithoutEffect() {
        simulate(layout, mutation: StrongFaults.omitsRowWithoutWrite, symptom: "has run again") { cluster in
            cluster.ask(cluster[1], "SET s:lock first")
            cluster.deliverLate("SET s:lock second NX") { _ in cluster.ask(cluster[2], "DEL s:lock") }
            cluster.expect(cluster.ask(cluster[1], "GET s:lock").isNull, "the refused write has run again")
        }
    }

    @Test("Only the owner decides that a blocked pop has timed out") func timeout() {
        simulate(layout, mutation: StrongFaults.timesOutAtOrigin, symptom: "got no job") { cluster in
            cluster.makeOwner(1)
            let reply = cluster.begin("BLPOP s:q 0.4", on: cluster.client(3))
            cluster.pass(milliseconds: 100)
            cluster.cutting(cluster.paths(cluster[1], cluster[3])) {
                cluster.ask(cluster[1], "RPUSH s:q job")
                cluster.expect(cluster.ask(cluster[1], "LLEN s:q") == .integer(0), "the client is not blocked")
                cluster.pass(milliseconds: 400)
            }
            cluster.expect(reply().leaves == ["s:q", "job"], "the client got no job, although it took one")
        }
    }

    @Test("A new owner fails the EXEC of a WATCH that it does not know") func watch() {
        simulate(layout, mutation: StrongFaults.passesUnknownWatch, symptom: "EXEC has run") { cluster in
            cluster.makeOwner(1)
            let client = cluster.client(3)
            client.call("WATCH s:k")
            cluster.makeOwner(2)
            cluster.ask(cluster[2], "SET s:k other")
            cluster.expect(client.run([["MULTI"], ["SET", "s:k", "own"], ["EXEC"]])[2].isNull, "EXEC has run")
        }
    }

    @Test("A TTL never grows when the owner's clock steps back") func clockStepsBack() {
        simulate(layout, mutation: StrongFaults.followsOwnClock, symptom: "the TTL grows") { cluster in
            cluster.makeOwner(1)
            let client = cluster.client(1)
            for _ in 0..<5 {
                client.call("SET s:k v PX 60000")
                cluster.pass(milliseconds: 4)
                let before = client.call("PTTL s:k").integer ?? 0
                cluster[1].machine.wallOffsetMilliseconds -= 200
                client.call("INCR s:n")
                cluster.expect((client.call("PTTL s:k").integer ?? .max) <= before, "the TTL grows")
                cluster.pass(milliseconds: 300)
            }
        }
    }

    @Test("A follower's clock expires no key") func followerClock() {
        simulate(layout, mutation: StrongFaults.sweepsByOwnClock, symptom: "has expired") { cluster in
            cluster.makeOwner(1)
            cluster.ask(cluster[1], "SET s:k v PX 20000")
            cluster[2].machine.wallOffsetMilliseconds += 30_000
            cluster.pass(milliseconds: 2000)
            cluster[2].machine.wallOffsetMilliseconds -= 30_000
            cluster.makeOwner(2)
            cluster.expect(!cluster.ask(cluster[2], "GET s:k").isNull, "the key has expired")
        }
    }

    @Test("A transaction's message waits for its commit") func publication() {
        simulate(layout, mutation: StrongFaults.publishesEarly, symptom: "before the commit") { cluster in
            cluster.makeOwner(1)
            let subscriber = cluster.client(1)
            subscriber.call("SUBSCRIBE news")
            cluster.cutting(cluster.paths(cluster[1])) {
                cluster.concurrently {
                    cluster.client(1).run(["MULTI", "INCR s:n", "PUBLISH news n", "EXEC"].map(\.words))
                }
                cluster.pass(milliseconds: 300)
                cluster.expect(subscriber.takePushes().isEmpty, "a message arrives before the commit")
            }
            cluster.wait { subscriber.takePushes().isEmpty ? "no message arrives" : nil }
        }
    }

    @Test("A node that has voted for a keyspace still knows it after a loss of power") func creation() {
        simulate(Layout(fsync: "everysec"), mutation: StrongFaults.votesBeforeSync, symptom: "CRDT key") { cluster in
            cluster[3].machine.stalledPath = "/data/log"
            cluster.concurrently {
                cluster.pass(milliseconds: 1500)
                cluster[3].machine.stalledPath = nil
            }
            _ = cluster.begin("A2.KEYSPACE CREATE s PREFIX s:", on: cluster.client(1))
            cluster.ask(cluster[1], "A2.SET s:k first")
            cluster.isolate(cluster[3]) {
                cluster[3].process?.losePower()
                cluster.start(cluster[3])
                cluster.ask(cluster[3], "SET other v")
                cluster.expect(cluster.client(3).call("SET s:k v").isError, "a strong key is written as a CRDT key")
            }
        }
    }

    @Test("Of overlapping keyspaces that all nodes create during a crash, one opens") func racingCreations() {
        simulate(Layout(fsync: "everysec")) { cluster in
            var created: [Int] = []
            let threads = (1...3).map { id in
                cluster.concurrently {
                    let reply = cluster.client(id).call("A2.KEYSPACE CREATE k\(id) PREFIX \(id == 2 ? "s" : "s:")")
                    if !reply.isError { created.append(id) }
                }
            }
            cluster.pass(milliseconds: cluster.random(below: 200))
            cluster.inject(.powerLoss)
            for join in threads { join() }
            let names = Set(
                cluster.nodes.map { cluster.ask($0, [["INCR", "s:n"], ["A2.KEYSPACE", "OF", "s:n"]])[1].leaves })
            cluster.expect(
                names.count == 1 && created.allSatisfy { names == [["k\($0)"]] }, "\(created) have created \(names)")
        }
    }
}
