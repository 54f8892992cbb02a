/// TLS, encrypted links and users on real processes. Python has the TLS client, so the steps are in security.py.
import A2TestSupport
import Foundation
import Testing

extension EndToEnd {
    @Suite struct Security {
        @Test(
            "Only those enter who may",
            arguments: [
                "versions", "records", "wrong_port", "client_certificates", "reload", "tools", "links", "middleman",
                "revocation", "connected_clients", "user_file", "secrets_stay_hidden", "keys_outside",
                "rights_as_in_redis", "mixed_schemes", "rewritten_passwords",
            ])
        func steps(name: String) throws { try runSteps(name, of: "security.py") }

        @Test("Revocation wins", arguments: [2, 3]) func conflicts(nodes: Int) throws {
            let mesh = try Mesh(nodes)
            try mesh.waitUntilAllWritable()
            let first = try mesh.connect(0)
            let failures = try UserConflicts.failures(nodes: nodes) { node, command in
                try mesh.connect(node).call(command).leaves
            } setLinks: { areUp in
                for other in 2...nodes { try first.texts("A2.LINK \(other) \(areUp ? "UP" : "BLOCK")") }
                if areUp { return try mesh.waitUntilEqual() }
                try #require(try poll(forSeconds: 40) { try !first.texts("A2.PEERS").contains("up") })
            }
            #expect(failures == [])
        }

        @Test("Refusals have the texts of Redis 7.2, and appear in the log") func texts() throws {
            let server = try startSubject()
            let operating = try server.connect()
            let client = try server.connect()
            try operating.texts("ACL SETUSER u on nopass ~a* +@all -del")
            try client.texts("AUTH u x")
            #expect(try client.texts("DEL a") == ["NOPERM User u has no permissions to run the 'del' command"])
            #expect(try client.texts("PUBLISH c m") == ["NOPERM No permissions to access a channel"])
            for _ in 0..<2 { #expect(try client.texts("GET b") == ["NOPERM No permissions to access a key"]) }
            #expect(
                try operating.texts("ACL LOG 1").prefix(10).joined(separator: " ")
                    == "count 2 reason key context toplevel object b username u")
            #expect(try operating.texts("ACL DRYRUN u MGET a b") == ["User u has no permissions to access the 'b' key"])
            #expect(try operating.texts("ACL GENPASS") != operating.texts("ACL GENPASS"))
        }
    }
}
