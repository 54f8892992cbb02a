/// The findings about crashes, and about data that would cause one.
import A2Base
import A2Health
import A2NodeState
import A2Options

/// How long an undecodable frame is reported. The author's log keeps the frame for much longer, but the receiver cannot
/// tell for how long.
private let undecodableMilliseconds: Int64 = 3_600_000

let crashRules: [FindingRule] = [
    FindingRule(
        code: .nodeCrashed, severity: .warning,
        meaning: "The node's previous process has crashed. The finding stays for ten minutes.",
        nextStep: "please send its backtrace with a bug report: a2 report -o report.tar.gz; see: a2 help crashes"
    ) { facts in facts.node.health.crash.withLock { $0.summary }.map { [Observation(evidence: $0)] } ?? [] },
    FindingRule(
        code: "write-undecodable", severity: .critical,
        meaning:
            "A peer has sent a write that cannot be decoded, although its checksum is right. The node fetches the data "
            + "in another form, but the peer cannot start while its log has that write. The finding stays for an hour.",
        nextStep: "run BGSAVE on the write's author before it restarts, and report this bug; see: a2 help crashes"
    ) { facts in
        guard let frame = facts.node.health.undecodableFrame.withLock({ $0 }),
            facts.monotonicTime - frame.time < undecodableMilliseconds
        else { return [] }
        let write = frame.write?.description ?? "a write of \(frame.author.label)"
        return [Observation(evidence: "\(write) cannot be decoded")]
    },
    FindingRule(
        code: .keyspaceSkipped, severity: .critical,
        meaning: "The option skip-keyspace keeps the node from serving a strong keyspace, and from voting in it.",
        nextStep: "restart the node without that option once the cause is mended; see: a2 help crashes"
    ) { facts in
        let skipped = facts.settings.list(.skipKeyspace)
        return facts.keyspaces.map(\.keyspace.definition.name).filter(skipped.contains).map {
            Observation(evidence: "it has not opened the strong keyspace \($0)", subject: $0)
        }
    },
]
