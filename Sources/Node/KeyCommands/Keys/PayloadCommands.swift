/// DUMP and RESTORE: a value as one opaque string in Redis' format.
import A2Base
import A2CRDT
import A2Commands
import A2JSON
import A2Keyspace
import A2NodeState
import A2RDB
import A2RESP

let payloadCommands: [Command] = [
    Command(
        name: "DUMP", arity: 2, flags: [.readOnly], keys: [.one("RO ACCESS")], arguments: "key",
        summary:
            "Encodes a value in the RDB format, with a checksum, for use with RESTORE. The key's TTL is not included.",
        since: "2.6.0",
        group: "generic",
        complexity:
            "O(N) for a value of N bytes.",
        tips: "nondeterministic_output", handler: dump),
    Command(
        name: "RESTORE", arity: -4, flags: [.write, .denyOutOfMemory], keys: [.one("OW UPDATE")],
        arguments: "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
        summary:
            "Stores a value from the output of DUMP, made by a2 or Redis. Fails if the key exists, unless REPLACE is given.",
        since: "2.6.0", group: "generic",
        complexity:
            "O(N) for a payload of N bytes, plus O(M log M) for a list, sorted set or stream of M elements.",
        conflict: "counts as a new write: the later string wins, and collections merge",
        categories: "@dangerous", handler: restore),
    Command(
        name: "RESTORE-ASKING", arity: -4, flags: [.write, .denyOutOfMemory], keys: [.one("OW UPDATE")],
        arguments: "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
        summary: "Works like RESTORE. MIGRATE on a node of a Redis Cluster sends it.", since: "3.0.0",
        group: "generic", complexity: "The same as RESTORE.", conflict: "merges like RESTORE",
        categories: "@dangerous", handler: restore),
    Command(
        name: "A2.RESTORE", arity: -4, flags: [.write, .denyOutOfMemory, .noMulti, .noScript],
        keys: [.one("OW UPDATE")],
        arguments: "key ttl serialized-value [REPLACE | EXTEND] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
        summary:
            "Works like RESTORE, but concurrent writes on other nodes take precedence over the restored value. EXTEND adds the elements to an existing collection and keeps its TTL, so that a large one can be sent in slices.",
        since: "0.9.0", group: "a2", complexity: "The same as RESTORE.",
        conflict:
            "a concurrently written value or field wins regardless of timestamps; increments add up",
        categories: "@keyspace @dangerous", handler: restoreYielding),
]

extension DumpPayload {
    /// Decodes the value in a verified body. Like Redis, it ignores trailing bytes.
    static func read(_ body: ByteView, isValkey: Bool, for call: borrowing Invocation) throws(CommandError)
        -> RestoredValue
    {
        var reader = ByteReader(body)
        var expandableBytes = call.valueBytesMax
        let refusal = RequestMemory(call.node).refusal
        func readString(into part: inout ByteBuffer) throws(CommandError) {
            expandableBytes -= RDBString.expandedLength(at: reader)
            guard expandableBytes >= 0 else { throw refusal }
            guard RDBString.read(&reader, into: &part) else { throw badFormat }
        }
        let type = reader.byte()
        guard reader.isValid else { throw badFormat }
        if type == typeString {
            var value = ByteBuffer(capacity: 64)
            try call.requireMemory(valueBytes: RDBString.expandedLength(at: reader))
            try readString(into: &value)
            return .string(value)
        }
        guard let form = RDBCollectionForm(dumpTag: type, isValkey: isValkey) else { throw badFormat }
        var parts = call.boundedList()
        let isWhole = try form.read(into: &parts) { () throws(CommandError) in
            guard let length = RDBString.readLength(&reader) else { throw badFormat }
            return length
        } string: { (part) throws(CommandError) in
            try readString(into: &part)
        } bytes: { (count, part) throws(CommandError) in
            guard count <= reader.remaining else { throw badFormat }
            part.append(reader.view(count))
        }
        if parts.hasOverflowed { throw refusal }
        guard isWhole, parts.count > 0 else { throw badFormat }
        try call.requireShortName(at: 1, writes: parts.count / form.partsPerElement)
        try call.requireMemory(toWrite: parts.count, bytes: parts.view.count)
        if type == typeStreamCells, !areStreamCells(parts.view) { throw badFormat }
        if form.type == .quota {
            var words: [[UInt8]] = []
            NameList.forEach(in: parts.view) { words.append($0.array) }
            guard let image = QuotaImage(parts: words) else { throw badFormat }
            return .quota(image)
        }
        if form.type == .json {
            guard let document = try ParsedValue(parts: parts.view, grant: call.grant) else { throw badFormat }
            return .document(document)
        }
        return .collection(form.type, partsPerElement: form.partsPerElement, parts)
    }

    private static func areStreamCells(_ parts: ByteView) -> Bool {
        var reader = ByteReader(parts)
        while !reader.isAtEnd {
            guard StreamName.isValid(reader.lengthPrefixed()) else { return false }
            _ = reader.lengthPrefixed()
        }
        return true
    }

    private static let badFormat = CommandError.fixed("ERR Bad data format")
}

enum RestoredValue: ~Copyable {
    case string(ByteBuffer)
    case quota(QuotaImage)
    case document(ParsedValue)
    /// The parts in the order of `forEachPart`.
    case collection(ValueType, partsPerElement: Int, NameList)
}

@Sendable
private func dump(_ call: inout Invocation) throws(CommandError) {
    // Look the key up first, because a cold value has its size only once it is loaded.
    let collection = call.key(1).peekCollection()
    // The payload of a stream is built from a list of its entries, in the order of their ids.
    let listedCount = collection?.type == .stream ? collection?.count ?? 0 : 0
    try call.requireMemory(toList: listedCount, bytes: call.key(1).footprintBytes)
    guard let payload = call.dumpPayload(of: call.key(1)) else { return call.reply.null() }
    call.reply.bulk(payload.view)
}

extension Invocation {
    /// The key's value in the format of DUMP; nil for a missing key.
    func dumpPayload(of key: KeyHandle) -> ByteBuffer? {
        let value = key.read()
        guard let collection = key.peekCollection() else {
            guard let bytes = key.bytes(of: value) else { return nil }
            return DumpPayload.make(bytes)
        }
        if collection.hasFieldDeadlines {
            var payload = ByteBuffer(capacity: 256)
            RDBCollectionForm.append(fieldsOf: collection, to: &payload)
            DumpPayload.finish(&payload, version: DumpPayload.versionOfFieldDeadlines)
            return payload
        }
        if let quota = quota(key) {
            let parts = QuotaImage(quota.rule, left: quota.remaining).parts
            return DumpPayload.make(.quota, parts: parts.count) { show in for part in parts { part.withView(show) } }
        }
        return DumpPayload.make(collection.type, parts: collection.partCount) { collection.forEachPart($0) }
    }
}

private struct RestoreOptions {
    enum Mode {
        case create, replace, extend
    }

    var mode = Mode.create
    var isAbsolute = false
    var idleSeconds: Int64?
    var frequency: UInt8?

    init(_ arguments: Arguments, mayExtend: Bool) throws(CommandError) {
        var index = 4
        while index < arguments.count {
            let hasNext = index + 1 < arguments.count
            if arguments.isWord(index, "replace"), mode != .extend {
                mode = .replace
            } else if arguments.isWord(index, "extend"), mayExtend, mode != .replace {
                mode = .extend
            } else if arguments.isWord(index, "absttl") {
                isAbsolute = true
            } else if arguments.isWord(index, "idletime"), hasNext, frequency == nil {
                index += 1
                let seconds = try arguments.integer(index)
                guard seconds >= 0 else { throw .fixed("ERR Invalid IDLETIME value, must be >= 0") }
                idleSeconds = seconds
            } else if arguments.isWord(index, "freq"), hasNext, idleSeconds == nil {
                index += 1
                guard let counter = UInt8(exactly: try arguments.integer(index)) else {
                    throw .fixed("ERR Invalid FREQ value, must be >= 0 and <= 255")
                }
                frequency = counter
            } else {
                throw .syntax
            }
            index += 1
        }
    }
}

@Sendable
private func restore(_ call: inout Invocation) throws(CommandError) {
    try restore(&call, try RestoreOptions(call.arguments, mayExtend: false))
}

private func restore(_ call: inout Invocation, _ options: RestoreOptions) throws(CommandError) {
    let key = call.key(1)
    guard options.mode != .create || !key.exists else { throw .fixed("BUSYKEY Target key name already exists.") }
    let lifetime = try call.arguments.integer(2)
    guard lifetime >= 0 else { throw .fixed("ERR Invalid TTL value, must be >= 0") }
    guard let body = DumpPayload.body(of: call.arguments[3]) else {
        throw .fixed("ERR DUMP payload version or checksum are wrong")
    }
    let value = try DumpPayload.read(body, isValkey: DumpPayload.isOfValkey(call.arguments[3]), for: call)
    if options.mode == .extend {
        try key.extend(with: value)
        key.notify(.generic, "restore")
        return call.reply.ok()
    }
    var deadline: Int64?
    if lifetime > 0 {
        let sum = lifetime.addingReportingOverflow(call.timeOrigin(isRelative: !options.isAbsolute))
        // Int64.max means "never" in a record. On overflow the deadline wraps as in Redis, so the key is expired.
        deadline = min(sum.partialValue, .max - 1)
    }
    if let deadline, call.hasPassed(deadline) {
        key.deleteAndNotify()
    } else {
        try key.write(value, deadline: deadline, for: call)
        key.notify(.generic, "restore")
        if let seconds = options.idleSeconds { key.setIdle(seconds: seconds) }
        if let frequency = options.frequency { key.setFrequency(frequency) }
    }
    call.reply.ok()
}

/// Restores a key so that concurrent writes win over it. `yieldToConcurrentWrites` would affect the other writes of a
/// draft too, so this command is not allowed in MULTI or scripts.
@Sendable
private func restoreYielding(_ call: inout Invocation) throws(CommandError) {
    // A strong key has no concurrent writes.
    if !call.session.strong.isHosted { call.key(1).yieldToConcurrentWrites() }
    try restore(&call, try RestoreOptions(call.arguments, mayExtend: true))
}

extension KeyHandle {
    fileprivate func extend(with value: consuming RestoredValue) throws(CommandError) {
        guard exists else { throw .fixed("ERR no such key") }
        switch consume value {
        case .collection(let found, let partsPerElement, let parts):
            guard type == found, extend(found, with: parts.view, partsPerElement: partsPerElement) else {
                throw .wrongType
            }
        default: throw .wrongType
        }
    }

    /// Replaces the key's value with a restored one.
    fileprivate func write(_ value: consuming RestoredValue, deadline: Int64?, for call: borrowing Invocation)
        throws(CommandError)
    {
        switch consume value {
        case .quota(let image):
            try call.define(self, image.rule, left: image.left)
            if let deadline { setDeadline(milliseconds: deadline) } else { _ = persist() }
        case .document(let document): try replace(withDocument: document, deadline: deadline)
        case .string(let bytes): set(.bytes(bytes.view), deadline: deadline.map { .at(milliseconds: $0) } ?? .none)
        case .collection(let type, let partsPerElement, let parts):
            guard replace(with: type, parts.view, partsPerElement: partsPerElement, deadline: deadline) else {
                throw .wrongType
            }
        }
    }
}
