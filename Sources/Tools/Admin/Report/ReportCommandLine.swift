/// `a2 report` on the command line.
import A2Options

extension Subcommand {
    public static let report = Subcommand(
        "report", "Collect the state of all nodes in one archive, for support.", operands: "[NODE...]",
        operandsMax: .max,
        flags: [
            CommandFlag(
                "output", letter: "o", value: "FILE", formerly: "out",
                "The tar archive to write. With .tgz or .gz it is compressed by gzip.")
        ] + SharedFlags.online + [SharedFlags.quiet],
        description:
            "The archive has the findings, and of each member its settings, its last 1000 log lines, its slow log, "
            + "INFO, its metrics and its load of the last hour. One of the given nodes has to answer. A member whose "
            + "client port cannot be reached is asked through a peer, and one that is down is listed as missing. "
            + "Passwords, key files, values, the arguments of slow commands and the log lines of scripts are left "
            + "out. Addresses and user names remain, and a log line may name a key. The user needs the ACL category "
            + "@admin, INFO, A2.METRICS and read access to all keys.",
        examples: [("a2 report -o incident.tgz", "collect a report from the cluster of the default connection")],
        manual: ManualNotes(
            exitStatuses: [(ExitStatus.network, "None of the given nodes answers.")],
            environment: [SharedFlags.passwordVariable], seeAlso: ["a2-guide-monitoring(7)", "a2-health(7)"]))
}
