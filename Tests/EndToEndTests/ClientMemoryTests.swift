/// The memory of many clients together, as the kernel sees it.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct ClientMemory {
        @Test(
            "Many clients at once are all served, in bounded memory",
            arguments: ["uploads", "large_sets", "freed", "subscribers"])
        func steps(name: String) throws { try runSteps(name, of: "memory_limit.py") }
    }
}
