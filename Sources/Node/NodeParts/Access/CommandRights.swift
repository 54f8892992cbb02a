/// The commands that an ACL selector allows: the rules as given, and the resulting permission per command.
import A2Base

public struct CommandRights: Equatable, Sendable {
    let table: CommandTable
    private var beginsWithAll = false
    /// Lowercased; rules overridden by a later rule are dropped.
    private var rules: [String] = []
    /// Whether each command is allowed, by `CommandSpec.index`.
    private(set) var rows: [Bool]
    /// Commands that are allowed only with one of these first arguments, as in +select|0.
    private var firstArguments: [Int: Set<String>] = [:]

    /// Redis commands that ACL rules may name even if the command table lacks them.
    private static let commandsOfRedis: Set = [
        "asking", "failover", "migrate", "pfdebug", "pfselftest", "restore-asking", "swapdb",
    ]

    init(_ table: CommandTable) {
        self.table = table
        rows = [Bool](repeating: false, count: table.rowCount)
    }

    public var text: String { ([beginsWithAll ? "+@all" : "-@all"] + rules).joined(separator: " ") }

    func allows(_ command: CommandSpec.Reference, _ arguments: Arguments) -> Bool {
        rows[command.pointee.index] || command.pointee.flags.contains(.noAuth)
            || arguments.count > 1
                && firstArguments[command.pointee.index]?.contains(arguments[1].string.lowercased()) == true
    }

    /// Applies a lowercase rule that starts with + or -.
    mutating func apply(_ rule: String) throws(RuleFailure) {
        let allows = rule.hasPrefix("+")
        let name = String(rule.dropFirst())
        if name == "@all" {
            self = CommandRights(table)
            beginsWithAll = allows
            rows = rows.map { _ in allows }
            return
        }
        if name.hasPrefix("@") {
            guard let category = CommandCategory(rawValue: String(name.dropFirst())) else { throw .unknownCommand }
            for index in rows.indices where table.categories[index].contains(category) { set(index, allows) }
        } else {
            try apply(name.split(separator: "|", omittingEmptySubsequences: false).map(String.init), allows)
        }
        rules.removeAll { $0.dropFirst() == name || $0.dropFirst().hasPrefix(name + "|") }
        rules.append(rule)
    }

    private mutating func apply(_ parts: [String], _ allows: Bool) throws(RuleFailure) {
        guard let row = parts[0].withBytes({ table.find($0) })?.pointee else {
            if Self.commandsOfRedis.contains(parts[0]) { return }
            throw .unknownCommand
        }
        if parts.count == 1 {
            for index in row.index...row.index + row.subcommands.count { set(index, allows) }
        } else if parts[1].isEmpty {
            throw .syntax
        } else if let subcommand = parts[1].withBytes(row.subcommand(named:)) {
            guard parts.count == 2 else { throw allows ? .firstArgumentOfSubcommand : .unknownCommand }
            set(subcommand.pointee.index, allows)
        } else {
            guard allows, parts.count == 2, !row.isContainer else { throw .unknownCommand }
            firstArguments[row.index, default: []].insert(parts[1])
        }
    }

    private mutating func set(_ index: Int, _ allows: Bool) {
        rows[index] = allows
        firstArguments[index] = nil
    }

    /// The commands that both sets of rights allow, expressed by appending rules to this one's.
    func intersection(_ other: CommandRights) -> CommandRights {
        var common = self
        // A container precedes its subcommands, so their rules override the effect of its rule.
        for row in table.allRows {
            let index = row.pointee.index
            let name = row.pointee.fullName
            let allows = rows[index] && other.rows[index]
            guard common.rows[index] != allows || !allows && firstArguments[index] != nil else { continue }
            try? common.apply((allows ? "+" : "-") + name)
            let ours = firstArguments[index] ?? []
            let theirs = other.firstArguments[index] ?? []
            for word in (rows[index] ? theirs : other.rows[index] ? ours : ours.intersection(theirs)).sorted() {
                try? common.apply("+\(name)|\(word)")
            }
        }
        return common
    }
}

/// Why a rule is invalid, with Redis' error text.
enum RuleFailure: String, Error {
    case syntax = "Syntax error"
    case unknownCommand = "Unknown command or category name in ACL"
    case firstArgumentOfSubcommand = "Allowing first-arg of a subcommand is not supported"
    case keyAfterAll =
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns"
    case channelAfterAll =
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels"
    case complexPattern = "The pattern has too many characters between two '*'"
    case noSuchPassword = "The password you are trying to remove from the user does not exist"
    case badHash = "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
    case writeOnce = "WORM is not supported: two regions can write a key before they hear of each other"
}
