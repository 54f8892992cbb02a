/// A node in the place of a Redis server: its files, flags, sockets and Sentinel. The steps are in dropin.py.
import TestSupport
import Testing

extension EndToEnd {
    @Suite struct DropIn {
        @Test(
            "What was set up for Redis works with a2",
            arguments: [
                "sentinel_clients", "sentinel_port", "debian_file", "directives", "dump_at_start", "unix_socket",
                "client_eviction", "migrate", "monitoring", "two_regions",
            ])
        func steps(name: String) throws { try runSteps(name, of: "dropin.py") }
    }
}
