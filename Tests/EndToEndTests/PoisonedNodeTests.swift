/// Real signals and exit statuses. `PoisonTests` of the simulation has the rules of a skip.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct PoisonedNodes {
        @Test(
            "A crash names its cause, and a loop of crashes ends with its remedy",
            arguments: ["under_load", "signal_from_outside", "undecodable_in_log", "undecodable_from_peer"])
        func steps(name: String) throws { try runSteps(name, of: "poison.py") }
    }
}
