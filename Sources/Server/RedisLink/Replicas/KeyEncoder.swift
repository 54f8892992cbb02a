/// Encodes the visible value of a key for a Redis replica: in its dump, or as commands that replace what it has.
///
/// A small key is always sent whole. For a large collection the encoder remembers an `Outline` of what the replica has,
/// and sends only the elements that have changed.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2RDB

public final class KeyEncoder {
    public let commands = ReplicaCommands()
    /// A collection is sent whole if the receiver's copy expires within this time, because that copy may be gone when
    /// the changed elements arrive.
    public var expiryMarginMilliseconds: Int64 = 0
    public private(set) var hasDumpedFieldDeadlines = false
    private let node: Node
    private var layout = RDBLayout()
    private var value = ByteBuffer(capacity: 4096)
    private var outlines: [WaitedKey: Outline] = [:]
    private var hasReadLargeKey = false

    private static let largeCountMin = KeyCopy.smallCountMax + 1

    public init(_ node: Node) { self.node = node }

    /// Whether a large collection was sent whole since the last call.
    public func takeHasReadLargeKey() -> Bool { exchange(&hasReadLargeKey, with: false) }

    /// Appends the key to a dump. A replica gets the deadlines of fields as commands afterwards, because Redis and
    /// Valkey store them in different formats, and older releases in none. With `isFinal` no commands follow, so the
    /// dump itself has to hold them.
    public func dump(_ fed: FedKey, isFinal: Bool, to output: inout ByteBuffer) {
        let key = fed.key
        let handle = fed.handle
        guard handle.exists else { return }
        value.removeAll()
        if let text = string(of: handle) {
            value.append(DumpPayload.typeString)
            text.withView { RDBString.append($0, to: &value) }
        } else if let collection = handle.peekCollection() {
            collection.appendRDBValue(withFieldDeadlines: isFinal, to: &value)
            if isFinal, collection.hasFieldDeadlines { hasDumpedFieldDeadlines = true }
        }
        layout.append(
            key: handle.name, value.view, database: key.database, deadline: handle.deadlineMilliseconds, to: &output)
        if !isFinal { remember(key, handle) }
    }

    public func send(_ fed: FedKey) {
        if fed.changedElements.map({ sendElements($0, fed.key, fed.handle) }) != true { sendWhole(fed.key, fed.handle) }
        remember(fed.key, fed.handle)
    }

    // MARK: Values

    /// Sends the RDB value in the buffer `value` as a RESTORE of this key, and clears the buffer.
    private func restore(_ key: WaitedKey, deadline: Int64?) {
        DumpPayload.finish(&value, version: DumpPayload.oldestVersion(ofType: value.view[0]))
        commands.append("RESTORE", key.name, Array("\(deadline ?? 0)".utf8), value.array, then: ["REPLACE", "ABSTTL"])
        value.removeAll()
        value.shrink(to: 1 << 20)
    }

    /// The key's value as a string; nil for any other type. Redis has no quotas, so a quota yields its remaining
    /// amount.
    private func string(of key: KeyHandle) -> [UInt8]? {
        if let quota = QuotaHandle(key, node.quotas, rawMilliseconds: SystemClock.rawMilliseconds) {
            return Array("\(quota.remaining)".utf8)
        }
        return key.bytes(of: key.peek())?.array
    }

    private func remember(_ key: WaitedKey, _ handle: KeyHandle) {
        let collection = handle.peekCollection()
        let outline = collection.flatMap { $0.count >= Self.largeCountMin ? Outline($0) : nil }
        if outline != nil || !outlines.isEmpty { outlines[key] = outline }
    }

    private func sendWhole(_ key: WaitedKey, _ handle: KeyHandle) {
        commands.select(key.database)
        guard handle.exists else { return commands.append("DEL", key.name) }
        let deadline = handle.deadlineMilliseconds.map { "\($0)" }
        if let text = string(of: handle) {
            return commands.append("SET", key.name, text, then: deadline.map { ["PXAT", $0] } ?? [])
        }
        guard let collection = handle.peekCollection() else { return }
        if collection.count >= Self.largeCountMin { hasReadLargeKey = true }
        value.removeAll()
        collection.appendRDBValue(withFieldDeadlines: false, to: &value)
        restore(key, deadline: handle.deadlineMilliseconds)
        guard collection.hasFieldDeadlines else { return }
        collection.forEach { commands.expire($0.name.array, of: key.name, at: $0.deadlineMilliseconds) }
    }

    /// Sends the changed elements. Returns false if the key has to be sent whole, which replaces any elements already
    /// sent.
    private func sendElements(_ names: [[UInt8]], _ key: WaitedKey, _ handle: KeyHandle) -> Bool {
        guard let outline = outlines[key],
            (outline.deadline ?? .max) > handle.nowMilliseconds + expiryMarginMilliseconds,
            let collection = handle.peekCollection(),
            collection.type == outline.type, !collection.isContested
        else { return false }
        commands.select(key.database)
        let update = CollectionUpdate(
            key: key.name, collection: collection, changed: names,
            commands: commands)
        guard update.send(since: outline) else { return false }
        let deadline = handle.deadlineMilliseconds
        if let deadline, deadline != outline.deadline { commands.append("PEXPIREAT", key.name, then: ["\(deadline)"]) }
        if deadline == nil, outline.deadline != nil { commands.append("PERSIST", key.name) }
        return true
    }
}

extension ReplicaCommands {
    /// Sends a field's deadline as HPEXPIREAT. A replica without that command logs an error and continues, and gets the
    /// hash again when the field has expired.
    func expire(_ field: [UInt8], of key: [UInt8], at deadline: Int64?) {
        guard let deadline else { return }
        append("HPEXPIREAT", key, Array("\(deadline)".utf8), Array("FIELDS".utf8), Array("1".utf8), field)
    }
}

extension CollectionHandle {
    public func appendRDBValue(withFieldDeadlines: Bool, to output: inout ByteBuffer) {
        if withFieldDeadlines, hasFieldDeadlines { return RDBCollectionForm.append(fieldsOf: self, to: &output) }
        RDBCollectionForm.append(type, parts: partCount, to: &output) { forEachPart($0) }
    }
}
