/// HyperLogLog commands: cardinality estimates in at most 12 KB.
///
/// The value is a string, as in Redis. PFADD writes a patch that raises registers, so concurrent additions merge.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let hyperLogLogCommands: [Command] = [
    Command(
        name: "PFADD", arity: -2, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW INSERT")],
        arguments: "key [element [element ...]]",
        summary: "Records elements in a HyperLogLog. Replies 1 if a register changed or the key is new, otherwise 0.",
        since: "2.8.9",
        group: "hyperloglog", complexity: "O(1) per element, plus a pass over the value of at most 12 KB.",
        conflict: "the elements added in all regions are counted; a concurrent DEL wins",
        handler: add),
    Command(
        name: "PFCOUNT", arity: -2, flags: [.readOnly], keys: [KeySpec(1, -1, "RW ACCESS")],
        arguments: "key [key ...]",
        summary:
            "Estimates how many distinct elements the given HyperLogLogs have recorded together. The standard error is 0.81%.",
        since: "2.8.9", group: "hyperloglog",
        complexity:
            "O(1) per key: each call reads all 16,384 registers, because the estimate is not cached.",
        handler: count),
    Command(
        name: "PFMERGE", arity: -2, flags: [.write, .denyOutOfMemory],
        keys: [KeySpec(1, 1, "RW ACCESS INSERT"), KeySpec(2, -1, "RO ACCESS")],
        arguments: "destkey [sourcekey [sourcekey ...]]",
        summary: "Adds everything that the source HyperLogLogs have recorded to the destination.", since: "2.8.9",
        group: "hyperloglog",
        complexity: "O(1) per key: a pass over its 16,384 registers.",
        conflict: "the elements added in all regions are counted; a concurrent DEL wins",
        handler: merge),
    Command(
        name: "PFDEBUG", arity: 3, flags: [.write, .denyOutOfMemory, .admin], keys: [.one("RW ACCESS", at: 2)],
        arguments: "<GETREG | DECODE | ENCODING | TODENSE> key",
        summary:
            "Shows the registers or the encoding of a HyperLogLog, or converts it to the dense encoding. Meant for tests.",
        since: "2.8.9", group: "hyperloglog",
        complexity: "O(1): a pass over 16,384 registers.", conflict: "merges like a SET of the value", handler: debug),
    Command(
        name: "PFSELFTEST", arity: 1, impact: .reads, flags: [.admin],
        summary: "Checks the HyperLogLog encodings and the accuracy of the estimate on generated data. Touches no key.",
        since: "2.8.9", group: "hyperloglog",
        complexity: "O(1), but slow: it hashes a million elements.", handler: test),
]

extension CommandError {
    fileprivate static let damagedHyperLogLog = CommandError.fixed("INVALIDOBJ Corrupted HLL object detected")
}

extension KeyHandle {
    /// The key's HyperLogLog; nil if the key is missing. Valid until the next such call or write.
    fileprivate func hyperLogLog(_ value: StringValue) throws(CommandError) -> ByteView? {
        if value.isMissing { return nil }
        let text = try text(of: value)
        if HyperLogLog.form(of: text) == nil {
            throw .fixed("WRONGTYPE Key is not a valid HyperLogLog string value.")
        }
        return text
    }
}

/// The values of all registers, one byte each.
private struct Registers {
    fileprivate(set) var held = [UInt8](repeating: 0, count: HyperLogLog.registerCount)

    /// Takes the register-wise maximum with a HyperLogLog.
    mutating func merge(_ value: ByteView) throws(CommandError) {
        let isWhole = held.withUnsafeMutableBufferPointer { registers in
            HyperLogLog.forEachRun(value) { first, count, held in
                for index in first..<first + count where registers[index] < held { registers[index] = held }
            }
        }
        if !isWhole { throw .damagedHyperLogLog }
    }

    var estimate: Int {
        var histogram = HyperLogLog.Histogram()
        for value in held { histogram.add(value) }
        return histogram.estimate
    }
}

extension ByteBuffer {
    /// Appends one register in the format of a raise patch.
    fileprivate mutating func append(register index: Int, _ held: UInt8) {
        append(UInt8(index >> 8))
        append(UInt8(index & 0xFF))
        append(held)
    }
}

@Sendable
private func add(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(1)
    let present = try key.hyperLogLog(key.peek())
    // Scan a sparse value only once: directly if there is one element to add, and otherwise by expanding it first.
    var expanded: Registers?
    if let present, call.arguments.count != 3, HyperLogLog.form(of: present) == .sparse {
        expanded = Registers()
        try expanded?.merge(present)
    }
    var raised = ByteBuffer(capacity: 16)
    for argument in 2..<call.arguments.count {
        let (index, held) = HyperLogLog.register(of: call.arguments[argument])
        let stored: UInt8? =
            if let present { expanded?.held[index] ?? HyperLogLog.held(by: index, in: present) } else { 0 }
        guard let former = stored else { throw .damagedHyperLogLog }
        if held > former { raised.append(register: index, held) }
    }
    let isChange = present == nil || raised.count > 0
    if isChange {
        key.raise(raised.view)
        key.notify(.string, "pfadd")
    }
    call.reply.integer(isChange ? 1 : 0)
}

@Sendable
private func count(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.count == 2 {
        let key = call.key(1)
        guard let value = try key.hyperLogLog(key.read()) else { return call.reply.integer(0) }
        var histogram = HyperLogLog.Histogram()
        guard HyperLogLog.forEachRun(value, { histogram.add($2, $1) }) else { throw .damagedHyperLogLog }
        return call.reply.integer(histogram.estimate)
    }
    var registers = Registers()
    for index in 1..<call.arguments.count {
        let key = call.key(index)
        if let value = try key.hyperLogLog(key.read()) { try registers.merge(value) }
    }
    call.reply.integer(registers.estimate)
}

@Sendable
private func merge(_ call: inout Invocation) throws(CommandError) {
    var union = Registers()
    for index in 1..<call.arguments.count {
        let key = call.key(index)
        if let value = try key.hyperLogLog(key.read()) { try union.merge(value) }
    }
    let destination = call.key(1)
    var present = Registers()
    if let value = try destination.hyperLogLog(destination.peek()) { try present.merge(value) }
    var raised = ByteBuffer(capacity: 64)
    for (index, held) in union.held.enumerated() where held > present.held[index] {
        raised.append(register: index, held)
    }
    if raised.count > 0 || !destination.exists { destination.raise(raised.view) } else { destination.failWatches() }
    destination.notify(.string, "pfadd")
    call.reply.ok()
}

@Sendable
private func debug(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(2)
    guard let value = try key.hyperLogLog(key.peek()) else {
        throw .fixed("ERR The specified key does not exist")
    }
    let form = HyperLogLog.form(of: value)
    if call.arguments.isWord(1, "getreg") {
        var registers = Registers()
        try registers.merge(value)
        call.reply.array(registers.held.count)
        for held in registers.held { call.reply.integer(Int(held)) }
    } else if call.arguments.isWord(1, "decode") {
        guard form == .sparse else { throw .fixed("ERR HLL encoding is not sparse") }
        var runs: [String] = []
        let isWhole = HyperLogLog.forEachRun(value) { _, count, held in
            runs.append(held > 0 ? "v:\(held),\(count)" : count > 64 ? "Z:\(count)" : "z:\(count)")
        }
        guard isWhole else { throw .damagedHyperLogLog }
        call.reply.bulk(runs.joined(separator: " "))
    } else if call.arguments.isWord(1, "encoding") {
        call.reply.simple(form == .dense ? "dense" : "sparse")
    } else if call.arguments.isWord(1, "todense") {
        guard form == .sparse else { return call.reply.integer(0) }
        var registers = Registers()
        try registers.merge(value)
        HyperLogLog.dense(value.array).withView { key.set(.bytes($0), deadline: .keep) }
        call.reply.integer(1)
    } else {
        throw .quoting("ERR Unknown PFDEBUG subcommand '", call.arguments[1])
    }
}

/// Adds a million elements and checks the estimate along the way.
@Sendable
private func test(_ call: inout Invocation) throws(CommandError) {
    let seed = call.randomWord()
    var registers = Registers()
    var checkpoint = 1
    var value: [UInt8] = []
    for number in 1...1_000_000 {
        var element = ByteBuffer(capacity: 8)
        element.append(littleEndian: UInt64(number) ^ seed)
        let (index, held) = HyperLogLog.register(of: element.view)
        registers.raise(index, held)
        guard number == checkpoint else { continue }
        // Round-trip the registers through the stored format.
        value = registers.value
        var repeated = Registers()
        try value.withView { (view) throws(CommandError) in try repeated.merge(view) }
        guard repeated.held == registers.held else { throw .fixed("ERR TESTFAILED dense/sparse disagree") }
        let error = abs(checkpoint - registers.estimate)
        // Allow six times the standard error of 0.81%.
        guard error <= max(Int(0.0488 * Double(checkpoint)) + 1, 1) else {
            throw .built("ERR TESTFAILED Too big error. card:\(checkpoint) abserr:\(error)")
        }
        checkpoint *= 10
    }
    call.reply.ok()
}

extension Registers {
    fileprivate mutating func raise(_ index: Int, _ value: UInt8) { if value > held[index] { held[index] = value } }

    /// A HyperLogLog with these registers.
    fileprivate var value: [UInt8] {
        var raised: [UInt8] = []
        for (index, held) in held.enumerated() where held > 0 {
            raised += [UInt8(index >> 8), UInt8(index & 0xFF), held]
        }
        var value: [UInt8] = []
        PatchOperation.raise(raised).apply(to: &value)
        return value
    }
}
