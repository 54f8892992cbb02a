/// The threads of `ParallelMerge`. Each starts with the first batch that needs it, and sleeps between batches.
import A2OS
import A2Replication
import Synchronization

final class MergePool {
    private final class Worker: @unchecked Sendable {
        let start: WakeUp
        let done: WakeUp
        /// Written before `start` is signalled, and read after it is cleared.
        var work: (() -> Void)?

        init(done: WakeUp) throws(SystemError) {
            start = try WakeUp()
            self.done = done
        }

        func run(_ unfinished: Counter) {
            while true {
                start.wait(timeoutMilliseconds: -1)
                guard start.isPending else { continue }
                start.clear()
                runWork()
                if unfinished.count.subtract(1, ordering: .acquiringAndReleasing).newValue == 0 { done.signal() }
            }
        }

        /// Releases the work before the peer thread goes on.
        @inline(never)
        private func runWork() { work.take()?() }
    }

    private final class Counter: Sendable {
        let count = Atomic<Int>(0)
    }

    private var workers: [Worker] = []
    private let unfinished = Counter()

    /// One message of frames has no work for more.
    private static let threadsMax = 16

    /// As many threads as the node has loops; nil for one.
    static func threads(loopCount: Int) -> MergeThreads? {
        let pool = MergePool()
        return loopCount > 1 ? MergeThreads(count: min(loopCount, threadsMax)) { pool.run(lanes: $0, $1) } : nil
    }

    private func addWorker() throws(SystemError) {
        let done = if let first = workers.first { first.done } else { try WakeUp() }
        let worker = try Worker(done: done)
        _ = try Thread.start(name: "a2-merge-\(workers.count)") { [unfinished] in worker.run(unfinished) }
        workers.append(worker)
    }

    private func run(lanes: Int, _ body: (Int) -> Void) {
        while workers.count < lanes {
            // Without threads or descriptors the lanes run one after another.
            do { try addWorker() } catch { return (0..<lanes).forEach(body) }
        }
        withoutActuallyEscaping(body) { body in
            unfinished.count.store(lanes, ordering: .relaxed)
            for lane in 0..<lanes {
                workers[lane].work = { body(lane) }
                workers[lane].start.signal()
            }
            repeat {
                workers[0].done.wait(timeoutMilliseconds: -1)
                workers[0].done.clear()
            } while unfinished.count.load(ordering: .acquiring) > 0
        }
    }
}
