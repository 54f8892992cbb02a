/// Allocates blocks of all sizes from the same spans, by segregated fit with immediate coalescing (Masmano et al., TLSF,
/// 2004).
///
/// With a span for each size, 256 partitions would keep thousands of partly filled spans, and memory freed in one size
/// could not serve another. An empty span goes back to the `PageSource` at once; `Compaction` empties sparse ones.
import A2CIntrinsics

struct SpanAllocator: ~Copyable {
    /// The open run, from whose front blocks are cut without touching the span. The span counts it as taken.
    private var openStart: UnsafeMutableRawPointer?
    private var openBytes = 0
    /// The bytes of all blocks in spans.
    private(set) var blockBytes = 0
    private var sparseBytes = 0
    /// One bit for each free list in `lists` that is not empty.
    private var occupied: UInt128 = 0
    /// The free runs, by size class.
    private let lists = UnsafeMutablePointer<FreeRun?>.allocate(capacity: UInt128.bitWidth)
    private(set) var spans: [ArenaSpan] = []
    private let pages: PageSource

    init(pages: PageSource) {
        self.pages = pages
        lists.initialize(repeating: nil, count: UInt128.bitWidth)
    }

    deinit {
        for span in spans { pages.releaseSpan(span.address) }
        lists.deallocate()
    }

    var spanBytes: Int { spans.count * ArenaSpan.bytes }
    /// About what a complete compaction would gain.
    var reclaimableBytes: Int { sparseBytes + openBytes }

    /// Allocates a block. `bytes` must already be rounded up to a size class.
    @inline(always)
    mutating func allocate(_ bytes: Int) -> UnsafeMutableRawPointer {
        blockBytes &+= bytes
        if bytes <= SizeClass.smallBytesMax, occupied &>> UInt128(truncatingIfNeeded: bytes &>> 3 & 63) & 1 == 0,
            let block = cutFromOpenRun(bytes)
        {
            return block
        }
        return allocateBestFit(bytes)
    }

    @inline(always)
    private mutating func cutFromOpenRun(_ bytes: Int) -> UnsafeMutableRawPointer? {
        guard bytes <= openBytes, let block = openStart else { return nil }
        openStart = block + bytes
        openBytes &-= bytes
        return block
    }

    @inline(never)
    private mutating func allocateBestFit(_ bytes: Int) -> UnsafeMutableRawPointer {
        let smallest = SizeClass.index(within: bytes)
        let fitting = occupied &>> UInt128(truncatingIfNeeded: smallest)
        guard fitting != 0, let run = lists[smallest &+ fitting.trailingZeroBitCount] else {
            return cutFromOpenRun(bytes) ?? allocateInNewSpan(bytes)
        }
        let span = ArenaSpan(containing: run.start)
        let restBytes = run.bytes &- bytes
        remove(run, from: span)
        if restBytes > openBytes {
            count(takenBytes: bytes &+ restBytes, in: span)
            openRun(at: run.start + bytes, bytes: restBytes)
        } else {
            count(takenBytes: bytes, in: span)
            if restBytes > 0 { insert(FreeRun(initializing: run.start + bytes, bytes: restBytes), into: span) }
        }
        return run.start
    }

    @inline(never)
    private mutating func allocateInNewSpan(_ bytes: Int) -> UnsafeMutableRawPointer {
        let span = ArenaSpan(initializing: pages.allocateSpan(), index: spans.count)
        spans.append(span)
        openRun(at: span.firstBlock + bytes, bytes: ArenaSpan.capacityBytes - bytes)
        return span.firstBlock
    }

    private mutating func openRun(at start: UnsafeMutableRawPointer, bytes: Int) {
        closeOpenRun()
        openStart = start
        openBytes = bytes
    }

    /// Makes the open run an ordinary free run, which releases its span if that has no block.
    mutating func closeOpenRun() {
        if let start = openStart.take(), openBytes > 0 { coalesce(start, bytes: openBytes) }
        openBytes = 0
    }

    @inline(always)
    mutating func free(_ block: UnsafeMutableRawPointer, bytes: Int) {
        blockBytes &-= bytes
        guard block + bytes == openStart else { return coalesce(block, bytes: bytes) }
        openStart = block
        openBytes &+= bytes
    }

    @inline(never)
    private mutating func coalesce(_ block: UnsafeMutableRawPointer, bytes: Int) {
        let span = ArenaSpan(containing: block)
        var start = block
        var end = block + bytes
        assert(!span.isEdge(start) && !span.isEdge(end - 8), "a block that is free, or was allocated with another size")
        if span.isEdge(start - 8) {
            let before = FreeRun(end: start)
            start = before.start
            remove(before, from: span)
        }
        if span.isEdge(end) {
            let after = FreeRun(start: end)
            end = after.end
            remove(after, from: span)
        }
        count(takenBytes: 0 &- bytes, in: span)
        assert((span.takenBytes == 0) == (end - start == ArenaSpan.capacityBytes), "a span with a wrong count")
        guard span.takenBytes > 0 else { return release(span) }
        insert(FreeRun(initializing: start, bytes: end - start), into: span)
    }

    @inline(never)
    private mutating func release(_ span: ArenaSpan) {
        sparseBytes -= span.sparseBytes
        let last = spans.removeLast()
        if last.address != span.address {
            last.index = span.index
            spans[span.index] = last
        }
        // An empty open run does not keep its span allocated, so forget it: it may point into this span.
        if openBytes == 0 { openStart = nil }
        pages.releaseSpan(span.address)
    }

    @inline(always)
    private mutating func count(takenBytes change: Int, in span: ArenaSpan) {
        sparseBytes &-= span.sparseBytes
        span.takenBytes &+= change
        sparseBytes &+= span.sparseBytes
    }

    // MARK: Free runs

    @inline(always)
    private mutating func insert(_ run: FreeRun, into span: ArenaSpan) {
        span.setEdges(of: run)
        if !span.isEvacuating { link(run) }
    }

    @inline(always)
    private mutating func remove(_ run: FreeRun, from span: ArenaSpan) {
        span.clearEdges(of: run)
        if !span.isEvacuating { unlink(run) }
    }

    @inline(always)
    private mutating func link(_ run: FreeRun) {
        guard run.bytes >= FreeRun.linkedBytesMin else { return }
        let index = SizeClass.index(within: run.bytes)
        let first = lists[index]
        run.next = first
        lists[index] = run
        if let first { first.previous = run } else { occupied |= 1 &<< UInt128(truncatingIfNeeded: index) }
    }

    @inline(always)
    private mutating func unlink(_ run: FreeRun) {
        guard run.bytes >= FreeRun.linkedBytesMin else { return }
        let index = SizeClass.index(within: run.bytes)
        let next = run.next
        guard lists[index]?.start == run.start else {
            run.previous?.next = next
            next?.previous = run.previous
            return
        }
        lists[index] = next
        // Blocks are freed long before they are used again, so the next one is rarely in the cache.
        if let next { a2_prefetch_write(next.start) } else { occupied &= ~(1 &<< UInt128(truncatingIfNeeded: index)) }
    }

    /// Stops or resumes allocation in a span. The open run must be closed, because it may be there. Returns the number of
    /// the span's free runs, as a measure of the work.
    mutating func setEvacuating(_ isEvacuating: Bool, _ span: ArenaSpan) -> Int {
        assert(openStart == nil, "the open run could receive blocks that are being moved out")
        guard span.isEvacuating != isEvacuating else { return 0 }
        span.isEvacuating = isEvacuating
        var runCount = 0
        span.forEachFreeRun { run in
            runCount += 1
            if isEvacuating { unlink(run) } else { link(run) }
        }
        return runCount
    }
}
