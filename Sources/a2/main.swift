/// The entry point of a2: parses the arguments, and calls the subcommand that they name.
import A2Admin
import A2Bench
import A2Console
import A2Manual
import A2OS
import A2Options
import A2RESPClient
import A2Server
import A2ToolSupport

StandardStreams.openMissing()
ProcessEnd.normally(run(Array(ProcessFacts.arguments.dropFirst())))

private func run(_ words: [String]) -> Int32 {
    do throws(UsageError) {
        let arguments = try ParsedArguments(words)
        if arguments.has("help") {
            Terminal.print(Help.text(for: arguments.invoked))
            return ExitStatus.success
        }
        try ClientSecurity.adopt(arguments)
        if ["backup", "inspect", "snapshot", "undo"].contains(arguments.subcommand.name) { MemoryWatch.start() }
        switch arguments.subcommand.name {
        case _ where ConsoleMain.printsView(arguments.invoked): return ConsoleMain.run(arguments)
        case "serve": return try serve(arguments)
        case "demo": return DemoMain.run(arguments)
        case "bench": return BenchMain.run(arguments)
        case "inspect": return InspectMain.run(arguments)
        case "report": return ReportMain.run(arguments)
        case "backup": return BackupMain.run(arguments)
        case "snapshot": return SnapshotMain.run(arguments)
        case "migrate": return MigrateMain.run(arguments)
        case "plan": return PlanMain.run(arguments)
        case "cluster": return ClusterMain.run(arguments)
        case "stop": return ServiceMain.stop(arguments)
        case "restart": return ServiceMain.restart(arguments)
        case "logs": return ServiceMain.printLog(arguments)
        case "certificates": return CertificatesMain.run(arguments)
        case "generate": return try generate(arguments)
        case "console": return ConsoleMain.run(arguments)
        case "undo": return SnapshotMain.undo(arguments)
        case "completions" where arguments.operands == ["nodes"]:
            Terminal.print(Completions.nodeNames.map { $0 + "\n" }.joined())
            return ExitStatus.success
        case "completions": return print(arguments, oneOf: arguments.subcommand.operandWords, Completions.script)
        case "man": return print(arguments, oneOf: ManualPages.generated, ManualPages.page)
        case "version":
            Terminal.print("a2 \(Version.number)\n" + (Version.slowBuildNotice.map { "This build is \($0).\n" } ?? ""))
            return ExitStatus.success
        case "help": return try help(arguments)
        default: throw UsageError("'\(arguments.subcommand.name)' is not part of this build")
        }
    } catch {
        return fail(error.description, ExitStatus.usage)
    }
}

private func fail(_ message: String, _ status: Int32) -> Int32 {
    Tool.printError(message)
    return status
}

/// Help for the program, a subcommand or a verb, as the operands select.
private func help(_ arguments: ParsedArguments) throws(UsageError) -> Int32 {
    Terminal.print(try Help.text(forWords: arguments.operands))
    return ExitStatus.success
}

private func print(_ arguments: ParsedArguments, oneOf names: [String], _ render: (String) -> String?) -> Int32 {
    let name = arguments.operands.first ?? ""
    guard let text = render(name) else {
        let words = names.joined(separator: ", ")
        return fail("\(arguments.subcommand.name) needs one of: \(words)", ExitStatus.usage)
    }
    Terminal.print(text)
    return ExitStatus.success
}

private func serve(_ arguments: ParsedArguments) throws(UsageError) -> Int32 {
    if arguments.has("generate-config") {
        let named = arguments.has("json") ? "json" : try arguments.choice("format")
        let format =
            named.flatMap(ConfigurationFormat.init(rawValue:)) ?? ConfigurationFormat(path: StandardStreams.outputPath)
        Terminal.print(Settings.generatedConfiguration(format))
        return ExitStatus.success
    }
    if arguments.has("generate-unit") {
        if let line = arguments.directives.first {
            throw UsageError(
                "--generate-unit cannot pass on --\(line.name): put it into a .conf file, and give --config")
        }
        Terminal.print(try ServiceUnit.text(executable: ProcessFacts.executablePath, flags: arguments.options))
        return ExitStatus.success
    }
    do {
        let launch = try Launch(
            flags: arguments.options, directives: arguments.directives, environment: Environment.all)
        let needsImport = try InitialImport.isNeeded(launch.settings)
        guard arguments.has("check-config") else {
            let status = needsImport ? try InitialImport.run(launch.settings) : ExitStatus.success
            return status == ExitStatus.success ? ServerMain.run(launch) : status
        }
        _ = try launch.password()
        try launch.checkEntrances()
        try launch.checkTierDirectory()
        if let shortage = try launch.checkMemory() { Terminal.printError("a2: \(shortage)\n") }
        let peers = try launch.peerOptions()
        for warning in launch.notes + launch.warnings + peers.warnings { Terminal.printError("a2: \(warning)\n") }
        let isJSON = arguments.has("json")
        Terminal.print(isJSON ? launch.settings.jsonReport : launch.settings.report)
        return ExitStatus.success
    } catch {
        return fail("\(error)", ExitStatus.configuration)
    }
}
