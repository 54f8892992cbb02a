/// The verdict of `a2 bench chaos`, as text and as JSON.
import A2Base

struct ChaosReport {
    let seed: UInt64
    var events: [ChaosSchedule.Event] = []
    var ledger = ChaosLedger()
    var discrepancies: [WriteKind: [String]] = [:]
    /// Nil if the run has ended before the final checks.
    var strong: LinearizableReport?
    /// The failures that belong to no kind of write.
    var otherFailures: [String] = []

    private static let columns = ["acknowledged", "removed", "refused", "unknown", "wrong"]
    private static let shownFailuresMax = 30

    init(seed: UInt64) { self.seed = seed }

    /// In the order of `columns`.
    private func counts(of kind: WriteKind) -> [Int] {
        let all = ledger.entries.filter { $0.key.kind == kind }.flatMap(\.value.values)
        let counts = [ExpectedEffect.present, .removed, .refused, .unknown].map { wanted in all.count { $0 == wanted } }
        return [counts[0] + counts[1]] + counts[1...] + [discrepancies[kind]?.count ?? 0]
    }

    private var failures: [String] {
        let seen = ledger.violations.sorted { $0.key < $1.key }.map { $1 > 1 ? "\($0) (\($1) times)" : $0 }
        return otherFailures + (strong?.isPassed == false ? ["the strong keyspace has failed its check"] : [])
            + WriteKind.allCases.flatMap { discrepancies[$0] ?? [] } + seen
    }

    var isPassed: Bool { failures.isEmpty }

    var text: String {
        var lines = ["", ([""] + Self.columns).map { padded($0, 14) }.joined()]
        for kind in WriteKind.allCases {
            lines.append(([kind.rawValue] + counts(of: kind).map { "\($0)" }).map { padded($0, 14) }.joined())
        }
        lines += ledger.refusals.sorted { $0.key < $1.key }.map { "\($1) calls were refused with \($0)" }
        lines.append("\(ledger.quorumReads) quorum reads followed a quorum write")
        lines.append(
            "quotas: \(ledger.budgetGrants.values.reduce(0, +)) tokens from \(ledger.budgetGrants.count) budgets of "
                + "\(ChaosLedger.budgetTokens); \(ledger.admissions.count) from a rate limit of "
                + "\(ChaosLedger.rateTokens), at most \(ledger.mostAdmittedInWindow) in one window")
        lines += strong.map { ["", "strong keyspace:", $0.text] } ?? [""]
        let failures = failures
        lines += failures.prefix(Self.shownFailuresMax)
        if failures.count > Self.shownFailuresMax { lines.append("and \(failures.count - Self.shownFailuresMax) more") }
        lines.append("seed \(seed), \(events.count) faults: \(failures.isEmpty ? "passed" : "FAILED")")
        return lines.map { $0 + "\n" }.joined()
    }

    var json: JSONValue {
        let writes: [JSONValue] = WriteKind.allCases.map { kind in
            let counts = counts(of: kind)
            return [
                "kind": .text(kind.rawValue), "acknowledged": .number(counts[0]), "removed": .number(counts[1]),
                "refused": .number(counts[2]), "unknown": .number(counts[3]), "wrong": .number(counts[4]),
            ]
        }
        let faults: [JSONValue] = events.map { event in
            [
                "fault": .text(event.fault.rawValue), "nodes": .list(event.nodeIDs.map { .number($0) }),
                "detail": .text(event.detail), "at_ms": .integer(event.startMilliseconds),
            ]
        }
        return [
            "seed": .text("\(seed)"), "is_passed": .boolean(isPassed), "faults": .list(faults), "writes": .list(writes),
            "quorum_reads": .number(ledger.quorumReads), "rate_tokens": .number(ledger.admissions.count),
            "budget_tokens": .number(ledger.budgetGrants.values.reduce(0, +)), "strong": strong?.json ?? .null,
            "failures": .list(failures.map { .text($0) }),
        ]
    }
}
