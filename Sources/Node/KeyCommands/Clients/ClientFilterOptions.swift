/// Parses the filters of CLIENT LIST and CLIENT KILL, which are those of Valkey 9.
import A2Base
import A2Commands
import A2NodeState
import A2RESP

extension ClientFilter {
    init(_ call: borrowing Invocation, isForKill: Bool) throws(CommandError) {
        self.init()
        protocolVersion = call.reply.protocolVersion
        skipsCaller = isForKill
        let arguments = call.arguments
        var index = 2
        while index < arguments.count {
            guard index + 1 < arguments.count else { throw .syntax }
            let word = arguments[index].string.lowercased()
            let value = arguments[index + 1]
            let isInverted = word.hasPrefix("not-") && !["not-maxage", "not-idle", "not-skipme"].contains(word)
            let name = isInverted ? String(word.dropFirst(4)) : word
            index += 2
            if name == "skipme" {
                guard value.equalsIgnoringCase("yes") || value.equalsIgnoringCase("no") else { throw .syntax }
                skipsCaller = value.equalsIgnoringCase("yes")
                continue
            }
            let condition =
                name == "id"
                ? try Self.ids(arguments, &index, isForKill: isForKill) : try Self.condition(name, value, call.node)
            conditions.append(isInverted ? .not(condition) : condition)
        }
    }

    /// Reads the id before `index`, and those that follow it.
    private static func ids(_ arguments: Arguments, _ index: inout Int, isForKill: Bool) throws(CommandError)
        -> Condition
    {
        let invalid = CommandError.fixed(isForKill ? "ERR client-id should be greater than 0" : "ERR Invalid client ID")
        guard let first = arguments[index - 1].canonicalInteger else { throw invalid }
        var ids = [first]
        while index < arguments.count, let id = arguments[index].canonicalInteger {
            ids.append(id)
            index += 1
        }
        if isForKill ? ids.contains(where: { $0 <= 0 }) : index + 1 == arguments.count { throw invalid }
        return .ids(ids.compactMap { UInt64(exactly: $0) })
    }

    private static func condition(_ name: String, _ value: ByteView, _ node: Node) throws(CommandError) -> Condition {
        func letters(of known: StaticString) throws(CommandError) -> [UInt8] {
            guard value.raw.allSatisfy({ ByteView(known).firstIndex(of: $0) != nil }) else {
                throw .quoting("ERR Unknown \(name) found in the provided filter: ", value, "")
            }
            return Array(Set(value.raw))
        }
        switch name {
        case "type": return .type(try type(value))
        case "addr": return .address(value.array)
        case "laddr": return .localAddress(value.array)
        case "ip": return .host(value.array)
        case "name": return .name(value.array)
        case "lib-name": return .libraryName(value.array)
        case "lib-ver": return .libraryVersion(value.array)
        case "flags": return .flags(try letters(of: "AbBcdeiIEMNOPrRStTuUx"))
        case "capa": return .capabilities(try letters(of: "r"))
        case "user":
            guard node.users[value.array] != nil else { throw .quoting("ERR No such user '", value) }
            return .user(value.array)
        case "maxage", "idle":
            guard let seconds = value.canonicalInteger else {
                throw .built("ERR \(name) is not an integer or out of range")
            }
            guard seconds > 0 else { throw .built("ERR \(name) should be greater than 0") }
            return name == "idle" ? .idleSecondsMin(seconds) : .ageSecondsMin(seconds)
        case "db":
            guard let number = value.canonicalInteger else { throw .fixed("ERR DB is not an integer or out of range") }
            let last = node.configuration.selectableCount - 1
            guard 0...Int64(last) ~= number else { throw .built("ERR DB number should be between 0 and \(last)") }
            return .database(Int(number))
        default: throw .syntax
        }
    }

    private static func type(_ word: ByteView) throws(CommandError) -> ClientType {
        if word.equalsIgnoringCase("normal") { return .normal }
        if word.equalsIgnoringCase("master") || word.equalsIgnoringCase("primary") { return .master }
        if word.equalsIgnoringCase("slave") || word.equalsIgnoringCase("replica") { return .replica }
        if word.equalsIgnoringCase("pubsub") { return .pubsub }
        throw .quoting("ERR Unknown client type '", word)
    }
}
