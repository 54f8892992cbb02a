/// A problem that a node has found, with what to do about it. `FindingRule` has the rules; all other code only displays
/// findings.
import A2Base

public struct Finding: Equatable, Sendable {
    /// The code is a text, so that a tool can show the findings of a newer node. Only the codes that a2's logic tests
    /// have a constant.
    public struct Code: Hashable, Sendable, ExpressibleByStringLiteral, CustomStringConvertible {
        public let description: String

        public init(_ text: String) { description = text }
        public init(stringLiteral text: String) { description = text }

        public static let auditFailing: Code = "audit-failing"
        public static let backupHeld: Code = "backup-held"
        public static let backupIncomplete: Code = "backup-incomplete"
        public static let bigKey: Code = "big-key"
        public static let cacheThrashing: Code = "cache-thrashing"
        public static let catchingUp: Code = "catching-up"
        public static let certificateExpiring: Code = "certificate-expiring"
        public static let changeNotApplied: Code = "change-not-applied"
        public static let clientStuck: Code = "client-stuck"
        public static let clientsWaiting: Code = "clients-waiting"
        public static let commandsFailing: Code = "commands-failing"
        public static let commandsSlow: Code = "commands-slow"
        public static let conflicts: Code = "conflicts"
        public static let connectionsRefused: Code = "connections-refused"
        public static let consumersStopped: Code = "consumers-stopped"
        public static let copiesMissing: Code = "copies-missing"
        public static let cpuStarved: Code = "cpu-starved"
        public static let directoryLost: Code = "directory-lost"
        public static let diskFull: Code = "disk-full"
        public static let diskSlow: Code = "disk-slow"
        public static let filesDamaged: Code = "files-damaged"
        public static let followingRedis: Code = "following-redis"
        public static let healthUnknown: Code = "health-unknown"
        public static let hotKey: Code = "hot-key"
        public static let isolated: Code = "isolated"
        public static let keysDiverged: Code = "keys-diverged"
        public static let keysUnavailable: Code = "keys-unavailable"
        public static let keyspaceSkipped: Code = "keyspace-skipped"
        public static let linkDown: Code = "link-down"
        public static let linkTunnelled: Code = "link-tunnelled"
        public static let loadChanged: Code = "load-changed"
        public static let loginsFailing: Code = "logins-failing"
        public static let memberAwaited: Code = "member-awaited"
        public static let memoryFull: Code = "memory-full"
        public static let moveUnfinished: Code = "move-unfinished"
        public static let networkOfNode: Code = "network-of-node"
        public static let nodeCrashed: Code = "node-crashed"
        public static let nodeRefused: Code = "node-refused"
        public static let nodeStalled: Code = "node-stalled"
        public static let nodeUnreachable: Code = "node-unreachable"
        public static let notReady: Code = "not-ready"
        public static let openFilesExhausted: Code = "open-files-exhausted"
        public static let overloaded: Code = "overloaded"
        public static let partitionsMoving: Code = "partitions-moving"
        public static let peerPortClosed: Code = "peer-port-closed"
        public static let quotasDenied: Code = "quotas-denied"
        public static let replicationLag: Code = "replication-lag"
        public static let runningOut: Code = "running-out"
        public static let settingsDiffer: Code = "settings-differ"
        public static let snapshotFailed: Code = "snapshot-failed"
        public static let sourceLost: Code = "source-lost"
        public static let writesRefused: Code = "writes-refused"

        public var isAboutLinks: Bool { [.nodeUnreachable, .linkDown, .isolated].contains(self) }

        /// Whether the finding usually follows from another one, so that it is listed below the others.
        public var isSymptom: Bool { Self.symptoms.contains(self) }

        /// Whether the application causes the finding, which is then no reason to delay the restart of the next node.
        public var isOfApplication: Bool {
            [.conflicts, .cacheThrashing, .loginsFailing, .clientStuck, .consumersStopped].contains(self)
        }

        /// Whether the finding's subject is a peer, so that the reporting node, the peer or the network between them
        /// may be at fault.
        var isOfPair: Bool {
            [.linkDown, .linkTunnelled, .peerPortClosed, .replicationLag, .nodeStalled].contains(self)
        }

        private static let symptoms: Set<Code> = [
            .clientsWaiting, .commandsFailing, .replicationLag, .keysUnavailable, .copiesMissing, .nodeStalled,
            .memberAwaited, .overloaded, .quotasDenied, .healthUnknown,
        ]
    }

    /// The worst first.
    public enum Severity: String, CaseIterable, Sendable {
        /// Clients get errors or wrong answers.
        case critical
        /// Clients are served, but late or with less redundancy, or that is about to end.
        case warning
        /// Advice. The cluster counts as healthy.
        case notice

        var rank: Int { Self.allCases.firstIndex(of: self) ?? 0 }
    }

    public var code: Code
    public var severity: Severity
    /// The names of the nodes that report it.
    public var nodes: [String]
    /// A peer, keyspace, region or option, or the detail in which the findings of one code differ, such as "memory".
    /// Empty for the node itself. Metrics show it, so it is never a key or a client.
    public var subject = ""
    public var sinceUnixMilliseconds: Int64 = 0
    public var evidence: String
    public var nextStep: String
    /// The key that the finding is about, or another name that a client has chosen, such as that of an unknown command.
    /// It is kept out of `evidence`, because not every user may see it.
    public var key: [UInt8]?
    /// Several nodes see the same problem, so their findings for one subject count as one.
    public var isShared = false
    /// The first finding of the incident to which this one belongs; nil for that finding itself. `ClusterHealth` sets it.
    public internal(set) var cause: Code?

    public init(_ code: Code, _ severity: Severity, node: String, evidence: String, nextStep: String) {
        self.code = code
        self.severity = severity
        nodes = [node]
        self.evidence = evidence
        self.nextStep = nextStep
    }

    /// A smaller difference between two clocks is left out of `sinceUnixMilliseconds`, so that the value is the same in
    /// each reply.
    public static let skewMillisecondsMin: Int64 = 2000

    /// Dates the finding by a clock that is this much further ahead.
    public mutating func shiftStart(byMilliseconds milliseconds: Int64) {
        sinceUnixMilliseconds = NodeHealth.bounded(time: sinceUnixMilliseconds + milliseconds)
    }

    public var isProblem: Bool { severity != .notice }

    /// The subject of memory-full names the work that does not fit, unless that is the writes of clients.
    public var stopsWrites: Bool {
        code == .memoryFull
            ? subject.isEmpty : [.writesRefused, .diskFull, .openFilesExhausted, .followingRedis].contains(code)
    }

    /// Causes come before their symptoms, and then the worst first. Notices are last.
    var rank: Int { isProblem ? severity.rank + (code.isSymptom ? 2 : 0) : 4 }

    /// The next step in two parts: the advice, and the shell command with which it ends, if there is one.
    public var remedy: (advice: String, command: String?) {
        guard let start = nextStep.firstRange(of: ": a2 ") else { return (nextStep, nil) }
        return (String(nextStep[..<start.lowerBound]), String(nextStep[start.lowerBound...].dropFirst(2)))
    }

    /// The reporting nodes as text, such as "eu, us" or "eu and 11 more".
    public var place: String {
        nodes.count > 3 ? "\(nodes[0]) and \(nodes.count - 1) more" : nodes.joined(separator: ", ")
    }

    public var json: JSONValue {
        [
            "code": .text(code.description), "severity": .text(severity.rawValue),
            "nodes": .list(nodes.map { .text($0) }), "subject": .text(subject),
            "since-ms": .integer(sinceUnixMilliseconds), "evidence": .text(evidence), "next": .text(nextStep),
            "key": key.map { .bytes($0) } ?? .null, "cause": .text(cause?.description),
        ]
    }
}

extension String {
    /// "12 s", "5 min", "3 h" or "6 days", rounded down.
    public init(roughMilliseconds milliseconds: Int64) {
        let seconds = Swift.max(milliseconds, 0) / 1000
        self =
            switch seconds {
            case ..<120: "\(seconds) s"
            case ..<7200: "\(seconds / 60) min"
            case ..<172_800: "\(seconds / 3600) h"
            default: "\(seconds / 86_400) days"
            }
    }
}

extension String {
    /// The text as one word of a shell command.
    public var shellWord: String {
        let isPlain = !isEmpty && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.,:/@=+".contains($0)) }
        // Escape byte by byte, because a quote followed by a combining mark is one `Character`, and would be missed.
        let escaped = utf8.flatMap { $0 == UInt8(ascii: "'") ? Array("'\\''".utf8) : [$0] }
        return isPlain ? self : "'" + String(decoding: escaped, as: UTF8.self) + "'"
    }
}
