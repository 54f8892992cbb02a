/// Threads that one other thread shares its work with. Each starts when it is first needed, and sleeps in between.
import A2Base
import A2OS
import Synchronization

final class WorkerPool {
    private final class Worker: @unchecked Sendable {
        let start: WakeUp
        /// The work, and the counter to lower after it. Written before `start` is signalled, and read after it is cleared.
        var task: (work: () -> Void, unfinished: Counter)?
        /// Counts the work that `WorkerPool.start` has given to this worker alone.
        let own = Counter()

        init() throws(SystemError) { start = try WakeUp() }

        func run(notifying wakeUps: [WakeUp]) {
            while true {
                start.wait(timeoutMilliseconds: -1)
                guard start.isPending else { continue }
                start.clear()
                guard runTask()?.count.subtract(1, ordering: .acquiringAndReleasing).newValue == 0 else { continue }
                for wakeUp in wakeUps { wakeUp.signal() }
            }
        }

        /// Runs the closure and releases it, which must happen before `WorkerPool.run` returns.
        @inline(never)
        private func runTask() -> Counter? {
            guard let task = task.take() else { return nil }
            task.work()
            return task.unfinished
        }
    }

    private final class Counter: Sendable {
        let count = Atomic<Int>(0)
    }

    private var workers: [Worker] = []
    private var done: WakeUp?
    private let unfinished = Counter()
    private let name: String
    private let observer: WakeUp?

    /// How many workers one thread wakes. Each costs a system call.
    private static let fanOut = 4

    /// `observer` is signalled whenever work has ended.
    init(name: String, observer: WakeUp? = nil) {
        self.name = name
        self.observer = observer
    }

    /// False if there are not enough threads or descriptors.
    private func hasWorkers(_ count: Int) -> Bool {
        while workers.count < count {
            guard let done = done ?? (try? WakeUp()), let worker = try? Worker() else { return false }
            self.done = done
            let wakeUps = [done] + (observer.map { [$0] } ?? [])
            guard (try? Thread.start(name: "\(name)-\(workers.count)", { worker.run(notifying: wakeUps) })) != nil
            else {
                return false
            }
            workers.append(worker)
        }
        return true
    }

    /// Calls `body` for each lane below `lanes` concurrently, and returns when all have finished. Without threads, the
    /// lanes run one after another.
    func run(lanes: Int, _ body: (Int) -> Void) {
        guard hasWorkers(lanes) else { return (0..<lanes).forEach(body) }
        let workers = workers
        func wake(from first: Int) {
            for worker in workers.prefix(lanes).dropFirst(first).prefix(Self.fanOut) { worker.start.signal() }
        }
        withoutActuallyEscaping(body) { body in
            unfinished.count.store(lanes, ordering: .relaxed)
            for lane in 0..<lanes {
                let work = {
                    wake(from: (lane + 1) * Self.fanOut)
                    body(lane)
                }
                workers[lane].task = (work, unfinished)
            }
            wake(from: 0)
            _ = wait(for: unfinished, timeoutMilliseconds: -1)
        }
    }

    /// Runs `work` on this worker, which must be idle, and returns at once. Without threads, the caller runs it.
    func start(on index: Int, _ work: @escaping () -> Void) {
        guard hasWorkers(index + 1) else { return work() }
        workers[index].own.count.store(1, ordering: .relaxed)
        workers[index].task = (work, workers[index].own)
        workers[index].start.signal()
    }

    /// Waits for the work that `start` has given to this worker, without a limit if the timeout is negative. Returns the
    /// milliseconds that have passed, or nil if the work has not ended.
    func wait(for index: Int, timeoutMilliseconds: Int) -> Int? {
        index < workers.count ? wait(for: workers[index].own, timeoutMilliseconds: timeoutMilliseconds) : 0
    }

    private func wait(for unfinished: Counter, timeoutMilliseconds: Int) -> Int? {
        let start = SystemClock.monotonicTime
        var passed = 0
        while unfinished.count.load(ordering: .acquiring) > 0 {
            guard timeoutMilliseconds < 0 || passed < timeoutMilliseconds else { return nil }
            done?.wait(timeoutMilliseconds: timeoutMilliseconds < 0 ? -1 : timeoutMilliseconds - passed)
            done?.clear()
            passed = Int(SystemClock.monotonicTime - start)
        }
        return passed
    }
}
