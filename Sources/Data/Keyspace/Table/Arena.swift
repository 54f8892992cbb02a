/// The memory of one partition's entries and overflow buckets.
///
/// Segregated free lists over spans from the `PageSource`: no header per allocation, so an entry of 52
/// bytes costs 56. Freed blocks are reused by the same size class of the same partition. A class without
/// blocks in use gives its spans back to the source. Guarded by the partition's lock.
import A2Base
import A2CIntrinsics

public struct Arena: ~Copyable {
    private let pages: PageSource
    private let classes = UnsafeMutablePointer<SizeClass>.allocate(capacity: Arena.classCount)
    private var spans: [(start: UnsafeMutableRawPointer, bytes: Int, index: Int)] = []
    /// When `releaseUnusedSpans` last looked.
    private var examined = (liveBytes: 0, spanBytes: 0)

    private struct SizeClass {
        /// Linked through each block's first word.
        var freeBlock: UnsafeMutableRawPointer?
        var liveCount = 0
        /// The unused rest of the newest span.
        var fresh: (next: UnsafeMutableRawPointer, end: UnsafeMutableRawPointer)?
        var spanBytes = 0
    }

    /// Bytes allocated and not freed, rounded up to their size classes.
    public private(set) var liveBytes = 0
    /// Bytes taken from the page source.
    public private(set) var spanBytes = 0

    /// Larger blocks come from the heap one by one.
    public static let blockBytesMax = 4096
    private static let spanBytesMin = 4096
    private static let classCount = 32 + 16 + 1

    init(pages: PageSource) {
        self.pages = pages
        classes.initialize(repeating: SizeClass(), count: Self.classCount)
    }

    deinit {
        for span in spans { pages.release(span.start, span.bytes) }
        classes.deallocate()
    }

    /// Steps of 8 bytes up to 256, then four classes per doubling up to 4096.
    @inline(always)
    private static func sizeClass(_ bytes: Int) -> (index: Int, bytes: Int) {
        if bytes <= 256 {
            let index = (bytes &+ 7) >> 3
            return (index, index << 3)
        }
        return largeSizeClass(bytes)
    }

    private static func largeSizeClass(_ bytes: Int) -> (index: Int, bytes: Int) {
        let doubling = Int.bitWidth - 1 - (bytes - 1).leadingZeroBitCount
        // From 4 to 7.
        let quarters = (bytes &- 1) &>> (doubling &- 2)
        return (29 &+ (doubling &- 8) &* 4 &+ quarters, (quarters &+ 1) &<< (doubling &- 2))
    }

    @inline(always)
    static func roundedUp(_ bytes: Int) -> Int {
        bytes <= blockBytesMax ? sizeClass(bytes).bytes : (bytes + 15) & ~15
    }

    @inline(__always)
    mutating func allocate(_ bytes: Int) -> UnsafeMutableRawPointer {
        guard bytes <= Self.blockBytesMax else {
            liveBytes += Self.roundedUp(bytes)
            return .allocate(byteCount: bytes, alignment: 16)
        }
        let (index, rounded) = Self.sizeClass(bytes)
        let sizeClass = classes + index
        liveBytes &+= rounded
        sizeClass.pointee.liveCount &+= 1
        if let block = sizeClass.pointee.freeBlock {
            sizeClass.pointee.freeBlock = block.load(as: UnsafeMutableRawPointer?.self)
            // Settling frees blocks long before they are used again, so the next one is rarely in the cache.
            if let next = sizeClass.pointee.freeBlock { a2_prefetch_write(next) }
            return block
        }
        if let (next, end) = sizeClass.pointee.fresh, next + rounded <= end {
            sizeClass.pointee.fresh = (next + rounded, end)
            return next
        }
        return refill(index, rounded)
    }

    /// Takes a span sized to what the class already uses, so that small partitions stay small.
    @inline(never)
    private mutating func refill(_ index: Int, _ rounded: Int) -> UnsafeMutableRawPointer {
        let sizeClass = classes + index
        let wanted = min(sizeClass.pointee.spanBytes / 16, 65536)
        var bytes = Self.spanBytesMin
        while bytes < wanted || bytes < rounded * 4 { bytes *= 2 }
        let start = pages.allocate(bytes)
        spans.append((start, bytes, index))
        spanBytes += bytes
        sizeClass.pointee.spanBytes += bytes
        sizeClass.pointee.fresh = (start + rounded, start + bytes)
        return start
    }

    @inline(__always)
    mutating func free(_ block: UnsafeMutableRawPointer, _ bytes: Int) {
        guard bytes <= Self.blockBytesMax else {
            liveBytes -= Self.roundedUp(bytes)
            block.deallocate()
            return
        }
        let (index, rounded) = Self.sizeClass(bytes)
        let sizeClass = classes + index
        assert(sizeClass.pointee.liveCount > 0, "a block of \(bytes) bytes that was allocated with another size")
        liveBytes &-= rounded
        sizeClass.pointee.liveCount &-= 1
        block.storeBytes(of: sizeClass.pointee.freeBlock, as: UnsafeMutableRawPointer?.self)
        sizeClass.pointee.freeBlock = block
    }

    /// Releases the spans of the classes that have no block in use. Unsettled cells are larger than settled ones, so a burst
    /// of writes leaves such classes behind. The smallest ones stay for the next command.
    mutating func releaseUnusedSpans() {
        guard (liveBytes, spanBytes) != examined else { return }
        defer { examined = (liveBytes, spanBytes) }
        var unused: UInt64 = 0
        for index in 0..<Self.classCount
        where classes[index].liveCount == 0 && classes[index].spanBytes > Self.spanBytesMin {
            unused |= 1 << UInt64(index)
            spanBytes -= classes[index].spanBytes
            (classes + index).pointee = SizeClass()
        }
        guard unused != 0 else { return }
        for span in spans where unused >> UInt64(span.index) & 1 == 1 { pages.release(span.start, span.bytes) }
        spans.removeAll { unused >> UInt64($0.index) & 1 == 1 }
    }

    /// Releases all spans at once. Blocks above `blockBytesMax` must have been freed already.
    mutating func removeAll() {
        liveBytes = 0
        for span in spans { pages.release(span.start, span.bytes) }
        spans.removeAll()
        spanBytes = 0
        classes.update(repeating: SizeClass(), count: Self.classCount)
    }
}
