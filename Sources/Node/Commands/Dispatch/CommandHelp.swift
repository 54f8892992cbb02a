/// HELP replies for container commands, in Redis' layout.
import A2Base
import A2NodeState
import A2RESP

extension Invocation {
    /// Replies with the heading, `lines`, and the two lines on HELP itself.
    public func replyHelp(_ lines: [StaticString]) {
        let name = (command.pointee.parent ?? command.pointee.name).description
        reply.array(lines.count + 3)
        "\(name) <subcommand> [<arg> [value] [opt] ...]. Subcommands are:".withBytes { reply.simple($0) }
        for line in lines { reply.simple(line) }
        reply.simple("HELP")
        reply.simple("    Lists the subcommands with their arguments.")
    }
}

extension Invocation {
    /// Replies with the parent command's HELP, generated from its subcommands' rows.
    public func replyHelpFromRows() {
        let rows = CommandTable.shared.find(arguments[0])?.pointee.subcommands ?? []
        let lines = rows.flatMap {
            ["\($0.name)" + ($0.arguments.utf8CodeUnitCount == 0 ? "" : " \($0.arguments)"), "    \($0.summary)"]
        }
        let head = "\(arguments[0].string.uppercased()) <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
        reply.array(lines.count + 1)
        for line in [head] + lines { line.withBytes { reply.simple($0) } }
    }
}
