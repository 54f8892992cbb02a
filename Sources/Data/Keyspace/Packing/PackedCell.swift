/// The terms of packing. A *packed* cell is bytes in a block; a *loose* cell has an `Entry` in its collection's table.
///
/// Only plain cells are packed: a name, a value and one stamp, settled or not. No record, state or digest reveals the form,
/// so nodes with different limits work together.
import A2Base
import A2CIntrinsics
import A2CRDT

/// The size limits of blocks.
public enum Packing: UInt8, CaseIterable, Sendable {
    case standard
    /// For tests: a few cells reach every limit.
    case tiny
    /// Every cell stays loose.
    case off

    /// The most cells of a small set or sorted set, which is one block that is searched linearly. The counts are Redis'
    /// defaults.
    var smallCellsMax: Int { self == .tiny ? 2 : 128 }
    /// The most cells of a small hash. It also applies to a set that fits `closedBytesMax`, as a set of integers does.
    var smallFieldsMax: Int { self == .tiny ? 3 : 512 }
    /// The highest mean number of cells in the buckets of a large hash or set.
    var bucketCellsMax: Int { self == .tiny ? 1 : 8 }
    var blockCellsMax: Int { self == .tiny ? 4 : 128 }
    var blockBytesMax: Int { self == .tiny ? 64 : 4096 }
    /// The most bytes of a packed cell's name and value together. With a header they fit `PackedCell.scratchBytes`.
    var cellBytesMax: Int { self == .tiny ? 40 : 960 }
    /// The most bytes of a document's packed root cell. Beside a larger root, the overhead of an open collection is
    /// small.
    var rootBytesMax: Int { self == .tiny ? 40 : 4060 }
    /// The most bytes of cells that a key's entry can hold: see `ClosedCollection`.
    var closedBytesMax: Int { self == .tiny ? 64 : 4096 }
}

/// A decoded cell. Its views point into a block, or into the scratch memory into which they were decoded.
struct PackedCell {
    enum Kind: UInt8 {
        case text
        /// Text that spells `number`.
        case digits
        /// The result of increments: an entry of kind `integer`.
        case integer
    }

    var name: ByteView
    var stamp: Stamp
    var kind = Kind.text
    var text = ByteView.empty
    var number: Int64 = 0
    /// The cell's address in its block.
    var id: UInt = 0

    /// The size of a scratch buffer: the largest temporary allocation that the compiler puts on the stack.
    static var scratchBytes: Int { 1024 }

    @inline(__always)
    static func withScratch<Result>(_ body: (UnsafeMutablePointer<UInt8>) -> Result) -> Result {
        withUnsafeTemporaryAllocation(byteCount: 1024, alignment: 8) { buffer in
            guard let start = buffer.baseAddress else { preconditionFailure("no scratch memory") }
            return body(start.assumingMemoryBound(to: UInt8.self))
        }
    }

    @inline(__always)
    var value: StringValue { kind == .text ? .bytes(text) : .integer(number) }

    /// The value as a number, which is the score of a member of a sorted set.
    var score: Double { kind == .text ? Double(text: text) ?? 0 : Double(number) }

    /// The length of the value in an entry.
    var valueLength: Int {
        switch kind {
        case .text: text.count
        case .digits: decimalLength(number)
        case .integer: 8
        }
    }

    var entryKind: Entry.Kind { kind == .integer ? .integer : .bytes }

    func writeValue(to entry: Entry) {
        switch kind {
        case .text: a2_memory_copy(entry.valueAddress, text.start, text.count)
        case .digits: _ = writeDecimal(number, to: entry.valueAddress.assumingMemoryBound(to: UInt8.self))
        case .integer: entry.integer = number
        }
    }

    /// Lends the cell as a temporary entry, so that export and digests have one code path.
    func withEntry(_ body: (Entry) -> Void) {
        guard exceedsScratch else { return Self.withScratch { body(entry(in: $0)) } }
        withLargeScratch { body(entry(in: $0)) }
    }

    @inline(__always)
    private func entry(in scratch: UnsafeMutablePointer<UInt8>) -> Entry {
        let entry = Entry(address: UnsafeMutableRawPointer(scratch))
        entry.initialize(kind: entryKind, key: name, valueLength: valueLength, deadline: nil, stamp: stamp, access: 0)
        writeValue(to: entry)
        return entry
    }

    @inline(__always) var byteCount: Int { name.count &+ text.count }

    /// Whether the cell is too large for the scratch memory. Only the root cell of a document can be.
    @inline(__always)
    private var exceedsScratch: Bool { byteCount > Packing.standard.cellBytesMax }

    @inline(never)
    private func withLargeScratch(_ body: (UnsafeMutablePointer<UInt8>) -> Void) {
        let scratch = UnsafeMutablePointer<UInt8>.allocate(capacity: text.count + Self.scratchBytes)
        body(scratch)
        scratch.deallocate()
    }
}

extension PackedCell {
    /// Nil unless the entry is plain, and has nothing that a block would lose.
    @inline(__always)
    init?(_ entry: Entry) {
        guard entry.kind == .bytes || entry.kind == .integer, !entry.mayBeHidden, !entry.isDrafted, !entry.isRaw else {
            return nil
        }
        self.init(name: entry.key, stamp: entry.stamp)
        if entry.kind == .bytes {
            text = entry.inlineBytes
        } else {
            kind = .integer
            number = entry.integer
        }
    }

    /// The packed form of a cell from a state; nil if it has a deadline or the raw encoding, which a block would lose.
    init?(_ plain: PlainEntry) {
        guard plain.deadline == nil, !plain.isRaw else { return nil }
        self.init(name: plain.place.element, stamp: plain.stamp, text: plain.value)
        if let integer = plain.integer {
            kind = .integer
            number = integer
        }
    }
}
