/// The displays of A2.HEALTH, `a2 report` with A2.REPORT, and readiness toward systemd: the steps are in health.py.
import Testing

extension EndToEnd {
    @Suite struct HealthDisplays {
        @Test(
            "The tools tell what clients get",
            arguments: [
                "refusing_node", "differing_settings", "report", "systemd", "histogram", "slow_script", "busy_digest",
                "paused_node", "crowded_node", "flush", "lost_directory", "stuck_subscriber", "queues",
                "broken_configuration", "secret_from_pipe",
            ])
        func steps(name: String) throws { try runSteps(name, of: "health.py") }
    }
}
