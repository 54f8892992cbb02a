/// The entry point of `a2 snapshot` and `a2 undo`.
import A2DataTools
import A2Options
import A2ToolSupport

public enum SnapshotMain {
    public static func undo(_ arguments: ParsedArguments) -> Int32 { Tool.run(arguments, UndoVerb.undo) }

    public static func run(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            switch tool.verb {
            case "save": try SaveVerb.run(tool)
            case "status": try StatusVerb.run(tool)
            case "verify": try VerifyVerb.run(tool)
            case "restore": try RestoreVerb.run(tool)
            case "diff": try DiffVerb.run(tool)
            case "convert": try ConvertVerb.run(tool)
            case "import-rdb" where tool.has("follow"): try MigrateMain.follow(tool)
            case "import-rdb": try ImportVerb.run(tool)
            case "export-rdb": try ExportVerb.run(tool)
            default: throw UsageError("snapshot needs a verb: save, status, verify, restore, diff, convert, …")
            }
        }
    }
}
