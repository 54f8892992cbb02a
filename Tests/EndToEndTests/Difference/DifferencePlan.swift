/// Which seeds are run, for how long, and how a difference is reported.
import A2Base
import A2TestSupport

/// The plan that the environment asks for; without it the bounded run of the test suite.
struct DifferencePlan {
    var firstSeed: UInt64
    var seedCount: Int
    var commandsPerSeed: Int
    /// Only these commands, in upper case; nil is all of them.
    var only: Set<String>?
    /// Overrides the number of seeds: new ones until the time is up.
    var seconds: Double?

    static var current: DifferencePlan {
        let commands = TestEnvironment.integer("A2_DIFF_COMMANDS") ?? 432_000
        let seconds = Search.seconds
        let seeds = Search.seeds(count: 12, from: 1)
        let only = TestEnvironment.variable("A2_DIFF_ONLY").map { list in
            Set(list.uppercased().split(separator: ",").map { String($0) })
        }
        let isOneSeed = seeds.count == 1
        return DifferencePlan(
            firstSeed: seeds.lowerBound, seedCount: seeds.count,
            commandsPerSeed: seconds != nil ? 36_000 : isOneSeed ? min(commands, 36_000) : commands / 12,
            only: only, seconds: seconds)
    }

    /// The steps of a batch whose commands are in `only`; all steps if it is nil. A step that depends on another is
    /// kept or dropped with it.
    static func allowed(_ batch: [Step], only: Set<String>?) -> [Step] {
        guard let only else { return batch }
        let isAllowed = { (step: Step) in
            let name =
                step.name == "(expiry)" ? "EXISTS" : step.name.split(separator: " ").first.map { String($0) } ?? ""
            return only.contains(name)
        }
        let hasProcedure = batch.contains { step in
            if case .procedure = step.action { return true }
            return false
        }
        if hasProcedure { return batch.allSatisfy(isAllowed) ? batch : [] }
        return batch.filter(isAllowed)
    }

    static func protocolVersion(seed: UInt64) -> Int { seed % 2 == 0 ? 3 : 2 }
}

struct Finding: CustomStringConvertible {
    let seed: UInt64
    let mismatch: Mismatch
    let stepInSeed: Int
    /// The last steps with a key of the failing one.
    let related: [Step]
    let shrunk: (steps: [Step], mismatch: Mismatch)?
    var repeats = 0

    /// Identifies similar findings. Only the first finding of a group is shown; later ones are counted.
    var group: String { mismatch.step.name + " " + mismatch.expected.prefix(12) + " " + mismatch.actual.prefix(12) }

    var description: String {
        var lines = [
            "Difference from Redis: \(mismatch.reason)",
            "  seed \(seed), RESP\(DifferencePlan.protocolVersion(seed: seed)), step \(stepInSeed)",
            "  \(mismatch.step.text)", "  redis:   \(mismatch.expected)", "  subject: \(mismatch.actual)",
            "  the last commands with the same keys:",
        ]
        lines += related.map { "    " + $0.text }
        if let shrunk {
            lines.append("  shrunk to \(shrunk.steps.count) steps, on empty servers:")
            lines += shrunk.steps.map { "    " + $0.text }
            lines += ["    redis:   \(shrunk.mismatch.expected)", "    subject: \(shrunk.mismatch.actual)"]
        } else {
            lines.append("  it did not happen again when played from the start of its segment")
        }
        if repeats > 0 { lines.append("  seen \(repeats) more times") }
        lines.append("  again: A2_SEED=\(seed) .ci/full --filter RandomCommands")
        return lines.joined(separator: "\n")
    }
}

struct DifferenceSummary {
    var commands = 0
    var findings: [Finding] = []
    var lastDigitDifferences = 0
    /// The known commands that got no reply other than an error in any of the runs.
    func unanswered(_ runs: [DifferenceRun]) -> [String] {
        knownCommands.map { $0.name.split(separator: "|").joined(separator: " ") }.filter { name in
            // Containers are counted by subcommand; REPLY is silent; DEBUG and FREQ are refused by default.
            if ["OBJECT", "CLIENT", "CONFIG", "MEMORY", "SLOWLOG", "LATENCY", "DEBUG"].contains(name) { return false }
            if ["CLIENT REPLY", "OBJECT FREQ"].contains(name) { return false }
            return runs.allSatisfy { $0.coverage[name, default: (0, 0)].answers == 0 }
        }
    }
}

extension DifferenceRun {
    /// Steps between two fresh starts: long enough for state to build up, short enough to replay.
    private static let segmentSteps = 6_000
    /// The number of findings after which a run stops.
    static let enoughFindings = 12

    /// Runs one seed to its number of commands.
    func runSeed(
        _ seed: UInt64, commands: Int, only: Set<String>? = nil, stopAfter findings: Int = enoughFindings,
        adapting adapt: ([Step]) throws -> [Step] = { $0 }, afterReset: () -> Void = {},
        into summary: inout DifferenceSummary
    ) throws {
        guard only.map({ !$0.isDisjoint(with: knownNames) }) ?? true else {
            throw TestSupportError("A2_DIFF_ONLY names no command of the comparison")
        }
        let isOracleNewer =
            try oracle.observer.call(bytes: [Array("INFO".utf8)]).string?.contains("redis_version:7.") == false
        var generator = CommandGenerator(seed: seed)
        var played = 0
        while played < commands, summary.findings.count < findings {
            try reset()
            afterReset()
            var history: [Step] = []
            let apart = lastDigitDifferences + intendedRefusals
            while history.count < DifferenceRun.segmentSteps, played + history.count < commands {
                let steps = generator.nextBatch().filter { !isOracleNewer || !$0.hasChangedInRedis8 }
                let batch = try adapt(DifferencePlan.allowed(steps, only: only))
                let found = try play(batch, offset: history.count)
                history += batch
                if let found {
                    try record(found, history: history, seed: seed, played: played, into: &summary)
                    break
                }
                // The two servers' data may differ now, which would make later commands fail misleadingly, so the
                // segment ends.
                if lastDigitDifferences + intendedRefusals > apart { break }
            }
            played += history.count
        }
        summary.commands += played
        summary.lastDigitDifferences = lastDigitDifferences
    }

    private func record(
        _ mismatch: Mismatch, history: [Step], seed: UInt64, played: Int, into summary: inout DifferenceSummary
    ) throws {
        let keys = Set(mismatch.step.keys)
        let related = history.prefix(mismatch.index).filter { !keys.isDisjoint(with: $0.keys) }.suffix(12)
        var finding = Finding(
            seed: seed, mismatch: mismatch, stepInSeed: played + mismatch.index, related: Array(related), shrunk: nil)
        if let known = summary.findings.firstIndex(where: { $0.group == finding.group }) {
            summary.findings[known].repeats += 1
            return
        }
        let shrunk = try Shrinker(run: self, deadline: Deadline(seconds: 600)).shrink(history, mismatch)
        finding = Finding(
            seed: seed, mismatch: mismatch, stepInSeed: finding.stepInSeed, related: finding.related, shrunk: shrunk)
        summary.findings.append(finding)
    }
}
