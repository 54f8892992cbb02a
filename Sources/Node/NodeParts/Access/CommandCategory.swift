/// ACL categories, and how those of a command follow from its flags and its group.
import A2Base

/// ACL categories, in Redis' order.
public enum CommandCategory: String, CaseIterable, Sendable {
    case keyspace, read, write, set, sortedset, list, hash, string, bitmap, hyperloglog, geo, stream, pubsub
    case admin, fast, slow, blocking, dangerous, connection, transaction, scripting, json, search

    public var text: String { "@" + rawValue }

    public init?(named name: ByteView) {
        for category in Self.allCases where category.rawValue.withBytes({ name.equalsIgnoringCase($0) }) {
            self = category
            return
        }
        return nil
    }
}

extension CommandSpec {
    /// Whether the command only groups subcommands. Such a container does not get its group's category.
    private var onlyContains: Bool { !subcommands.isEmpty && arity == -2 }

    private var groupCategory: CommandCategory? {
        switch group.description {
        case "generic": .keyspace
        case "sorted-set": .sortedset
        case "transactions": .transaction
        case "server", "cluster", "a2", "pubsub": nil
        case let name: CommandCategory(rawValue: name)
        }
    }

    /// The categories of the command, in Redis' order.
    public var aclCategories: [CommandCategory] {
        var found: [CommandCategory] = []
        let named = categories.description.split(separator: " ").compactMap {
            CommandCategory(rawValue: String($0.drop { $0 == "@" }))
        }
        found += named
        // A row that names a category other than @dangerous and @admin does not get its group's, as with SORT and WAIT.
        if !onlyContains, !named.contains(where: { $0 != .dangerous && $0 != .admin }), let groupCategory {
            found.append(groupCategory)
        }
        if flags.contains(.write) { found.append(.write) }
        if flags.contains(.readOnly), groupCategory != .scripting { found.append(.read) }
        if flags.contains(.admin) { found += [.admin, .dangerous] }
        if flags.contains(.pubsub) { found.append(.pubsub) }
        if flags.contains(.blocking) { found.append(.blocking) }
        found.append(flags.contains(.fast) ? .fast : .slow)
        return CommandCategory.allCases.filter { found.contains($0) }
    }
}
