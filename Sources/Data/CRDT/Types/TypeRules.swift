/// The data types, and one row for each that says how it differs from the others.
///
/// Every type except the string is a collection of cells, which merge, replicate, expire and are stored in the same way. A
/// new type therefore needs a case, a row, and commands that encode its values as cells.
import A2Base

/// The raw value is the type's tag in records and states. Tags go up to 255.
public enum ValueType: UInt8, Sendable, CaseIterable {
    case string = 0
    case set = 1
    case hash = 2
    case list = 3
    case sortedSet = 4
    case stream = 5
    case quota = 6
    case json = 7

    /// From a table, so that reading one rule is one load.
    @inline(always)
    public var rules: TypeRules { Self.rows[Int(rawValue)] }

    /// The rules of each type, indexed by its tag.
    @usableFromInline
    static let rows = (0...allCases.reduce(0) { max($0, $1.rawValue) }).map { (ValueType(rawValue: $0) ?? .string).row }

    private var row: TypeRules {
        switch self {
        case .string:
            TypeRules(
                name: "string", pluralName: "strings", content: .names, dumpTag: 0, fillCommand: "SET",
                eventClass: .string, writeEvent: "set", incrementEvent: "incrby", patchEvent: "setrange")
        case .set:
            TypeRules(
                name: "set", pluralName: "sets", content: .names, dumpTag: 2, fillCommand: "SADD", eventClass: .set,
                writeEvent: "sadd", removeEvent: "srem")
        case .hash:
            TypeRules(
                name: "hash", pluralName: "hashes", content: .pairs, admitsElementDeadlines: true,
                hasExpiringFields: true, dumpTag: 4, fillCommand: "HSET", eventClass: .hash, writeEvent: "hset",
                incrementEvent: "hincrby", removeEvent: "hdel")
        case .list:
            TypeRules(
                name: "list", pluralName: "lists", content: .values, order: .position, dumpTag: 1, fillCommand: "RPUSH",
                eventClass: .list, writeEvent: "rpush", prependEvent: "lpush", patchEvent: "lset", removeEvent: "lrem")
        case .sortedSet:
            TypeRules(
                name: "zset", pluralName: "zsets", content: .pairs, order: .score, dumpTag: 5, fillCommand: "ZADD",
                eventClass: .sortedSet, writeEvent: "zadd", incrementEvent: "zincr", removeEvent: "zrem")
        case .stream:
            TypeRules(
                name: "stream", pluralName: "streams", content: .pairs, order: .streamID, hasStreamCells: true,
                dumpTag: 15, eventClass: .stream, writeEvent: "xadd", removeEvent: "xdel")
        case .quota:
            TypeRules(
                name: "quota", pluralName: "quotas", content: .pairs, admitsElementDeadlines: true, limitsWrites: true,
                dumpTag: 0xA2, writeEvent: "quotaset")
        case .json:
            TypeRules(
                name: "ReJSON-RL", pluralName: "documents", content: .values, order: .name, dumpTag: 7,
                eventClass: .module, writeEvent: "json.set", incrementEvent: "json.numincrby", removeEvent: "json.del")
        }
    }

    public var name: StaticString { rules.name }

    /// Whether an element has two parts for clients: field and value, or member and score.
    public var hasPairs: Bool { rules.content == .pairs }

    public var isOrdered: Bool { rules.order != nil }

    /// Whether a value exists only while its root cell does; its other cells are edits of the root. This is not a field
    /// of `TypeRules`, because every count of elements tests it and must stay cheap.
    @inline(always)
    public var hasRootCell: Bool { self == .json }

    public static var rootCellName: ByteView { ByteView("$") }

    /// Whether the element of this name suffices for its collection to exist.
    @inline(always)
    public func exists(through name: ByteView) -> Bool { !hasRootCell || name == Self.rootCellName }
}

/// The properties of one data type. All are plain values, so that reading a row costs no reference counting.
public struct TypeRules: Sendable {
    /// The parts of a cell that clients see.
    public enum Content: Sendable { case names, values, pairs }

    public enum Order: Sendable {
        /// By the cell's name, which is a list position. A patch may replace the value of such a cell.
        case position
        /// By the cell's value, which is a score. A write of such a cell may carry a score mark.
        case score
        case streamID
        /// By the cell's name, so that the cells with one prefix are adjacent. A packed root cell has no position.
        case name
    }

    /// The reply to TYPE.
    public let name: StaticString
    /// The name under which a snapshot's counts of keys list this type.
    public let pluralName: StaticString
    public let content: Content
    /// Nil if clients do not read the elements by rank.
    public var order: Order?
    /// Whether a cell may have a deadline of its own. Readers of frames and states reject one otherwise.
    public var admitsElementDeadlines = false
    /// Cells with a deadline are indexed by it, hidden from readers once it has passed, and freed by the expiry sweep.
    /// Readers look for such fields only in a hash so far: see `FieldDeadlines`.
    public var hasExpiringFields = false
    /// The cells are named by `StreamName`. Entries that arrive from a peer get a receipt (`StreamReceipts`), and a
    /// remove wins over concurrent reads of a consumer group.
    public var hasStreamCells = false
    /// The value limits what clients may write to its key, and would lose that effect if a counter took its place. So it is
    /// never evicted and wins against a concurrent write of another type. A join does not replace its cells in bulk.
    public var limitsWrites = false

    /// The type byte of a DUMP payload: that of the RDB format, or from 0xA2 up for a type that only a2 restores.
    public let dumpTag: UInt8
    /// The command with which tools write a value to a server; nil for RESTORE.
    public var fillCommand: StaticString?

    /// The class of the type's keyspace notifications. The following fields name the events for a peer's records. An
    /// increment or patch for which the type names no event gets `removeEvent`.
    public var eventClass = KeyEvents.generic
    public var writeEvent: StaticString?
    /// For a write at the head of a list.
    public var prependEvent: StaticString?
    public var incrementEvent: StaticString?
    public var patchEvent: StaticString?
    public var removeEvent: StaticString?
}
