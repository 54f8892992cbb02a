/// The identity of the node at an address: translated addresses, an attacker who forwards links, and nodes that move.
import A2TestSupport
import Glibc
import Testing

extension EndToEnd {
    @Suite struct LinkAddresses {
        private let directory: TemporaryDirectory
        private let secret: [String]

        init() throws {
            directory = try TemporaryDirectory()
            secret = ["--peer-secret-file", try directory.write("0123456789abcdef0123456789abcdef\n", to: "secret")]
        }

        private func peerPort(_ server: ServerProcess) throws -> Int {
            let text = try server.connect().call("INFO", "a2").string ?? ""
            let line = text.split(whereSeparator: \.isNewline).first { $0.hasPrefix("a2_peer_port:") }
            return try #require(line.flatMap { Int($0.dropFirst("a2_peer_port:".count)) })
        }

        private func expectArrival(of value: String, from writer: ServerProcess, at reader: ServerProcess) throws {
            let writing = try writer.connect()
            let reading = try reader.connect()
            #expect(try poll(forSeconds: 40) { try writing.call("SET", value, value) == .ok }, "\(writer.log)")
            #expect(try poll(forSeconds: 40) { try reading.call("GET", value).string == value }, "\(reader.log)")
        }

        @Test("With NAT a node is reached by --advertise, in both directions")
        func translated() throws {
            let port = try ServerProcess.freePort()
            let outside = try PortForwarder(to: port)
            let address = "127.0.0.1:\(outside.port)"
            let inner = try ServerProcess.serving(
                ["--node-id", "1", "--peer-port", "\(port)", "--advertise", address] + secret)
            let outer = try ServerProcess.serving(["--node-id", "2", "--peer", address] + secret)
            try expectArrival(of: "out", from: inner, at: outer)
            try expectArrival(of: "in", from: outer, at: inner)
            #expect(outside.connectionCount > 0)
        }

        @Test("An attacker at a member's former address who passes its links on to another member gets none")
        func relay() throws {
            let member = try ServerProcess.serving(["--node-id", "3"] + secret)
            let stranger = try PortForwarder(to: try peerPort(member))
            let dialler = try ServerProcess.serving(
                ["--node-id", "1", "--peer", "127.0.0.1:\(stranger.port)"] + secret)
            try dialler.waitForLog("127.0.0.1:\(stranger.port) was dialled")
            #expect(member.lines("linked").isEmpty && dialler.lines("linked").isEmpty)
        }

        @Test("Nodes restart one after the other, each at another address: links come back, and no write is lost")
        func moves() throws {
            let mesh = try Mesh.durable(3, extra: secret)
            for number in 0..<3 {
                mesh.end(number, SIGTERM)
                #expect(try mesh.connect((number + 1) % 3).call("SET", "while:\(number)", "away") == .ok)
                try mesh.move(number)
                try mesh.start(number)
                try mesh.waitUntilWritable(number)
            }
            try mesh.waitUntilEqual()
            for number in 0..<3 {
                let client = try mesh.connect(number)
                for other in 0..<3 { #expect(try client.call("GET", "while:\(other)").string == "away") }
                // Each node must be linked to both peers in both directions, at their new addresses.
                #expect(try poll(forSeconds: 40) { try mesh.info(number, "a2_peers_up") == 2 }, "\(mesh.log(number))")
            }
        }

        @Test("A node that starts empty at the address of a member that is down loses no write that only this one has")
        func addressOfAbsentMember() throws {
            let mesh = try Mesh.restartable(3)
            #expect(try poll(forSeconds: 40) { try mesh.info(1, "a2_peers_up") == 2 }, "\(mesh.log(1))")
            mesh.end(0, SIGTERM)
            _ = try mesh.connect(2).call("INCRBY", "count", "100")
            let witness = try mesh.connect(1)
            #expect(try poll(forSeconds: 40) { try witness.call("GET", "count").string == "100" })
            mesh.end(1, SIGTERM)
            mesh.kill(2)
            try mesh.start(0)
            mesh.directories[2] = directory.file("empty")
            mesh.peerPorts[2] = mesh.peerPorts[1]
            try mesh.move(1)
            try mesh.start(2)
            try mesh.waitUntilWritable(2)
            _ = try mesh.connect(2).call("INCRBY", "count", "10")
            try mesh.start(1)
            try mesh.waitUntilEqual()
            #expect(try mesh.connect(0).call("GET", "count").string == "110")
        }

        @Test("Two nodes that swap their addresses are dialled directly")
        func swapped() throws {
            let mesh = try Mesh.restartable(3)
            #expect(try poll(forSeconds: 40) { try mesh.info(0, "a2_peers_up") == 2 }, "\(mesh.log(0))")
            for number in 1...2 { mesh.end(number, SIGTERM) }
            #expect(try poll(forSeconds: 40) { try mesh.info(0, "a2_peers_up") == 0 }, "\(mesh.log(0))")
            mesh.peerPorts.swapAt(1, 2)
            for (number, linked) in [(2, 1), (1, 2)] {
                try mesh.start(number)
                #expect(try poll(forSeconds: 40) { try mesh.info(0, "a2_peers_up") == linked }, "\(mesh.log(0))")
            }
            #expect(try mesh.node(0).lines("cannot dial").isEmpty, "\(mesh.log(0))")
        }
    }
}
