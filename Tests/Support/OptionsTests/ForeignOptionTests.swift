/// The options of the earlier systems: their table, their precedence, and what they must not change.
import Testing

@testable import A2Options

@Suite struct ForeignOptionTests {
    private func load(
        _ line: String, _ environment: [String: String] = [:], json: String? = nil
    ) throws -> (settings: Settings, warnings: [String], notes: [String]) {
        try Settings.load(
            flags: ParsedArguments(.serve, line.split(separator: " ").map(String.init)).options,
            environment: environment, file: json.map { ConfigurationFile(path: "c.json", text: $0) })
    }

    @Test("Each spelling has one row, and hides none of a2's own") func table() {
        let rows = ForeignOptionTable.systems.flatMap(\.options)
        let spellings = rows.flatMap(\.spellings)
        #expect(Set(spellings).count == spellings.count)
        for row in rows where row.claims == nil {
            for spelling in row.spellings {
                let name = spelling.split(separator: ".").last?.drop { $0 == "-" } ?? ""
                let own = OptionTable.row(named: String(name))
                #expect(
                    own == nil || spelling.contains(".") && !spelling.hasPrefix((own?.section ?? "") + "."),
                    "\(spelling)")
            }
        }
    }

    @Test("a2's own values of shared flags are not translated") func sharedFlags() throws {
        let loaded = try load(
            "--bind ::1 --bind 127.0.0.1 --peer 127.0.0.1:1 --node-id 3", ["PEERS": "x", "DATA_DIR": "y"])
        #expect(loaded.notes == [] && loaded.warnings == [] && !loaded.settings.flag(.ephemeral))
        #expect(try load("--bind [::1]:7").settings.list(.bind) == ["::1"])
    }

    @Test("Data stays on disk unless the command line is one that kept it in memory") func durability() throws {
        for line in [
            "--max-connections 5", "--shards 4", "--replica-id a --data-dir d", "--persistence --replica-id a",
        ] {
            #expect(try !load(line).settings.flag(.ephemeral), "\(line)")
        }
        #expect(try load("-b 0.0.0.0:1").settings.flag(.ephemeral))
    }

    @Test("A switch may be followed by its value") func switchValues() throws {
        let settings = try load("--enable-ttl true --persistence false --metrics false").settings
        #expect(settings.flag(.ephemeral))
        #expect(settings.text(.http) == "")
        #expect(try load("--enable-ttl --metrics true").settings.text(.http) == "127.0.0.1:9090")
    }

    @Test("A flag wins over a file, also where the file's key is translated last") func precedence() throws {
        let file = #"{"http_port": 81, "peers": ["http://localhost:82"], "auth_token": "hunter2"}"#
        let loaded = try load("--http-port 83", json: file)
        #expect(loaded.settings.text(.http) == "127.0.0.1:83" && loaded.settings.integer(.peerPort) == 10083)
        #expect(loaded.settings.list(.peer) == ["localhost:10082"] && !loaded.notes.joined().contains("hunter2"))
        #expect(try load("--http 127.0.0.1:5", json: file).settings.text(.http) == "127.0.0.1:5")
        #expect(try load("--peers a:1 --seed b:2", json: file).settings.list(.peer) == ["a:1", "b:2"])
        #expect(try load("", ["A2_NAME": "own", "A2DB_REPLICA_ID": "old"]).settings.text(.name) == "own")
    }

    @Test("a3.store's launcher names only gRPC ports, and its StatefulSet gives pod names and folded lists")
    func a3storeEnvironments() throws {
        let launcher = ["NODE_NUM": "2", "GRPC_PORT": "50052", "GOSSIP_PORT": "8002", "PEERS": "a:50051,a:50053"]
        #expect(try load("", launcher).settings.list(.peer) == ["a:8001", "a:8003"])
        let pod = try load("", ["NODE_NUM": "kv-0", "GOSSIP_PEERS": "kv-0:8001, kv-1:8001\n"]).settings
        #expect(pod.text(.name) == "kv-0")
        #expect(pod.text(.dataDir) == "data/nodekv-0")
        #expect(pod.list(.peer) == ["kv-0:8001", "kv-1:8001"])
    }

    @Test("An option that would leave a node alone or unencrypted is refused") func refusals() throws {
        #expect(throws: SettingsError.self) { try load("", ["NODE_NUM": "1", "PEERS": "a:1"]) }
        #expect(throws: SettingsError.self) { try load("", json: #"{"discovery_mode": "etcd"}"#) }
        let encrypted = try load("", json: #"{"enable_tls": true, "server_port": 7}"#).settings
        #expect(encrypted.integer(.tlsPort) == 7 && encrypted.integer(.port) == 0)
        #expect(throws: SettingsError.self) { try load("--port 7", json: #"{"enable_tls": true}"#) }
    }
}
