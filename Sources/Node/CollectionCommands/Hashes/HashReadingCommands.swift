/// Commands that read all fields of a hash, or random ones.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let hashReadingCommands: [Command] = [
    row(
        "HGETALL",
        "Reads a whole hash as field-value pairs. Up to 512 fields are in the order in which this node got them.",
        "O(N) for a hash of N fields."
    ) {
        (call) throws(CommandError) in try reply(&call, [.names, .values])
    },
    row("HKEYS", "Lists the field names of a hash, in the order of HGETALL.", "O(N) for a hash of N fields.") {
        (call) throws(CommandError) in try reply(&call, .names)
    },
    row(
        "HVALS", "Lists the values of a hash without their field names, in the order of HGETALL.",
        "O(N) for a hash of N fields."
    ) {
        (call) throws(CommandError) in try reply(&call, .values)
    },
    Command(
        name: "HRANDFIELD", arity: -2, flags: [.readOnly], keys: [.one("RO ACCESS")],
        arguments: "key [count [WITHVALUES]]",
        summary:
            "Samples the fields of a hash. A positive count yields distinct fields; a negative count allows repeats.",
        since: "6.2.0", group: "hash", complexity: "O(1) on average per field in the reply.",
        tips: "nondeterministic_output", handler: randomField),
]

private func row(
    _ name: StaticString, _ summary: StaticString, _ complexity: StaticString, handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: 2, flags: [.readOnly, .relayable], keys: [.one("RO ACCESS")], arguments: "key",
        summary: summary,
        since: "2.0.0", group: "hash", complexity: complexity, tips: "nondeterministic_output_order", handler: handler)
}

private struct Parts: OptionSet {
    let rawValue: UInt8
    static let names = Parts(rawValue: 1)
    static let values = Parts(rawValue: 2)
}

private func reply(_ call: inout Invocation, _ parts: Parts) throws(CommandError) {
    let kind: ReplyWriter.Aggregate = parts == [.names, .values] ? .map : .array
    if let hash = ClosedHash(reading: call.key(1)) {
        if kind == .map { call.reply.map(hash.count) } else { call.reply.array(hash.count) }
        return hash.forEach { name, value in
            if parts.contains(.names) { call.reply.bulk(name) }
            if parts.contains(.values) { call.replyValue(value) }
        }
    }
    let hash = try call.collection(1, .hash)
    let length = call.reply.beginDeferred(kind)
    var count = 0
    hash?.forEach { element in
        count += 1
        if parts.contains(.names) { call.reply.bulk(element.name) }
        if parts.contains(.values) { call.replyValue(element.value) }
    }
    call.reply.endDeferred(length, count: count)
}

@Sendable
private func randomField(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count > 2 else {
        guard let element = try call.collection(1, .hash)?.randomElement() else { return call.reply.null() }
        return call.reply.bulk(element.name)
    }
    try call.replyRandomPairs(.hash, "withvalues") { call, field in call.replyValue(field.value) }
}
