/// Waits for a `Lock` by spinning briefly, and then on a futex.
import A2Base
import A2CLinux
import Glibc
import Synchronization

extension Lock {
    /// About 2 µs: longer than most commands hold a partition, shorter than a sleep and a wake.
    private static var spinsMax: Int { 60 }

    @inline(__always)
    public borrowing func lock() { if !tryLock(mayWait: true) { lockSlowly() } }

    @inline(__always)
    public borrowing func unlock() { if release() { wakeOne() } }

    @inline(__always)
    public borrowing func withLock<Result: ~Copyable, Failure: Error>(
        _ body: () throws(Failure) -> Result
    ) throws(Failure) -> Result {
        lock()
        defer { unlock() }
        return try body()
    }

    /// Unlocks, and pauses briefly if another thread is waiting: a caller that locks again at once would starve that
    /// thread.
    public borrowing func handOver() {
        guard release() else { return }
        wakeOne()
        if let simulated { simulated.sleep(microseconds: 50) } else { usleep(50) }
    }

    /// Locks, unless `givesUp` returns true, which is asked every few milliseconds of waiting. Returns whether it has
    /// the lock.
    @inline(never)
    public borrowing func lock(unless givesUp: () -> Bool) -> Bool {
        if spin(mayWait: false) { return true }
        while !tryLockOrMark(mayWait: false) {
            if givesUp() { return false }
            withUnsafePointer(to: word) {
                simulated?.sleep(microseconds: 40) ?? a2_futex_wait_briefly($0, Self.contended, 5000)
            }
        }
        return true
    }

    private borrowing func spin(mayWait: Bool) -> Bool {
        for _ in 0..<Self.spinsMax {
            a2_pause()
            if isFree, tryLock(mayWait: mayWait) { return true }
        }
        return false
    }

    @inline(never)
    private borrowing func lockSlowly() {
        if spin(mayWait: true) { return }
        while !tryLockOrMark(mayWait: true) {
            withUnsafePointer(to: word) { simulated?.sleep(on: $0) ?? a2_futex_wait($0, Self.contended) }
        }
    }

    /// Call if `release` has returned true.
    @inline(never)
    public borrowing func wakeOne() {
        withUnsafePointer(to: word) { simulated?.wakeOne(on: $0) ?? a2_futex_wake_one($0) }
    }
}
