/// A mutex for short critical sections. The module OS adds the methods that sleep and wake, such as `lock` and `unlock`.
///
/// `Synchronization.Mutex` is unsuitable, because its spin time is fixed and it cannot be held across functions. A lock may
/// live in a class, a struct, or memory initialised in place; once used it must not move.
import A2CIntrinsics
import Synchronization

public struct Lock: ~Copyable, Sendable {
    @inline(__always) private static var free: UInt32 { 0 }
    @inline(__always) private static var held: UInt32 { 1 }
    /// Held, and another thread may sleep: unlocking must wake it.
    @inline(__always) public static var contended: UInt32 { 2 }

    /// Threads sleep on its address. Only this file changes it.
    public let word = Atomic<UInt32>(Self.free)

    @inline(__always)
    public init() {}

    @inline(__always)
    public var isFree: Bool { word.load(ordering: .relaxed) == Self.free }

    /// A caller that would wait next passes `mayWait`, so that ThreadSanitizer checks its order of locks.
    @inline(__always)
    public borrowing func tryLock(mayWait: Bool = false) -> Bool {
        guard word.compareExchange(expected: Self.free, desired: Self.held, ordering: .acquiring).exchanged else {
            return false
        }
        noteLocked(mayWait: mayWait)
        return true
    }

    /// Like `tryLock`, for a thread that sleeps if it fails. That thread cannot know whether others sleep too, so it
    /// marks the lock as contended in either case.
    @inline(__always)
    public borrowing func tryLockOrMark(mayWait: Bool) -> Bool {
        guard word.exchange(Self.contended, ordering: .acquiring) == Self.free else { return false }
        noteLocked(mayWait: mayWait)
        return true
    }

    /// Unlocks, and returns whether the caller has to wake a sleeping thread.
    @inline(__always)
    public borrowing func release() -> Bool {
        #if A2_THREAD_SANITIZER
            withUnsafePointer(to: word) { a2_sanitizer_unlocking($0) }
        #endif
        return word.exchange(Self.free, ordering: .releasing) == Self.contended
    }

    @inline(__always)
    private borrowing func noteLocked(mayWait: Bool) {
        #if A2_THREAD_SANITIZER
            withUnsafePointer(to: word) { a2_sanitizer_locked($0, mayWait) }
        #endif
    }
}
