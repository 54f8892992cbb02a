/// Calls each command that only administrators and tools use. The reply is part of the interface even where a2 lacks
/// the feature.
import Testing

@Suite struct AdministrationRowsTests {
    @Test(
        "CLUSTER shows a single node with all slots",
        arguments: [
            ("CLUSTER COUNTKEYSINSLOT 12182", ":1"), ("CLUSTER GETKEYSINSLOT 12182 10", "*1 $3 foo"),
            ("CLUSTER KEYSLOT foo", ":12182"),
            ("CLUSTER COUNTKEYSINSLOT 12183", ":0"), ("CLUSTER COUNTKEYSINSLOT 16384", "-ERR Invalid slot"),
            ("CLUSTER LINKS", "-ERR"), ("CLUSTER MEET 127.0.0.1 7000", "-ERR"), ("CLUSTER RESET", "-ERR"),
            ("CLUSTER MYID", "$40"), ("CLUSTER MYSHARDID", "$40"), ("CLUSTER NODES", "connected 0-16383"),
            ("CLUSTER INFO", "cluster_size:1"), ("CLUSTER PEERS", "*0"),
            ("CLUSTER REPLICAS x", "*0"), ("CLUSTER SHARDS", "slots *2 :0 :16383"),
            ("CLUSTER SLOTS", "*1 *3 :0 :16383"),
            ("READONLY", "+OK"), ("READWRITE", "+OK"), ("A2.READY", "+OK"),
            ("A2.METRICS", #"redis_db_keys{db="db0"} 1"#),
        ])
    func cluster(_ line: String, _ expected: String) {
        let harness = NodeHarness()
        _ = harness("SET", "foo", "1")
        #expect(harness(line: line).contains(expected))
    }

    @Test("ACL begins with one user, and without a file")
    func access() {
        let harness = NodeHarness()
        #expect(harness("ACL", "USERS") == "*1 $7 default")
        #expect(harness("ACL", "LIST") == "*1 $34 user default on nopass ~* &* +@all")
        #expect(harness("ACL", "GETUSER", "nobody") == "$-1")
        #expect(harness("ACL", "GETUSER", "default").hasPrefix("*12 $5 flags *2 $2 on $6 nopass"))
        #expect(harness("ACL", "SETUSER", "x", "WORM").contains("WORM is not supported"))
        #expect(harness("ACL", "DELUSER", "x") == ":0")
        for line in ["ACL LOAD", "ACL SAVE"] {
            #expect(harness(line: line).hasPrefix("-ERR This Redis instance is not configured to use an ACL file."))
        }
        #expect(harness("ACL", "HELP").contains("WHOAMI"))
    }

    @Test(
        "No module can be loaded",
        arguments: ["MODULE LOAD x", "MODULE LOADEX x", "MODULE UNLOAD x"])
    func modules(_ line: String) {
        let harness = NodeHarness()
        #expect(harness(line: line).hasPrefix("-ERR MODULE command not allowed."))
        #expect(harness("MODULE", "HELP").contains("LIST"))
    }

    @Test("MEMORY reports on what is there")
    func memory() {
        let harness = NodeHarness()
        _ = harness("SET", "k", "v")
        let statistics = harness("MEMORY", "STATS")
        #expect(statistics.contains("$10 keys.count :1"))
        #expect(harness.text("MEMORY", "DOCTOR").contains("uses less than 5 MB"))
        #expect(harness.text("MEMORY", "MALLOC-STATS").hasPrefix("spans:"))
        #expect(harness("MEMORY", "PURGE") == "+OK")
    }

    @Test("LATENCY HISTOGRAM counts the calls of the commands asked for")
    func histogram() {
        let harness = NodeHarness()
        _ = harness("SET", "k", "v")
        _ = harness("SET", "k", "w")
        let reply = harness("LATENCY", "HISTOGRAM", "set")
        #expect(reply.contains("$3 set"))
        #expect(reply.contains("$5 calls :2"))
    }

    @Test("Commands for caching, peers and saves are answered as by a server that does none of it")
    func none() {
        let harness = NodeHarness()
        #expect(harness("CLIENT", "CACHING", "YES").hasPrefix("-ERR CLIENT CACHING can be called only when"))
        #expect(harness("CLIENT", "TRACKINGINFO").hasPrefix("*6 $5 flags *1 $3 off $8 redirect :-1"))
        #expect(harness("LASTSAVE").hasPrefix(":"))
        #expect(harness("CLUSTER", "HELP").contains("SLOTS"))
    }
}

extension NodeHarness {
    /// Words separated by spaces.
    fileprivate func callAsFunction(line: String) -> String {
        let bytes = run(line.split(separator: " ").map { Array($0.utf8) })
        let text = String(decoding: bytes.map { $0 == 13 ? 32 : $0 }.filter { $0 != 10 }, as: UTF8.self)
        return text.last == " " ? String(text.dropLast()) : text
    }
}
