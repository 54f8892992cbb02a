/// `a2 cluster config`: the options that are stored with the cluster's data.
import A2Base
import A2NodeState
import A2OS
import A2Options
import A2ToolSupport

enum ConfigVerb {
    static func run(_ tool: Tool) throws -> Int32 {
        let words = Array(tool.arguments.operands.dropFirst())
        switch tool.arguments.operands[0] {
        case "set" where !words.isEmpty && words.count % 2 == 0:
            let pairs = try stride(from: 0, to: words.count, by: 2).map { (try option(words[$0]), words[$0 + 1]) }
            let records = try records(setting: Dictionary(pairs) { $1 })
            return try ClusterRecordChange(records, ClusterSession(tool), tool).report("Set", tool)
        case "unset" where !words.isEmpty: return try unset(words.map(option), tool)
        case "get": return try show(words.map(option), onlyDifferences: false, tool)
        case "diff": return try show(words.map(option), onlyDifferences: true, tool)
        default:
            throw tool.arguments.usage("use config get [NAME...], set NAME VALUE..., unset NAME... or diff [NAME...]")
        }
    }

    /// The records that set these options. Each includes the current time, so that setting the same value again is
    /// still a change, which overrides a node's own CONFIG SET.
    static func records(setting values: [Option: String]) throws -> ClusterRecords {
        var records = ClusterRecords()
        for (option, value) in values {
            let field = ClusterRecords.field(of: option)
            let record = "\(SystemClock.wallMilliseconds) \(value)"
            if let objection = ClusterRecords.objection(toField: field, value: record) {
                throw UsageError("\(option.name): \(objection)")
            }
            records.fields[field] = record
        }
        return records
    }

    private static func option(_ name: String) throws -> Option {
        guard let row = OptionTable.row(named: name), !row.isCommandLineOnly else {
            throw UsageError("there is no option '\(name)': see a2.toml(5)")
        }
        if row.isSecret { throw UsageError("\(row.name) is a secret: see a2 help security") }
        return row.option
    }

    private static func unset(_ options: [Option], _ tool: Tool) throws -> Int32 {
        let session = try ClusterSession(tool)
        let stored = try session.records()
        var records = ClusterRecords()
        for option in options {
            guard stored.setting(option) != nil else {
                throw ToolFailure.refused("the cluster does not set \(option.name). Nothing was changed")
            }
            records.fields[ClusterRecords.field(of: option)] = ""
        }
        return try ClusterRecordChange(records, session, tool).report("Unset", tool)
    }

    private static func show(_ named: [Option], onlyDifferences: Bool, _ tool: Tool) throws -> Int32 {
        let session = try ClusterSession(tool)
        let stored = try session.records()
        let answers = try session.members.map { (name: $0.name, status: try session.status(of: $0)) }
        let unreachable = answers.filter { $0.status == nil }.map(\.name)
        let usual = Option.allCases.filter { onlyDifferences ? !$0.row.isOfOneNode : stored.setting($0) != nil }
        var rows = [["OPTION", "CLUSTER", "IN EFFECT", "NODES"]]
        var documents: [JSONValue.Member] = []
        for option in named.isEmpty ? usual : named {
            let values = answers.compactMap { name, status in status.map { (name: name, value: $0.option(option)) } }
            let wanted = stored.setting(option).map { (try? option.row.parse($0).text) ?? $0 }
            if onlyDifferences, values.allSatisfy({ $0.value == (wanted ?? values[0].value) }) { continue }
            for (value, nodes) in Dictionary(grouping: values, by: \.value).sorted(by: { $0.key < $1.key }) {
                rows.append([
                    option.name, stored.setting(option) ?? "-", value, nodes.map(\.name).joined(separator: ", "),
                ])
            }
            let nodes = values.map { JSONValue.Member($0.name, .text($0.value)) }
            documents.append(JSONValue.Member(option.name, ["cluster": .text(wanted), "nodes": .object(nodes)]))
        }
        for name in unreachable { tool.warn("\(name) is unreachable, so its settings are unknown") }
        if tool.isJSON {
            tool.printJSON(document: [
                "options": .object(documents), "unreachable": .list(unreachable.map { .text($0) }),
            ])
        } else if documents.isEmpty {
            tool.print(onlyDifferences ? "No settings differ." : "The cluster sets no options.")
        } else {
            tool.print(table: rows)
        }
        return onlyDifferences && !(documents.isEmpty && unreachable.isEmpty) ? ExitStatus.negative : ExitStatus.success
    }
}
