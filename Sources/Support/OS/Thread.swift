/// A named OS thread, optionally pinned to a core.
import A2CLinux
import Glibc
import Synchronization

public final class Thread: Sendable {
    private let handle: pthread_t
    private let joined = Atomic<Bool>(false)
    private let isSimulated = simulated != nil

    private init(handle: pthread_t) { self.handle = handle }

    /// A thread that is never joined would keep its stack for ever.
    deinit { if !isSimulated, !joined.load(ordering: .acquiring) { pthread_detach(handle) } }

    /// The arguments passed to the new thread.
    private final class Start {
        let name: String
        let core: Int?
        let body: @Sendable () -> Void

        init(name: String, core: Int?, body: @escaping @Sendable () -> Void) {
            self.name = name
            self.core = core
            self.body = body
        }
    }

    /// Starts `body` on a new thread. The system shows the first 15 bytes of `name`. Affinity is best effort: an
    /// unavailable core is not an error.
    public static func start(
        name: String, core: Int? = nil, stackBytes: Int = 1 << 20, _ body: @escaping @Sendable () -> Void
    ) throws(SystemError) -> Thread {
        if let simulated {
            return Thread(handle: pthread_t(simulated.startThread(name: name, stackBytes: stackBytes, body)))
        }
        var attributes = pthread_attr_t()
        pthread_attr_init(&attributes)
        defer { pthread_attr_destroy(&attributes) }
        try check(-pthread_attr_setstacksize(&attributes, stackBytes), "give a thread \(stackBytes) bytes of stack")
        let start = Unmanaged.passRetained(Start(name: name, core: core, body: body))
        var handle = pthread_t()
        let error = pthread_create(&handle, &attributes, Thread.main, start.toOpaque())
        if error != 0 { start.release() }
        try check(-error, "start thread \(name)")
        return Thread(handle: handle)
    }

    private static let main: @convention(c) (UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? = { argument in
        guard let argument else { return nil }
        let start = Unmanaged<Start>.fromOpaque(argument).takeRetainedValue()
        nameCurrent(start.name)
        if let core = start.core { _ = a2_thread_set_core(Int32(truncatingIfNeeded: core)) }
        a2_crash_prepare_thread()
        start.body()
        a2_crash_release_thread()
        return nil
    }

    /// Waits for the thread to end. Call it only once.
    public func join() {
        precondition(!joined.exchange(true, ordering: .acquiringAndReleasing), "a thread joined twice")
        if let simulated { simulated.join(thread: Int(handle)) } else { pthread_join(handle, nil) }
    }

    public static func nameCurrent(_ name: String) { _ = a2_thread_set_name(name) }

    /// Minimizes the calling thread's timer slack, which is 50 µs by default.
    public static func keepTimersPrecise() { _ = a2_thread_set_precise_timers() }

    /// Runs background work at a low priority, so that it does not delay other threads, and waits for it. The work gets a
    /// thread of its own, because only a privileged thread can raise its priority again. Best effort.
    public static func givingWay<Failure>(name: String, _ work: () throws(Failure) -> Void) throws(Failure) {
        var result = Result<Void, Failure>.success(())
        runAtLowPriority(name: name) { result = Result(catching: work) }
        try result.get()
    }

    private static func runAtLowPriority(name: String, _ work: () -> Void) {
        guard simulated == nil else { return work() }
        withoutActuallyEscaping(work) { escapable in
            nonisolated(unsafe) let shared = escapable
            let thread = try? start(name: name) {
                _ = a2_thread_give_way()
                shared()
            }
            if let thread { thread.join() } else { shared() }
        }
    }

    /// Yields the core. Calling this before taking a contended lock makes preemption while holding it less likely.
    public static func yield() {
        if let simulated { simulated.sleep(microseconds: 200) } else { _ = a2_thread_yield() }
    }

    /// The cores this process may run on.
    public static var coreCount: Int { simulated?.coreCount ?? Int(a2_core_count()) }
}
