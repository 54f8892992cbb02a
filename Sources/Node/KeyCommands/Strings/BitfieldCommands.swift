/// BITFIELD and BITFIELD_RO.
///
/// The arguments are parsed twice: to validate them and find the affected bytes, then to execute them. Adjacent fields
/// are edited in a copy of their bytes. For scattered fields each changed byte is recorded, so that other regions'
/// concurrent changes to the bytes in between survive. Either way the key is written once.
import A2Base
import A2CIntrinsics
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let bitfieldCommands: [Command] = [
    Command(
        name: "BITFIELD", arity: -2, flags: [.write, .denyOutOfMemory], keys: [.one("RW ACCESS UPDATE VARIABLE_FLAGS")],
        arguments:
            "key [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] <SET encoding offset value | INCRBY encoding offset increment> [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] <SET encoding offset value | INCRBY encoding offset increment> ...]]",
        summary: "Reads, writes and increments integers of up to 64 bits at any bit offset of a string.",
        since: "3.2.0", group: "bitmap",
        complexity: "O(1) per operation, plus the bytes by which the string grows.",
        conflict: "the later change of each byte wins, also for INCRBY; a concurrent SET replaces all changes",
        handler: bitfield),
    Command(
        name: "BITFIELD_RO", arity: -2, flags: [.readOnly, .fast], keys: [.one("RO ACCESS")],
        arguments: "key [GET encoding offset [GET encoding offset ...]]",
        summary:
            "Reads integers of up to 64 bits at any bit offset of a string. Accepts only the GET operation of BITFIELD.",
        since: "6.0.0",
        group: "bitmap", complexity: "O(1) per operation.", handler: bitfieldReadOnly),
]

/// The bytes that a call's operations affect.
private struct BitfieldReach {
    private(set) var operationCount = 0
    private(set) var writeCount = 0
    /// The bytes written are `writtenFirst..<writtenEnd`, unless `isScattered` says that they are not contiguous.
    private(set) var writtenFirst = 0
    private(set) var writtenEnd = 0
    private(set) var isScattered = false
    /// The minimum length of the value afterwards.
    private(set) var lengthMin = 0

    init(_ arguments: Arguments) throws(CommandError) {
        var parser = BitfieldParser()
        while let operation = try parser.next(arguments) {
            operationCount += 1
            if operation.kind != .get { include(operation.place) }
        }
    }

    private mutating func include(_ place: BitfieldPlace) {
        lengthMin = max(lengthMin, place.endByte)
        writeCount += 1
        if writeCount == 1 {
            writtenFirst = place.firstByte
            writtenEnd = place.endByte
        } else if place.firstByte <= writtenEnd, place.endByte >= writtenFirst {
            writtenFirst = min(writtenFirst, place.firstByte)
            writtenEnd = max(writtenEnd, place.endByte)
        } else {
            isScattered = true
        }
    }
}

@Sendable
private func bitfield(_ call: inout Invocation) throws(CommandError) {
    let reach = try BitfieldReach(call.arguments)
    let key = call.key(1)
    // Only a read-only call counts as a hit or a miss.
    let text = try key.text(of: reach.writeCount == 0 ? key.read() : key.peek())
    if reach.writeCount > 0 { try call.requireMemory(toPatch: key, length: text.count, end: reach.lengthMin) }
    try run(reach, key: key, text: text, call: &call)
}

@Sendable
private func bitfieldReadOnly(_ call: inout Invocation) throws(CommandError) {
    let reach = try BitfieldReach(call.arguments)
    guard reach.writeCount == 0 else { throw .fixed("ERR BITFIELD_RO only supports the GET subcommand") }
    let key = call.key(1)
    try run(reach, key: key, text: try key.text(of: key.read()), call: &call)
}

private func run(
    _ reach: BitfieldReach, key: KeyHandle, text: ByteView, call: inout Invocation
) throws(CommandError) {
    call.reply.array(reach.operationCount)
    var parser = BitfieldParser()
    var editor = BitfieldEditor(key, text, reach)
    while let operation = try parser.next(call.arguments) {
        if let result = editor.perform(operation) {
            call.reply.integer(result)
        } else {
            call.reply.null()
        }
    }
    editor.finish(lengthMin: reach.lengthMin)
}

/// Accumulates a call's changes to the value.
private struct BitfieldEditor: ~Copyable {
    private let key: KeyHandle
    private let text: ByteView
    /// A working copy of the bytes from `copyFirst`; empty if the fields are scattered.
    private var copy: ByteBuffer
    private let copyFirst: Int
    private let isScattered: Bool
    /// If the fields are scattered, the bytes changed so far. Only looked up, never iterated.
    private var scattered: [Int: UInt8] = [:]
    /// The same changes in order.
    private var parts: [(offset: Int, bytes: [UInt8])] = []
    /// The changed bytes lie in `changedFirst..<changedEnd`.
    private var changedFirst = Int.max
    private var changedEnd = 0

    init(_ key: KeyHandle, _ text: ByteView, _ reach: BitfieldReach) {
        self.key = key
        self.text = text
        isScattered = reach.isScattered
        copyFirst = reach.writtenFirst
        let count = reach.isScattered ? 0 : reach.writtenEnd - reach.writtenFirst
        copy = ByteBuffer(capacity: count)
        let present = min(max(text.count - copyFirst, 0), count)
        if present > 0 { copy.append(text.slice(copyFirst, present)) }
        a2_memory_zero(copy.writable, count - present)
        copy.commit(count - present)
    }

    /// Applies one operation. Returns its reply; nil if an overflow prevents the change.
    mutating func perform(_ operation: BitfieldOperation) -> Int64? {
        let place = operation.place
        let bytes = load(place.firstByte)
        let old = place.load(bytes)
        let exact: Int128
        switch operation.kind {
        case .get: return old
        case .set: exact = place.type.exact(operation.amount)
        case .increment: exact = Int128(old) + Int128(operation.amount)
        }
        guard let new = place.type.fit(exact, operation.overflow, isSet: operation.kind == .set) else { return nil }
        store(place.store(new, into: bytes), place)
        return operation.kind == .set ? old : new
    }

    /// Loads nine bytes as a big-endian number. Bytes past the end are zero.
    private borrowing func load(_ first: Int) -> UInt128 {
        var bytes: UInt128 = 0
        for index in first..<first + BitfieldPlace.bytesMax {
            var byte: UInt8 = 0
            if isScattered, let changed = scattered[index] {
                byte = changed
            } else if index >= copyFirst, index < copyFirst + copy.count {
                byte = copy.view[index - copyFirst]
            } else if index < text.count {
                byte = text[index]
            }
            bytes = bytes << 8 | UInt128(byte)
        }
        return bytes
    }

    private mutating func store(_ bytes: UInt128, _ place: BitfieldPlace) {
        var changed: [UInt8] = []
        for index in 0..<place.endByte - place.firstByte {
            let byte = UInt8(truncatingIfNeeded: bytes >> UInt128((BitfieldPlace.bytesMax - 1 - index) * 8))
            if isScattered {
                scattered[place.firstByte + index] = byte
                changed.append(byte)
            } else {
                copy.base[place.firstByte + index - copyFirst] = byte
            }
        }
        if isScattered { parts.append((offset: place.firstByte, bytes: changed)) }
        changedFirst = min(changedFirst, place.firstByte)
        changedEnd = max(changedEnd, place.endByte)
    }

    /// Writes the changes, and extends the value to cover all write operations, even failed ones.
    mutating func finish(lengthMin: Int) {
        let isTooShort = max(text.count, changedEnd) < lengthMin
        if isTooShort || changedFirst < changedEnd { key.notify(.string, "setbit") }
        if isScattered {
            if isTooShort { parts.append((offset: lengthMin - 1, bytes: [0])) }
            if !parts.isEmpty { key.overwrite(parts) }
            return
        }
        if isTooShort {
            changedFirst = min(changedFirst, lengthMin - 1)
            changedEnd = lengthMin
        }
        guard changedFirst < changedEnd else { return }
        _ = key.overwrite(at: changedFirst, copy.view.slice(changedFirst - copyFirst, changedEnd - changedFirst))
    }
}
