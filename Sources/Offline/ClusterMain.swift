/// `a2 cluster`: commands for a cluster as a whole.
import Base
import Client
import Glibc
import OS
import Options

public enum ClusterMain {
    /// The node first dials each of its peers once more.
    private static let waitMillisecondsMax: Int64 = 30_000

    public static func run(_ arguments: Arguments) -> Int32 {
        Tool.run(arguments) { tool in
            guard tool.verb == "init" else { throw UsageError("cluster needs a verb: init") }
            let nodes = try NodeAccess.nodes(arguments)
            guard nodes.count == 1 else { throw UsageError("init takes one --node: the others join that one") }
            let connection = try NodeAccess.connect(nodes[0], arguments)
            _ = try connection.ask("A2.INIT")
            let deadline = SystemClock.monotonicMilliseconds + waitMillisecondsMax
            var info = try connection.info("a2")
            while !(info["a2_waiting_for"] ?? "").isEmpty {
                guard SystemClock.monotonicMilliseconds < deadline else {
                    throw ToolFailure.refused("\(connection.endpoint) still waits: \(info["a2_waiting_for"] ?? "")")
                }
                usleep(50_000)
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
}
