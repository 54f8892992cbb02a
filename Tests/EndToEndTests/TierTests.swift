/// Real nodes with more data than memory. The nightly step `tier` measures the same with 4 GB.
import Testing

extension EndToEnd {
    @Suite struct Tiering {
        @Test(
            "A node with a tier keeps every key",
            arguments: [
                "restart_and_join", "strong_keys", "migration", "stalled_reads", "documents", "absent_member",
                "flipped_bit", "full_tier", "sequential_reads", "start_without_the_tier",
            ])
        func steps(name: String) throws { try runSteps(name, of: "tier.py") }

        @Test(
            "Every type and system record passes every export, with no blocking load", arguments: ["whole", "spread"])
        func exports(name: String) throws { try runSteps(name, of: "exports.py") }
    }
}
