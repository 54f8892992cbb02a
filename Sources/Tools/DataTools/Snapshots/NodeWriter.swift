/// Writes keys to a running node or Redis as a client. The node gives them new stamps, so they win over everything it
/// has seen, including an accidental FLUSHALL.
import A2Base
import A2CRDT
import A2Commands
import A2Health
import A2Keyspace
import A2NodeState
import A2OS
import A2RDB
import A2RESP
import A2RESPClient
import A2RedisLink
import A2ToolSupport

final class NodeWriter {
    enum Style {
        /// Writes with commands that Redis has too, wherever those restore the value exactly. The writer continues
        /// after an error.
        case commands
        /// A2.RESTORE, so that concurrent writes on other nodes win. The first error ends the writing.
        case yielding
    }

    /// A command that awaits its reply.
    private struct Sent {
        enum Role {
            /// The first command of a key. It is the only one if `isWhole`, and may then be repeated.
            case key(CheckedKey, isWhole: Bool)
            case other
        }

        let name: [UInt8]
        let bytes: Range<Int>
        let role: Role
    }

    private let connection: Connection
    private let style: Style
    private let takesSlices: Bool
    private var database = 0
    private var round = ByteBuffer(capacity: 1 << 16)
    private var sent: [Sent] = []
    private var partCount = 0
    /// The commands that got TRYAGAIN and will be repeated. Restoring a budget gets that error until all members have
    /// forgotten the deleted budget.
    private var postponed: [(key: CheckedKey, command: [UInt8], error: String)] = []
    let check: WriteCheck
    private(set) var written = 0
    /// Keys that existed already, and were not replaced.
    private(set) var kept = 0
    private(set) var failed = 0
    private(set) var firstError: String?

    /// A round is sent once it has this many parts, where each command counts as one too. The node runs this many in
    /// under a millisecond, and then serves other clients.
    private static let partsPerRound = 256
    private static let bytesPerRound = 1 << 20
    private static let retryMillisecondsMax: Int64 = 30_000
    /// Compressing a shorter string costs more than sending it.
    private static let compressedBytesMin = 4096
    private static let restoreName = Array("A2.RESTORE".utf8)

    init(_ connection: Connection, style: Style = .commands) throws {
        self.connection = connection
        self.style = style
        _ = try connection.ask("SELECT", "0")
        try connection.requestWholeKeyspace()
        takesSlices = try connection.takesRestoredSlices()
        check = WriteCheck(connection)
    }

    /// Without `replaces`, an existing key is kept.
    func write(_ key: VisibleKey, replaces: Bool) throws(ToolFailure) {
        guard takesSlices || !key.hasGaps else {
            return try fail(
                "several nodes have served a group of the stream \(CheckedKey(key).shown), and \(connection.endpoint) "
                    + "would deliver some of its entries again. Restore into a2 of this release, or convert the "
                    + "snapshot to the format resp to accept that")
        }
        if !key.isOfSystem { try select(key.database) }
        var type = ValueType.string
        if case .collection(let found, _) = key.value { type = found }
        let needsSlices = takesSlices && (type == .stream || type.isRestoredInSlices && !replaces)
        if !key.isOfSystem, style == .yielding || needsSlices { return try restore(key, replaces: replaces) }
        let commands = WriteCommands.of(key, selected: &database, keepsExisting: !replaces)
        for (index, command) in commands.enumerated() {
            let isFirst = index == 0 && !key.isOfSystem
            try enqueue(command, isFirst ? .key(CheckedKey(key), isWhole: commands.count == 1) : .other)
        }
    }

    /// Creates the entries of a system record. An index or an alias that the node has already keeps its definition.
    func create(_ entries: [SystemDefinition.Entry], of record: SystemDefinition) throws(ToolFailure) {
        try select(record.row.moduleDatabase)
        for entry in entries { try enqueue(entry.creation, .other) }
    }

    /// Adds to a counter's existing value, so two imports of one counter sum up.
    func add(_ name: ByteView, _ amount: Int64, database: Int, deadline: Int64?) throws(ToolFailure) {
        try select(database)
        let key = CheckedKey(database: database, name: name.array, deadline: deadline)
        try enqueue([Array("INCRBY".utf8), key.name, Array("\(amount)".utf8)], .key(key, isWhole: false))
        if let deadline { try enqueue([Array("PEXPIREAT".utf8), key.name, Array("\(deadline)".utf8)], .other) }
    }

    /// Sends the rest, and repeats the postponed commands.
    func finish() throws(ToolFailure) {
        try flush()
        let deadline = SystemClock.monotonicTime + Self.retryMillisecondsMax
        while !postponed.isEmpty, SystemClock.monotonicTime < deadline {
            MachineFacts.pause(milliseconds: 500)
            for (key, command, _) in exchange(&postponed, with: []) {
                try select(key.database)
                let start = round.count
                round.append(command)
                try note(Sent(name: Array("RESTORE".utf8), bytes: start..<round.count, role: .key(key, isWhole: true)))
            }
            try flush()
        }
        for (key, _, error) in exchange(&postponed, with: []) { try fail("\(key.shown): \(error)") }
    }

    /// Sends the pending commands, then SELECT. Throws if the node lacks the database, so that no key lands in another.
    private func select(_ wanted: Int?) throws(ToolFailure) {
        guard let wanted, wanted != database else { return }
        try flush()
        do { _ = try connection.ask("SELECT", "\(wanted)") } catch { throw .refused("\(error)") }
        database = wanted
    }

    // MARK: A2.RESTORE

    private func restore(_ key: VisibleKey, replaces: Bool) throws(ToolFailure) {
        let checked = CheckedKey(key)
        let options = [Array("ABSTTL".utf8)] + (replaces ? [Array("REPLACE".utf8)] : [])
        func send(_ payload: [UInt8], _ options: [[UInt8]], _ role: Sent.Role) throws(ToolFailure) {
            let deadline = Array("\(key.deadline ?? 0)".utf8)
            try enqueue([Self.restoreName, checked.name, deadline, payload] + options, role)
        }
        if case .collection(_, let parts) = key.value { partCount += parts.count }
        guard takesSlices, case .collection = key.value else {
            return try send(wholePayload(of: key), options, .key(checked, isWhole: true))
        }
        var isFirst = true
        try WriteCommands.exactPayloads(of: key) { (payload, isLast) throws(ToolFailure) in
            guard exchange(&isFirst, with: false) else { return try extend(checked, with: payload) }
            if !isLast { try flush() }
            let writtenBefore = written
            try send(payload, options, .key(checked, isWhole: isLast))
            if !isLast { try flush() }
            return written > writtenBefore
        }
    }

    private func wholePayload(of key: VisibleKey) -> [UInt8] {
        guard case .string(let value) = key.value, value.count < Self.compressedBytesMin else {
            return WriteCommands.payload(of: key)
        }
        var payload = ByteBuffer(capacity: value.count + 16)
        payload.append(DumpPayload.typeString)
        RDBString.append(length: value.count, to: &payload)
        payload.append(value)
        DumpPayload.finish(&payload)
        return payload.array
    }

    /// Appends one slice to a key with A2.RESTORE EXTEND. Returns whether the next slice may follow.
    private func extend(_ key: CheckedKey, with payload: [UInt8]) throws(ToolFailure) -> Bool {
        let command = [Self.restoreName, key.name, Array("0".utf8), payload, Array("EXTEND".utf8)]
        let failure: String?
        do { failure = try connection.call(command, timeoutMilliseconds: 60_000).errorText } catch {
            throw ToolFailure(error.exitStatus, "\(error), and the key \(key.shown) is incomplete: delete it")
        }
        guard let failure else { return true }
        if key.hasExpired { return false }
        written -= 1
        try fail("\(failure), and the key \(key.shown) is incomplete: delete it")
        return false
    }

    // MARK: Rounds

    private func enqueue(_ command: [[UInt8]], _ role: Sent.Role) throws(ToolFailure) {
        let start = round.count
        round.append(request: command)
        try note(Sent(name: command[0], bytes: start..<round.count, role: role))
    }

    private func note(_ command: Sent) throws(ToolFailure) {
        sent.append(command)
        partCount += 1
        if partCount >= Self.partsPerRound || round.count >= Self.bytesPerRound { try flush() }
    }

    private func flush() throws(ToolFailure) {
        guard !sent.isEmpty else { return }
        let bytes = round.array
        connection.append(raw: bytes, expecting: sent.count)
        round.removeAll()
        partCount = 0
        let replies: [ReplyValue]
        do { replies = try connection.pipeline([], timeoutMilliseconds: 60_000) } catch {
            throw ToolFailure(error.exitStatus, error.description)
        }
        let errors = zip(exchange(&sent, with: []), replies).compactMap { take($1, of: $0, in: bytes) }
        for error in errors { try fail(error) }
        try check.makeRoom(selected: database)
    }

    /// Counts the reply to one command. Returns its error, unless that is an expected one.
    private func take(_ reply: ReplyValue, of command: Sent, in bytes: [UInt8]) -> String? {
        guard let error = reply.errorText else {
            guard case .key(let key, _) = command.role else { return nil }
            if reply.isNull {
                kept += 1
            } else {
                written += 1
                check.note(key)
            }
            return nil
        }
        if error.hasPrefix("BUSYKEY") {
            kept += 1
        } else if error.hasPrefix("TRYAGAIN"), case .key(let key, isWhole: true) = command.role {
            postponed.append((key, Array(bytes[command.bytes]), error))
        } else if !error.hasPrefix("ERR Library '"),
            !(command.name.starts(with: "FT.".utf8) && error.hasSuffix("already exists"))
        {
            return style == .yielding ? error : "\(command.name.text): \(error)"
        }
        return nil
    }

    private func fail(_ error: String) throws(ToolFailure) {
        failed += 1
        firstError = firstError ?? error
        if style == .yielding { throw .refused(error) }
    }
}

extension Connection {
    /// Whether A2.RESTORE has EXTEND and takes the cells of a stream. Release 0.11 does neither, and during an upgrade
    /// the home or the owner of a key may still run it.
    func takesRestoredSlices() throws -> Bool {
        guard try call("COMMAND", "DOCS", "A2.RESTORE", timeoutMilliseconds: 30_000).mentions("EXTEND") else {
            return false
        }
        let reports = NodeHealth.all(in: try call("A2.HEALTH", timeoutMilliseconds: 30_000), of: "")
        return !reports.flatMap(\.findings).contains {
            $0.code == "settings-differ" && $0.evidence.hasPrefix("version is ")
        }
    }
}

extension ReplyValue {
    fileprivate func mentions(_ word: String) -> Bool {
        let parts = elements ?? entries?.map(\.value) ?? []
        return text == word || parts.contains { $0.mentions(word) }
    }
}
