/// The entry point of `a2 inspect`.
import A2Console
import A2DataTools
import A2OS
import A2Options
import A2RESPClient
import A2ToolSupport

public enum InspectMain {
    public static func run(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            switch tool.verb {
            case "log": try LogVerb.run(tool)
            case "segments": try SegmentsVerb.run(tool)
            case "snapshot": try inspectFile(tool)
            case "key": try inspectKey(tool)
            case "history": try HistoryVerb.run(tool)
            case "doctor": try DoctorVerb.run(tool)
            default: throw UsageError("inspect needs a verb: log, segments, snapshot, key, digest, versions, peers, …")
            }
        }
    }

    /// Recognizes the file, and runs the verb for its kind.
    private static func inspectFile(_ tool: Tool) throws -> Int32 {
        let path = tool.arguments.operands[0]
        guard path == "-" || Files.permissions(path) != nil else {
            throw tool.arguments.usage("'\(path)' is neither a file nor a verb of a2 inspect")
        }
        func delegate(_ words: [String]) throws -> Tool {
            let flags = ["json", "quiet"].filter(tool.has).map { "--" + $0 }
            return Tool(try ParsedArguments(.inspect, [words[0]] + flags + words.dropFirst()))
        }
        switch try InspectedFile(path) {
        case .snapshot: return try InspectSnapshotVerb.run(tool)
        case _ where tool.has("keys"): throw tool.arguments.usage("--keys is for a snapshot, and \(path) is not one")
        case .rdb: return try ImportVerb.describe(path, tool)
        case .segment(let directory):
            return try LogVerb.run(delegate(["log", "--data-dir", directory, "--", path]))
        case .dataDirectory(let directory):
            let verbose = tool.has("verbose") ? ["--verbose"] : []
            return try SegmentsVerb.run(delegate(["segments", "--data-dir", directory] + verbose))
        }
    }

    private static func inspectKey(_ tool: Tool) throws -> Int32 {
        guard !tool.isJSON, try KeyVerb.asksNodes(tool) else { return try KeyVerb.run(tool) }
        let key = Array(tool.arguments.operands[0].utf8)
        let endpoints = try NodeAccess.nodes(tool.arguments).map { try NodeAccess.endpoint($0, tool.arguments) }
        guard
            let text = try KeyInspection.text(
                of: key, database: KeyVerb.database(tool), at: endpoints, isVerbose: tool.has("verbose"))
        else { return KeyVerb.absent(key, tool) }
        Terminal.print(text)
        return ExitStatus.success
    }
}
