/// Active-active over real processes: what the simulator shows for the core holds for the program.
import A2Base
import A2TestSupport
import Glibc
import Testing

extension EndToEnd {
    @Suite struct Replication {
        @Test("Three nodes form a mesh; every write is everywhere")
        func mesh() throws {
            let mesh = try Mesh(3)
            try mesh.waitUntilAllWritable()
            for number in 0..<3 {
                let client = try mesh.connect(number)
                for index in 0..<200 { #expect(try client.call("SET", "from:\(number):\(index)", "\(index)") == .ok) }
                for _ in 0..<50 { _ = try client.call("INCRBY", "shared", "\(number + 1)") }
            }
            try mesh.waitUntilEqual()
            for number in 0..<3 {
                let client = try mesh.connect(number)
                #expect(try client.call("GET", "shared").string == "300")
                for other in 0..<3 { #expect(try client.call("GET", "from:\(other):199").string == "199") }
            }
        }

        @Test("Nodes that share a secret link and replicate, large values included")
        func secret() throws {
            let directory = try TemporaryDirectory()
            let secret = try directory.write("0123456789abcdef0123456789abcdef\n", to: "secret")
            let mesh = try Mesh(2, settings: [(name: "peer-secret-file", value: secret)])
            try mesh.waitUntilAllWritable()
            for number in 0..<2 {
                let client = try mesh.connect(number)
                for index in 0..<100 { #expect(try client.call("SET", "from:\(number):\(index)", "\(index)") == .ok) }
                let large = [UInt8](repeating: 120, count: 500_000)
                #expect(try client.call(bytes: [bytes("SET"), bytes("large:\(number)"), large]) == .ok)
            }
            try mesh.waitUntilEqual()
            #expect(try mesh.connect(1).call("STRLEN", "large:0") == .integer(500_000))
        }

        @Test("The first write of a node that has peers waits for them, however early it comes")
        func earlyWrite() throws {
            let gone = try ServerProcess.freePort()
            for _ in 0..<5 {
                let node = try ServerProcess.start(
                    .a2, .init(settings: [(name: "peer", value: "127.0.0.1:\(gone)")]))
                let reply = try node.connect().call("SET", "early", "1")
                #expect(reply.isError, "\(reply)")
                node.process.signal(SIGKILL)
                node.process.waitForExit(seconds: 10)
            }
        }

        @Test("Only a client on its own machine can make a waiting node found a cluster")
        func initializeFromOutside() throws {
            let outside = try #require(
                ServerProcess.outsideAddress(), "this test needs a network interface besides the loopback")
            let settings = [("peer", "127.0.0.1:\(try ServerProcess.freePort())"), ("protected-mode", "no")]
            let server = try ServerProcess.start(.a2, .init(settings: settings, bindAddress: outside))
            #expect(try RESPClient(port: server.port, host: outside).errorCode("A2.INIT") == "NOPERM")
            #expect(try server.connect().call("A2.INIT") == .ok)
        }

        @Test("A node waits for a missing peer until a2 cluster init, and later nodes get their ids from it")
        func initialize() throws {
            let ports = try (0..<2).map { _ in try ServerProcess.freePort() }
            func start(_ number: Int) throws -> ServerProcess {
                let peers = ports.map { "127.0.0.1:\($0)" }.joined(separator: ",")
                return try .start(.a2, .init(settings: [("peer-port", "\(ports[number])"), ("peer", peers)]))
            }
            let first = try start(0)
            #expect(try first.connect().call("A2.READY").string?.hasPrefix("LOADING") == true)
            #expect(poll(forSeconds: 40) { first.log.contains("127.0.0.1:\(ports[1]). Start them") }, "\(first.log)")
            let arguments = ["cluster", "init", "--node", "127.0.0.1:\(first.port)"]
            let founded = try ChildProcess.run(try TestEnvironment.a2Binary(), arguments)
            #expect(founded.exit == .exited(0), "\(founded.output)")
            #expect(try first.connect().call("SET", "k", "v") == .ok)
            #expect(try ChildProcess.run(try TestEnvironment.a2Binary(), arguments).exit != .exited(0))
            let second = try start(1)
            let client = try second.connect()
            #expect(try poll(forSeconds: 40) { try client.call("GET", "k").string == "v" }, "\(second.log)")
            #expect(try client.call("INFO", "a2").string?.contains("a2_node_id:2\r\n") == true)
        }

        @Test("A node of another cluster, or without the secret, is refused with the reason")
        func refusals() throws {
            let directory = try TemporaryDirectory()
            let secret = try directory.write("0123456789abcdef0123\n", to: "secret")
            let mesh = try Mesh(1, settings: [(name: "peer-secret-file", value: secret)])
            let seed = "127.0.0.1:\(mesh.peerPorts[0])"
            let wrong = try directory.write("another secret of nobody\n", to: "wrong")
            for (settings, reason) in [
                ([(name: "cluster", value: "other"), (name: "peer-secret-file", value: secret)], "--cluster"),
                ([(name: "peer-secret-file", value: wrong)], "different peer secrets"),
                ([], "has no peer secret"),
            ] {
                let stranger = try ServerProcess.start(
                    .a2, .init(settings: [(name: "node-id", value: "2"), (name: "peer", value: seed)] + settings))
                #expect(poll(forSeconds: 40) { stranger.log.contains(reason) }, "\(reason):\n\(stranger.log)")
            }
            // The refusing node logs the first refusal at once, and only counts the later ones. Its log cannot name
            // node 2, because each dialler was refused before it sent its name.
            #expect(try mesh.node(0).log.contains("--cluster"))
            #expect(try !mesh.node(0).log.contains("node 2"))
        }
    }
}
