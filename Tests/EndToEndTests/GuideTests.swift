/// The guides of `a2 help`, the README's example, `a2 cluster` and `a2 demo`, as an operator uses them.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct Guides {
        /// From the binary, so that a new guide is run without being listed here.
        private static let names: [String] = {
            let list = try? ChildProcess.run(TestEnvironment.a2Binary(), ["help", "guides"]).output
            let rows = (list ?? "").split(separator: "\n").filter { !$0.hasPrefix("   ") }
            return rows.compactMap { $0.split(separator: " ").first.map(String.init) }
        }()

        @Test("The binary lists its guides") func listed() { #expect(Self.names.contains("first-cluster")) }

        @Test("The commands of a guide work and print what it shows", arguments: names)
        func guide(name: String) throws { try runSteps(name, of: "guides.py") }

        @Test(
            "The tools hold up where the guides do not go",
            arguments: [
                "tokens", "expulsion", "named_connections", "lost_volume", "strong_voters", "pending_after_restart",
                "leaving", "managed_node", "metrics_port", "plain_ports", "bound_address", "readme", "demo",
                "demo_advice", "demo_killed",
            ])
        func steps(name: String) throws { try runSteps(name, of: "toolkit.py") }
    }
}
