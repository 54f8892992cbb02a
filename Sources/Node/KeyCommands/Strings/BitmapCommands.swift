/// Bitmap commands: set, get, count, search and combine the bits of strings.
import A2Base
import A2CIntrinsics
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let bitmapCommands: [Command] = [
    Command(
        name: "SETBIT", arity: 4, flags: [.write, .denyOutOfMemory], keys: [.one("RW ACCESS UPDATE")],
        arguments: "key offset value",
        summary:
            "Writes one bit of a string, extending the string with zero bytes if needed, and replies with the old bit.",
        since: "2.2.0", group: "bitmap", complexity: "O(1), plus the bytes by which the string grows.",
        conflict:
            "the later change of each bit wins; changes of different bits all apply; a concurrent SET replaces them",
        handler: setBit),
    Command(
        name: "GETBIT", arity: 3, flags: [.readOnly, .fast], keys: [.one("RO ACCESS")], arguments: "key offset",
        summary: "Reads one bit of a string. Bits beyond the end read as 0.", since: "2.2.0", group: "bitmap",
        handler: getBit),
    Command(
        name: "BITCOUNT", arity: -2, flags: [.readOnly], keys: [.one("RO ACCESS")],
        arguments: "key [start end [BYTE | BIT]]",
        summary: "Reports how many bits are 1 in a string, or in a range of its bytes or bits.", since: "2.6.0",
        group: "bitmap", complexity: "O(N) for a range of N bytes.", handler: bitCount),
    Command(
        name: "BITPOS", arity: -3, flags: [.readOnly], keys: [.one("RO ACCESS")],
        arguments: "key bit [start [end [BYTE | BIT]]]",
        summary: "Searches a string, or a range of it, for a bit value and replies with the lowest matching offset.",
        since: "2.8.7", group: "bitmap",
        complexity: "O(N) for N bytes searched.", handler: bitPosition),
    Command(
        name: "BITOP", arity: -4, flags: [.write, .denyOutOfMemory],
        keys: [.one("OW UPDATE", at: 2), KeySpec(3, -1, "RO ACCESS")],
        arguments: "<AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destkey key [key ...]",
        summary:
            "Combines strings bit by bit into a destination key, padding shorter ones with zero bytes. DIFF keeps the bits that only the first has, DIFF1 those that it lacks, ANDOR those that it shares; ONE keeps those of exactly one input.",
        since: "2.6.0",
        group: "bitmap", complexity: "O(K*N) for K inputs, the longest of N bytes.",
        conflict: "the result is written as by SET", handler: bitOperation),
]

extension Arguments {
    /// Parses a bit offset within the maximum string size. With `fieldBits`, `#2` is the third field of that width.
    func bitOffset(_ index: Int, fieldBits: Int? = nil) throws(CommandError) -> Int {
        var text = self[index]
        var scale = 1
        if let fieldBits, text.count > 0, text[0] == UInt8(ascii: "#") {
            text = text.dropFirst(1)
            scale = fieldBits
        }
        guard let number = text.canonicalInteger, number >= 0 else { throw .bitOffset }
        let (offset, overflow) = Int(number).multipliedReportingOverflow(by: scale)
        guard !overflow, Limits.admitsValue(bytes: (offset >> 3) + 1) else { throw .bitOffset }
        return offset
    }
}

extension CommandError {
    static let bitOffset = CommandError.fixed("ERR bit offset is not an integer or out of range")
}

// MARK: One bit

@Sendable
private func setBit(_ call: inout Invocation) throws(CommandError) {
    let offset = try call.arguments.bitOffset(2)
    guard let bit = call.arguments[3].canonicalInteger, bit == 0 || bit == 1 else {
        throw .fixed("ERR bit is not an integer or out of range")
    }
    let key = call.key(1)
    let text = try key.text(of: key.peek())
    try call.requireMemory(toPatch: key, length: text.count, end: offset / 8 + 1)
    let old = Bits.isSet(offset, in: text)
    if old != (bit == 1) || offset / 8 >= text.count { key.notify(.string, "setbit") }
    // Written even if unchanged, so that it takes part in last-writer-wins against a concurrent change of the bit.
    key.setBit(at: offset, to: bit == 1)
    call.reply.integer(old ? 1 : 0)
}

@Sendable
private func getBit(_ call: inout Invocation) throws(CommandError) {
    let offset = try call.arguments.bitOffset(2)
    let key = call.key(1)
    call.reply.integer(Bits.isSet(offset, in: try key.text(of: key.read())) ? 1 : 0)
}

// MARK: Counting and searching

/// The range argument of BITCOUNT and BITPOS.
private struct BitRange {
    var first: Int
    var last: Int
    /// Whether the bounds are in bits rather than bytes.
    var countsBits: Bool

    /// Resolves negative bounds, clamps both to `text`, and returns them as bit offsets.
    func resolved(in text: ByteView) -> (first: Int, last: Int) {
        let length = countsBits ? text.count * 8 : text.count
        let from = first < 0 ? max(first + length, 0) : first
        let through = min(last < 0 ? max(last + length, 0) : last, length - 1)
        if from > through { return (0, -1) }
        return countsBits ? (from, through) : (from * 8, through * 8 + 7)
    }
}

extension Arguments {
    fileprivate func isBitUnit(_ index: Int) throws(CommandError) -> Bool {
        if isWord(index, "bit") { return true }
        if isWord(index, "byte") { return false }
        throw .syntax
    }
}

@Sendable
private func bitCount(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    var range = BitRange(first: 0, last: -1, countsBits: false)
    if arguments.count != 2 {
        guard arguments.count == 4 || arguments.count == 5 else { throw .syntax }
        range.first = Int(try arguments.integer(2))
        range.last = Int(try arguments.integer(3))
        if arguments.count == 5 { range.countsBits = try arguments.isBitUnit(4) }
    }
    let key = call.key(1)
    let value = key.read()
    if value.isMissing { return call.reply.integer(0) }
    let text = try key.text(of: value)
    if arguments.count == 2 { return call.reply.integer(Bits.count(text)) }
    if range.first < 0, range.last < 0, range.first > range.last { return call.reply.integer(0) }
    let (first, last) = range.resolved(in: text)
    call.reply.integer(first > last ? 0 : Bits.count(text, from: first, through: last))
}

@Sendable
private func bitPosition(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    let wanted = try arguments.integer(2)
    guard wanted == 0 || wanted == 1 else { throw .fixed("ERR The bit argument must be 1 or 0.") }
    let bit = wanted == 1
    guard arguments.count <= 6 else { throw .syntax }
    var range = BitRange(first: 0, last: -1, countsBits: false)
    if arguments.count > 3 { range.first = Int(try arguments.integer(3)) }
    if arguments.count == 6 { range.countsBits = try arguments.isBitUnit(5) }
    if arguments.count > 4 { range.last = Int(try arguments.integer(4)) }
    let key = call.key(1)
    let value = key.read()
    // A missing key is an infinite string of zeros, wherever the search begins.
    if value.isMissing { return call.reply.integer(bit ? -1 : 0) }
    let text = try key.text(of: value)
    let (first, last) = range.resolved(in: text)
    if first > last { return call.reply.integer(-1) }
    if let found = Bits.index(of: bit, in: text, from: first, through: last) { return call.reply.integer(found) }
    // Without an end argument, the string counts as padded with zeros.
    call.reply.integer(bit || arguments.count > 4 ? -1 : text.count * 8)
}

// MARK: BITOP

private enum BitOperation: CaseIterable {
    case and, or, xor, not, firstOnly, othersOnly, firstAndOther, exactlyOne

    var name: StaticString {
        switch self {
        case .and: "AND"
        case .or: "OR"
        case .xor: "XOR"
        case .not: "NOT"
        case .firstOnly: "DIFF"
        case .othersOnly: "DIFF1"
        case .firstAndOther: "ANDOR"
        case .exactlyOne: "ONE"
        }
    }

    /// Whether it combines the first source with the union of the others.
    var contrastsFirst: Bool { self == .firstOnly || self == .othersOnly || self == .firstAndOther }

    /// Writes the result to the `count` bytes at `target`. Sources are padded with zeros.
    func apply(_ call: borrowing Invocation, to target: UnsafeMutablePointer<UInt8>, count: Int) throws(CommandError) {
        func source(_ index: Int) throws(CommandError) -> ByteView {
            let key = call.key(index)
            return try key.text(of: key.peek())
        }
        func intersect(with source: ByteView) {
            Bits.combine(target, with: source) { $0 & $1 }
            a2_memory_zero(target + source.count, count - source.count)
        }
        let first = contrastsFirst ? 4 : 3
        let start = try source(first)
        a2_memory_copy(target, start.start, start.count)
        a2_memory_zero(target + start.count, count - start.count)
        var repeated = [UInt8](repeating: 0, count: self == .exactlyOne ? count : 0)
        for index in first + 1..<call.arguments.count {
            let next = try source(index)
            if self == .exactlyOne {
                for at in 0..<next.count { repeated[at] |= target[at] & next.start[at] }
            }
            switch self {
            case .and: intersect(with: next)
            case .xor: Bits.combine(target, with: next) { $0 ^ $1 }
            default: Bits.combine(target, with: next) { $0 | $1 }
            }
        }
        if self == .not || self == .firstOnly {
            Bits.combine(target, with: ByteView(start: target, count: count)) { old, _ in ~old }
        }
        switch self {
        case .and, .or, .xor, .not: break
        case .firstOnly, .firstAndOther: intersect(with: try source(3))
        case .othersOnly: Bits.combine(target, with: try source(3)) { $0 & ~$1 }
        case .exactlyOne: repeated.withView { view in Bits.combine(target, with: view) { $0 & ~$1 } }
        }
    }
}

@Sendable
private func bitOperation(_ call: inout Invocation) throws(CommandError) {
    let name = call.arguments[1]
    guard let operation = BitOperation.allCases.first(where: { name.equalsIgnoringCase(ByteView($0.name)) }) else {
        throw .syntax
    }
    if operation.contrastsFirst, call.arguments.count < 5 {
        throw .built("ERR BITOP \(operation.name) must be called with at least two source keys.")
    }
    if operation == .not, call.arguments.count != 4 {
        throw .fixed("ERR BITOP NOT must be called with a single source key.")
    }
    var count = 0
    for index in 3..<call.arguments.count {
        let key = call.key(index)
        count = max(count, try key.read().length())
    }
    let destination = call.key(2)
    try call.requireMemory(valueBytes: count - ((try? destination.peek().length()) ?? 0))
    if operation == .exactlyOne { try call.requireMemory(temporaryBytes: count) }
    call.reply.integer(count)
    guard count > 0 else {
        destination.deleteAndNotify()
        return
    }
    let result = CountedBlock.allocate(capacity: count)
    result.count = count
    try operation.apply(call, to: result.bytes, count: count)
    destination.setRaw(result)
    destination.notify(.string, "set")
}
