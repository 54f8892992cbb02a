/// Parts of a string: its length, a piece of it, a change inside it or at its end.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let stringRangeCommands: [Command] = [
    Command(
        name: "STRLEN", arity: 2, flags: [.readOnly, .fast, .relayable], keys: [.one("RO")], arguments: "key",
        summary: "Reports the size of a string in bytes, or 0 for a missing key.", since: "2.2.0", group: "string",
        handler: length),
    Command(
        name: "APPEND", arity: 3, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW INSERT")],
        arguments: "key value",
        summary: "Adds bytes at the end of a string and replies with the new size. A missing key counts as empty.",
        since: "2.0.0",
        group: "string",
        complexity:
            "Amortized O(M) for M appended bytes: a large string grows with spare capacity.",
        conflict:
            "all appends apply in timestamp order, except one that would exceed 512 MB; a concurrent SET replaces them",
        handler: append),
    Command(
        name: "GETRANGE", arity: 4, flags: [.readOnly, .relayable], keys: [.one("RO ACCESS")],
        arguments: "key start end",
        summary: "Reads the bytes of a string between two inclusive offsets. Negative offsets count from the end.",
        since: "2.4.0", group: "string",
        complexity: "O(M) for M bytes in the reply.", handler: range),
    Command(
        name: "SUBSTR", arity: 4, flags: [.readOnly], keys: [.one("RO ACCESS")], arguments: "key start end",
        summary: "Works exactly like GETRANGE, which replaced it.", since: "1.0.0", group: "string",
        complexity: "O(M) for M bytes in the reply.", handler: range),
    Command(
        name: "SETRANGE", arity: 4, flags: [.write, .denyOutOfMemory], keys: [.one("RW UPDATE")],
        arguments: "key offset value",
        summary:
            "Writes bytes into a string at an offset, padding any gap with zero bytes, and replies with the new size.",
        since: "2.2.0", group: "string", complexity: "O(M) for M bytes written, padding included.",
        conflict:
            "the later change of each byte wins; changes of different bytes all apply; a concurrent SET replaces them",
        handler: setRange),
]

extension StringValue {
    /// The string's length in bytes; 0 for a missing key.
    func length() throws(CommandError) -> Int {
        switch self {
        case .missing: 0
        case .wrongType: throw .wrongType
        case .bytes(let view): view.count
        case .integer(let number): decimalLength(number)
        case .shared(let block): block.count
        }
    }
}

extension KeyHandle {
    /// The value's bytes; empty if it is missing. Valid until the next such call or write.
    func text(of value: StringValue) throws(CommandError) -> ByteView {
        if case .wrongType = value { throw .wrongType }
        return bytes(of: value) ?? .empty
    }
}

@Sendable
private func length(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(1)
    call.reply.integer(try key.read().length())
}

@Sendable
private func append(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(1)
    let suffix = call.arguments[2]
    let present = if let length = key.lengthUnderLateAppends { length } else { try key.peek().length() }
    try requireLength(present, plus: suffix.count)
    try call.requireMemory(toPatch: key, length: present, end: present + suffix.count)
    call.reply.integer(key.append(suffix))
    key.notify(.string, "append")
}

@Sendable
private func range(_ call: inout Invocation) throws(CommandError) {
    var first = Int(try call.arguments.integer(2))
    var last = Int(try call.arguments.integer(3))
    let key = call.key(1)
    let text = try key.text(of: key.read())
    if first < 0, last < 0, first > last { return call.reply.bulk(.empty) }
    if first < 0 { first = max(first + text.count, 0) }
    if last < 0 { last = max(last + text.count, 0) }
    last = min(last, text.count - 1)
    call.reply.bulk(first > last ? .empty : text.slice(first, last - first + 1))
}

@Sendable
private func setRange(_ call: inout Invocation) throws(CommandError) {
    let offset = Int(try call.arguments.integer(2))
    guard offset >= 0 else { throw .fixed("ERR offset is out of range") }
    let key = call.key(1)
    let bytes = call.arguments[3]
    let present = try key.peek().length()
    if bytes.isEmpty { return call.reply.integer(present) }
    try requireLength(offset, plus: bytes.count)
    try call.requireMemory(toPatch: key, length: present, end: offset + bytes.count)
    call.reply.integer(key.overwrite(at: offset, bytes))
    key.notify(.string, "setrange")
}

private func requireLength(_ length: Int, plus added: Int) throws(CommandError) {
    let (sum, overflow) = length.addingReportingOverflow(added)
    if overflow || !Limits.admitsValue(bytes: sum) { throw .stringTooLong }
}
