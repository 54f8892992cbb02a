/// Wakes an event loop or another waiting thread, using an eventfd that is written at most once per sleep.
///
/// To avoid lost wake-ups, the sender enqueues its message and then signals; the loop clears the wake-up and then
/// checks for messages.
import A2CLinux
import Synchronization

public final class WakeUp: Sendable {
    /// Added to the loop's poller for reading.
    public let descriptor: Int32
    /// Set from the first signal until `clear`: a thread that finds it set need not write. Acquire and release on both
    /// sides, so that a message put before a skipped write is seen after the clear.
    private let pending = Atomic<Bool>(false)

    public init() throws(SystemError) {
        descriptor = try check(simulated?.makeEvent() ?? a2_eventfd(), "make an eventfd")
    }

    deinit { _ = simulated?.close(descriptor) ?? a2_close(descriptor) }

    @inline(__always)
    public func signal() {
        if pending.exchange(true, ordering: .acquiringAndReleasing) { return }
        _ = simulated?.setEvent(descriptor, isSignalled: true) ?? a2_eventfd_signal(descriptor)
    }

    /// Whether a signal is pending. A busy loop can check this without a system call.
    @inline(__always)
    public var isPending: Bool { pending.load(ordering: .acquiring) }

    /// Waits until this wake-up is signalled or the timeout passes, without watching a poller. The signal stays pending
    /// until `clear`.
    public func wait(timeoutMilliseconds: Int) {
        if simulated == nil {
            _ = a2_eventfd_await(descriptor, Int32(clamping: timeoutMilliseconds))
        } else {
            _ = Readiness.wait(descriptor, timeoutMilliseconds: timeoutMilliseconds)
        }
    }

    /// Called by the loop before it looks for messages.
    @inline(__always)
    public func clear() {
        _ = simulated?.setEvent(descriptor, isSignalled: false) ?? a2_eventfd_drain(descriptor)
        _ = pending.exchange(false, ordering: .acquiringAndReleasing)
    }
}
