/// A futex-based mutex for short critical sections.
///
/// `Synchronization.Mutex` is unsuitable for three reasons: its spin time is fixed, it cannot be held across functions,
/// and ThreadSanitizer does not see it. In a ThreadSanitizer build (-Xswiftc -DA2_THREAD_SANITIZER) this is a
/// pthread mutex.
///
/// A lock may live in a class, a struct, or memory initialised in place; once used it must not move.
import A2CLinux
import Glibc
import Synchronization

#if A2_THREAD_SANITIZER

    public struct Lock: ~Copyable, @unchecked Sendable {
        private let mutex: UnsafeMutablePointer<pthread_mutex_t>

        public init() {
            mutex = .allocate(capacity: 1)
            pthread_mutex_init(mutex, nil)
        }

        deinit {
            pthread_mutex_destroy(mutex)
            mutex.deallocate()
        }

        public borrowing func lock() { pthread_mutex_lock(mutex) }

        public borrowing func tryLock() -> Bool { pthread_mutex_trylock(mutex) == 0 }

        public borrowing func unlock() { pthread_mutex_unlock(mutex) }

        public borrowing func handOver() { unlock() }

        public borrowing func lock(unless givesUp: () -> Bool) -> Bool {
            while !tryLock() {
                if givesUp() { return false }
                usleep(50)
            }
            return true
        }
    }
#else
    public struct Lock: ~Copyable, Sendable {
        private static let free: UInt32 = 0
        private static let held: UInt32 = 1
        /// Held, and another thread may sleep: unlocking must wake.
        private static let contended: UInt32 = 2
        /// About 2 µs: longer than most commands hold a partition, shorter than a sleep and a wake.
        private static let spinsMax = 60

        /// Locking uses acquire ordering, unlocking release ordering.
        private let word = Atomic<UInt32>(Self.free)

        @inline(__always)
        public init() {}

        @inline(__always)
        public borrowing func lock() {
            let (taken, _) = word.compareExchange(expected: 0, desired: 1, ordering: .acquiring)
            if !taken { lockSlowly() }
        }

        @inline(__always)
        public borrowing func tryLock() -> Bool {
            word.compareExchange(expected: 0, desired: 1, ordering: .acquiring).exchanged
        }

        @inline(__always)
        public borrowing func unlock() {
            if word.exchange(0, ordering: .releasing) == 2 { wakeOne() }
        }

        /// Unlocks, and pauses briefly if another thread is waiting: a caller that locks again at once would starve
        /// that thread.
        public borrowing func handOver() {
            guard word.exchange(Self.free, ordering: .releasing) == Self.contended else { return }
            wakeOne()
            if let simulated { simulated.sleep(microseconds: 50) } else { usleep(50) }
        }

        /// Locks, unless `givesUp` returns true, which is asked every few milliseconds of waiting. Returns whether it
        /// has the lock.
        @inline(never)
        public borrowing func lock(unless givesUp: () -> Bool) -> Bool {
            if spin() { return true }
            while word.exchange(Self.contended, ordering: .acquiring) != Self.free {
                if givesUp() { return false }
                withUnsafePointer(to: word) {
                    simulated?.sleep(microseconds: 40) ?? a2_futex_wait_briefly($0, Self.contended, 5000)
                }
            }
            return true
        }

        private borrowing func spin() -> Bool {
            for _ in 0..<Self.spinsMax {
                a2_pause()
                if word.load(ordering: .relaxed) == Self.free, tryLock() { return true }
            }
            return false
        }

        @inline(never)
        private borrowing func lockSlowly() {
            if spin() { return }
            // From here on this thread cannot know whether others sleep, so it holds the lock as contended.
            while word.exchange(Self.contended, ordering: .acquiring) != Self.free {
                withUnsafePointer(to: word) { simulated?.sleep(on: $0) ?? a2_futex_wait($0, Self.contended) }
            }
        }

        @inline(never)
        private borrowing func wakeOne() {
            withUnsafePointer(to: word) { simulated?.wakeOne(on: $0) ?? a2_futex_wake_one($0) }
        }
    }
#endif

extension Lock {
    @inline(__always)
    public borrowing func withLock<Result: ~Copyable, Failure: Error>(
        _ body: () throws(Failure) -> Result
    ) throws(Failure) -> Result {
        lock()
        defer { unlock() }
        return try body()
    }
}
