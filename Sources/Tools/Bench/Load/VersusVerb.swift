/// `a2 bench versus A B`: runs the same load on two servers in alternating rounds, and summarizes the difference.
import A2Base
import A2LoadGenerator
import A2OS
import A2Options
import A2RESPClient
import A2ToolSupport

struct VersusVerb {
    struct Figures {
        var requestsPerSecond = 0.0
        var p99Microseconds = 0.0
        var isClientBound = false
    }

    /// The rounds of one load, each with the figures of A and of B.
    struct Match {
        let name: String
        var rounds: [[Figures]] = []

        func change(_ figure: (Figures) -> Double) -> PairedChange? {
            PairedChange(rounds.map { (figure($0[0]), figure($0[1])) })
        }

        func sentence(threshold: Double) -> String {
            guard let rate = change(\.requestsPerSecond) else { return "Too few rounds to tell." }
            let speed = rate.phrase(more: "faster", less: "slower", threshold: threshold)
            let tail = change(\.p99Microseconds)?.phrase(more: "higher", less: "lower", threshold: threshold)
            return (speed.map { "B is " + $0 } ?? "Neither is clearly faster (B \(rate.text))")
                + ", p99 \(tail ?? "undecided")."
        }
    }

    let options: BenchOptions
    let interruption: StopSignals?

    func run() throws(ToolFailure) -> Int32 {
        for (letter, target) in zip(["A", "B"], options.targets) {
            let information: InfoText? = try ServerFacts.read(target)
            options.show("\(letter) is \(target.name), \(information?.version ?? "unknown")\n")
        }
        let plans = try RunVerb(options, interruption).plans()
        if plans.isEmpty { throw ToolFailure(1, "no test is left that both servers can run") }
        var matches = [Match]()
        var signal = Int32(0)
        for plan in plans where signal == 0 { matches.append(try play(plan, &signal)) }
        if matches.contains(where: { $0.rounds.joined().count(where: \.isClientBound) > $0.rounds.count }) {
            Terminal.printError(
                "a2 bench: this client was CPU-bound, which hides differences: try -P 16 or --threads\n")
        }
        for match in matches {
            options.show(
                (plans.count > 1 ? match.name + ": " : "") + match.sentence(threshold: options.threshold) + "\n")
        }
        if let path = options.jsonPath { try BenchFiles.write(document(matches, signal).indentedText, to: path) }
        return signal == 0 ? 0 : 128 + signal
    }

    private func play(_ load: LoadPlan, _ signal: inout Int32) throws(ToolFailure) -> Match {
        var match = Match(name: load.name)
        options.show("====== \(load.name) ======\n" + Self.row(["round", "A req/s", "B req/s", "A p99", "B p99"]))
        var sides = [load, load]
        for side in sides.indices {
            sides[side].targets = [options.targets[side]]
            if options.routesBySlot, let routed = try sides[side].routedBySlot() { sides[side] = routed }
            signal = try RunVerb(options, interruption).fill(for: sides[side])
            if signal != 0 { return match }
        }
        if options.routesBySlot, sides.allSatisfy({ $0.routes == nil }) {
            throw ToolFailure(1, "neither server has slots: leave --cluster out")
        }
        for round in 0...options.rounds {
            var figures = [Figures(), Figures()]
            // A B, then B A: a machine that gets slower and slower favours neither.
            for side in round.isMultiple(of: 2) ? [0, 1] : [1, 0] {
                var plan = sides[side]
                plan.seed &+= UInt64(round) << 32
                let result = try LoadRun.run(plan, interruption: interruption) { _ in }
                signal = result.signal
                if signal != 0 { return match }
                figures[side] = try self.figures(of: result)
            }
            if round > 0 { match.rounds.append(figures) }
            let rates = figures.map { String(fixed: $0.requestsPerSecond, decimals: 0) }
            options.show(
                Self.row(
                    [round == 0 ? "warm-up" : "\(round)"] + rates + figures.map { BenchMetric.time($0.p99Microseconds) }
                ))
        }
        return match
    }

    /// The figures of one round. Throws if there were errors or wrong replies, because such a server would look fast.
    private func figures(of result: LoadResult) throws(ToolFailure) -> Figures {
        guard result.errorCount == 0, result.mismatches == 0 else {
            let notes = RunText(result: result, options: options, servers: []).notes.joined(separator: "; ")
            throw ToolFailure(1, "\(result.plan.targets[0].name) cannot be compared: \(notes)")
        }
        return Figures(
            requestsPerSecond: result.requestsPerSecond,
            p99Microseconds: Double(result.latency.value(atPercentile: 99)),
            isClientBound: result.isClientBound)
    }

    private static func row(_ cells: [String]) -> String { cells.map { padded($0, 11) }.joined() + "\n" }

    private func document(_ matches: [Match], _ signal: Int32) -> JSONValue {
        let loads = matches.map { match -> JSONValue in
            let rounds = match.rounds.map { round -> JSONValue in
                [
                    "a_rps": .number(round[0].requestsPerSecond), "b_rps": .number(round[1].requestsPerSecond),
                    "a_p99_us": .number(round[0].p99Microseconds), "b_p99_us": .number(round[1].p99Microseconds),
                ]
            }
            return [
                "name": .text(match.name), "sentence": .text(match.sentence(threshold: options.threshold)),
                "rps": match.change(\.requestsPerSecond)?.json(threshold: options.threshold) ?? .null,
                "p99": match.change(\.p99Microseconds)?.json(threshold: options.threshold) ?? .null,
                "rounds": .list(rounds),
            ]
        }
        return [
            "schema_version": .number(RunJSON.schemaVersion), "tool": .text("a2 bench"), "verb": .text("versus"),
            "version": .text(Version.number), "interrupted": .boolean(signal != 0),
            "a": .text(options.targets[0].name), "b": .text(options.targets[1].name), "loads": .list(loads),
        ]
    }
}
