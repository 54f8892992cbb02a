/// A HyperLogLog in Redis' string encoding: 16,384 registers, each holding the longest run of zero bits seen in a hash.
///
///     "HYLL", form (1), unused (3), the last count (8), which a2 does not keep: its highest bit says so
///     dense    6 bits for each register, the lowest first
///     sparse   runs of equal registers: 00nnnnnn for n + 1 empty ones, 01nnnnnn nnnnnnnn the same for many,
///              1vvvvvnn for n + 1 registers that hold v + 1
///
/// Registers only increase, so concurrent adds commute. Equal registers have equal bytes, whatever the order of adds.
import A2Base

public enum HyperLogLog {
    public static let registerCount = 16384
    static let headBytes = 16
    /// The size of a dense value, including the header.
    static let denseBytes = headBytes + registerCount * 6 / 8
    /// A value with more nonzero registers takes the dense form. This is roughly equivalent to Redis'
    /// hll-sparse-max-bytes. Unlike the byte size, the number of used registers never falls, so the form does not
    /// depend on the order of updates.
    private static let sparseRegistersMax = 1600

    public enum Form: UInt8 {
        case dense, sparse
    }

    /// Nil if the string is not a HyperLogLog.
    public static func form(of value: ByteView) -> Form? {
        guard value.count >= headBytes, value.slice(0, 4) == ByteView("HYLL"), let form = Form(rawValue: value[4])
        else { return nil }
        return form == .sparse || value.count == denseBytes ? form : nil
    }

    private static func head(_ form: Form) -> [UInt8] {
        Array("HYLL".utf8) + [form.rawValue] + [UInt8](repeating: 0, count: 10) + [0x80]
    }

    // MARK: reading

    /// Visits the registers in runs of equal values. Returns false for a corrupt sparse value.
    public static func forEachRun(_ value: ByteView, _ body: (_ first: Int, _ count: Int, _ held: UInt8) -> Void)
        -> Bool
    {
        if value[4] == Form.dense.rawValue {
            let registers = value.dropFirst(headBytes)
            for index in 0..<registerCount { body(index, 1, read(index, registers.start)) }
            return true
        }
        var position = headBytes
        var register = 0
        while position < value.count {
            let byte = value[position]
            var count = Int(byte & 0x3F) + 1
            var held: UInt8 = 0
            if byte & 0x80 != 0 {
                count = Int(byte & 3) + 1
                held = byte >> 2 & 0x1F + 1
            } else if byte & 0x40 != 0 {
                position += 1
                guard position < value.count else { return false }
                count = (Int(byte & 0x3F) << 8 | Int(value[position])) + 1
            }
            guard register + count <= registerCount else { return false }
            body(register, count, held)
            register += count
            position += 1
        }
        return register == registerCount
    }

    /// Reads one register. Nil for a corrupt sparse value.
    public static func held(by index: Int, in value: ByteView) -> UInt8? {
        if value[4] == Form.dense.rawValue { return held(by: index, inDense: value) }
        var found: UInt8 = 0
        return forEachRun(value) { first, _, held in if first <= index { found = held } } ? found : nil
    }

    private static func held(by index: Int, inDense value: ByteView) -> UInt8 { read(index, value.start + headBytes) }

    @inline(__always)
    private static func read(_ index: Int, _ registers: UnsafePointer<UInt8>) -> UInt8 {
        let byte = index * 6 / 8
        let shift = UInt8(index * 6 % 8)
        let low = registers[byte] >> shift
        return (shift > 2 ? low | registers[byte + 1] << (8 - shift) : low) & 0x3F
    }

    private static func write(_ index: Int, _ held: UInt8, _ registers: inout [UInt8]) {
        let byte = headBytes + index * 6 / 8
        let shift = UInt8(index * 6 % 8)
        registers[byte] = registers[byte] & ~(0x3F << shift) | held << shift
        if shift > 2 { registers[byte + 1] = registers[byte + 1] & ~(0x3F >> (8 - shift)) | held >> (8 - shift) }
    }

    // MARK: raising registers

    /// Raises registers, each given as three bytes: a big-endian index and a minimum value. An empty value becomes a
    /// HyperLogLog; any other non-HyperLogLog value is left unchanged.
    static func raise(_ raised: [UInt8], in value: inout [UInt8]) {
        if value.isEmpty { value = head(.sparse) + [0x7F, 0xFF] }
        switch value.withView({ form(of: $0) }) {
        case nil: return
        case .dense?: raiseDense(raised, &value)
        case .sparse?: raiseSparse(raised, &value)
        }
    }

    /// Whether these bytes are valid input for `raise`.
    static func areRegisters(_ raised: [UInt8]) -> Bool {
        var areValid = raised.count.isMultiple(of: 3)
        forEachRaised(raised) { areValid = areValid && $0 < registerCount && 1...63 ~= $1 }
        return areValid
    }

    /// Returns an equivalent list of raises in which each register appears once, with its highest value.
    static func highest(of raised: [UInt8]) -> [UInt8] {
        var highest: [Int: UInt8] = [:]
        forEachRaised(raised) { highest[$0] = max(highest[$0] ?? 0, $1) }
        return highest.sorted { $0.key < $1.key }.flatMap { [UInt8($0.key >> 8), UInt8($0.key & 0xFF), $0.value] }
    }

    private static func forEachRaised(_ raised: [UInt8], _ body: (Int, UInt8) -> Void) {
        for place in stride(from: 0, to: raised.count - 2, by: 3) {
            body(Int(raised[place]) << 8 | Int(raised[place + 1]), raised[place + 2])
        }
    }

    private static func raiseDense(_ raised: [UInt8], _ value: inout [UInt8]) {
        forEachRaised(raised) { index, held in
            let present = value.withView { self.held(by: index, inDense: $0) }
            if held > present { write(index, held, &value) }
        }
        value[headBytes - 1] |= 0x80
    }

    private static func raiseSparse(_ raised: [UInt8], _ value: inout [UInt8]) {
        var changes: [(index: Int, held: UInt8)] = []
        forEachRaised(raised) { changes.append(($0, $1)) }
        changes.sort { $0 < $1 }
        var next = 0
        var runs = RunWriter(head(.sparse), capacity: value.count + 2 * raised.count)
        let isWhole = value.withView { old in
            forEachRun(old) { first, count, held in
                var register = first
                while next < changes.count, changes[next].index < first + count {
                    let index = changes[next].index
                    // Of several values of one register the highest comes last.
                    while next + 1 < changes.count, changes[next + 1].index == index { next += 1 }
                    runs.append(index - register, held)
                    runs.append(1, max(held, changes[next].held))
                    register = index + 1
                    next += 1
                }
                runs.append(first + count - register, held)
            }
        }
        guard isWhole else { return }
        if let sparse = runs.finish(), runs.usedCount <= sparseRegistersMax {
            value = sparse
        } else {
            value = dense(value)
            raiseDense(raised, &value)
        }
    }

    /// The same registers in dense form.
    public static func dense(_ value: [UInt8]) -> [UInt8] {
        var dense = head(.dense) + [UInt8](repeating: 0, count: denseBytes - headBytes)
        _ = value.withView { old in
            forEachRun(old) { first, count, held in
                if held > 0 { for index in first..<first + count { write(index, held, &dense) } }
            }
        }
        return dense
    }
}

/// Encodes the sparse form. It merges adjacent equal runs, so that the encoding is canonical.
private struct RunWriter: ~Copyable {
    private var bytes: ByteBuffer
    private var count = 0
    private var held: UInt8 = 0
    private var fits = true
    private(set) var usedCount = 0

    init(_ head: [UInt8], capacity: Int) {
        bytes = ByteBuffer(capacity: capacity)
        bytes.append(head)
    }

    @inline(always)
    mutating func append(_ more: Int, _ value: UInt8) {
        if more == 0 { return }
        if value != held {
            flush()
            held = value
        }
        count += more
        if value > 0 { usedCount += more }
    }

    @inline(always)
    private mutating func flush() {
        if held > 32 { fits = false }
        while fits, count > 0 {
            let run = min(count, held > 0 ? 4 : count)
            if held > 0 {
                bytes.append(0x80 | (held - 1) << 2 | UInt8(run - 1))
            } else if run <= 64 {
                bytes.append(UInt8(run - 1))
            } else {
                bytes.append(0x40 | UInt8((run - 1) >> 8))
                bytes.append(UInt8((run - 1) & 0xFF))
            }
            count -= run
        }
        count = 0
    }

    /// Nil if a register's value is too large for the sparse form.
    mutating func finish() -> [UInt8]? {
        flush()
        return fits ? bytes.array : nil
    }
}
