/// The entry point of `a2 stop`, `a2 restart` and `a2 logs`, which manage the node of this machine.
import A2OS
import A2Options
import A2ToolSupport

public enum ServiceMain {
    /// The way in which the node runs, or would run.
    private enum Service {
        case unit(SystemdUnit, logPath: String?)
        case background(BackgroundNode, process: Int32?)
    }

    public static func stop(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            switch try service(tool) {
            case .unit(let unit, _):
                try unit.control("stop")
                tool.print("The unit \(unit.name) has stopped. To start it: a2 restart")
            case .background(let node, let process):
                if let process { try node.stop(process, tool) }
                tool.print(
                    "\(node.title) \(process == nil ? "was not running" : "has stopped"). To start it: a2 restart")
            }
            return ExitStatus.success
        }
    }

    public static func restart(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            switch try service(tool) {
            case .unit(let unit, _):
                try unit.control("restart")
                tool.print("The unit \(unit.name) has restarted, and is ready.")
            case .background(let node, let process): try restart(node, process, tool)
            }
            return ExitStatus.success
        }
    }

    public static func printLog(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            let lineCount = try arguments.integer("lines", in: 0...1_000_000) ?? 50
            switch try service(tool) {
            case .unit(let unit, logPath: nil): try unit.printJournal(lineCount: lineCount, follows: tool.has("follow"))
            case .unit(_, logPath: let path?):
                try LogFileTail.print(path, lineCount: lineCount, follows: tool.has("follow"))
            case .background(let node, _):
                guard Files.permissions(node.logPath) != nil else {
                    throw ToolFailure.refused(
                        "there is no \(node.logPath). A node that was started by hand logs to its standard error; see "
                            + "its recent messages: a2 console :events")
                }
                try LogFileTail.print(node.logPath, lineCount: lineCount, follows: tool.has("follow"))
            }
            return ExitStatus.success
        }
    }

    private static func service(_ tool: Tool) throws -> Service {
        let flag = tool.value("config")
        let (paths, isNamed) = ConfigurationFile.candidates(flag: flag, environment: Environment.all)
        let path = isNamed ? paths[0] : paths.first { Files.permissions($0) != nil }
        // The standard unit reads the system's file, whose node only root may be able to examine.
        let isOfSystem = path == nil || path == ConfigurationFile.candidates(flag: nil, environment: [:]).paths.last
        let found = Result { try BackgroundNode(configuration: flag) }
        let node = (try? found.get()) ?? nil
        let logFile = (node?.settings.text(.logFile)).flatMap { $0.isEmpty ? nil : $0 }
        let process = Result { try node?.findProcess() }
        if let node, let process = (try? process.get()) ?? nil {
            return SystemdUnit.running(process).map { .unit($0, logPath: logFile) }
                ?? .background(node, process: process)
        }
        if isOfSystem, let unit = SystemdUnit.inUse { return .unit(unit, logPath: logFile) }
        guard let node = try found.get() else {
            throw ToolFailure.refused(
                "this machine has no node: there is no \(paths.joined(separator: " or ")). Name its file with --config, "
                    + "or set one up: a2 cluster init --region NAME")
        }
        // The log can be read whatever has become of the process.
        return .background(node, process: tool.arguments.subcommand.name == "logs" ? nil : try process.get())
    }

    private static func restart(_ node: BackgroundNode, _ process: Int32?, _ tool: Tool) throws {
        let directory = node.settings.text(.dataDir)
        if !node.settings.flag(.ephemeral) {
            guard directory.hasPrefix("/") || Files.permissions(directory) != nil else {
                throw ToolFailure.refused(
                    "\(node.configurationPath) has the relative data-dir \(directory), which is not here. Run this "
                        + "command in the node's working directory")
            }
            if Files.isOfOtherUser(directory) {
                throw ToolFailure.refused("\(directory) belongs to another user. Run this command as that user")
            }
        }
        let environment = try process.map(environment) ?? BackgroundNode.plainEnvironment
        let check = ["serve", "--config", node.configurationPath, "--check-config"]
        guard try Subprocess(ProcessFacts.executablePath, check, environment: environment).wait() == 0 else {
            throw ToolFailure(
                ExitStatus.configuration,
                "the node could not start with \(node.configurationPath), so nothing was changed. See why: a2 "
                    + check.joined(separator: " "))
        }
        if let process { try node.stop(process, tool) }
        let started = try node.start(environment: environment, tool)
        tool.print("\(node.title) is ready, and runs in the background as process \(started).")
    }

    /// The variables of the running process, such as the credentials of its backup store. Throws if it has flags, which
    /// its successor would lose.
    private static func environment(of process: Int32) throws -> [String: String] {
        let words = BackgroundNode.words(in: "cmdline", of: process).dropFirst(2)
        guard words.isEmpty || words.count == 2 && words.first == "--config" else {
            throw ToolFailure.refused(
                "process \(process) was started with flags, which a restart would lose. Put them into the configuration "
                    + "file, then run 'a2 stop' and 'a2 restart'")
        }
        let pairs = BackgroundNode.words(in: "environ", of: process).map {
            $0.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        }
        return Dictionary(pairs.filter { $0.count == 2 }.map { (String($0[0]), String($0[1])) }) { first, _ in first }
    }
}
