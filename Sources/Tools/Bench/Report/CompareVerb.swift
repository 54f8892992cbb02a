/// `a2 bench compare A.json B.json`: the differences between two results, and whether they exceed the noise.
///
/// A metric's noise is estimated from the runs of the same name, or from the intervals if there is only one run. A
/// difference counts if it exceeds both the threshold and twice the combined standard error.
import A2Base
import A2LoadGenerator
import A2OS
import A2Options
import A2ToolSupport

struct CompareVerb {
    enum Verdict: String, Sendable {
        case better, worse, same
        /// Not attributable to the server, or too few samples.
        case unjudged = "-"
    }

    /// One side of a comparison.
    struct Side: Equatable, Sendable {
        let value: Double
        /// Relative standard error; nil if it cannot be estimated.
        let noise: Double?
    }

    struct Row: Sendable {
        let run: String
        let metric: BenchMetric
        let before: Side
        let after: Side
        let verdict: Verdict

        var change: Double { before.value == 0 ? (after.value == 0 ? 0 : .infinity) : after.value / before.value - 1 }
    }

    static let metrics: [BenchMetric] = [
        .requestsPerSecond, .average, .percentile(50), .percentile(95), .percentile(99), .percentile(99.9), .maximum,
        .errors, .clientCPU, .serverCPU,
    ]

    let options: BenchOptions

    func run() throws(ToolFailure) -> Int32 {
        let files = try options.operands.map { path throws(ToolFailure) in try BenchFile(path) }
        let rows = try compare(files[0], files[1])
        var failures: [String] = []
        for condition in options.failConditions where !rows.contains(where: { $0.metric == condition.metric }) {
            failures.append("\(condition.text): the files do not contain that metric")
        }
        for row in rows {
            for condition in options.failConditions where condition.metric == row.metric {
                let value = condition.isChange ? row.change : row.after.value
                guard condition.holds(value) else { continue }
                let found = condition.isChange ? Self.percent(row.change) : row.metric.text(value)
                failures.append("\(row.run): \(condition.text): it is \(found)")
            }
        }
        let worse = rows.filter { $0.verdict == .worse }
        for difference in files[0].differences(from: files[1]) {
            Terminal.printError("a2 bench: the runs differ, so the comparison may mislead: \(difference)\n")
        }
        if let path = options.jsonPath { try BenchFiles.write(document(rows, failures).indentedText, to: path) }
        options.show(text(rows))
        for failure in failures { Terminal.printError("a2 bench: \(failure)\n") }
        return worse.isEmpty && failures.isEmpty ? 0 : 1
    }

    /// Every metric of every run that both files have.
    func compare(_ before: BenchFile, _ after: BenchFile) throws(ToolFailure) -> [Row] {
        let names = before.names.filter { after.names.contains($0) }
        guard !names.isEmpty else {
            throw ToolFailure(1, "the files have no run of the same name")
        }
        let metrics = Self.metrics + options.failConditions.map(\.metric).filter { !Self.metrics.contains($0) }
        return names.flatMap { name in
            metrics.compactMap { metric -> Row? in
                guard let left = before.side(name, metric), let right = after.side(name, metric) else { return nil }
                return Row(
                    run: name, metric: metric, before: left, after: right,
                    verdict: Self.verdict(metric, left, right, threshold: options.threshold))
            }
        }
    }

    static func verdict(_ metric: BenchMetric, _ before: Side, _ after: Side, threshold: Double) -> Verdict {
        if metric == .errors {
            return after.value > before.value ? .worse : after.value < before.value ? .better : .same
        }
        // These metrics are not judged: the maximum is a single sample per run, and the client's CPU time says nothing
        // about the server.
        if metric == .maximum || metric == .clientCPU { return .unjudged }
        if before.value <= 0 || after.value <= 0 { return .same }
        let change = after.value / before.value - 1
        let left = before.noise ?? 0
        let right = after.noise ?? 0
        let noise = 2 * (left * left + right * right).squareRoot()
        if abs(change) <= max(noise, threshold) { return .same }
        return (change > 0) == metric.isBetterHigher ? .better : .worse
    }

    private static func percent(_ share: Double) -> String {
        guard share.isFinite else { return "new" }
        return (share >= 0 ? "+" : "") + String(fixed: share * 100, decimals: 1) + "%"
    }

    private func text(_ rows: [Row]) -> String {
        var text = ""
        var run = ""
        for row in rows {
            if row.run != run {
                run = row.run
                text += "====== \(run) ======\n  "
                text +=
                    ["metric", "before", "after", "change", "noise", "verdict"].map { padded($0, 11) }.joined() + "\n"
            }
            let noise = [row.before.noise, row.after.noise].compactMap { $0 }
            let together = 2 * noise.reduce(0) { $0 + $1 * $1 }.squareRoot()
            let columns = [
                row.metric.name, row.metric.text(row.before.value), row.metric.text(row.after.value),
                Self.percent(row.change), noise.isEmpty ? "-" : "±" + String(fixed: together * 100, decimals: 1) + "%",
                row.verdict.rawValue,
            ]
            text += "  " + columns.map { padded($0, 11) }.joined() + "\n"
        }
        let worse = rows.filter { $0.verdict == .worse }.map { "\($0.run) \($0.metric.name)" }
        return text + (worse.isEmpty ? "No regression.\n" : "REGRESSION: \(worse.joined(separator: ", "))\n")
    }

    private func document(_ rows: [Row], _ failures: [String]) -> JSONValue {
        let list: [JSONValue] = rows.map { row in
            [
                "run": .text(row.run), "metric": .text(row.metric.name), "before": .number(row.before.value),
                "after": .number(row.after.value), "change": .number(row.change),
                "noise_before": .optional(row.before.noise), "noise_after": .optional(row.after.noise),
                "verdict": .text(row.verdict.rawValue),
            ]
        }
        return [
            "schema_version": .number(RunJSON.schemaVersion), "tool": .text("a2 bench"), "verb": .text("compare"),
            "version": .text(Version.number), "threshold": .number(options.threshold), "rows": .list(list),
            "is_regression": .boolean(rows.contains { $0.verdict == .worse }),
            "failed": .list(failures.map { .text($0) }),
        ]
    }
}

/// A report that `--output` has written, read back.
struct BenchFile {
    private let runs: [JSONValue]
    private let configuration: JSONValue?
    let names: [String]

    init(_ path: String) throws(ToolFailure) {
        try self.init(text: String(decoding: try BenchFiles.read(path), as: UTF8.self), path: path)
    }

    init(text: String, path: String) throws(ToolFailure) {
        let value: JSONValue
        do {
            value = try JSONReader.read(text)
        } catch {
            throw ToolFailure(5, "\(path): \(error)")
        }
        guard value["tool"]?.string == "a2 bench", case .integer(let version)? = value["schema_version"] else {
            throw ToolFailure(5, "\(path) is not the output of a2 bench --output")
        }
        guard version == RunJSON.schemaVersion else {
            throw ToolFailure(5, "\(path) has schema version \(version); this a2 reads \(RunJSON.schemaVersion)")
        }
        guard case .list(let runs)? = value["runs"], !runs.isEmpty else {
            throw ToolFailure(5, "\(path) has no runs")
        }
        self.runs = runs
        configuration = value["config"]
        var names: [String] = []
        for run in runs { if let name = run["name"]?.string, !names.contains(name) { names.append(name) } }
        self.names = names
    }

    /// The differing settings that make two files incomparable. Addresses and seeds are ignored.
    func differences(from other: BenchFile) -> [String] {
        (configuration?.members ?? []).compactMap { member in
            guard !["targets", "seed", "interval_seconds"].contains(member.name),
                let theirs = other.configuration?[member.name], theirs.plain != member.value.plain
            else { return nil }
            return "\(member.name) was \(member.value.plain), then \(theirs.plain)"
        }
    }

    /// The mean and the noise of a metric over all runs with a name.
    func side(_ name: String, _ metric: BenchMetric) -> CompareVerb.Side? {
        let runs = runs.filter { $0["name"]?.string == name }
        let values = runs.compactMap { Self.value($0, metric) }
        guard !values.isEmpty else { return nil }
        let mean = values.reduce(0, +) / Double(values.count)
        let samples = values.count > 1 ? values : runs.first.map { Self.samples($0, metric) } ?? []
        return CompareVerb.Side(value: mean, noise: Self.relativeError(samples))
    }

    private static func value(_ run: JSONValue, _ metric: BenchMetric) -> Double? {
        switch metric {
        case .requestsPerSecond: run["rps"]?.double
        case .errors: run["error_count"]?.double
        case .errorRate: run["error_rate"]?.double
        case .misses: run["nulls"]?.double
        case .clientCPU: run["client"]?["cpu_us_per_request"]?.double
        case .serverCPU: run["server_cpu_us_per_request"]?.double
        case .average: run["latency_us"]?["avg"]?.double
        case .minimum, .percentile, .maximum: run["latency_us"]?[metric.name]?.double
        }
    }

    /// The metric's value in each interval of the run, leaving out short final intervals.
    private static func samples(_ run: JSONValue, _ metric: BenchMetric) -> [Double] {
        guard case .list(let series)? = run["series"] else { return [] }
        let field: String
        switch metric {
        case .requestsPerSecond: field = "rps"
        // The average latency uses the noise of the median, and CPU time uses that of the request rate.
        case .average, .percentile(50): field = "p50_us"
        case .percentile(95), .percentile(99): field = "p99_us"
        case .percentile(99.9): field = "p999_us"
        case .clientCPU, .serverCPU: field = "rps"
        default: return []
        }
        let longest = series.compactMap { $0["length"]?.double }.max() ?? 0
        return series.filter { ($0["length"]?.double ?? 0) > longest / 2 }.compactMap { $0[field]?.double }
    }

    /// The standard error of the mean, as a share of it.
    static func relativeError(_ samples: [Double]) -> Double? {
        guard samples.count > 1 else { return nil }
        let count = Double(samples.count)
        let mean = samples.reduce(0, +) / count
        guard mean > 0 else { return nil }
        let variance = samples.reduce(0) { $0 + ($1 - mean) * ($1 - mean) } / (count - 1)
        return (variance / count).squareRoot() / mean
    }
}

extension JSONValue {
    /// A scalar as JSON has it, lists by their elements.
    fileprivate var plain: String {
        switch self {
        case .text(let text): text
        case .integer(let number): "\(number)"
        case .number(let number): "\(number)"
        case .boolean(let on): "\(on)"
        case .null: "none"
        case .list(let elements): elements.map(\.plain).joined(separator: ", ")
        case .object(let members): members.map { "\($0.name) \($0.value.plain)" }.joined(separator: ", ")
        }
    }
}
