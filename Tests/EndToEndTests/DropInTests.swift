/// A node in the place of a Redis server: its files, flags, sockets and Sentinel. The steps are in dropin.py,
/// which has its own `isTimely`.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct DropIn {
        @Test(
            "A setup for Redis works with a2",
            arguments: [
                "sentinel_clients", "sentinel_pair", "sentinel_port", "debian_file", "directives", "dump_at_start",
                "unix_socket",
                "client_eviction", "migrate", "encrypted_links", "monitoring", "two_regions",
            ])
        func steps(name: String) throws { try runSteps(name, of: "dropin.py") }

        @Test("HELP lists the subcommands") func help() throws {
            let server = try startSubject()
            let client = try server.connect()
            #expect(try client.texts("COMMANDLOG HELP").contains { $0.hasPrefix("LEN") })
            #expect(try client.texts("HOTKEYS HELP").contains { $0.hasPrefix("START") })
        }
    }
}
