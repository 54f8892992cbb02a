/// Commands over several keys, of which some are strong.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct MixedKeysTests {
    private static let layouts = [Layout(hasKeyspace: true), Layout(copies: 2, hasKeyspace: true)]

    @Test("Keys of two keyspaces and CRDT keys are answered in their order", arguments: layouts)
    func parts(layout: Layout) {
        simulate(layout) { cluster in
            cluster.ask(cluster[1], "A2.KEYSPACE CREATE t PREFIX t:")
            let keys = "s:1 a t:1 {a2}b s:2 c t:2"
            for key in keys.words { cluster.ask(cluster[2], "SET \(key) \(key)") }
            cluster.expect("MGET \(keys)", at: 2, gives: keys)
            cluster.expect("EXISTS \(keys) s:1 s:none none", at: 2, gives: "8")
            cluster.expect("TOUCH s:1 t:1", at: 2, gives: "2")
            for line in ["MSET s:1 x a x", "MSETNX s:3 x d x", "RENAME s:1 t:1", "SUNION s:set set"] {
                cluster.expect(line, at: 2, gives: "CROSSKEYSPACE")
            }
            let replies = cluster.client(2).run(["MULTI", "DEL s:1 a", "EXEC"].map(\.words))
            cluster.expect(replies[2].errorText?.contains("CROSSKEYSPACE") == true, "a transaction was divided")
            cluster.expect("UNLINK \(keys)", at: 2, gives: "7")
            cluster.expect("EXISTS \(keys)", at: 2, gives: "0")
        }
    }

    @Test("A transaction whose script does not name its strong key is rolled back, and says so") func unnamedKey() {
        simulate(Layout(regions: [1], hasKeyspace: true)) { cluster in
            func transaction(_ line: String) -> ReplyValue {
                cluster.client(1).run(["MULTI", line, "EXEC"].map(\.words))[2]
            }
            let script = "EVAL return(redis.call('incr','s:1'))"
            let refusal = transaction(script + " 0").leaves.joined()
            cluster.expect(refusal.contains("pass its keys in KEYS"), "the transaction gives \(refusal)")
            cluster.expect(transaction(script + " 1 s:1").leaves == ["1"], "the advice does not help")
        }
    }

    @Test("A deletion of which only a part has run is uncertain", arguments: layouts) func partial(layout: Layout) {
        simulate(layout) { cluster in
            for key in ["s:1", "{a2}b"] { cluster.ask(cluster[1], "SET \(key) v") }
            cluster.isolate(cluster[1]) {
                cluster.expect("MGET s:1 {a2}b", at: 1, gives: "NOQUORUM")
                cluster.expect("DEL s:1 {a2}b", at: 1, gives: "UNCERTAIN")
            }
        }
    }

    @Test("A tracking client hears of writes to both kinds of keys", arguments: layouts) func tracking(layout: Layout) {
        simulate(layout) { cluster in
            let reader = cluster.client(2)
            reader.usesRESP3 = true
            reader.run(["CLIENT TRACKING ON", "MGET s:1 a"].map(\.words))
            for key in ["s:1", "a"] {
                cluster.ask(cluster[3], "SET \(key) v")
                cluster.wait(milliseconds: 3000) {
                    reader.takePushes().contains(["invalidate", key]) ? nil : "\(key) is not invalidated"
                }
            }
        }
    }

    @Test("A query that meets the end of a conversion sees every document once") func queryDuringConversion() {
        simulate(Layout(regions: [1, 1, 1], hasKeyspace: true)) { cluster in
            cluster.ask(cluster[1], "FT.CREATE all SCHEMA n NUMERIC")
            for key in ["a", "s:a", "v:a"] { cluster.ask(cluster[1], "HSET \(key) n 1") }
            cluster.pass(milliseconds: 500)
            var isConverting = true
            let readers = [2, 3].map { id in
                cluster.concurrently {
                    while isConverting { cluster.expect("FT.SEARCH all * LIMIT 0 0", at: id, gives: "3") }
                }
            }
            for line in ["ADOPT v PREFIX v: FORCE", "RELEASE v"] { cluster.ask(cluster[1], "A2.KEYSPACE " + line) }
            isConverting = false
            for join in readers { join() }
        }
    }
}
