/// The entry point of `a2 inspect`.
import A2DataTools
import A2Options
import A2ToolSupport

public enum InspectMain {
    public static func run(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            switch tool.verb {
            case "log": try LogVerb.run(tool)
            case "segments": try SegmentsVerb.run(tool)
            case "snapshot": try InspectSnapshotVerb.run(tool)
            case "key": try KeyVerb.run(tool)
            case "history": try HistoryVerb.run(tool)
            case "doctor": try DoctorVerb.run(tool)
            default: throw UsageError("inspect needs a verb: log, segments, snapshot, key, digest, versions, peers, …")
            }
        }
    }
}
