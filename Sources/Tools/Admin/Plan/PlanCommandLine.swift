/// `a2 plan` on the command line.
import A2Options

extension Subcommand {
    public static let plan = Subcommand(
        "plan", "Say which keys belong where, and what that costs.", operands: "[REDIS]", operandsMax: 1,
        flags: [
            CommandFlag("watch", value: "SECONDS", "How long to read the application's commands (default 10)."),
            CommandFlag("apply", "Carry out the plan, while the application runs."), SharedFlags.json,
            SharedFlags.quiet,
        ] + SharedFlags.asking + SharedFlags.online,
        description:
            "Watches the commands of all nodes with MONITOR, samples the key names, and reads the conflicts that the nodes "
            + "have counted. It then prints a row for each prefix or database: what uses it, what goes wrong today, "
            + "where it belongs, how long a read and a write take in each region afterwards, and what an isolated "
            + "region can still do. Run it while the application is busy, and its rare jobs run. With REDIS, the "
            + "address or URI of a server that is to be moved, it watches that server instead, and --node may name the "
            + "cluster whose round trips count. A row with weak evidence is carried out only if you answer its question "
            + "with yes, and never by --yes. A blocked row is never carried out. --apply may be repeated after an "
            + "interruption, and prints how to go back.",
        examples: [
            ("a2 plan", "print the plan for the cluster of the default connection"),
            ("a2 plan --apply", "carry it out, after a confirmation"),
            ("a2 plan redis://old:6379 --node eu", "plan for an application that still uses Redis"),
        ],
        manual: ManualNotes(
            exitStatuses: [(ExitStatus.negative, "With --apply: a step has failed, or a row is blocked.")],
            environment: [SharedFlags.passwordVariable],
            seeAlso: ["a2-guide-caches-and-sessions(7)", "a2-guide-strong(7)", "a2-migrate(1)"]))
}
