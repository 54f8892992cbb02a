/// This node's copy of the definitions of search indexes, and the cursors of its clients' aggregations.
///
/// The definitions, aliases and the words of dictionaries are the fields of one hash in a system database, so they are logged, replicated and
/// repaired like any key. Of concurrent writes to a name, the later wins.
import A2Base
import A2Keyspace
import Synchronization

/// An immutable index definition, as routing and access control see it. A subclass in the search commands adds the
/// schema.
open class StoredIndex: @unchecked Sendable {
    public let name: [UInt8]
    /// The whole definition, encoded. Nodes rebuild an index only when these bytes change.
    public let bytes: [UInt8]
    public let prefixes: [[UInt8]]
    public let memory = IndexMemory()

    public init(name: [UInt8], bytes: [UInt8], prefixes: [[UInt8]]) {
        self.name = name
        self.bytes = bytes
        self.prefixes = prefixes
    }

    /// The keyspaces that may hold its documents, including those that are not open yet.
    public func keyspaces(in map: KeyspaceMap) -> [Keyspace] {
        map.keyspaces(inDatabase: DerivedIndex.database).filter { keyspace in
            let strong = keyspace.definition.prefix
            return prefixes.contains { $0.starts(with: strong) || strong.starts(with: $0) }
        }
    }
}

/// The rows of an aggregation that a client has yet to read. A subclass in the search commands holds the rows.
open class StoredCursor: @unchecked Sendable {
    public let bytes: Int
    public let idleMillisecondsMax: Int64
    fileprivate var deadlineMilliseconds: Int64 = 0

    public init(bytes: Int, idleMillisecondsMax: Int64) {
        self.bytes = bytes
        self.idleMillisecondsMax = idleMillisecondsMax
    }
}

public final class IndexRegistry: Sendable {
    /// The first byte of a field's name in the stored hash. Release 0.11 also wrote 0x73.
    public enum FieldKind: UInt8 {
        case alias = 0x61
        /// The rest of the name is a list of the dictionary and the word, so concurrent additions unite.
        case dictionaryWord = 0x64
        case definition = 0x69
    }

    public struct Contents: Sendable {
        /// Ascending by name.
        public var indexes: [StoredIndex] = []
        /// The name of the index for each alias.
        public var aliases: [[UInt8]: [UInt8]] = [:]
        /// The words of each dictionary of FT.SPELLCHECK, by its name. A dictionary without words has no entry.
        public var dictionaries: [[UInt8]: Set<[UInt8]>] = [:]

        public init() {}

        public func index(named name: [UInt8]) -> StoredIndex? { indexes.first { $0.name == name } }

        public func index(namedOrAliased name: [UInt8]) -> StoredIndex? {
            index(named: name) ?? aliases[name].flatMap(index(named:))
        }
    }

    private let current = Guarded(Contents())
    private let changes = Atomic<UInt64>(0)
    private let retryMilliseconds = Atomic<Int64>(.min)
    private let cursors = Guarded<[Int64: StoredCursor]>([:])

    public static var key: ByteView { ByteView("{a2}indexes") }
    public static let cursorCountMax = 1024

    /// Rises when an index is created, changed, dropped, abandoned or resumed. It is 0 on a node that has never had an
    /// index.
    public var generation: UInt64 { changes.load(ordering: .acquiring) }
    public var contents: Contents { current.withLock { $0 } }

    /// Replaces `contents`, and raises `generation` if the indexes differ. The caller holds the partition of the stored
    /// definitions.
    public func adopt(_ new: Contents) {
        let former = current.withLock { exchange(&$0, with: new) }
        if !former.indexes.elementsEqual(new.indexes, by: ===) { noteChange() }
    }

    func noteChange() { changes.add(1, ordering: .releasing) }

    /// True at most once every two seconds, which gives upkeep time to begin building the index that was resumed last.
    func isRetryDue(monotonicTime now: MonotonicTime) -> Bool {
        guard now >= MonotonicTime(milliseconds: retryMilliseconds.load(ordering: .relaxed)) else { return false }
        retryMilliseconds.store((now + 2000).milliseconds, ordering: .relaxed)
        return true
    }

    /// The name of the field that stores a word of a dictionary, without the leading `FieldKind` byte.
    public static func field(of word: [UInt8], inDictionary dictionary: [UInt8]) -> [UInt8] {
        var name = ByteBuffer()
        name.append(words: [dictionary, word])
        return name.array
    }

    public static func dictionaryWord(inField name: [UInt8]) -> (dictionary: [UInt8], word: [UInt8])? {
        name.withView { view in
            var reader = ByteReader(view)
            let words = reader.words()
            return reader.isValid && words.count == 2 ? (words[0], words[1]) : nil
        }
    }

    // MARK: Cursors

    /// Returns false if the id is taken, or if there are too many cursors.
    public func store(_ cursor: StoredCursor, as id: Int64, nowMilliseconds: Int64, _ memory: borrowing MemoryBudget)
        -> Bool
    {
        let isStored = cursors.withLock { cursors in
            guard cursors.count < Self.cursorCountMax, cursors[id] == nil else { return false }
            cursor.deadlineMilliseconds = nowMilliseconds + cursor.idleMillisecondsMax
            cursors[id] = cursor
            return true
        }
        if isStored { memory.clientBytes.add(cursor.bytes, ordering: .relaxed) }
        return isStored
    }

    /// Removes and returns a cursor, so that only one thread at a time reads it. Nil if the id is unknown, or `isMeant`
    /// rejects the cursor.
    public func takeCursor(_ id: Int64, _ memory: borrowing MemoryBudget, where isMeant: (StoredCursor) -> Bool)
        -> StoredCursor?
    {
        let cursor = cursors.withLock { $0[id].map(isMeant) == true ? $0.removeValue(forKey: id) : nil }
        if let cursor { memory.clientBytes.subtract(cursor.bytes, ordering: .relaxed) }
        return cursor
    }

    func dropIdleCursors(nowMilliseconds: Int64, _ memory: borrowing MemoryBudget) {
        for id in cursors.withLock({ $0.filter { $0.value.deadlineMilliseconds <= nowMilliseconds }.map(\.key) }) {
            _ = takeCursor(id, memory) { $0.deadlineMilliseconds <= nowMilliseconds }
        }
    }
}
