/// Finds the strong keyspace of a key. A map never changes: a new catalog yields a new one.
import A2Base
import A2Consensus

public final class Keyspace: Sendable {
    /// Zero for a keyspace that the configuration declares and the catalog lacks.
    public let id: KeyspaceID
    public let definition: KeyspaceDefinition
    /// While this is false, the keyspace's keys are neither CRDT keys nor strong ones.
    public let isOpen: Bool

    public init(_ id: KeyspaceID, _ definition: KeyspaceDefinition, isOpen: Bool) {
        self.id = id
        self.definition = definition
        self.isOpen = isOpen
    }
}

extension KeyspaceID {
    /// Identifies the keyspace in a SCAN cursor. The catalog keeps it unique within a database.
    public var scanTag: Int { Int(rawValue % UInt64(Self.scanTagCount)) }

    public static let scanTagCount = 4096
}

extension Array {
    /// The number of elements that satisfy `isBefore`, all of which have to come first.
    public func countLeading(where isBefore: (Element) -> Bool) -> Int {
        indices.firstSorted { !isBefore(self[$0]) }
    }
}

/// The keyspaces of one database. Where several contain a key, the one that was added first has it.
private struct PrefixTable {
    /// Ascending by prefix, none of which begins with another.
    private var disjoint: [Keyspace] = []
    /// The keyspaces whose prefix covers that of an earlier one.
    private var wider: [Keyspace] = []

    var all: [Keyspace] { disjoint + wider }

    private func count(upTo key: ByteView) -> Int {
        disjoint.countLeading { $0.definition.prefix.withView { $0 <= key } }
    }

    func keyspace(of key: ByteView) -> Keyspace? {
        let count = count(upTo: key)
        if count > 0, disjoint[count - 1].definition.contains(key) { return disjoint[count - 1] }
        return wider.first { $0.definition.contains(key) }
    }

    /// Adds the keyspace. Returns false, and adds nothing, if the prefix of an earlier keyspace covers its prefix.
    mutating func add(_ new: Keyspace) -> Bool {
        guard new.definition.prefix.withView(keyspace(of:)) == nil else { return false }
        let place = new.definition.prefix.withView(count(upTo:))
        if place < disjoint.count, new.definition.covers(disjoint[place].definition) {
            wider.append(new)
        } else {
            disjoint.insert(new, at: place)
        }
        return true
    }
}

public final class KeyspaceMap: Sendable {
    /// The open ones come first, and win where a keyspace that is being created overlaps them.
    public let keyspaces: [Keyspace]
    /// Rises whenever existing keys enter or leave a keyspace. Each rise invalidates all watches and all clients'
    /// caches.
    public let epoch: Int
    private let byDatabase: [PrefixTable]

    /// Leaves out each keyspace that an earlier one covers.
    public init(_ keyspaces: [Keyspace], epoch: Int = 0) {
        self.epoch = epoch
        var tables = [PrefixTable](repeating: PrefixTable(), count: Limits.storedDatabases)
        self.keyspaces = keyspaces.filter { tables[$0.definition.database].add($0) }
        byDatabase = tables
    }

    convenience init(_ entries: [KeyspaceCatalog.Entry], declared: [KeyspaceDefinition], epoch: Int) {
        var keyspaces: [Keyspace] = []
        // Two open keyspaces overlap only after RECOVER on two nodes. All nodes then use the one with the lower id.
        for entry in entries.filter(\.isOpen) + entries.filter({ !$0.isOpen }) {
            guard let definition = entry.definition else { continue }
            keyspaces.append(Keyspace(entry.id, definition, isOpen: entry.isOpen))
        }
        for definition in declared {
            keyspaces.append(Keyspace(KeyspaceID(rawValue: 0), definition, isOpen: false))
        }
        self.init(keyspaces, epoch: epoch)
    }

    public func keyspaces(inDatabase database: Int) -> [Keyspace] { byDatabase[database].all }

    /// Nil for a CRDT key. Given a prefix, it finds the keyspace that holds all keys with that prefix.
    public func keyspace(of key: ByteView, database: Int) -> Keyspace? {
        byDatabase[database].keyspace(of: key)
    }

    public subscript(id: KeyspaceID) -> Keyspace? { keyspaces.first { $0.id == id } }

    public func keyspace(named name: String) -> Keyspace? { keyspaces.first { $0.definition.name == name } }

    /// The open keyspaces that may hold keys with this prefix, in the order in which SCAN visits them.
    public func keyspaces(overlapping prefix: ByteView, database: Int) -> [Keyspace] {
        byDatabase[database].all
            .filter { $0.isOpen && ($0.definition.contains(prefix) || $0.definition.prefix.starts(with: prefix.raw)) }
            .sorted { $0.id.scanTag < $1.id.scanTag }
    }
}
