/// Lists a loop's connections by the work that each needs next, and keeps the suspended ones with their deadlines.
///
/// The lists hold slots of the `ConnectionTable`. A connection's flags keep it from being listed twice in `ready`,
/// `scheduled` or `pushed`.
import A2Base
import A2NodeState
import Synchronization

final class Scheduler {
    /// The monotonic clock, read once per turn, for all timeouts. Stamps and expiry use the executor's wall clock.
    var now: MonotonicTime = .zero
    /// The loop answers what has arrived, and accepts nothing more.
    var isStopping = false
    /// No scan in progress can advance, as while writes are held.
    var areWalksHeld = false
    var waits: WaitMeter
    /// The connections with input to execute (`ready`), and with output to send (`scheduled`), in this turn.
    private(set) var ready: [Int] = []
    private(set) var scheduled: [Int] = []
    /// The connections with more input (`unread`), or more output (`unsent`), than one turn's share.
    private var unread: [Int] = []
    private var unsent: [Int] = []
    /// The connections whose requests waited for the earlier replies to be sent, and may now run.
    private var drained: [Int] = []
    /// The connections with push messages that have not been scheduled yet.
    private(set) var pushed: [Int] = []
    /// The connections whose replies wait for the disk.
    private(set) var awaitingSync: [Int] = []
    /// To be closed at the end of the turn.
    private(set) var closing: [Int] = []
    /// The suspended connections, indexed by `Suspension.Trigger`.
    private var waiting: [[Int]] = Suspension.Trigger.allCases.map { _ in [] }
    private var deadlines = DeadlineHeap()
    private let counters: LoopCounters

    /// A send takes about 4 µs. The loop sends push messages to this many clients, and then serves its other clients
    /// again.
    private static var pushesPerTurnMax: Int { 256 }

    init(_ counters: LoopCounters, waits: WaitMeter) {
        self.counters = counters
        self.waits = waits
    }

    @inline(__always)
    var hasLeftovers: Bool { !drained.isEmpty || !unread.isEmpty || !unsent.isEmpty }

    /// Whether the loop has work that it can do now, so that it must not sleep.
    @inline(__always)
    var hasWork: Bool {
        !ready.isEmpty || !scheduled.isEmpty || hasLeftovers || !pushed.isEmpty || isAwaited(.turn) && !areWalksHeld
    }

    // MARK: Adding work

    @inline(__always)
    func makeReady(_ connection: UnsafeMutablePointer<ClientConnection>) {
        if !exchange(&connection.pointee.isReady, with: true) { ready.append(connection.slot) }
    }

    @inline(__always)
    func schedule(_ connection: UnsafeMutablePointer<ClientConnection>) {
        if !exchange(&connection.pointee.isScheduled, with: true) { scheduled.append(connection.slot) }
    }

    @inline(__always)
    func notePush(to connection: UnsafeMutablePointer<ClientConnection>) {
        if !exchange(&connection.pointee.hasPushes, with: true) { pushed.append(connection.slot) }
    }

    /// Queues the connection for another read if it may have input left, because the edge-triggered poller will not
    /// report it again.
    func continueReading(_ connection: UnsafeMutablePointer<ClientConnection>) {
        if connection.pointee.mayHaveInput { unread.append(connection.slot) }
    }

    /// Leaves the connection's remaining requests to the next turn.
    func yield(_ connection: UnsafeMutablePointer<ClientConnection>) {
        probe("a long pipeline yields to other clients")
        connection.pointee.hasYielded = true
        unread.append(connection.slot)
    }

    func endYield(_ connection: UnsafeMutablePointer<ClientConnection>) {
        connection.pointee.hasYielded = false
        continueReading(connection)
    }

    func continueSending(_ connection: UnsafeMutablePointer<ClientConnection>) { unsent.append(connection.slot) }

    func endBackpressure(_ connection: UnsafeMutablePointer<ClientConnection>) {
        connection.pointee.isBackpressured = false
        drained.append(connection.slot)
    }

    func awaitSync(_ connection: UnsafeMutablePointer<ClientConnection>) {
        if !connection.pointee.isSuspended { waits.noteDelay(of: connection, cause: .disk) }
        connection.pointee.isAwaitingSync = true
        awaitingSync.append(connection.slot)
    }

    func closeAfterReply(_ connection: UnsafeMutablePointer<ClientConnection>) {
        connection.pointee.closesAfterReply = true
        schedule(connection)
    }

    /// Defers a close, because closing edits the lists that the loop iterates.
    func closeLater(_ connection: UnsafeMutablePointer<ClientConnection>) {
        // Keeps the connection from being scheduled again.
        connection.pointee.isScheduled = true
        closing.append(connection.slot)
    }

    func isClosing(_ connection: UnsafeMutablePointer<ClientConnection>) -> Bool { closing.contains(connection.slot) }

    // MARK: Taking work

    /// Calls `execute` for each ready slot, including those that become ready meanwhile. If it returns false, the slots
    /// after the current one stay in the list.
    @inline(__always)
    func takeReady(_ execute: (Int) -> Bool) {
        var position = 0
        while position < ready.count {
            position += 1
            guard execute(ready[position - 1]) else { return ready.removeFirst(position) }
        }
        ready.removeAll(keepingCapacity: true)
    }

    @inline(__always)
    func takeScheduled(_ send: (Int) -> Void) {
        var position = 0
        while position < scheduled.count {
            send(scheduled[position])
            position += 1
        }
        scheduled.removeAll(keepingCapacity: true)
    }

    func takeLeftovers() -> (drained: [Int], unread: [Int], unsent: [Int]) {
        (exchange(&drained, with: []), exchange(&unread, with: []), exchange(&unsent, with: []))
    }

    func takePushed(_ schedule: (Int) -> Void) {
        let count = min(pushed.count, Self.pushesPerTurnMax)
        pushed[..<count].forEach(schedule)
        pushed.removeFirst(count)
    }

    /// `send` returns false for a slot that keeps waiting.
    func takeSynced(_ send: (Int) -> Bool) {
        var slots = exchange(&awaitingSync, with: [])
        slots.removeAll(where: send)
        assert(awaitingSync.isEmpty, "a reply began to wait while others were sent")
        awaitingSync = slots
        announceAwaitingSync()
    }

    /// Publishes how many connections await a sync, so that the thread that syncs the log notifies this loop.
    func announceAwaitingSync() {
        counters.repliesAwaitingSync.store(awaitingSync.count, ordering: .sequentiallyConsistent)
    }

    func takeClosing() -> [Int] { exchange(&closing, with: []) }

    /// Removes a connection that is being closed from the lists, because another connection may get its slot.
    func remove(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let slot = connection.slot
        endSuspension(of: connection)
        ready.removeAll { $0 == slot }
        scheduled.removeAll { $0 == slot }
        unread.removeAll { $0 == slot }
        unsent.removeAll { $0 == slot }
        drained.removeAll { $0 == slot }
        closing.removeAll { $0 == slot }
        awaitingSync.removeAll { $0 == slot }
        if connection.pointee.hasPushes { pushed.removeAll { $0 == slot } }
        announceAwaitingSync()
    }

    // MARK: Waiting

    /// Suspends the connection, with a deadline if one is given. This replaces an earlier suspension and its deadline.
    func suspend(
        _ connection: UnsafeMutablePointer<ClientConnection>, for suspension: Suspension,
        until: MonotonicTime = .distantFuture
    ) {
        waits.noteDelay(of: connection, cause: suspension.cause)
        change(connection, to: suspension)
        if until < .distantFuture { deadlines.insert(connection, time: until) }
    }

    func endSuspension(of connection: UnsafeMutablePointer<ClientConnection>) { change(connection, to: nil) }

    private func change(_ connection: UnsafeMutablePointer<ClientConnection>, to suspension: Suspension?) {
        let former = connection.pointee.waitTraits
        connection.pointee.setSuspension(suspension)
        let traits = connection.pointee.waitTraits
        deadlines.remove(connection)
        // A forwarded command is counted on the client's own node, not on the node that hosts it.
        if traits.isBlocked != former.isBlocked, !connection.session.pointee.spread.isHosted {
            counters.blockedClients.add(traits.isBlocked ? 1 : -1, ordering: .relaxed)
        }
        guard traits.trigger != former.trigger else { return }
        if let trigger = former.trigger { waiting[trigger.rawValue].removeAll { $0 == connection.slot } }
        if let trigger = traits.trigger { waiting[trigger.rawValue].append(connection.slot) }
        if traits.trigger == .turn { areWalksHeld = false }
        counters.clientsWaiting.store(slots(awaiting: .peersAnswered).count, ordering: .sequentiallyConsistent)
    }

    /// The connections that wait for this trigger, in the order in which they began to wait.
    func slots(awaiting trigger: Suspension.Trigger) -> [Int] { waiting[trigger.rawValue] }

    @inline(__always)
    func isAwaited(_ trigger: Suspension.Trigger) -> Bool { !waiting[trigger.rawValue].isEmpty }

    @inline(__always)
    var nextDeadline: MonotonicTime { deadlines.entries.first?.time ?? .distantFuture }

    /// Removes the earliest deadline if it has passed, and returns its connection, which stays suspended.
    @inline(__always)
    func takeOverdue() -> UnsafeMutablePointer<ClientConnection>? {
        guard let first = deadlines.entries.first, first.time <= now else { return nil }
        deadlines.remove(first.connection)
        return first.connection
    }
}

/// A binary heap, earliest first, because ten thousand clients may be blocked. Each connection knows its position.
private struct DeadlineHeap {
    private(set) var entries: [(time: MonotonicTime, connection: UnsafeMutablePointer<ClientConnection>)] = []

    mutating func insert(_ connection: UnsafeMutablePointer<ClientConnection>, time: MonotonicTime) {
        connection.pointee.deadlinePosition = entries.count
        entries.append((time, connection))
        restoreOrder(from: entries.count - 1)
    }

    mutating func remove(_ connection: UnsafeMutablePointer<ClientConnection>) {
        guard let position = connection.pointee.deadlinePosition else { return }
        assert(entries[position].connection == connection, "a connection has lost its deadline")
        swap(position, entries.count - 1)
        entries.removeLast()
        connection.pointee.deadlinePosition = nil
        if position < entries.count { restoreOrder(from: position) }
    }

    private mutating func restoreOrder(from start: Int) {
        var position = start
        while position > 0, entries[(position - 1) / 2].time > entries[position].time {
            swap(position, (position - 1) / 2)
            position = (position - 1) / 2
        }
        while case var child = 2 * position + 1, child < entries.count {
            if child + 1 < entries.count, entries[child + 1].time < entries[child].time { child += 1 }
            if entries[position].time <= entries[child].time { return }
            swap(position, child)
            position = child
        }
    }

    private mutating func swap(_ first: Int, _ second: Int) {
        entries.swapAt(first, second)
        entries[first].connection.pointee.deadlinePosition = first
        entries[second].connection.pointee.deadlinePosition = second
    }
}
