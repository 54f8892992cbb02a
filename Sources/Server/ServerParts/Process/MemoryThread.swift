/// The thread that faults memory in ahead of its use, returns unused memory to the system, and measures `MemoryPressure`.
///
/// The kernel takes milliseconds to zero a huge page on a virtual machine, or to unmap many pages. Both would stall a loop.
import A2Backlog
import A2Base
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import Synchronization

public final class MemoryThread: Sendable {
    /// The spans of arenas have one size, so a pool of their own keeps them aligned.
    private let spans = HugePages()
    private let tables = HugePages(keepingBytes: 2 << 20)
    private let wakeUp: WakeUp

    private static let intervalMilliseconds: Int64 = 250

    public init() throws(SystemError) { wakeUp = try WakeUp() }

    public func pageSource(coldStore: ColdStore?) -> PageSource {
        PageSource(
            allocate: { self.allocate($0, from: self.tables) }, release: { self.tables.release($0, $1) },
            allocateSpan: { self.allocate(PageSource.spanBytes, from: self.spans) },
            releaseSpan: { self.spans.release($0, PageSource.spanBytes) }, coldStore: coldStore)
    }

    /// Resident memory that waits to be allocated.
    public var freeBytes: Int { spans.statistics.freeBytes + tables.statistics.freeBytes }

    public func purgeAll() {
        spans.purgeAll()
        tables.purgeAll()
    }

    private func allocate(_ bytes: Int, from pool: HugePages) -> UnsafeMutableRawPointer {
        let base = pool.allocate(bytes)
        // Wake the thread only when it has work, because a wake-up costs more than filling a page with entries.
        if pool.isBehind { wakeUp.signal() }
        return base
    }

    /// The thread runs for the life of the process. `onRoom` is called when writes need no longer wait for memory.
    public func start(for node: Node, onRoom: @escaping @Sendable () -> Void) throws(SystemError) {
        _ = try Thread.start(name: "a2-memory") { [self] in
            do throws(SystemError) { try run(node, onRoom) } catch {
                node.process.log(3, "unused memory cannot be returned to the system: \(error). Fix that, and restart")
            }
        }
    }

    private func run(_ node: Node, _ onRoom: () -> Void) throws(SystemError) {
        let poller = try Poller(capacity: 1)
        try poller.add(wakeUp.descriptor, token: 0, for: .read)
        var backlog = BacklogResidence()
        var heap = HeapTrimming()
        var pressure = MemoryPressure()
        var shares = node.settings.memoryShares
        var due: MonotonicTime = .zero
        var nextReading: MonotonicTime = .zero
        while true {
            // Stop prefaulting when a measurement is due, or fast writers could keep this thread busy here
            // indefinitely.
            while [.calm, .near].contains(pressure.level), SystemClock.monotonicTime < nextReading,
                spans.populateAhead() || tables.populateAhead()
            {}
            let now = SystemClock.monotonicTime
            if now >= nextReading {
                let reading = read(node, shares, &heap)
                let wasHolding = node.memory.pressure == .holding
                pressure.note(reading, shares, now: now)
                node.adopt(pressure, residentBytes: reading.residentBytes, shares)
                if wasHolding, pressure.level != .holding { onRoom() }
                nextReading =
                    now + Int64(MemoryPressure.pauseMilliseconds(residentBytes: reading.residentBytes, shares))
            }
            if now >= due {
                due = now + Self.intervalMilliseconds
                shares = node.settings.memoryShares
                heap.adopt(shares, map: ProcessFacts.mapHeapBlocks)
                spans.returnExcess()
                tables.returnExcess()
                backlog.step(node.backlog) { piece in
                    piece.baseAddress.map { HugePages.returnPages(at: $0, bytes: piece.count) }
                } populate: { piece in
                    piece.baseAddress.map { HugePages.populate($0, piece.count) }
                }
                let usedBytes = node.memory.usedAndPeakBytes().used
                heap.step(usedBytes: usedBytes, now: now) {
                    if ProcessFacts.residentBytes > shares.nearResidentBytes {
                        node.memory.holdWrites()
                        nextReading = now
                    }
                    ProcessFacts.trimHeap()
                } unaccountedBytes: {
                    ProcessFacts.residentBytes - usedBytes - node.memory.arenas.unusedBytes - freeBytes
                        - node.backlog.residentBytes
                }
            }
            let pause = min(due, nextReading) - now
            if poller.wait(timeoutMilliseconds: Int(pause)) > 0 { wakeUp.clear() }
        }
    }

    /// Measures the process's memory. Near the limit, it first gives the system all memory that it can without losing
    /// data.
    private func read(_ node: Node, _ shares: MemoryShares, _ heap: inout HeapTrimming) -> MemoryPressure.Reading {
        var reading = MemoryPressure.Reading()
        RawFile.releaseAllPages()
        reading.residentBytes = ProcessFacts.residentBytes
        if reading.residentBytes > shares.residentBytesMax {
            reading.wasOverLimit = true
            // Hold writes first: they could use up the remaining memory before any has been returned.
            node.memory.holdWrites()
            purgeAll()
            heap.hurry(now: { SystemClock.monotonicTime }, trim: ProcessFacts.trimHeap)
            reading.residentBytes = ProcessFacts.residentBytes
        }
        reading.usedBytes = node.memory.usedAndPeakBytes().used
        // Compaction leaves an arena alone until a sixteenth of it is unused.
        reading.reclaimableBytes = max(node.memory.arenas.unusedBytes - reading.usedBytes / 12, 0) + freeBytes
        return reading
    }
}

/// Decides when malloc, which has the large values and the buffers, returns its free pages. That locks the heap, so it
/// waits until enough resident memory is unaccounted for.
struct HeapTrimming {
    /// The least unaccounted memory since the last trim.
    private var baselineBytes = Int.max
    private var due = MonotonicTime.distantPast
    private var hurriedAt = MonotonicTime.distantPast
    private var mappedBlockBytesMin: Int?

    /// Calls `map` if the memory limit asks for another `mappedBlockBytesMin`.
    mutating func adopt(_ shares: MemoryShares, map: (Int) -> Void) {
        guard let bytes = shares.mappedBlockBytesMin, exchange(&mappedBlockBytesMin, with: bytes) != bytes else {
            return
        }
        map(bytes)
    }

    /// Trims at once, unless trimming would then take more than a fifth of the time.
    mutating func hurry(now: () -> MonotonicTime, trim: () -> Void) {
        guard case let start = now(), start >= hurriedAt else { return }
        trim()
        hurriedAt = now() + max(4 * (now() - start), 50)
    }

    mutating func step(usedBytes: Int, now: MonotonicTime, trim: () -> Void, unaccountedBytes: () -> Int) {
        guard now >= due else { return }
        due = now + 1000
        let bytes = unaccountedBytes()
        baselineBytes = min(baselineBytes, bytes)
        guard bytes - baselineBytes > max(usedBytes / 32, 8 << 20) else { return }
        trim()
        // What is left may be buffers that are freed later, so the baseline rises only halfway.
        baselineBytes = (baselineBytes + unaccountedBytes()) / 2
    }
}
