/// Copies of a data directory: two processes that claim to be the same node.
import A2TestSupport
import Foundation
import Glibc
import Testing

extension EndToEnd {
    @Suite struct Copies {
        @Test(
            "A copy is refused while its original runs and says so, and continues from the original's position after a restart"
        )
        func refused() throws {
            let mesh = try Mesh.durable(2)
            try mesh.waitUntilEqual()
            mesh.end(1, SIGTERM)
            let port = try ServerProcess.freePort()
            let copyOfStopped = try mesh.copy(1, to: "copy")
            try mesh.start(1)
            try mesh.waitUntilWritable(1)
            #expect(try mesh.connect(1).call("INCR", "count") == .integer(1))

            var copy = try mesh.startCopy(copyOfStopped, of: 1, port: port)
            defer { copy.end(SIGKILL) }
            var reply = ""
            let isTold = poll(forSeconds: 30) {
                reply = (try? RESPClient(port: port).call("SET", "copied", "yes"))?.string ?? ""
                return reply.hasPrefix("READONLY another process runs as node 2")
            }
            #expect(isTold, "\(reply)\n\(copy.log)")
            #expect(try mesh.connect(1).call("INCR", "count") == .integer(2))

            let isHeard = try poll(forSeconds: 40) { try mesh.connect(0).call("GET", "count").string == "2" }
            #expect(isHeard)
            mesh.end(1, SIGKILL)
            copy.end(SIGTERM)
            copy = try mesh.startCopy(copyOfStopped, of: 1, port: port)
            let isTaken = poll(forSeconds: 40) {
                (try? RESPClient(port: port).call("SET", "copied", "yes")) == .ok
            }
            #expect(isTaken && !copy.log.contains("no timestamp is used twice"), "\(copy.log)")
            // The copy adopts the writes that its original made after the copying.
            let counted = try RESPClient(port: port).call("INCR", "count")
            #expect(counted == .integer(3), "\(copy.log)\n\(mesh.log(0))")
            let isEqual = try poll(forSeconds: 40) {
                try RESPClient(port: port).call("A2.DIGEST") == mesh.connect(0).call("A2.DIGEST")
            }
            #expect(isEqual, "\(copy.log)\n\(mesh.log(0))")
            #expect(try mesh.info(0, "a2_forks") == 0)
        }

        @Test("A copy takes no writes before all have answered or are expelled; what it was copied from does")
        func alone() throws {
            let mesh = try Mesh.durable(2)
            try mesh.waitUntilEqual()
            mesh.end(0, SIGTERM)
            mesh.end(1, SIGTERM)
            let port = try ServerProcess.freePort()
            let name = try mesh.copy(1, to: "copy")
            var copy = try mesh.startCopy(name, of: 1, port: port)
            defer { copy.end(SIGKILL) }
            try mesh.start(1)
            try mesh.waitUntilWritable(1)
            #expect(!mesh.log(1).contains("no timestamp is used twice"), "\(mesh.log(1))")
            // The copy rejects writes at its first start, and again after a restart.
            for _ in 0..<2 {
                var reply = ""
                let isTold = poll(forSeconds: 40) {
                    reply = (try? RESPClient(port: port).call("SET", "copied", "yes"))?.string ?? ""
                    return reply.hasPrefix("READONLY the data directory of this node is a copy or was restored")
                }
                #expect(isTold && reply.hasSuffix("node 1 (node-1)"), "\(reply)\n\(copy.log)")
                #expect(copy.log.contains("this data directory is a copy or was restored"), "\(copy.log)")
                copy.end(SIGTERM)
                copy = try mesh.startCopy(name, of: 1, port: port)
            }
            mesh.end(1, SIGKILL)
            _ = poll(forSeconds: 40) { (try? RESPClient(port: port).call("A2.EXPEL", "1")) == .ok }
            let isTaken = poll(forSeconds: 40) {
                (try? RESPClient(port: port).call("SET", "copied", "yes")) == .ok
            }
            #expect(isTaken && copy.log.contains("this node continues as replica"), "\(copy.log)")
        }
    }
}
