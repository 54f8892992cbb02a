/// Finds the strong keyspace of a key. A map never changes: a new catalog yields a new one.
import A2Base
import A2Consensus

public final class Keyspace: Sendable {
    /// Zero for a keyspace that the configuration declares and the catalog lacks.
    public let id: KeyspaceID
    public let definition: KeyspaceDefinition
    /// Until then its keys are neither CRDT keys nor strong ones.
    public let isOpen: Bool

    public init(_ id: KeyspaceID, _ definition: KeyspaceDefinition, isOpen: Bool) {
        self.id = id
        self.definition = definition
        self.isOpen = isOpen
    }
}

extension KeyspaceID {
    /// Identifies the keyspace in a SCAN cursor. The catalog keeps it unique within a database.
    public var scanTag: Int { Int(rawValue & 0xFF) }
}

public final class KeyspaceMap: Sendable {
    /// The open ones come first, and win where a keyspace that is being created overlaps them.
    public let keyspaces: [Keyspace]
    private let byDatabase: [[Keyspace]]

    public init(_ keyspaces: [Keyspace]) {
        self.keyspaces = keyspaces
        byDatabase = (0..<Limits.storedDatabases).map { database in
            keyspaces.filter { $0.definition.database == database }
        }
    }

    convenience init(_ catalog: KeyspaceCatalog, declared: [KeyspaceDefinition]) {
        var keyspaces: [Keyspace] = []
        // Two open keyspaces overlap only after RECOVER on two nodes. All nodes then use the one with the lower id.
        for entry in catalog.entries.filter(\.isOpen) + catalog.entries.filter({ $0.isLive && !$0.isOpen }) {
            guard let definition = entry.definition, !keyspaces.contains(where: { $0.definition.covers(definition) })
            else { continue }
            keyspaces.append(Keyspace(entry.id, definition, isOpen: entry.isOpen))
        }
        for definition in declared where !keyspaces.contains(where: { $0.definition.covers(definition) }) {
            keyspaces.append(Keyspace(KeyspaceID(rawValue: 0), definition, isOpen: false))
        }
        self.init(keyspaces)
    }

    public func keyspaces(inDatabase database: Int) -> [Keyspace] { byDatabase[database] }

    /// Nil for a CRDT key. Given a prefix, it finds the keyspace that holds all keys with that prefix.
    public func keyspace(of key: ByteView, database: Int) -> Keyspace? {
        for keyspace in byDatabase[database] where keyspace.definition.contains(key) { return keyspace }
        return nil
    }

    public subscript(id: KeyspaceID) -> Keyspace? { keyspaces.first { $0.id == id } }

    public func keyspace(named name: String) -> Keyspace? { keyspaces.first { $0.definition.name == name } }

    /// The open keyspaces that may hold keys with this prefix, in the order in which SCAN visits them.
    public func keyspaces(overlapping prefix: ByteView, database: Int) -> [Keyspace] {
        byDatabase[database]
            .filter { $0.isOpen && ($0.definition.contains(prefix) || $0.definition.prefix.starts(with: prefix.raw)) }
            .sorted { $0.id.scanTag < $1.id.scanTag }
    }
}
