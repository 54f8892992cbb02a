/// HTTP, cluster clients and generated files, with Python's clients: the steps are in operation.py.
import Testing

extension EndToEnd {
    @Suite struct Deployment {
        @Test(
            "A node works with the usual deployment tools",
            arguments: [
                "gateway", "tokens", "smuggling", "metrics", "cluster_client", "package", "large_copy",
                "careful_console", "unauthenticated_bodies", "links_only_read", "monitoring_only", "failover_checks",
                "second_address",
                "bench_workloads", "slow_build", "explicit_plain_text",
            ])
        func steps(name: String) throws { try runSteps(name, of: "operation.py") }

        @Test("No metric is gone, and each new one is recorded; A2_REWRITE=1 adds them")
        func metricsHaveStableNames() throws { try runSteps("stable_metrics", of: "operation.py") }
    }
}
