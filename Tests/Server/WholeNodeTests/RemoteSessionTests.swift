/// Commands that run on another node obey the rights and limits of those that run here.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct RemoteSessionTests {
    @Test(
        "A client cannot keep its rights by not reading",
        arguments: ["ACL DELUSER u", "ACL SETUSER u -set", "CLIENT KILL USER u"])
    func parkedWrite(revocation: String) {
        simulate(Layout(regions: [1], hasKeyspace: true)) { cluster in
            cluster.ask(cluster[1], "SETRANGE s:large 3000000 x")
            cluster.ask(cluster[1], "ACL SETUSER u on >p ~s:* +@all")
            let client = cluster.client(1)
            client.call("AUTH u p")
            guard let connection = try? client.connect() else { return cluster.fail("no connection") }
            for line in Array(repeating: "GET s:large", count: 20) + ["SET s:k late"] {
                connection.append(line.words.map { Array($0.utf8) })
            }
            _ = try? connection.flush()
            cluster.pass(milliseconds: 500)
            cluster.expect(cluster.ask(cluster[1], "GET s:k").isNull, "the write does not wait for the client")
            cluster.ask(cluster[1], revocation)
            client.call("PING")
            cluster.pass(milliseconds: 500)
            cluster.expect(cluster.ask(cluster[1], "GET s:k").isNull, "the write has run after \(revocation)")
        }
    }

    @Test("SCRIPT FLUSH also removes the copies that forwarded calls have left") func flushedScript() {
        simulate(Layout(regions: [2], copies: 1)) { cluster in
            let hash = cluster.ask(cluster[1], "SCRIPT LOAD return(1)").text ?? ""
            let calls = (0..<8).map { "EVALSHA \(hash) 1 k\($0)" }
            for call in calls { cluster.expect(call, at: 1, gives: "1") }
            cluster.ask(cluster[1], "SCRIPT FLUSH")
            cluster.pass(milliseconds: 500)
            for id in 1...2 { for call in calls { cluster.expect(call, at: id, gives: "NOSCRIPT") } }
        }
    }

    @Test("SCRIPT FLUSH removes these copies also if a concurrent SCRIPT LOAD survives it") func flushBesideLoad() {
        simulate(Layout(regions: [2], copies: 1)) { cluster in
            let flushed = cluster.ask(cluster[1], "SCRIPT LOAD return(1)").text ?? ""
            for index in 0..<8 { cluster.expect("EVALSHA \(flushed) 1 k\(index)", at: 1, gives: "1") }
            cluster.pass(milliseconds: 500)
            cluster.setLinks(of: 2, "BLOCK")
            cluster.ask(cluster[1], "SCRIPT FLUSH")
            let loaded = cluster.ask(cluster[2], "SCRIPT LOAD return(2)").text ?? ""
            cluster.setLinks(of: 2, "UP")
            cluster.pass(milliseconds: 5000)
            for id in 1...2 { cluster.expect("SCRIPT EXISTS \(flushed) \(loaded)", at: id, gives: "0 1") }
        }
    }

    @Test("A query that needs a keyspace waits for the forwarded commands before it") func pipelinedQuery() {
        simulate(Layout(regions: [2], copies: 1, hasKeyspace: true)) { cluster in
            cluster.ask(cluster[1], "FT.CREATE products SCHEMA title TEXT")
            cluster.ask(cluster[1], "HSET product title lamp")
            cluster.pass(milliseconds: 500)
            for number in 0..<8 {
                let replies = cluster.client(1).run(
                    ["GET k\(number)", "FT.SEARCH products lamp NOCONTENT"].map(\.words))
                cluster.expect(
                    replies[0].isNull && replies[1].leaves == ["1", "product"], "the replies are \(replies)")
            }
        }
    }

    @Test("The late invalidations of a broadcast name no forbidden key") func endedBroadcast() {
        simulate(Layout(regions: [2], copies: 1)) { cluster in
            cluster.ask(cluster[1], "ACL SETUSER u on >p ~public* +@all")
            let client = cluster.client(1)
            client.usesRESP3 = true
            client.run(["AUTH u p", "CLIENT TRACKING ON BCAST"].map(\.words))
            cluster.cutting([cluster.network.path(from: 2, to: 1)]) {
                for number in 0..<6 { _ = cluster.begin("SET secret\(number) v", on: cluster.client(2)) }
                client.run(["CLIENT TRACKING OFF", "CLIENT TRACKING ON"].map(\.words))
            }
            cluster.pass(milliseconds: 500)
            let pushes = client.takePushes()
            cluster.expect(Set(pushes) == [["invalidate"]], "the client gets \(pushes)")
        }
    }

    @Test("A2.RELAY reads strong keys, passes CLIENT PAUSE, and refuses a huge reply") func relay() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            let client = cluster.client(1)
            client.call("SET s:k value")
            let strong = client.call("A2.RELAY 2 2 STRLEN s:k").leaves
            cluster.expect(strong == ["5"], "a strong key reads as \(strong)")
            cluster.ask(cluster[2], "SETRANGE large 20000000 x")
            cluster.expect(client.call("A2.RELAY 2 4 GETRANGE large 0 -1").isError, "a huge reply is relayed")
            cluster.ask(cluster[2], "CLIENT PAUSE 60000")
            let paused = client.call("A2.RELAY 2 2 STRLEN large").leaves
            cluster.expect(paused == ["20000001"], "a paused node answers \(paused)")
        }
    }

    @Test("A2.RELAY fails if its peer dies between two replies") func interruptedRelay() {
        simulate(Layout(regions: [2])) { cluster in
            cluster.network.windowBytes = 4 << 20
            cluster.ask(cluster[2], "SETRANGE large 1500000 x")
            let client = cluster.client(1)
            client.call("A2.RELAY 2 1 DBSIZE")
            var reply = { ReplyValue.null }
            cluster.cutting([cluster.network.path(from: 2, to: 1)]) {
                reply = cluster.begin("A2.RELAY 2 4 GETRANGE large 0 -1 1 DBSIZE", on: client)
                cluster.network.path(from: 1, to: 2).cuts = 1
                cluster[2].process?.kill()
            }
            cluster.expect(reply().isError && client.call("PING").leaves == ["PONG"], "the relay does not fail")
        }
    }
}
