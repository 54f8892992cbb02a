/// `a2 cluster`: commands for a cluster as a whole.
import A2Base
import A2OS
import A2Options
import A2RESPClient
import A2ToolSupport

public enum ClusterMain {
    /// How long to wait after A2.INIT. The node dials each of its peers once more before it founds the cluster.
    private static let waitMillisecondsMax: Int64 = 30_000

    public static func run(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            switch tool.verb {
            case "init" where arguments.options.contains { $0.option == .region }: try SetupVerbs.initialize(tool)
            case "init": try foundOnWaitingNode(tool)
            case "add": try InvitationVerbs.add(tool)
            case "replace": try InvitationVerbs.replace(tool)
            case "join": try SetupVerbs.join(tool)
            case "remove": try RemoveVerb.run(tool)
            case "config": try ConfigVerb.run(tool)
            case "rotate": try RotateVerb.run(tool)
            case "upgrade": try UpgradeVerb.run(tool)
            default: throw arguments.usage("cluster needs a verb")
            }
        }
    }

    private static func foundOnWaitingNode(_ tool: Tool) throws -> Int32 {
        let arguments = tool.arguments
        let advice = "to set up the first node of a new cluster, name its region: a2 cluster init --region eu"
        guard arguments.options.allSatisfy({ $0.option == .passwordFile }),
            !["address", "from", "force", "no-start"].contains(where: tool.has)
        else {
            throw UsageError(advice)
        }
        var endpoint = try NodeAccess.endpoint(NodeAccess.onlyNode(arguments), arguments)
        if let file = arguments.options.last { endpoint.password = try Files.firstLine(of: file.value) }
        let connection: Connection
        do {
            connection = try NodeAccess.connect(endpoint, tool: "cluster")
        } catch ClientError.connect(let reason) where !NodeAccess.namesNode(arguments) {
            throw ToolFailure.unreachable("\(reason); \(advice)")
        }
        _ = try connection.ask("A2.INIT")
        let deadline = SystemClock.monotonicTime + waitMillisecondsMax
        var info = try connection.info("a2")
        while !(info["a2_waiting_for"] ?? "").isEmpty {
            guard SystemClock.monotonicTime < deadline else {
                throw ToolFailure.refused("\(connection.endpoint) still waits: \(info["a2_waiting_for"] ?? "")")
            }
            MachineFacts.pause(milliseconds: 50)
            info = try connection.info("a2")
        }
        let id = info["a2_cluster_id"] ?? ""
        if tool.isJSON {
            tool.printJSON { $0.field("cluster-id", id) }
        } else {
            tool.print("\(connection.endpoint) is a member of cluster \(id)")
        }
        return ExitStatus.success
    }
}
