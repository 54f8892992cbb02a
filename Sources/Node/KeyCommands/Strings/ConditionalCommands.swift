/// Writes that depend on a key's current value or on its digest: the conditions of SET, and DELEX and DELIFEQ.
import A2Base
import A2CXXHash
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

private let deleteConflict: StaticString =
    "the condition is checked on this node only, so it may hold in both regions; a concurrent write survives"

let conditionalCommands: [Command] = [
    Command(
        name: "DIGEST", arity: 2, flags: [.readOnly, .fast], keys: [.one("RO ACCESS")], arguments: "key",
        summary: "Reports the 64-bit XXH3 hash of a string in hexadecimal, for the conditions IFDEQ and IFDNE.",
        since: "8.4.0", group: "string", complexity: "O(N) for a string of N bytes.", handler: digest),
    Command(
        name: "DELEX", arity: -2, flags: [.write, .fast], claims: .byOption(after: 0), keys: [.one("RW DELETE")],
        arguments: "key [IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE ifdne-digest]",
        summary: "Deletes a key if its string, or the digest of it, is equal or unequal to the given one.",
        since: "8.4.0", group: "string", complexity: "O(N) for a string of N bytes.", conflict: deleteConflict,
        handler: deleteIf),
    Command(
        name: "DELIFEQ", arity: 3, flags: [.write, .fast], claims: .replaces, keys: [.one("RM DELETE")],
        arguments: "key value",
        summary: "Deletes a key if it holds the given string, like DELEX with IFEQ.", since: "9.0.0",
        group: "string", complexity: "O(N) for a string of N bytes.", conflict: deleteConflict
    ) { (call) throws(CommandError) in try delete(&call, if: ValueCondition(.equal, operand: call.arguments[2])) },
]

struct ValueCondition {
    enum Test {
        case equal, unequal, equalDigest, unequalDigest

        init?(_ arguments: Arguments, _ index: Int) {
            if arguments.isWord(index, "ifeq") {
                self = .equal
            } else if arguments.isWord(index, "ifne") {
                self = .unequal
            } else if arguments.isWord(index, "ifdeq") {
                self = .equalDigest
            } else if arguments.isWord(index, "ifdne") {
                self = .unequalDigest
            } else {
                return nil
            }
        }
    }

    let test: Test
    private let operand: ByteView

    init(_ test: Test, operand: ByteView) {
        self.test = test
        self.operand = operand
    }

    /// Whether the key meets the condition. A missing key is unequal to everything.
    func holds(for key: KeyHandle) throws(CommandError) -> Bool {
        let value = key.peek()
        if value.isMissing { return test == .unequal || test == .unequalDigest }
        let text = try key.text(of: value)
        switch test {
        case .equal, .unequal: return (text == operand) == (test == .equal)
        case .equalDigest, .unequalDigest:
            guard operand.count == 16 else { throw .fixed("ERR must be exactly 16 hexadecimal characters") }
            return withDigest(of: text) { operand.equalsIgnoringCase($0) } == (test == .equalDigest)
        }
    }
}

private func withDigest<Result>(of text: ByteView, _ body: (ByteView) -> Result) -> Result {
    let hash = a2_xxh3(text.start, text.count)
    let alphabet = ByteView("0123456789abcdef")
    let digits = InlineArray<16, UInt8> { alphabet[Int(hash >> UInt64(60 - 4 * $0) & 15)] }
    return withUnsafePointer(to: digits) {
        body(ByteView(start: UnsafeRawPointer($0).assumingMemoryBound(to: UInt8.self), count: 16))
    }
}

@Sendable
private func digest(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(1)
    let value = key.read()
    if value.isMissing { return call.reply.null() }
    withDigest(of: try key.text(of: value)) { call.reply.bulk($0) }
}

@Sendable
private func deleteIf(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.count == 2 { return call.reply.integer(call.key(1).deleteAndNotify() ? 1 : 0) }
    guard call.arguments.count == 4 else { throw .wrongArity(call.commandName) }
    switch call.key(1).peek() {
    case .missing: return call.reply.integer(0)
    case .wrongType: throw .fixed("ERR Key should be of string type if conditions are specified")
    case .bytes, .integer, .shared: break
    }
    guard let test = ValueCondition.Test(call.arguments, 2) else {
        throw .fixed("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
    }
    try delete(&call, if: ValueCondition(test, operand: call.arguments[3]))
}

private func delete(_ call: inout Invocation, if condition: ValueCondition) throws(CommandError) {
    let key = call.key(1)
    guard try condition.holds(for: key), key.deleteAndNotify() else { return call.reply.integer(0) }
    call.reply.integer(1)
}
