/// Keyspaces that are declared a cache: their reads are local, and their owner evicts.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// The cache has the name of the layout's keyspace, and node 1 owns it.
    fileprivate func createCache() {
        ask(self[1], "A2.KEYSPACE CREATE s PREFIX s: CACHE")
        makeOwner(1)
    }
}

@Suite(.longRunning, .needsDebugBuild) struct CacheKeyspaceTests {
    private static let regions = Layout(regions: [1, 1, 1])

    @Test("A read needs no other region, and shows the connection's own writes") func localReads() {
        simulate(Self.regions) { cluster in
            cluster.createCache()
            cluster.ask(cluster[1], "A2.KEYSPACE CREATE locks PREFIX lock:")
            for path in cluster.paths(cluster[3]) { path.delayMicroseconds = 60_000 }
            let client = cluster.client(3)
            for round in 0..<10 {
                client.call("SET s:page \(round)")
                cluster.expect(client.call("GET s:page").text == "\(round)", "a read misses the write before it")
            }
            cluster.expect(cluster.milliseconds { client.call("GET s:page") } < 10, "a read leaves the region")
            cluster.expect(cluster.milliseconds { client.call("GET lock:1") } >= 120, "a lock is read from a copy")
            client.call("A2.READ CONSISTENT")
            cluster.expect(cluster.milliseconds { client.call("GET s:page") } >= 120, "A2.READ is ignored")
        }
    }

    @Test("An isolated region reads old values and refuses writes, also after a restart") func isolated() {
        simulate(Self.regions) { cluster in
            cluster.createCache()
            cluster.ask(cluster[1], "SET s:page old")
            cluster.crash([cluster[3]], losesPower: true)
            cluster.wait { cluster.client(3).call("GET s:page").text == "old" ? nil : "the copy lacks the key" }
            cluster.cutting(cluster.paths(cluster[3])) {
                cluster.ask(cluster[1], "SET s:page new")
                cluster.expect("GET s:page", at: 3, gives: "old")
                cluster.expect(cluster.client(3).call("SET s:other v").isError, "an isolated region writes")
            }
            cluster.wait { cluster.client(3).call("GET s:page").text == "new" ? nil : "the copy stays old" }
        }
    }

    @Test("A full cache takes writes, all copies lose the same keys, and no lock goes", arguments: [1, 2])
    func eviction(writer: Int) {
        simulate(Self.regions) { cluster in
            cluster.createCache()
            cluster.ask(cluster[1], "A2.KEYSPACE CREATE locks PREFIX lock:")
            cluster.ask(cluster[1], "SET lock:1 held")
            for node in cluster.nodes { cluster.ask(node, "CONFIG SET maxmemory 4mb maxmemory-policy allkeys-lru") }
            let keys = (0..<600).map { "s:\($0)" }
            let client = cluster.client(writer)
            for key in keys {
                let error = client.call("SET \(key) " + String(repeating: "v", count: 20_000)).errorText
                cluster.expect(error == nil, "a write gets \(error ?? "")")
            }
            cluster.pass(milliseconds: 2000)
            let kept = cluster.nodes.map { cluster.ask($0, keys.map { ["EXISTS", $0] }).map(\.integer) }
            let count = kept[0].count { $0 == 1 }
            cluster.expect(kept.allSatisfy { $0 == kept[0] }, "the copies differ")
            cluster.expect(50..<220 ~= count, "\(count) keys are left")
            cluster.expect("GET lock:1", at: 2, gives: "held")
        }
    }

    @Test("Under noeviction a full cache refuses writes") func noEviction() {
        simulate(Self.regions) { cluster in
            cluster.createCache()
            for node in cluster.nodes { cluster.ask(node, "CONFIG SET maxmemory 4mb") }
            let client = cluster.client(1)
            let errors = (0..<400).compactMap {
                client.call("SET s:\($0) " + String(repeating: "v", count: 20_000)).errorText
            }
            cluster.expect(errors.first?.hasPrefix("OOM") == true, "the first error is \(errors.first ?? "none")")
            cluster.expect("EXISTS s:0 s:1 s:2", at: 1, gives: "3")
        }
    }
}
