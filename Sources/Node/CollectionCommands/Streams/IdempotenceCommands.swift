/// Idempotent XADD: its options IDMP and IDMPAUTO, and the commands that configure and restore its records.
import A2Base
import A2CRDT
import A2CXXHash
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let idempotenceCommands: [Command] = [
    streamRow(
        "XCFGSET", arity: -2, flags: [.write, .fast], key: .one("RW UPDATE"),
        arguments: "key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]",
        summary:
            "Sets for how long a stream recognizes a repeated XADD, and how many idempotent IDs it keeps for each producer. A change discards the known IDs.",
        complexity: "O(M log N) to discard M idempotent IDs, for a stream of N entries.", since: "8.6.0",
        conflict: "the later call sets both limits", handler: configure),
    streamRow(
        "XIDMPRECORD", arity: 5, flags: [.write, .denyOutOfMemory, .fast], key: .one("RW UPDATE"),
        arguments: "key pid iid id",
        summary: "Records an idempotent ID for an existing entry, as XADD with IDMP would have.",
        complexity: "O(W log N) for a stream of N entries written by W nodes.", since: "8.6.2",
        conflict: "the later call wins for the same producer and idempotent ID", handler: record),
]

/// IDMP or IDMPAUTO.
struct IdempotenceOption {
    private let producerIndex: Int
    private let isAutomatic: Bool

    /// The number of arguments after the keyword.
    var valueCount: Int { isAutomatic ? 1 : 2 }

    /// Nil if the argument is another option, or lacks its values.
    init?(_ arguments: Arguments, _ index: Int) throws(CommandError) {
        producerIndex = index + 1
        isAutomatic = arguments.isWord(index, "idmpauto")
        guard isAutomatic || arguments.isWord(index, "idmp"), index + valueCount < arguments.count else { return nil }
        if arguments[producerIndex].isEmpty {
            throw .built("ERR syntax error, \(isAutomatic ? "IDMPAUTO" : "IDMP") requires a non-empty producer ID")
        }
        if !isAutomatic, arguments[producerIndex + 1].isEmpty {
            throw .fixed("ERR syntax error, IDMP requires a non-empty idempotent ID")
        }
    }

    /// The producer id and the idempotent id. With IDMPAUTO the latter is a hash of `parts`, the argument indexes of
    /// the entry's fields and values; the order of the fields does not affect it.
    func names(
        _ call: borrowing Invocation, parts: Range<Int>
    ) throws(CommandError) -> (producer: [UInt8], idempotentID: [UInt8]) {
        try call.checkNames(producerIndex..<producerIndex + valueCount)
        let producer = call.arguments[producerIndex].array
        guard isAutomatic else { return (producer, call.arguments[producerIndex + 1].array) }
        var sum: UInt128 = 0
        for index in stride(from: parts.lowerBound, to: parts.upperBound, by: 2) {
            let field = call.arguments[index]
            let value = call.arguments[index + 1]
            let hash = a2_xxh3_wide(value.start, value.count, a2_xxh3(field.start, field.count))
            sum &+= UInt128(hash.high) << 64 | UInt128(hash.low)
        }
        return (producer, withUnsafeBytes(of: sum.littleEndian) { Array($0) })
    }
}

extension Invocation {
    func idempotence(of stream: StreamHandle) -> IdempotenceHandle {
        IdempotenceHandle(stream, standard: node.configuration.streams.idempotenceLimits)
    }

    /// Only a Redis primary sends IDMP with an explicit id. It has already decided that the entry is no duplicate.
    var acceptsExplicitIdempotentID: Bool { replaysPrimary }
}

@Sendable
private func configure(_ call: inout Invocation) throws(CommandError) {
    guard let stream = try call.streamToChange(1) else { throw .noSuchKey }
    var duration = Int?.none
    var size = Int?.none
    func read(
        _ index: Int, into value: inout Int?, name: StaticString, range: ClosedRange<Int>, unit: StaticString
    ) throws(CommandError) {
        guard value == nil else { throw .built("ERR \(name) specified multiple times") }
        let number = Int(try call.arguments.integer(index + 1))
        guard range ~= number else { throw .built("ERR \(name) must be between 1 and \(range.upperBound) \(unit)") }
        value = number
    }
    for index in stride(from: 2, to: call.arguments.count, by: 2) {
        guard index + 1 < call.arguments.count else { throw .syntax }
        if call.arguments.isWord(index, "idmp-duration") {
            try read(
                index, into: &duration, name: "IDMP-DURATION", range: IdempotenceLimits.durationRange, unit: "seconds")
        } else {
            guard call.arguments.isWord(index, "idmp-maxsize") else { throw .syntax }
            try read(index, into: &size, name: "IDMP-MAXSIZE", range: IdempotenceLimits.recordsRange, unit: "entries")
        }
    }
    guard duration != nil || size != nil else { throw .fixed("ERR At least one parameter must be specified") }
    let records = call.idempotence(of: stream)
    records.setLimits(
        IdempotenceLimits(
            durationSeconds: duration ?? records.limits.durationSeconds, recordsMax: size ?? records.limits.recordsMax))
    call.reply.ok()
}

@Sendable
private func record(_ call: inout Invocation) throws(CommandError) {
    let add = IdempotentAdd(
        producer: call.arguments[2].array, idempotentID: call.arguments[3].array,
        entry: try call.arguments.streamID(4))
    guard !add.producer.isEmpty else { throw .fixed("ERR producer ID must be non-empty") }
    guard !add.idempotentID.isEmpty else { throw .fixed("ERR idempotent ID must be non-empty") }
    try call.checkNames(2..<4)
    guard let stream = try call.streamToChange(1) else { throw .noSuchKey }
    guard stream.count(of: add.entry...add.entry) > 0 else { throw .fixed("ERR No such message in stream") }
    let records = call.idempotence(of: stream)
    switch records.entry(producer: add.producer, idempotentID: add.idempotentID) {
    case nil: records.record(add)
    case add.entry: break
    default: throw .fixed("ERR IID already exists for this producer with a different stream ID")
    }
    call.reply.ok()
}
