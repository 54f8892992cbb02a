/// The console's help on commands, for `a2 help`, and the commands of Redis' modules that a2 lacks.
import A2ToolSupport

public enum CommandHelp {
    public static var names: [String] { Catalog.builtIn.names }
    public static var groups: [String] { Catalog.builtIn.groups }

    /// The help on a command, a group as in @list, or a command of the console. Nil unless the words name one exactly.
    public static func text(for words: [String]) -> String? {
        let catalog = Catalog.builtIn
        let name = words.joined(separator: " ")
        let isOfConsole = ColonCommand.names.contains(name.hasPrefix(":") ? String(name.dropFirst()) : name)
        guard
            catalog.entries[name.uppercased()] != nil || isOfConsole
                || name.hasPrefix("@") && groups.contains(name.dropFirst().lowercased())
        else {
            return absence(of: words[0]).map { $0.wrapped(toColumns: 80) + ".\n" }
        }
        let lines = HelpText.text(words, catalog, ReplyStyle()).split(separator: "\n", omittingEmptySubsequences: false)
        return lines.drop(while: \.isEmpty).reversed().drop(while: \.isEmpty).reversed().map { $0 + "\n" }.joined()
    }

    private struct Module {
        /// A name that ends with a dot stands for all commands that begin with it.
        let names: [String]
        let title: String
        var substitute: String?
    }

    private static let modules = [
        Module(
            names: ["BF.", "CF."], title: "the Bloom and cuckoo filters of the module RedisBloom",
            substitute: "a set with SADD and SISMEMBER, or a bitmap"),
        Module(
            names: ["CMS.", "TOPK."], title: "the sketches of the module RedisBloom",
            substitute: "a hash with HINCRBY, or a sorted set with ZINCRBY"),
        Module(names: ["TDIGEST."], title: "the t-digests of the module RedisBloom"),
        Module(names: ["TS."], title: "the module RedisTimeSeries", substitute: "a stream with XADD and XRANGE"),
        Module(
            names: [
                "VADD", "VCARD", "VDIM", "VEMB", "VGETATTR", "VINFO", "VISMEMBER", "VLINKS", "VRANDMEMBER", "VRANGE",
                "VREM", "VSETATTR", "VSIM",
            ], title: "the module of vector sets", substitute: "an index with a VECTOR field; see a2-guide-search(7)"),
        Module(names: ["GRAPH."], title: "the module RedisGraph"),
        Module(names: ["AI."], title: "the module RedisAI"),
        Module(
            names: ["RG.", "TFCALL", "TFCALLASYNC", "TFUNCTION"], title: "the module RedisGears",
            substitute: "Lua functions with FUNCTION LOAD and FCALL"),
    ]

    /// Says that a command belongs to a module, without a full stop. Nil for any other name.
    static func absence(of command: String) -> String? {
        let name = command.uppercased()
        guard
            let module = modules.first(where: {
                $0.names.contains { $0.hasSuffix(".") ? name.hasPrefix($0) : name == $0 }
            })
        else { return nil }
        return "\(name) belongs to \(module.title), which a2 does not have and cannot load"
            + (module.substitute.map { ". The nearest substitute is " + $0 } ?? "")
    }
}
