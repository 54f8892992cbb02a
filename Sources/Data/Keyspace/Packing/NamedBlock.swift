/// A block of cells of a hash, set or sorted set.
///
///     block = length(4) count, spare room, stamp count and whether cells have values(4), one to four stamps, cells
///
/// `NamedBytes` reads and encodes the cells.
import A2Base
import A2CIntrinsics
import A2CRDT

struct NamedBlock {
    private var address: UnsafeMutableRawPointer

    static var nameBytesMax: Int { 255 }
    static var stampsMax: Int { 4 }
    private static var headerBytes: Int { 8 }
    /// The most unused bytes that a block keeps before it shrinks. Moving a block costs more than the rest of a write,
    /// mostly in cache misses inside the allocator. So a block grows by two cells at a time, and does not shrink at
    /// once.
    private static var spareBytesMax: Int { 112 }
    private static var growthBytesMax: Int { 64 }

    /// Allocates a block with uninitialized contents. The caller must write `length` bytes of stamps and cells.
    init(length: Int, count: Int, stampCount: Int, hasValues: Bool, in memory: BlockMemory) {
        address = memory.allocate(Self.headerBytes + length)
        self.length = length
        shape = UInt32(truncatingIfNeeded: count << 8 | stampCount << 1 | (hasValues ? 1 : 0))
    }

    init(stamps first: Stamp, _ others: [Stamp] = [], hasValues: Bool, in memory: BlockMemory) {
        self.init(
            length: 8 + 8 * others.count, count: 0, stampCount: 1 + others.count, hasValues: hasValues, in: memory)
        self[stamp: 0] = first
        for index in others.indices { self[stamp: index + 1] = others[index] }
    }

    func free(in memory: BlockMemory) { memory.free(address, footprintBytes) }

    mutating func move(_ mover: inout BlockRelocator) { mover.move(address, bytes: footprintBytes) { address = $0 } }

    /// The length of the stamps and cells. Offsets count from the first stamp.
    @inline(__always)
    private(set) var length: Int {
        get { Int(address.load(as: UInt32.self)) }
        nonmutating set { address.storeBytes(of: UInt32(newValue), as: UInt32.self) }
    }

    @inline(__always)
    private var shape: UInt32 {
        get { address.load(fromByteOffset: 4, as: UInt32.self) }
        nonmutating set { address.storeBytes(of: newValue, toByteOffset: 4, as: UInt32.self) }
    }

    /// The number of cells, including placeholders.
    @inline(__always)
    private(set) var count: Int {
        get { Int(shape >> 8) }
        nonmutating set { shape = shape & 255 | UInt32(truncatingIfNeeded: newValue) << 8 }
    }

    /// The excess of the allocation over the smallest that would hold the block. A multiple of 8.
    @inline(__always)
    private var spareBytes: Int {
        get { Int(shape & 0xF0) >> 1 }
        nonmutating set { shape = shape & ~0xF0 | UInt32(truncatingIfNeeded: newValue) << 1 }
    }

    @inline(__always) var stampCount: Int { Int(shape >> 1 & 7) }
    @inline(__always) var hasValues: Bool { shape & 1 == 1 }
    @inline(__always) var firstOffset: Int { stampCount &* 8 }
    @inline(__always) var footprintBytes: Int { Arena.roundedUp(Self.headerBytes &+ length) &+ spareBytes }

    @inline(__always)
    var bytes: UnsafeMutablePointer<UInt8> { (address + Self.headerBytes).assumingMemoryBound(to: UInt8.self) }

    @inline(__always)
    subscript(stamp index: Int) -> Stamp {
        get { Stamp(rawValue: address.load(fromByteOffset: Self.headerBytes &+ index &* 8, as: UInt64.self)) }
        nonmutating set {
            address.storeBytes(of: newValue.rawValue, toByteOffset: Self.headerBytes &+ index &* 8, as: UInt64.self)
        }
    }

    /// Prefetches the first five cache lines, which hold most buckets entirely. A scan finds each cell from the one
    /// before, so its cache misses would not overlap otherwise.
    @inline(__always)
    func prefetch() {
        for line in 0..<5 { a2_prefetch_read(address + line &* 64) }
    }

    /// A view of the block's cells, valid until the block next changes.
    @inline(always)
    var cells: NamedBytes {
        NamedBytes(
            bytes: bytes, length: length, count: count, stampCount: stampCount, hasValues: hasValues,
            firstStamp: self[stamp: 0])
    }

    /// Replaces the bytes from `offset` to `end` with `new`, and changes the cell count by `cellsAdded`, which may be
    /// negative. May move the block.
    mutating func replace(_ offset: Int, _ end: Int, with new: ByteView, cellsAdded: Int, in memory: BlockMemory) {
        let former = self
        let rest = length &- end
        let needed = offset &+ new.count &+ rest
        let smallest = Arena.roundedUp(Self.headerBytes &+ needed)
        var spare = footprintBytes &- smallest
        let fits = spare >= 0 && spare <= Self.spareBytesMax
        if !fits {
            let growth = spare < 0 && cellsAdded == 1 ? min(new.count, Self.growthBytesMax) : 0
            spare = Arena.roundedUp(Self.headerBytes &+ needed &+ growth) &- smallest
            if spare > Self.spareBytesMax { spare = 0 }
        }
        if !fits || BlockMemory.movesAlways {
            address = memory.allocate(smallest &+ spare)
            a2_memory_copy(address, former.address, Self.headerBytes &+ offset)
            if rest > 0 { a2_memory_copy(bytes + offset + new.count, former.bytes + end, rest) }
            former.free(in: memory)
        } else if rest > 0, new.count != end &- offset {
            a2_memory_move(bytes + offset + new.count, bytes + end, rest)
        }
        a2_memory_copy(bytes + offset, new.start, new.count)
        length = needed
        spareBytes = spare
        count &+= cellsAdded
    }

    mutating func append(_ cell: PackedCell, in memory: BlockMemory) {
        PackedCell.withScratch { out in
            replace(
                length, length, with: ByteView(start: out, count: cells.encode(cell, to: out)), cellsAdded: 1,
                in: memory)
        }
    }

    /// Moves the cells at the offsets that `isTaken` selects into a new block with the same stamps; nil if there are none.
    mutating func extract(in memory: BlockMemory, where isTaken: (Int) -> Bool) -> NamedBlock? {
        var taken = NamedBlock(length: length, count: 0, stampCount: stampCount, hasValues: hasValues, in: memory)
        a2_memory_copy(taken.bytes, bytes, firstOffset)
        var offset = firstOffset
        var keptEnd = firstOffset
        var takenEnd = firstOffset
        while offset < length {
            let cellBytes = cells.end(ofCellAt: offset) - offset
            if isTaken(offset) {
                a2_memory_copy(taken.bytes + takenEnd, bytes + offset, cellBytes)
                takenEnd += cellBytes
                taken.count += 1
            } else {
                a2_memory_move(bytes + keptEnd, bytes + offset, cellBytes)
                keptEnd += cellBytes
            }
            offset += cellBytes
        }
        guard taken.count > 0 else {
            taken.free(in: memory)
            return nil
        }
        replace(keptEnd, length, with: .empty, cellsAdded: -taken.count, in: memory)
        taken.replace(takenEnd, taken.length, with: .empty, cellsAdded: 0, in: memory)
        return taken
    }
}
