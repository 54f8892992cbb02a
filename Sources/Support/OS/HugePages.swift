/// A span allocator for tables and slabs, backed by huge pages.
///
/// With 4 KB pages, a lookup in a large table also misses the TLB; with 2 MB pages it does not. Memory is mapped in 64
/// MB chunks advised for huge pages, and allocated in size classes at most a quarter apart (above 16 KB, a span wastes
/// at most a fifth). Freed spans coalesce with their neighbours. Free memory above a limit is returned to the system.
///
/// There are two kinds of free span, which never coalesce with each other: *used* spans are still resident and are
/// allocated first; *clean* spans are zero-filled by the kernel on the next access.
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
    /// Smaller spans are not worth a system call and splitting a huge page.
    private static let purgeBytesMin = 64 << 10
    static let chunkBytes = 64 << 20
    private static let hugePageBytes = 2 << 20

    private let lock = Lock()
    // All below is guarded by `lock`.
    private var usedBins = SpanBins()
    private var cleanBins = SpanBins()
    private var chunks = ChunkTable()
    private var counts = Statistics()
    private var frontier = Frontier()
    /// Free resident memory is kept up to this plus an eighth of the memory in use.
    private let keptBytesMin: Int
    private let systemPageBytes: Int

    public convenience init(keepingBytes: Int = 64 << 20) {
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

    /// Returns at least `bytes` of uninitialized memory, 4 KB aligned; pass the same `bytes` to `release`. Running out
    /// of memory is fatal, as for other allocations.
    public func allocate(_ bytes: Int) -> UnsafeMutableRawPointer {
        take(bytes).base
    }

    /// The same, zeroed. Clean memory is not touched.
    public func allocateZeroed(_ bytes: Int) -> UnsafeMutableRawPointer {
        let (base, isClean) = take(bytes)
        if !isClean { base.initializeMemory(as: UInt8.self, repeating: 0, count: bytes) }
        return base
    }

    public func release(_ base: UnsafeMutableRawPointer, _ bytes: Int) {
        let length = Self.spanBytes(for: bytes)
        lock.lock()
        defer { lock.unlock() }
        counts.inUseBytes -= length
        if length > Self.spanBytesMax {
            counts.reservedBytes -= length
            simulated?.noteMapping(at: base, bytes: nil)
            _ = a2_unmap(base, length)
            return
        }
        counts.freeBytes += length
        let freed = chunks.merge(chunks.span(at: base, pages: length / Self.pageBytes), isClean: false, in: &usedBins)
        let isAboveBound = counts.freeBytes > max(keptBytesMin, counts.inUseBytes / 8)
        if isAboveBound, freed.pages * Self.pageBytes >= Self.purgeBytesMin { purge(freed) } else { keep(freed) }
    }

    /// MEMORY PURGE: returns all free memory to the system, including the pages that were populated ahead.
    public func purgeAll() {
        lock.lock()
        defer { lock.unlock() }
        var spans: [Span] = []
        while let span = chunks.remove(atLeast: 1, from: &usedBins) { spans.append(span) }
        for span in spans { purge(span) }
        spans = []
        while let span = chunks.remove(atLeast: 1, from: &cleanBins) { spans.append(span) }
        for span in spans {
            _ = returnSystemPages(within: span)
            chunks.insert(span, isClean: true, into: &cleanBins)
        }
        frontier = Frontier()
    }

    private func keep(_ span: Span) { chunks.insert(span, isClean: false, into: &usedBins) }

    /// Returns the byte offsets in `span` that now read as zero, or nil if the system refused. A system page that the
    /// span covers only in part stays, because the kernel would erase the neighbouring span's part too.
    private func returnSystemPages(within span: Span) -> Range<Int>? {
        let base = chunks.address(of: span)
        let address = Int(bitPattern: base)
        let offset = Self.roundUp(address, to: systemPageBytes) - address
        let bytes = (span.pages * Self.pageBytes - offset) / systemPageBytes * systemPageBytes
        guard bytes > 0 else { return 0..<0 }
        return a2_advise_unneeded(base + offset, bytes) == 0 ? offset..<offset + bytes : nil
    }

    private func purge(_ span: Span) {
        let bytes = span.pages * Self.pageBytes
        guard let returned = returnSystemPages(within: span) else { return keep(span) }
        // `allocateZeroed` relies on every byte of a clean span being zero.
        let base = chunks.address(of: span)
        base.initializeMemory(as: UInt8.self, repeating: 0, count: returned.lowerBound)
        (base + returned.upperBound).initializeMemory(as: UInt8.self, repeating: 0, count: bytes - returned.upperBound)
        counts.freeBytes -= bytes
        let merged = chunks.merge(span, isClean: true, in: &cleanBins)
        chunks.insert(merged, isClean: true, into: &cleanBins)
    }

    private func take(_ bytes: Int) -> (base: UnsafeMutableRawPointer, isClean: Bool) {
        precondition(bytes > 0, "a span of \(bytes) bytes")
        lock.lock()
        defer { lock.unlock() }
        let length = Self.spanBytes(for: bytes)
        counts.inUseBytes += length
        if length > Self.spanBytesMax {
            counts.reservedBytes += length
            return (Self.map(length, alignment: Self.hugePageBytes), true)
        }
        let pages = length / Self.pageBytes
        if let span = chunks.remove(atLeast: pages, from: &usedBins) {
            counts.freeBytes -= length
            let rest = span.dropFirst(pages)
            if rest.pages > 0 { chunks.insert(rest, isClean: false, into: &usedBins) }
            return (chunks.address(of: span), false)
        }
        let span = chunks.remove(atLeast: pages, from: &cleanBins) ?? addChunk()
        let rest = span.dropFirst(pages)
        if rest.pages > 0 { chunks.insert(rest, isClean: true, into: &cleanBins) }
        let base = chunks.address(of: span)
        frontier.advance(to: UInt(bitPattern: base) + UInt(length))
        return (base, true)
    }

    /// Prefaults the next huge page to be allocated. The kernel takes milliseconds to clear 2 MB on first access, too
    /// long for an event loop. Returns whether it did any work. A background thread calls it again when `isBehind`.
    public func populateAhead() -> Bool {
        lock.lock()
        let next = frontier.nextToPopulate()
        lock.unlock()
        guard let next, let base = UnsafeMutableRawPointer(bitPattern: next) else { return false }
        return simulated != nil || a2_populate(base, Self.hugePageBytes) == 0
    }

    /// Whether `populateAhead` has work. Becomes true once per 2 MB, not for every span.
    public var isBehind: Bool { lock.withLock { frontier.isBehind } }

    /// Prefaults memory that is already allocated.
    public static func populate(_ base: UnsafeMutableRawPointer, _ bytes: Int) {
        var done = 0
        while done < bytes, simulated == nil, a2_populate(base + done, min(hugePageBytes, bytes - done)) == 0 {
            done += hugePageBytes
        }
    }

    private func addChunk() -> Span {
        counts.reservedBytes += Self.chunkBytes
        return chunks.add(Self.map(Self.chunkBytes, alignment: Self.chunkBytes))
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

/// The end of the allocated part of a chunk, and of the prefaulted part after it.
private struct Frontier {
    private var used: UInt = 0
    private var resident: UInt = 0

    private static let pageBytes: UInt = 2 << 20
    private static let aheadBytes: UInt = 8 << 20
    private static let chunkBytes = UInt(HugePages.chunkBytes)

    mutating func advance(to end: UInt) {
        let isSameChunk = (end - 1) / Self.chunkBytes == (used == 0 ? 0 : (used - 1) / Self.chunkBytes)
        used = isSameChunk ? max(used, end) : end
        if !isSameChunk || resident < used { resident = (used + Self.pageBytes - 1) & ~(Self.pageBytes - 1) }
    }

    var isBehind: Bool {
        guard used > 0 else { return false }
        let chunkEnd = ((used - 1) / Self.chunkBytes + 1) * Self.chunkBytes
        return resident < min(used + Self.aheadBytes, chunkEnd)
    }

    mutating func nextToPopulate() -> UInt? {
        guard isBehind else { return nil }
        defer { resident += Self.pageBytes }
        return resident
    }
}
