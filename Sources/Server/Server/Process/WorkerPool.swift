/// Threads that one other thread shares its work with. Each starts when it is first needed, and sleeps in between.
import A2OS
import Synchronization

final class WorkerPool {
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

        /// Runs the closure and releases it, which must happen before `WorkerPool.run` returns.
        @inline(never)
        private func runWork() { work.take()?() }
    }

    private final class Counter: Sendable {
        let count = Atomic<Int>(0)
    }

    private var workers: [Worker] = []
    private let unfinished = Counter()
    private let name: String

    init(name: String) { self.name = name }

    private func addWorker() throws(SystemError) {
        let done = if let first = workers.first { first.done } else { try WakeUp() }
        let worker = try Worker(done: done)
        _ = try Thread.start(name: "\(name)-\(workers.count)") { [unfinished] in worker.run(unfinished) }
        workers.append(worker)
    }

    /// Calls `body` for each lane below `lanes` concurrently, and returns when all have finished.
    func run(lanes: Int, _ body: (Int) -> Void) {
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
