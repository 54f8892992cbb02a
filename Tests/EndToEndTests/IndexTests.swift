/// Search indexes on real processes: the steps are in indexes.py.
import Testing

extension EndToEnd {
    @Suite struct Indexes {
        @Test(
            "Indexes survive restarts, joins and restores, and cover spread and strong keys",
            arguments: ["restart", "parts", "followers", "recovery", "spread_undo", "forwarded"])
        func steps(name: String) throws { try runSteps(name, of: "indexes.py") }
    }
}
