/// Helpers shared by the stream commands: building rows, parsing ids, requesting memory, and replying with entries.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

func streamRow(
    _ name: StaticString, arity: Int, flags: CommandFlags, claims: ClaimRule? = nil, key: KeySpec,
    arguments: StaticString,
    summary: StaticString, complexity: StaticString, since: StaticString = "5.0.0", conflict: StaticString = "",
    handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: arity, flags: flags, claims: claims, keys: [key], arguments: arguments, summary: summary,
        since: since,
        group: "stream", complexity: complexity, conflict: conflict,
        handler: handler)
}

let streamHelpRow = Command(
    name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
    summary: "Lists the subcommands with their arguments.",
    since: "5.0.0", group: "stream"
) { call in call.replyHelpFromRows() }

extension CommandError {
    static let badStreamID = CommandError.fixed("ERR Invalid stream ID specified as stream command argument")

    static func noStreamOrGroup(_ key: ByteView, _ group: ByteView, _ suffix: String = "") -> CommandError {
        .built("NOGROUP No such key '\(key.string)' or consumer group '\(group.string)'\(suffix)")
    }

    static func noGroup(_ key: ByteView, _ group: ByteView) -> CommandError {
        .built("NOGROUP No such consumer group '\(group.string)' for key name '\(key.string)'")
    }
}

extension StreamID {
    /// Parses `ms-seq`, or `ms` alone, which gets the sequence number `missingSequence`.
    init(text: ByteView, missingSequence: UInt64 = 0) throws(CommandError) {
        func number(_ digits: ByteView) throws(CommandError) -> UInt64 {
            guard digits.count < 128,
                let value = digits.canonicalInteger.flatMap({ UInt64(exactly: $0) }) ?? UInt64(digits.string)
            else { throw .badStreamID }
            return value
        }
        let dash = text.firstIndex(of: UInt8(ascii: "-")) ?? text.count
        self.init(
            try number(text.slice(0, dash)), dash == text.count ? missingSequence : try number(text.dropFirst(dash + 1))
        )
    }
}

extension Arguments {
    func streamID(_ index: Int) throws(CommandError) -> StreamID { try StreamID(text: self[index]) }

    func streamIDs(_ indices: Range<Int>) throws(CommandError) -> [StreamID] {
        try indices.map { (index) throws(CommandError) in try streamID(index) }
    }

    /// Parses a range bound: an id, `-`, `+`, or `(` and an id for an exclusive bound.
    func streamBound(_ index: Int, isStart: Bool) throws(CommandError) -> StreamID {
        if isWord(index, "-") { return .zero }
        if isWord(index, "+") { return .max }
        let isOpen = self[index].count > 1 && self[index][0] == UInt8(ascii: "(")
        let id = try StreamID(text: self[index].dropFirst(isOpen ? 1 : 0), missingSequence: isStart ? 0 : .max)
        guard let bound = !isOpen ? id : isStart ? id.next : id.previous else {
            throw .built("ERR invalid \(isStart ? "start" : "end") ID for the interval")
        }
        return bound
    }
}

extension Invocation {
    func stream(_ index: Int) throws(CommandError) -> StreamHandle? {
        try collection(index, .stream).map(StreamHandle.init)
    }

    /// Requests the memory for `StreamHandle.entries`, which lists up to `limit` entries for each node that added any.
    func requireMemory(toList ids: ClosedRange<StreamID>, of stream: StreamHandle, limit: Int) throws(CommandError) {
        guard limit > 1000, stream.cells.count > Self.ungrantedArgumentsMax else { return }
        let count = stream.count(of: ids, limitInEachLane: limit)
        // Halve the size, which the callee doubles: only entries below a kilobyte are copied, and only once.
        try requireMemory(toList: count, bytes: min(stream.cells.footprintBytes(ofElements: count), count << 10) / 2)
    }

    /// Requests the memory for removing pending entries. Each takes a record that includes the name of its group.
    func requireMemory(toAcknowledge count: Int, in group: GroupHandle) throws(CommandError) {
        try requireGrant(bytes: count * (320 + 2 * group.name.count), for: .removal)
    }

    /// Group and consumer names are stored in cells, which must stay within the size that every node accepts.
    func checkNames(_ indices: Range<Int>) throws(CommandError) {
        for index in indices where !Limits.admitsValue(bytes: 2 * arguments[index].count + 64) { throw .stringTooLong }
    }

    func streamToChange(_ index: Int) throws(CommandError) -> StreamHandle? {
        try collectionToChange(index, .stream).map(StreamHandle.init)
    }
}

extension ReplyWriter {
    mutating func id(_ id: StreamID) {
        guard let milliseconds = Int64(exactly: id.milliseconds), let sequence = Int64(exactly: id.sequence) else {
            return bulk(id.description)
        }
        guard reserve(64) else { return }
        bulkHeader(decimalLength(milliseconds) + 1 + decimalLength(sequence))
        buffer.append(decimal: milliseconds)
        buffer.append(UInt8(ascii: "-"))
        buffer.append(decimal: sequence)
        lineEnd()
    }

    mutating func ids(_ ids: [StreamID]) {
        array(ids.count)
        for one in ids { id(one) }
    }

    /// Writes a stream entry as an array of its id and its fields. The caller must append `extras` more elements to
    /// that array.
    mutating func entry(_ entry: StreamEntry, extras: Int = 0) {
        array(2 + extras)
        id(entry.id)
        array(entry.partCount)
        entry.forEachPart { bulk($0) }
    }

    mutating func entries(_ entries: [StreamEntry]) {
        array(entries.count)
        for one in entries { entry(one) }
    }
}
