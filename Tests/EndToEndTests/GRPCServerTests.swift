/// gRPC on real processes: calls.py has generated clients, and frames.py writes HTTP/2 by hand.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct GRPCServer {
        @Test(
            "The clients of the earlier systems work unchanged",
            arguments: [
                "methods", "methods_with_tls", "reflection", "users", "certificates", "slow_calls", "three_voters",
                "durable_responses",
            ])
        func calls(name: String) throws { try runGRPCSteps(name, of: "calls.py") }

        @Test(
            "A hostile client harms only its own connection",
            arguments: ["malformed", "floods", "never_reads", "unauthenticated"])
        func frames(name: String) throws { try runGRPCSteps(name, of: "frames.py") }
    }
}
