/// The JSON results that `--output` writes and `compare` reads. The schema is versioned, and fields are only added.
import A2Base
import A2LoadGenerator
import A2OS
import A2Options
import A2RESPClient

enum RunJSON {
    static let schemaVersion = 1

    static func document(
        _ options: BenchOptions, servers: [ServerFacts], runs: [JSONValue], extra: JSONValue = [:],
        startMilliseconds: Int64, isInterrupted: Bool, failures: [String]
    ) -> JSONValue {
        let head: JSONValue = [
            "schema_version": .number(schemaVersion), "tool": .text("a2 bench"), "version": .text(Version.number),
            "verb": .text(options.verb.rawValue), "started_unix_ms": .integer(startMilliseconds),
            "interrupted": .boolean(isInterrupted), "flags": flags(options),
            "operands": .list(options.operands.map { .text($0) }), "config": settings(options),
            "host": [
                "system": .text(ProcessFacts.systemName), "cores": .number(Thread.coreCount),
                "memory_bytes": .number(ProcessFacts.physicalMemoryBytes),
            ],
            "servers": .list(servers.map(server)), "runs": .list(runs),
        ]
        return head.adding(extra).adding(["failed": .list(failures.map { .text($0) })])
    }

    private static func isSecret(_ name: String) -> Bool { name == "password" || name == "uri" || name == "node" }

    /// A flag that was given more than once has a list of values.
    private static func flags(_ options: BenchOptions) -> JSONValue {
        var seen: Set<String> = []
        let members = options.given.map(\.name).filter { seen.insert($0).inserted }.map { name in
            let values = options.given.filter { $0.name == name }.map {
                JSONValue.text(isSecret(name) ? "…" : $0.value)
            }
            return JSONValue.Member(name, values.count == 1 ? values[0] : .list(values))
        }
        return .object(members)
    }

    /// The main settings of the load, whether given as flags or left at their defaults.
    private static func settings(_ options: BenchOptions) -> JSONValue {
        let plan = options.basePlan
        let settings: JSONValue = [
            "targets": .list(options.targets.map { .text($0.name) }), "clients": .number(plan.clients),
            "threads": .number(plan.threads), "pipeline": .number(plan.pipeline),
            "requests": plan.requests.map { .number($0) } ?? .null,
            "duration_seconds": .optional(plan.durationSeconds), "warmup_seconds": .number(plan.warmupSeconds),
            "keep_alive": .boolean(plan.keepsAlive), "spread": .text(plan.takesTurns ? "round-robin" : "pinned"),
            "keys": .number(plan.shape.keyCount), "key_distribution": .text("\(plan.distribution)"),
            "value_bytes_min": .number(plan.shape.valueSizes.lowerBound),
            "value_bytes_max": .number(plan.shape.valueSizes.upperBound), "verify": .boolean(plan.shape.verifies),
            "seed": .text("\(plan.seed)"), "resp3": .boolean(options.targets.first?.usesRESP3 ?? false),
            "interval_seconds": .number(plan.intervalSeconds),
        ]
        guard case .open(let rates, let arrival) = plan.mode else { return settings }
        let steps: [JSONValue] = rates.steps.map {
            ["per_second": .number($0.perSecond), "seconds": .number($0.seconds)]
        }
        return settings.adding(["arrival": .text(arrival.rawValue), "rates": .list(steps)])
    }

    private static func server(_ facts: ServerFacts) -> JSONValue {
        func info(_ info: InfoText?) -> JSONValue {
            guard let info else { return .null }
            return .object(info.sections.flatMap(\.distinctFields).map { .init($0.name, .text($0.value)) })
        }
        return [
            "target": .text(facts.target.name), "version": .text(facts.before?.version),
            "cpu_us": .optional(facts.cpuMicroseconds), "before": info(facts.before), "after": info(facts.after),
        ]
    }

    // MARK: One run

    static func run(_ result: LoadResult, percentiles: [Double], serverCPU: Double?) -> JSONValue {
        let plan = result.plan
        var run: JSONValue = [
            "name": .text(plan.name), "loop": .text(plan.isOpen ? "open" : "closed"),
            "seconds": .number(result.seconds), "requests": .integer(result.replies),
            "rps": .number(result.requestsPerSecond), "error_count": .integer(result.errorCount),
            "error_rate": .number(result.errorRate),
            "errors": .object(result.errors.sorted { $0.key < $1.key }.map { .init($0.key, .integer($0.value)) }),
            "nulls": .integer(result.nulls), "wrong_replies": .integer(result.mismatches),
            "client": [
                "cpu_us": .integer(result.cpuMicroseconds),
                "cpu_us_per_request": perRequest(Double(result.cpuMicroseconds), result),
                "cpu_share_max": .number(result.cpuShareMax), "is_bottleneck": .boolean(result.isClientBound),
            ], "server_cpu_us_per_request": .optional(serverCPU),
            "latency_us": latency(result.latency, percentiles),
            "service_us": latency(result.all.service, percentiles),
        ]
        if plan.isOpen { run = run.adding(["response_us": latency(result.all.response, percentiles)]) }
        if !result.steps.isEmpty { run = run.adding(["steps": .list(steps(result, percentiles))]) }
        let commands = plan.commands.enumerated().map { part($1.template.name, result.counts(ofCommand: $0), result) }
        let nodes = plan.targets.enumerated().map { part($1.name, result.counts(ofNode: $0), result) }
        return run.adding([
            "commands": .list(commands), "nodes": .list(nodes), "series": .list(series(result)),
            "histogram": .text(result.latency.encodedForLog()),
        ])
    }

    private static func perRequest(_ microseconds: Double, _ result: LoadResult) -> JSONValue {
        result.replies > 0 ? .number(microseconds / Double(result.replies)) : .null
    }

    private static func latency(_ histogram: Histogram, _ percentiles: [Double]) -> JSONValue {
        var members: [JSONValue.Member] = [
            .init("avg", .number(histogram.mean)), .init("min", .integer(histogram.minimum)),
        ]
        for percentile in Set(percentiles + [50, 90, 95, 99, 99.9]).sorted() where percentile < 100 {
            let name = "p" + BenchMetric.shortest(percentile)
            members.append(.init(name, .integer(histogram.value(atPercentile: percentile))))
        }
        return .object(members + [.init("max", .integer(histogram.maximum))])
    }

    private static func part(_ name: String, _ counts: LoadCounts, _ result: LoadResult) -> JSONValue {
        let measured = result.plan.isOpen ? counts.response : counts.service
        return [
            "name": .text(name), "requests": .integer(counts.replies),
            "rps": .number(result.seconds > 0 ? Double(counts.replies) / result.seconds : 0),
            "errors": .integer(counts.errors), "nulls": .integer(counts.nulls),
            "wrong_replies": .integer(counts.mismatches), "avg_us": .number(measured.mean),
            "p50_us": .integer(measured.value(atPercentile: 50)),
            "p99_us": .integer(measured.value(atPercentile: 99)),
            "max_us": .integer(measured.maximum),
        ]
    }

    /// The steps of a ramp.
    private static func steps(_ result: LoadResult, _ percentiles: [Double]) -> [JSONValue] {
        result.steps.indices.map { index in
            let step = result.steps[index]
            let seconds = result.seconds(ofStep: index)
            return [
                "wanted_rps": .number(result.plan.rampSteps[index].perSecond), "seconds": .number(seconds),
                "rps": seconds > 0 ? .number(Double(step.replies) / seconds) : .null,
                "requests": .integer(step.replies), "errors": .integer(step.errors),
                "response_us": latency(step.response, percentiles),
            ]
        }
    }

    /// One entry per interval. The last may be shorter, and its rate uses its own length; empty ones are omitted.
    private static func series(_ result: LoadResult) -> [JSONValue] {
        result.intervals.compactMap { interval in
            let begin = Double(interval.number) * result.plan.intervalSeconds
            let length = min(result.plan.intervalSeconds, result.seconds - begin)
            guard length > 0 else { return nil }
            return [
                "second": .number(begin), "length": .number(length),
                "rps": length < result.plan.intervalSeconds / 20 ? .null : .number(Double(interval.replies) / length),
                "errors": .integer(interval.errors), "p50_us": .integer(interval.p50),
                "p99_us": .integer(interval.p99), "p999_us": .integer(interval.p999),
                "max_us": .integer(interval.maximum),
                "nodes": .list(interval.byNode.map { .integer($0) }),
            ]
        }
    }
}
