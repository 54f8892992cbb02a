/// The entry point of `a2 bench`.
import A2LoadGenerator
import A2OS
import A2Options
import A2ToolSupport

public enum BenchMain {
    public static func run(_ arguments: ParsedArguments) -> Int32 {
        guard let verb = BenchOptions.Verb(rawValue: arguments.invoked.name) else {
            preconditionFailure("a verb without a meaning: \(arguments.invoked.name)")
        }
        var values: [(name: String, value: String)] = []
        for flag in arguments.invoked.flags where arguments.has(flag.name) {
            if flag.value == nil {
                values.append((flag.name, ""))
            } else if flag.isRepeatable {
                values += arguments.values(flag.name).map { (flag.name, $0) }
            } else if let value = arguments.value(flag.name) {
                values.append((flag.name, value))
            }
        }
        do throws(ToolFailure) {
            // Rejects the former syntax `--json FILE`, because FILE would be taken for the command to measure.
            let namesFile = verb != .compare && arguments.operands.contains { $0 == "-" || $0.hasSuffix(".json") }
            if arguments.has("json"), namesFile || arguments.has("output") {
                throw BenchOptions.usage("--json prints the report; --json FILE is now --output FILE")
            }
            return run(
                try BenchOptions(verb, values, operands: arguments.operands, environment: Environment.all))
        } catch {
            Terminal.printError("a2 bench: \(error.description)\nTry 'a2 help bench \(verb.rawValue)'.\n")
            return error.status
        }
    }

    /// Runs the verb and reports any failure; returns the exit status.
    static func run(_ options: BenchOptions) -> Int32 {
        do {
            return try dispatch(options)
        } catch {
            Terminal.printError("a2 bench: \(error.description)\n")
            return error.status
        }
    }

    private static func dispatch(_ options: BenchOptions) throws(ToolFailure) -> Int32 {
        var options = options
        if options.verb == .converge || options.verb == .linearizable && options.localLayout == nil {
            options.targets = try ConvergeNode.members(named: options.targets)
        }
        // Comparing only reads two files, so it needs no signal handling.
        if options.verb == .compare { return try CompareVerb(options: options).run() }
        if let notice = Version.slowBuildNotice { Terminal.printError("a2 bench: warning: this build is \(notice)\n") }
        let interruption = StopSignals()
        switch options.verb {
        case .run, .compare:
            var verb = RunVerb(options, interruption)
            return try verb.run()
        case .versus: return try VersusVerb(options: options, interruption: interruption).run()
        case .load: return try LoadVerb(options: options, interruption: interruption).run()
        case .replay: return try ReplayVerb(options: options, interruption: interruption).run()
        case .converge: return try ConvergeVerb(options: options, interruption: interruption).run()
        case .chaos: return try ChaosVerb(options: options, interruption: interruption).run()
        case .linearizable: return try LinearizableVerb(options: options, interruption: interruption).run()
        }
    }
}
