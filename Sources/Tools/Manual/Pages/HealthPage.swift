/// a2-health(7): the findings, from the rows of `FindingRule`.
import A2AdminCommands
import A2Health
import A2NodeState

enum HealthPage {
    private static let description = [
        "Each node checks itself once a second and whenever it is asked, and sends the result to its peers. "
            + "A2.HEALTH returns the findings of a node and of the peers that it hears. a2 status, a2 top,"
            + " a2 inspect doctor, a2 report, the status page and the metric a2_health_finding all show these "
            + "findings. The tools ask every member, so they also see both sides of a network partition.",
        "A critical finding means that clients get errors or wrong answers. A warning means that they are served "
            + "late or with less redundancy, or that this is about to end. With either, the cluster is not healthy. "
            + "A notice is advice, and changes no exit status.",
        "Three findings are symptoms, and need no known cause: clients-waiting, commands-failing and replication-lag. "
            + "The displays show one entry for each incident: the cause, the findings that follow from it, and the next "
            + "step of the cause. The entry has the worst severity of them all.",
        "A remark with the code load-changed says that the load differs sharply from that before the last minute: "
            + "the requests, the time of commands, the traffic or the evictions by a factor of four, or the hit rate by 30 "
            + "points. It names the command, the client and the key or prefix that contribute most, as estimated from "
            + "samples. a2 status and a2 top show it, and it changes no exit status.",
        "The reply has the fields healthy, findings and nodes. findings lists each problem once, a cause above its effects. "
            + "nodes has the name, region, own findings, load figures and remarks of each node, beginning with the one that "
            + "was asked. A finding has a code, a severity, the nodes that report it, a subject such as a peer or a "
            + "keyspace, since-ms as a Unix time by the clock of the node that was asked, its evidence, and the next "
            + "step. cause is the code of the first finding of the same incident, and null in that one. shared is 1 if several nodes can see the same problem. key is null unless the finding is about a key or an unknown command, and the user may read all keys. "
            + "Scripts should depend on the code, because the texts can change.",
    ]

    private static let readiness = [
        "One verdict decides the replies of PING, A2.READY, /ready, the health service of gRPC and the lag-aware checks "
            + "of failover clients, the node that the Sentinel port names, and the status that systemd shows.",
        "A node is ready once it has loaded its data and its strong keyspaces, joined its cluster, and caught up with "
            + "the peers that it reaches. It then notifies systemd, whose start timeout it extends until then. A new "
            + "node waits for its peers, so start the first of several with systemctl start --no-block.",
        "A node is not ready while it is expelled or refused, leaves the cluster, follows a Redis server, or lacks a "
            + "keyspace of its option strong.",
        "Other causes can strike all nodes at once. For these a node steps back only while it reaches a peer that is "
            + "better off. From the worst to the mildest, they are: a stuck disk; a full disk, or a clock that is over "
            + "a minute ahead; catching up after its own crash, pause or disk fault, or a clock that is over a minute "
            + "behind; packet loss; and a lag beyond ready-lag-seconds. For "
            + "five seconds after a start or a pause, a node that has not caught up assumes that there is such a peer.",
        "A node stays ready when it loses its peers, is overloaded or at maxmemory, or has a keyspace without a quorum. "
            + "These are only findings. A silent member does not count for ready-lag-seconds.",
        "PING gets the error of a write while the node rejects writes and is not ready. So a node that catches up "
            + "answers PONG, and so does one that follows a Redis server. A cluster's only member stays ready when its "
            + "disk is full, but answers PING with MISCONF, as Redis does. /health succeeds while all event loops "
            + "respond.",
    ]

    static var manual: String {
        var text = Mdoc.head("a2-health", "7", "findings and readiness of a2 nodes")
        for (heading, paragraphs) in [("DESCRIPTION", description), ("READINESS", readiness)] {
            text += ".Sh \(heading)\n" + paragraphs.map { Mdoc.text($0) + "\n" }.joined(separator: ".Pp\n")
        }
        text += ".Sh FINDINGS\n.Bl -tag -width Ds\n"
        for rule in FindingRule.all.sorted(by: { $0.code.description < $1.code.description }) {
            text += ".It Li \(rule.code.description.mdocEscaped) Pq \(rule.severity.rawValue)\n"
            text += Mdoc.text("\(rule.explanation) Next: \(rule.nextStep).") + "\n"
        }
        return text + ".El\n" + Mdoc.seeAlso(["a2-status(1)", "a2-report(1)", "a2-top(1)", "a2-guide-monitoring(7)"])
    }
}

extension FindingRule {
    var explanation: String {
        switch timing {
        case .immediate: meaning
        case .after(let seconds): meaning + " It is reported after \(seconds) s."
        case .lingering(let seconds): meaning + " It remains for \(seconds) s."
        }
    }
}
