/// Simulated time, and the seeded choice of which thread of which process runs next.
///
/// A thread is a fiber, which runs until a system call makes it wait. Every wake-up is late by a random time, so each
/// seed interleaves the threads in another way.
import A2Base
import A2CFibers
import A2CIntrinsics
import A2OS
import Synchronization

public final class SimScheduler {
    private enum Event {
        /// Resumes the thread from its wait with this number. It is ignored if that wait has already ended for another
        /// reason.
        case resume(SimThread, wait: Int)
        case action(() -> Void)
    }

    public private(set) var nowNanoseconds: Int64 = 0
    /// A digest of every switch between threads, and of all bytes sent or written.
    public private(set) var trace: UInt64 = 0
    public var random: SeededRandom
    public var isStopped = false
    private var queue = EventQueue<Event>()
    private var running: SimThread?
    private var sliceEndNanoseconds: Int64 = 0
    /// The last number that `nextNumber` has returned. The numbers are above all real descriptors, so that a call that
    /// is not simulated, such as for a socket option, has no effect.
    private var lastNumber = 1 << 30

    /// The number of thread switches in all simulations of this process. It stops rising if a thread spins without a
    /// system call.
    public static let switchCount = Atomic(0)
    private static let sliceNanoseconds: Int64 = 1_000_000

    public init(seed: UInt64) { random = SeededRandom(seed: seed) }

    public func run() {
        while !isStopped, let (time, event) = queue.next() {
            nowNanoseconds = max(nowNanoseconds, time)
            switch event {
            case .resume(let thread, let wait): if thread.waitCount == wait { resume(thread) }
            case .action(let action): action()
            }
        }
        queue = EventQueue()
    }

    func after(nanoseconds: Int64, _ action: @escaping () -> Void) {
        if !isStopped { queue.insert(.action(action), at: nowNanoseconds + nanoseconds) }
    }

    /// Returns a new number for a thread or a descriptor.
    func nextNumber() -> Int {
        lastNumber += 1
        return lastNumber
    }

    /// Returns a random duration in nanoseconds: usually near `typical`, and one time in fifty up to ten times as long.
    func duration(typicalMicroseconds typical: Int) -> Int64 {
        let spread = random.below(50) == 0 ? 10 * typical : typical
        return Int64(typical / 2 + random.below(spread + 1)) * 1000
    }

    func record(_ number: UInt64) { trace = (trace ^ number) &* 0x100_0000_01B3 &+ trace >> 32 }

    func record(_ bytes: ByteView) {
        record(UInt64(bytes.count))
        for offset in stride(from: 0, through: bytes.count - 8, by: 8) { record(bytes.word64(at: offset)) }
        for offset in bytes.count & ~7..<bytes.count { record(UInt64(bytes.start[offset])) }
    }

    // MARK: Threads

    var current: SimThread {
        guard let running else { preconditionFailure("a system call outside a simulated thread") }
        return running
    }

    private func resume(_ thread: SimThread) {
        guard let fiber = thread.fiber else { return }
        guard !thread.isPaused else {
            thread.hasMissedWakeUp = true
            return
        }
        thread.waitCount += 1
        record(UInt64(thread.number) ^ UInt64(nowNanoseconds) << 16)
        running = thread
        sliceEndNanoseconds = nowNanoseconds + Self.sliceNanoseconds
        SimulationHooks.current = thread.hooks
        let visitsBefore = a2_visits().pointee
        swap(&a2_current_activity().pointee, &thread.activity)
        a2_account_exchange(thread.account)
        a2_fiber_resume(fiber)
        thread.account = a2_account_exchange(nil)
        swap(&a2_current_activity().pointee, &thread.activity)
        thread.visitsInTurn += Int(a2_visits().pointee - visitsBefore)
        thread.visitsInLongestTurn = max(thread.visitsInLongestTurn, thread.visitsInTurn)
        if exchange(&thread.hasEndedTurn, with: false) { thread.visitsInTurn = 0 }
        Self.switchCount.add(1, ordering: .relaxed)
        SimulationHooks.current = nil
        running = nil
        guard thread.hasReturned else { return }
        thread.destroy()
        if let joiner = thread.joiner { wake(joiner) }
    }

    func wake(_ thread: SimThread, afterNanoseconds delay: Int64 = 0) {
        let time = nowNanoseconds + delay + duration(typicalMicroseconds: 60)
        queue.insert(.resume(thread, wait: thread.waitCount), at: time)
    }

    /// Suspends the current thread until it is woken, or until the timeout unless that is negative.
    func wait(nanoseconds: Int64) {
        let thread = current
        if nanoseconds >= 0 { wake(thread, afterNanoseconds: nanoseconds) }
        if let fiber = thread.fiber { a2_fiber_suspend(fiber) }
    }

    /// Yields to other threads one time in 16. Call it where another thread can see what this one has just done.
    func preemptSometimes() { if random.below(16) == 0 { wait(nanoseconds: 0) } }

    /// Reading a clock takes time, so a thread that spins on it neither hangs nor starves the others.
    func readClock() -> Int64 {
        nowNanoseconds += 500
        if nowNanoseconds > sliceEndNanoseconds { wait(nanoseconds: 0) }
        return nowNanoseconds
    }
}

final class SimThread {
    let number: Int
    let name: String
    var isPaused = false
    var hasMissedWakeUp = false
    /// The work between two waits in a poller, as `countVisit` measures it.
    fileprivate var visitsInTurn = 0
    fileprivate(set) var visitsInLongestTurn = 0
    var hasEndedTurn = false
    /// Nil while the thread is in the simulated kernel, or if its process does not count its memory.
    var account: UnsafeMutablePointer<a2_account>?
    var joiner: SimThread?
    private(set) var hasReturned = false
    fileprivate(set) var waitCount = 0
    fileprivate let hooks: SystemHooks
    /// This thread's activity record. It is kept here because all simulated threads share the thread-local variables of
    /// one real thread.
    fileprivate var activity = a2_activity()
    fileprivate var fiber: OpaquePointer?
    private var body: (() -> Void)?

    init(number: Int, name: String, stackBytes: Int, hooks: SystemHooks, body: @escaping () -> Void) {
        self.number = number
        self.name = name
        self.hooks = hooks
        self.body = body
        fiber = a2_fiber_create(
            stackBytes, { Unmanaged<SimThread>.fromOpaque($0).takeUnretainedValue().runBody() },
            Unmanaged.passUnretained(self).toOpaque())
    }

    private func runBody() {
        body.take()?()
        hasReturned = true
    }

    func destroy() { if let fiber = fiber.take() { a2_fiber_destroy(fiber) } }

    /// Deducts half a visit for each byte of input from this turn's work. Such work is bounded, because a thread reads
    /// only a limited amount in one turn.
    func excuse(inputBytes: Int) { visitsInTurn -= inputBytes / 2 }
}
