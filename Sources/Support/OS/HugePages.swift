/// A span allocator for tables and arenas, backed by huge pages.
///
/// With 4 KB pages, a lookup in a large table also misses the TLB; with 2 MB pages it does not. Memory is mapped in 64
/// MB chunks advised for huge pages, and allocated in size classes at most a quarter apart (above 16 KB, a span wastes
/// at most a fifth). Freed spans coalesce with their neighbours.
///
/// There are two kinds of free span, which never coalesce with each other: *used* spans are still resident and are
/// allocated first; *clean* spans are not resident. A background thread converts between them with `populateAhead`
/// and `returnExcess`, without the lock, so that allocating and releasing do not wait for the kernel.
import A2Base
import A2CLinux
import Synchronization

public final class HugePages: @unchecked Sendable {
    public struct Statistics: Sendable, Equatable {
        /// Mapped address space, resident or not.
        public internal(set) var reservedBytes = 0
        /// Allocated, rounded up to span sizes.
        public internal(set) var inUseBytes = 0
        /// Free and probably resident.
        public internal(set) var freeBytes = 0
    }

    /// The unit of spans. The system's pages may be larger: some arm64 kernels have 16 or 64 KB.
    public static let pageBytes = 4096
    /// Larger spans have mappings of their own.
    public static let spanBytesMax = 32 << 20
    static let chunkBytes = 64 << 20
    fileprivate static let hugePageBytes = 2 << 20

    private let lock = Lock()
    // All below is guarded by `lock`.
    private var usedBins = SpanBins()
    private var cleanBins = SpanBins()
    private var chunks = ChunkTable()
    private var counts = Statistics()
    private var holes = HugePageHoles()
    /// The page count of the last allocation, if the resident free spans will not last for more of that size; otherwise
    /// nil.
    private var wantedPages: Int?
    /// Free resident memory is kept up to this plus a 64th of the memory in use.
    private let keptBytesMin: Int
    private let systemPageBytes: Int

    public convenience init(keepingBytes: Int = 4 << 20) {
        self.init(keepingBytes: keepingBytes, systemPageBytes: a2_page_bytes())
    }

    init(keepingBytes: Int, systemPageBytes: Int) {
        keptBytesMin = keepingBytes
        self.systemPageBytes = systemPageBytes
    }

    deinit { chunks.unmapAll() }

    public var statistics: Statistics { lock.withLock { counts } }

    /// The size actually allocated for `bytes`, so that callers can use all of it.
    public static func spanBytes(for bytes: Int) -> Int {
        if bytes > spanBytesMax { return roundUp(bytes, to: hugePageBytes) }
        return SpanSize.pages(SpanSize.index(pagesNeeded(bytes))) * pageBytes
    }

    /// Returns at least `bytes` of uninitialized memory; pass the same `bytes` to `release`. It is aligned to 4 KB, and to
    /// 64 KB if all allocations have that size. Running out of memory is fatal, as for other allocations.
    public func allocate(_ bytes: Int) -> UnsafeMutableRawPointer {
        precondition(bytes > 0, "a span of \(bytes) bytes")
        lock.lock()
        defer { lock.unlock() }
        let length = Self.spanBytes(for: bytes)
        counts.inUseBytes += length
        simulated?.noteAllocation(changeBytes: length)
        if length > Self.spanBytesMax {
            counts.reservedBytes += length
            return Self.map(length, alignment: Self.hugePageBytes)
        }
        let pages = length / Self.pageBytes
        defer { wantedPages = lacksReserve(pages: pages) ? pages : nil }
        guard let span = chunks.remove(atLeast: pages, from: &usedBins) else {
            let clean = takeClean(pages: pages, fillsHugePage: false)
            return chunks.address(of: clean)
        }
        counts.freeBytes -= length
        let rest = span.dropFirst(pages)
        if rest.pages > 0 { chunks.insert(rest, isClean: false, into: &usedBins) }
        return chunks.address(of: span)
    }

    public func release(_ base: UnsafeMutableRawPointer, _ bytes: Int) {
        let length = Self.spanBytes(for: bytes)
        lock.lock()
        defer { lock.unlock() }
        counts.inUseBytes -= length
        simulated?.noteAllocation(changeBytes: -length)
        if length > Self.spanBytesMax {
            counts.reservedBytes -= length
            simulated?.noteMapping(at: base, bytes: nil)
            _ = a2_unmap(base, length)
            return
        }
        keep(chunks.span(at: base, pages: length / Self.pageBytes))
    }

    private func keep(_ span: Span) {
        counts.freeBytes += span.pages * Self.pageBytes
        chunks.insert(chunks.merge(span, isClean: false, in: &usedBins), isClean: false, into: &usedBins)
    }

    private func takeClean(pages: Int, fillsHugePage: Bool) -> Span {
        let found = chunks.remove(atLeast: pages, from: &cleanBins) ?? addChunk()
        let boundary = Self.roundUp(Int(found.first) + pages, to: fillsHugePage ? HugePageHoles.pagesEach : 1)
        let span = Span(first: found.first, pages: min(boundary - Int(found.first), found.pages))
        if span.pages < found.pages { chunks.insert(found.dropFirst(span.pages), isClean: true, into: &cleanBins) }
        holes.fill(span)
        return span
    }

    // MARK: Returning memory

    /// Returns the free memory above the limit to the system.
    public func returnExcess() {
        while returnPiece(keepingBytes: keptBytesMin + statistics.inUseBytes / 64) {}
        // One at a time and under the lock, so that this advice cannot overtake a later one for the same huge page.
        while lock.withLock({ holes.takeWhole().map { allowHugePage($0) } }) != nil {}
    }

    /// MEMORY PURGE: returns all free memory to the system.
    public func purgeAll() { while returnPiece(keepingBytes: 0) {} }

    /// Gives the system the end of the largest free span, within one huge page. False if at most `keepingBytes` are
    /// free.
    private func returnPiece(keepingBytes: Int) -> Bool {
        lock.lock()
        defer { lock.unlock() }
        guard counts.freeBytes > keepingBytes, let span = chunks.removeLargest(from: &usedBins) else { return false }
        let hugePage = (Int(span.first) + span.pages - 1) / HugePageHoles.pagesEach
        let front = Span(first: span.first, pages: max(hugePage * HugePageHoles.pagesEach - Int(span.first), 0))
        if front.pages > 0 { chunks.insert(front, isClean: false, into: &usedBins) }
        let piece = span.dropFirst(front.pages)
        counts.freeBytes -= piece.pages * Self.pageBytes
        let splits = holes.punch(piece)
        let base = chunks.address(of: piece)
        lock.unlock()
        if splits { _ = a2_advise_not_huge(base - Int(bitPattern: base) % Self.hugePageBytes, Self.hugePageBytes) }
        Self.returnPages(at: base, bytes: piece.pages * Self.pageBytes, systemPageBytes: systemPageBytes)
        lock.lock()
        chunks.insert(chunks.merge(piece, isClean: true, in: &cleanBins), isClean: true, into: &cleanBins)
        return true
    }

    /// Gives the range's memory back to the system. A system page that the range covers only in part stays, because the
    /// kernel would erase the neighbour's part too.
    public static func returnPages(at base: UnsafeMutableRawPointer, bytes: Int, systemPageBytes: Int? = nil) {
        let unit = systemPageBytes ?? a2_page_bytes()
        let offset = roundUp(Int(bitPattern: base), to: unit) - Int(bitPattern: base)
        let wholeBytes = (bytes - offset) / unit * unit
        if wholeBytes > 0 { _ = a2_advise_unneeded(base + offset, wholeBytes) }
    }

    private func allowHugePage(_ hugePage: Int) {
        let base = chunks.address(of: Span(first: UInt32(hugePage * HugePageHoles.pagesEach), pages: 0))
        _ = a2_advise_huge(base, Self.hugePageBytes)
    }

    // MARK: Populating

    /// Whether too little resident free memory is left for allocations of this size. A small pool needs no such
    /// reserve, and neither do allocations of more than a huge page.
    private func lacksReserve(pages: Int) -> Bool {
        guard counts.inUseBytes > Self.hugePageBytes / 2, pages <= HugePageHoles.pagesEach else { return false }
        return counts.freeBytes < min(counts.inUseBytes / 8, keptBytesMin / 2 + min(counts.inUseBytes / 64, 6 << 20))
            || !usedBins.hasSpan(atLeast: pages)
    }

    /// Prefaults the next huge page to be allocated. The kernel takes milliseconds to clear 2 MB on first access, too
    /// long for an event loop. Returns whether it did any work. A background thread calls it again when `isBehind`.
    public func populateAhead() -> Bool {
        lock.lock()
        defer { lock.unlock() }
        guard let pages = wantedPages else { return false }
        let span = takeClean(pages: pages, fillsHugePage: true)
        let base = chunks.address(of: span)
        lock.unlock()
        Self.populate(base, span.pages * Self.pageBytes)
        lock.lock()
        keep(span)
        if !lacksReserve(pages: pages) { wantedPages = nil }
        return true
    }

    /// Whether `populateAhead` has work. Becomes true once per 2 MB, not for every span.
    public var isBehind: Bool { lock.withLock { wantedPages != nil } }

    /// Prefaults memory that is already allocated.
    public static func populate(_ base: UnsafeMutableRawPointer, _ bytes: Int) {
        var done = 0
        while done < bytes, simulated == nil, a2_populate(base + done, min(hugePageBytes, bytes - done)) == 0 {
            done += hugePageBytes
        }
    }

    // MARK: Mapping

    /// Zeroed memory for the life of the process, of which only the small pages that are touched become resident.
    public static func mapSparse(_ bytes: Int) -> UnsafeMutableRawPointer {
        let base = map(bytes, alignment: hugePageBytes)
        _ = a2_advise_not_huge(base, bytes)
        return base
    }

    private func addChunk() -> Span {
        counts.reservedBytes += Self.chunkBytes
        let base = Self.map(Self.chunkBytes, alignment: Self.chunkBytes)
        // A node with a few keys must not pay for a huge page.
        let isFirst = holes.isEmpty
        if isFirst { _ = a2_advise_not_huge(base, Self.hugePageBytes) }
        let span = chunks.add(base)
        holes.addChunk(cleanSpan: span, isFirstSplit: isFirst)
        return span
    }

    private static func map(_ bytes: Int, alignment: Int) -> UnsafeMutableRawPointer {
        guard let base = a2_map(bytes, alignment) else { fatalError("out of memory: cannot map \(bytes) bytes") }
        simulated?.noteMapping(at: base, bytes: bytes)
        // Fails on kernels without huge pages, which only costs speed.
        if simulated == nil { _ = a2_advise_huge(base, bytes) }
        return base
    }

    static func pagesNeeded(_ bytes: Int) -> Int { (bytes + pageBytes - 1) / pageBytes }

    private static func roundUp(_ bytes: Int, to unit: Int) -> Int { (bytes + unit - 1) & ~(unit - 1) }
}

/// Tracks the huge pages of which a part was returned to the system. The kernel would soon assemble such a page again, and
/// so make the holes resident, unless it is advised against that for as long as they exist.
private struct HugePageHoles {
    static let pagesEach = HugePages.hugePageBytes / HugePages.pageBytes

    private var hugePages: [(cleanPages: Int, isSplit: Bool)] = []
    /// Split huge pages that may have become all clean or all resident.
    private var candidates: Set<Int> = []

    var isEmpty: Bool { hugePages.isEmpty }

    mutating func addChunk(cleanSpan span: Span, isFirstSplit: Bool) {
        hugePages.append((span.pages % Self.pagesEach, isFirstSplit))
        hugePages += repeatElement((cleanPages: Self.pagesEach, isSplit: false), count: span.pages / Self.pagesEach)
    }

    private func isWhole(_ index: Int) -> Bool { hugePages[index].cleanPages % Self.pagesEach == 0 }

    private mutating func count(cleanPages change: Int, in index: Int) {
        hugePages[index].cleanPages += change
        assert(0...Self.pagesEach ~= hugePages[index].cleanPages, "a huge page with a wrong count")
        if hugePages[index].isSplit, isWhole(index) { candidates.insert(index) }
    }

    mutating func fill(_ span: Span) {
        var rest = span
        while rest.pages > 0 {
            let pages = min(rest.pages, Self.pagesEach - Int(rest.first) % Self.pagesEach)
            count(cleanPages: -pages, in: Int(rest.first) / Self.pagesEach)
            rest = rest.dropFirst(pages)
        }
    }

    /// Records that `span`, which lies within one huge page, was returned. Returns whether that page has to be split
    /// now.
    mutating func punch(_ span: Span) -> Bool {
        let index = Int(span.first) / Self.pagesEach
        count(cleanPages: span.pages, in: index)
        return span.pages < Self.pagesEach && !exchange(&hugePages[index].isSplit, with: true)
    }

    /// Finds a huge page that need not stay split, and marks it as whole; nil if there is none.
    mutating func takeWhole() -> Int? {
        while let index = candidates.popFirst() {
            if isWhole(index), exchange(&hugePages[index].isSplit, with: false) { return index }
        }
        return nil
    }
}
