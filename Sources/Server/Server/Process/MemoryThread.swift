/// The thread that faults memory in ahead of its use, and returns unused memory to the system.
///
/// The kernel takes milliseconds to zero a huge page on a virtual machine, or to unmap many pages. Both would stall a loop.
import A2Backlog
import A2Keyspace
import A2NodeState
import A2OS
import Synchronization

final class MemoryThread: Sendable {
    /// The spans of arenas have one size, so a pool of their own keeps them aligned.
    private let spans = HugePages()
    private let tables = HugePages(keepingBytes: 2 << 20)
    private let wakeUp: WakeUp

    private static let intervalMilliseconds: Int64 = 250

    init() throws(SystemError) { wakeUp = try WakeUp() }

    func pageSource(coldStore: ColdStore?) -> PageSource {
        PageSource(
            allocate: { self.allocate($0, from: self.tables) }, release: { self.tables.release($0, $1) },
            allocateSpan: { self.allocate(PageSource.spanBytes, from: self.spans) },
            releaseSpan: { self.spans.release($0, PageSource.spanBytes) }, coldStore: coldStore)
    }

    /// Resident memory that waits to be allocated.
    var freeBytes: Int { spans.statistics.freeBytes + tables.statistics.freeBytes }

    func purgeAll() {
        spans.purgeAll()
        tables.purgeAll()
    }

    private func allocate(_ bytes: Int, from pool: HugePages) -> UnsafeMutableRawPointer {
        let base = pool.allocate(bytes)
        // A wake-up costs more than filling a page with entries takes.
        if pool.isBehind { wakeUp.signal() }
        return base
    }

    /// The thread runs for the life of the process.
    func start(for node: Node) throws(SystemError) {
        _ = try Thread.start(name: "a2-memory") { [self] in
            do throws(SystemError) { try run(node) } catch {
                node.process.log(3, "unused memory cannot be returned to the system: \(error). Fix that, and restart")
            }
        }
    }

    private func run(_ node: Node) throws(SystemError) {
        let poller = try Poller(capacity: 1)
        try poller.add(wakeUp.descriptor, token: 0, for: .read)
        var backlog = BacklogResidence()
        var heap = HeapTrimming()
        var dueMilliseconds: Int64 = 0
        while true {
            while spans.populateAhead() || tables.populateAhead() {}
            let now = SystemClock.monotonicMilliseconds
            if now >= dueMilliseconds {
                dueMilliseconds = now + Self.intervalMilliseconds
                spans.returnExcess()
                tables.returnExcess()
                backlog.step(node.backlog) { piece in
                    piece.baseAddress.map { HugePages.returnPages(at: $0, bytes: piece.count) }
                } populate: { piece in
                    piece.baseAddress.map { HugePages.populate($0, piece.count) }
                }
                let usedBytes = node.memory.usedAndPeakBytes().used
                heap.step(usedBytes: usedBytes, nowMilliseconds: now, trim: ProcessFacts.trimHeap) {
                    ProcessFacts.residentBytes - usedBytes - node.memory.arenas.unusedBytes - freeBytes
                        - node.backlog.residentBytes
                }
            }
            if poller.wait(timeoutMilliseconds: Int(dueMilliseconds - now)) > 0 { wakeUp.clear() }
        }
    }
}

/// Decides when malloc, which has the large values and the buffers, returns its free pages. That locks the heap, so it
/// waits until enough resident memory is unaccounted for.
struct HeapTrimming {
    /// The least unaccounted memory since the last trim.
    private var baselineBytes = Int.max
    private var dueMilliseconds = Int64.min

    mutating func step(usedBytes: Int, nowMilliseconds: Int64, trim: () -> Void, unaccountedBytes: () -> Int) {
        guard nowMilliseconds >= dueMilliseconds else { return }
        dueMilliseconds = nowMilliseconds + 1000
        let bytes = unaccountedBytes()
        baselineBytes = min(baselineBytes, bytes)
        guard bytes - baselineBytes > max(usedBytes / 32, 8 << 20) else { return }
        trim()
        // What is left may be buffers that are freed later, so the baseline rises only halfway.
        baselineBytes = (baselineBytes + unaccountedBytes()) / 2
    }
}
