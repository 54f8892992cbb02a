/// Wakes a thread that follows the backlog. It costs the writing loops one atomic load per turn.
import A2Backlog
import A2OS
import Synchronization

final class BacklogNotifier: Sendable {
    let wakeUp: WakeUp
    private let isAsleep = Atomic<Bool>(false)
    private let seenPosition = Atomic<UInt64>(0)

    init() throws(SystemError) { wakeUp = try WakeUp() }

    /// Call at the end of a turn that may have written. It is one load while the thread is awake or not interested. The
    /// thread is not woken if the entries up to the backlog's end `mayWait`.
    @inline(__always)
    func notifyIfAsleep(_ backlog: Backlog, unless mayWait: (_ end: UInt64) -> Bool = { _ in false }) {
        #if !arch(x86_64)
            // Order this turn's entries before the load. On x86 reserving space in the backlog already does that.
            atomicMemoryFence(ordering: .sequentiallyConsistent)
        #endif
        guard isAsleep.load(ordering: .relaxed), case let end = backlog.end,
            end != seenPosition.load(ordering: .relaxed), !mayWait(end)
        else { return }
        // Only one of several threads signals.
        if isAsleep.exchange(false, ordering: .acquiringAndReleasing) { wakeUp.signal() }
    }

    /// Asks to be woken by new entries. Call before sleeping, after reading the backlog up to `position`. Returns
    /// false, and the thread must not sleep, if there are more entries already and `mayWait` is false for the backlog's
    /// end.
    func arm(_ backlog: Backlog, seen position: UInt64, unless mayWait: (_ end: UInt64) -> Bool = { _ in false })
        -> Bool
    {
        seenPosition.store(position, ordering: .relaxed)
        isAsleep.store(true, ordering: .sequentiallyConsistent)
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        if case let end = backlog.end, end == position || mayWait(end) { return true }
        disarm()
        return false
    }

    func disarm() { isAsleep.store(false, ordering: .relaxed) }
}
