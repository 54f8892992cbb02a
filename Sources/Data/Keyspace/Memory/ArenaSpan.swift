/// The layout of an arena's memory: spans, and the runs of free bytes in them.
///
///     span     = header, edge bits, blocks and free runs
///     free run = length(4), [next(8), previous(8)], unused bytes, length(4)
///
/// A block has no header. Instead the span has a bit for every 8 bytes, which is set at both ends of each free run, so a
/// freed block finds its free neighbours.
import A2CIntrinsics

struct ArenaSpan {
    private struct Header {
        var takenBytes: Int
        var index: Int
        var isEvacuating = false
    }

    let address: UnsafeMutableRawPointer

    /// The size of a span. It is also the alignment, so that a block's address leads to its span.
    @inline(always) static var bytes: Int { 64 << 10 }
    @inline(always) static var capacityBytes: Int { bytes - firstBlockOffset }
    @inline(always) private static var edgesOffset: Int { 24 }
    /// The edge bitmap has one extra word, always zero, which serves as the neighbour of the last block.
    @inline(always) private static var firstBlockOffset: Int { edgesOffset + bytes / 64 + 8 }

    /// Initializes a span at `address`, with its whole capacity counted as taken.
    init(initializing address: UnsafeMutableRawPointer, index: Int) {
        precondition(Int(bitPattern: address) % Self.bytes == 0, "a span that is not aligned")
        self.address = address
        a2_memory_zero(address, Self.firstBlockOffset)
        address.initializeMemory(as: Header.self, to: Header(takenBytes: Self.capacityBytes, index: index))
    }

    @inline(always)
    init(containing block: UnsafeMutableRawPointer) { address = block - Int(bitPattern: block) & (Self.bytes - 1) }

    @inline(always) private var header: UnsafeMutablePointer<Header> { address.assumingMemoryBound(to: Header.self) }
    var firstBlock: UnsafeMutableRawPointer { address + Self.firstBlockOffset }

    /// The bytes outside free runs.
    @inline(always)
    var takenBytes: Int {
        get { header.pointee.takenBytes }
        nonmutating set { header.pointee.takenBytes = newValue }
    }

    /// The position in the allocator's list of spans.
    var index: Int {
        get { header.pointee.index }
        nonmutating set { header.pointee.index = newValue }
    }

    /// Compaction is emptying the span, so its free runs are in no list.
    @inline(always)
    var isEvacuating: Bool {
        get { header.pointee.isEvacuating }
        nonmutating set { header.pointee.isEvacuating = newValue }
    }

    /// The free bytes that compaction can gain. A span without room for the largest block may be as full as it can get.
    @inline(always)
    var sparseBytes: Int {
        let freeBytes = Self.capacityBytes &- takenBytes
        return freeBytes >= SizeClass.bytesMax ? freeBytes : 0
    }

    @inline(always)
    private func edgeWord(at place: UnsafeMutableRawPointer) -> UnsafeMutablePointer<UInt64> {
        (address + Self.edgesOffset).assumingMemoryBound(to: UInt64.self) + (place - address) &>> 9
    }

    @inline(always)
    private func edgeBit(at place: UnsafeMutableRawPointer) -> UInt64 { 1 &<< (UInt64(UInt(bitPattern: place)) &>> 3) }

    /// Whether the 8 bytes at `place` begin or end a free run.
    @inline(always)
    func isEdge(_ place: UnsafeMutableRawPointer) -> Bool { edgeWord(at: place).pointee & edgeBit(at: place) != 0 }

    @inline(always)
    func setEdges(of run: FreeRun) {
        let last = run.end - 8
        edgeWord(at: run.start).pointee |= edgeBit(at: run.start)
        edgeWord(at: last).pointee |= edgeBit(at: last)
    }

    @inline(always)
    func clearEdges(of run: FreeRun) {
        let last = run.end - 8
        edgeWord(at: run.start).pointee &= ~edgeBit(at: run.start)
        edgeWord(at: last).pointee &= ~edgeBit(at: last)
    }

    func forEachFreeRun(_ body: (FreeRun) -> Void) {
        var offset = Self.firstBlockOffset
        while offset < Self.bytes {
            let laterEdges = edgeWord(at: address + offset).pointee >> UInt64(offset / 8 % 64)
            guard laterEdges != 0 else {
                offset += 512 - offset % 512
                continue
            }
            let run = FreeRun(start: address + offset + 8 * laterEdges.trailingZeroBitCount)
            body(run)
            offset = run.end - address
        }
    }
}

struct FreeRun {
    let start: UnsafeMutableRawPointer

    /// The shortest free run that has room for the links of a free list. A shorter run is reused only once a neighbour
    /// is freed.
    @inline(always) static var linkedBytesMin: Int { 24 }

    @inline(always) init(start: UnsafeMutableRawPointer) { self.start = start }
    @inline(always) init(end: UnsafeMutableRawPointer) { start = end - Int((end - 4).load(as: UInt32.self)) }

    @inline(always)
    init(initializing start: UnsafeMutableRawPointer, bytes: Int) {
        self.start = start
        (start + bytes - 4).storeBytes(of: UInt32(truncatingIfNeeded: bytes), as: UInt32.self)
        start.storeBytes(of: UInt32(truncatingIfNeeded: bytes), as: UInt32.self)
    }

    @inline(always) var bytes: Int { Int(start.load(as: UInt32.self)) }
    @inline(always) var end: UnsafeMutableRawPointer { start + bytes }

    @inline(always)
    var next: FreeRun? {
        get { start.loadUnaligned(fromByteOffset: 4, as: FreeRun?.self) }
        nonmutating set { start.storeBytes(of: newValue, toByteOffset: 4, as: FreeRun?.self) }
    }

    /// Not maintained for the first run of a list.
    @inline(always)
    var previous: FreeRun? {
        get { start.loadUnaligned(fromByteOffset: 12, as: FreeRun?.self) }
        nonmutating set { start.storeBytes(of: newValue, toByteOffset: 12, as: FreeRun?.self) }
    }
}

/// The sizes of blocks: steps of 8 bytes up to 256, then 16 for each doubling.
enum SizeClass {
    @inline(always) static var smallBytesMax: Int { 256 }
    @inline(always) static var bytesMax: Int { 8192 }

    @inline(always)
    private static func stepBits(_ bytes: Int) -> Int { Int.bitWidth &- 5 &- bytes.leadingZeroBitCount }

    /// The size of the block that is allocated for `bytes`. Above `bytesMax`, blocks come from malloc, whose steps are
    /// 16 bytes.
    @inline(always)
    static func roundedUp(_ bytes: Int) -> Int {
        if bytes <= smallBytesMax { return (bytes &+ 7) & ~7 }
        let mask = bytes > bytesMax ? 15 : 1 &<< stepBits(bytes) &- 1
        return (bytes &+ mask) & ~mask
    }

    /// The index of the largest size class that fits into this many bytes. The index is less than 128.
    @inline(always)
    static func index(within bytes: Int) -> Int {
        if bytes <= smallBytesMax { return bytes &>> 3 }
        let bytes = min(bytes, 2 * bytesMax - 1)
        return (stepBits(bytes) &- 3) &* 16 &+ bytes &>> stepBits(bytes)
    }
}
