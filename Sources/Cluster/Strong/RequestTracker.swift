/// The requests that one loop has under way: it numbers them, sends them, repeats them and gives them up.
///
/// The tracker does not look into the bodies of requests. A request is sent again, under the same number, whenever its
/// route changes.
import A2Base
import A2Consensus
import A2NodeState
import A2Remote
import Synchronization

final class RequestTracker {
    enum Progress {
        case blocked(timeoutMilliseconds: Int64, body: [UInt8])
        case answered(StrongReply)
        /// The request was given up without an outcome. `sent` is nil if it never left this node, or if it was a stale
        /// read that was cancelled.
        case unanswered(sent: StrongRequest?)
    }

    private final class Pending {
        var request: StrongRequest
        let readMode: ReadMode
        let scripts: [Script]
        var sendCount = 0
        /// The monotonic time at which the request is given up. Nil while the owner holds it as a blocked command,
        /// which waits without this limit.
        var giveUpAt: MonotonicTime?
        /// When to send a stale read again; `.distantFuture` for other requests.
        var nextRepeat = MonotonicTime.distantFuture
        /// When to ask the owner whether the request's script is still running. `overdueScript` is the kind of script
        /// that the owner last reported as busy.
        var nextProbe = MonotonicTime.distantFuture
        var overdueScript: ScriptKind?
        var startUnixMilliseconds: Int64 = 0

        init(_ request: StrongRequest, _ readMode: ReadMode, _ scripts: [Script]) {
            self.request = request
            self.readMode = readMode
            self.scripts = scripts
        }
    }

    var faults = StrongFaults.injected
    var messages: [AddressedMessage] = []
    var progress: [(requestSlot: Int, keyspace: KeyspaceID, progress: Progress)] = []
    /// A lower bound on the monotonic time at which `tick` has work.
    private(set) var nextTick = MonotonicTime.distantFuture
    private(set) var pendingCount = 0
    private let node: Node
    private var routes: [KeyspaceID: VoterRoute] = [:]
    /// By request slot index.
    private var pending: [Pending?] = []
    private var nextNumber: UInt64

    /// The interval at which a stale read is repeated, because a voter that is not the owner announces no change of
    /// route when it drops a read.
    private static let staleReadRepeatMilliseconds: Int64 = 500
    /// Bounds the work of `tick`, which visits all requests.
    private static let tickMillisecondsMin: Int64 = 5
    private static let probeMillisecondsMin: Int64 = 25

    init(_ node: Node, firstNumber: UInt64) {
        self.node = node
        nextNumber = firstNumber
    }

    /// Numbers the request and sends it. `scripts` are those that the request names, in case the voter asks for their
    /// texts.
    func start(
        _ request: consuming StrongRequest, _ readMode: ReadMode = .consistent, scripts: [Script] = [],
        now: MonotonicTime
    ) {
        let requestSlot = request.requestSlot.index
        request.number = takeNumber()
        while pending.count <= requestSlot { pending.append(nil) }
        precondition(pending[requestSlot] == nil, "a request slot has two requests under way")
        let started = Pending(request, readMode, scripts)
        pending[requestSlot] = started
        pendingCount += 1
        awaitOutcome(of: started, now: now)
        send(started, now: now)
    }

    /// Starts asking the owner about the request's script once it has run for `busy-reply-threshold`. While the owner
    /// reports it as busy, PING on this node says BUSY. Call after `start`.
    func watchScript(requestSlot: Int, unixMilliseconds: Int64, now: MonotonicTime) {
        pending[requestSlot]?.startUnixMilliseconds = unixMilliseconds
        let due = now + max(node.scripts.busyMilliseconds, Self.probeMillisecondsMin)
        pending[requestSlot]?.nextProbe = due
        nextTick = min(nextTick, due)
    }

    private func probeScript(of pending: Pending, now: MonotonicTime) {
        pending.nextProbe = now + Self.probeMillisecondsMin
        sendOnce(.probeScript, about: pending)
    }

    private func sendOnce(_ intent: StrongRequest.Intent, about pending: Pending) {
        guard let destination = destination(of: pending, routes[pending.request.keyspace]) else { return }
        messages.append(AddressedMessage(node: destination, bytes: pending.request.followUp(intent).encoded))
    }

    private func noteOverdue(_ kind: ScriptKind?, of pending: Pending) {
        guard kind != pending.overdueScript else { return }
        pending.overdueScript = kind
        let script = kind.flatMap {
            pending.request.firstScript(of: $0, startMilliseconds: pending.startUnixMilliseconds)
        }
        node.scripts.setOverdueStrong(script, slotKey: pending.request.requestSlot.key(onNode: 0))
    }

    private func takeNumber() -> UInt64 {
        nextNumber &+= 1
        return nextNumber
    }

    private func awaitOutcome(of pending: Pending, now: MonotonicTime) {
        guard pending.giveUpAt == nil else { return }
        let deadline = now + node.cluster.keyspaces.timeoutMilliseconds
        pending.giveUpAt = deadline
        nextTick = min(nextTick, deadline)
    }

    private func destination(of pending: Pending, _ route: VoterRoute?) -> UInt8? {
        guard pending.request.allowsStaleState else { return route?.owner }
        return pending.readMode == .local ? route?.local : route?.nearest
    }

    private func send(_ pending: Pending, now: MonotonicTime) {
        if pending.request.allowsStaleState {
            pending.nextRepeat = now + Self.staleReadRepeatMilliseconds
            nextTick = min(nextTick, pending.nextRepeat)
        }
        guard let destination = destination(of: pending, routes[pending.request.keyspace]) else { return }
        if pending.sendCount > 0, pending.request.intent != .cancel {
            node.cluster.keyspaces.retries.add(1, ordering: .relaxed)
        }
        pending.sendCount += 1
        messages.append(AddressedMessage(node: destination, bytes: pending.request.encoded))
    }

    /// Asks the owner to cancel a blocking or queued command, because only the owner can say whether it has run
    /// meanwhile. A stale read is given up at once.
    func cancel(requestSlot: Int, isTimeout: Bool, now: MonotonicTime) {
        guard requestSlot < pending.count, let pending = pending[requestSlot], pending.request.intent == .run else {
            return
        }
        if isTimeout, faults.contains(.timesOutAtOrigin) {
            let reply = StrongReply(
                requestSlot: pending.request.requestSlot, number: 0, index: 0, keyCount: 0, outcome: .cancelled)
            return finish(pending, .answered(reply))
        }
        if pending.request.allowsStaleState {
            sendOnce(.withdraw, about: pending)
            return finish(pending, .unanswered(sent: nil))
        }
        pending.request.intent = .cancel
        pending.request.body = []
        awaitOutcome(of: pending, now: now)
        send(pending, now: now)
    }

    func setRoute(_ route: VoterRoute, of id: KeyspaceID, now: MonotonicTime) {
        let former = routes.updateValue(route, forKey: id)
        // Resend the requests in the order in which they began, so that blocked clients keep their places at the new
        // owner.
        let affected = pending.compactMap { $0 }.filter { pending in
            pending.request.keyspace == id
                && (route.epoch != former?.epoch || destination(of: pending, route) != destination(of: pending, former))
        }
        for pending in affected.sorted(by: { $0.request.number < $1.request.number }) {
            awaitOutcome(of: pending, now: now)
            send(pending, now: now)
        }
    }

    func receive(_ reply: StrongReply, from sender: UInt8, now: MonotonicTime) {
        let requestSlot = reply.requestSlot.index
        guard requestSlot < pending.count, let pending = pending[requestSlot], pending.request.number == reply.number
        else { return }
        switch reply.outcome {
        case .blocked(let timeoutMilliseconds, let body):
            guard pending.request.intent == .run, sender == routes[pending.request.keyspace]?.owner else { return }
            pending.request.body = body
            pending.giveUpAt = nil
            progress.append(
                (requestSlot, pending.request.keyspace, .blocked(timeoutMilliseconds: timeoutMilliseconds, body: body)))
        case .needsScripts:
            guard pending.request.context.scriptTexts.isEmpty else { return }
            pending.request.context.scriptTexts = pending.scripts.map(\.text)
            send(pending, now: now)
        case .outdated(let latest):
            // An earlier process on this node has used higher numbers, as after its clock was set back.
            nextNumber = max(nextNumber, min(latest, .max / 2))
            guard pending.sendCount == 1 || !pending.request.mayWrite else {
                return finish(pending, .unanswered(sent: pending.request))
            }
            pending.request.number = takeNumber()
            send(pending, now: now)
        case .busy(let kind): noteOverdue(kind, of: pending)
        case .forgotten: finish(pending, .unanswered(sent: pending.request))
        case .done(let replies, _, _):
            if pending.request.mayWrite, replies.count > RequestRows.smallOutcomeBytesMax {
                sendOnce(.acknowledge, about: pending)
            }
            finish(pending, .answered(reply))
        case .cancelled, .refused, .overflowed, .returned: finish(pending, .answered(reply))
        }
    }

    private func finish(_ finished: Pending, _ result: Progress) {
        noteOverdue(nil, of: finished)
        pending[finished.request.requestSlot.index] = nil
        pendingCount -= 1
        progress.append((finished.request.requestSlot.index, finished.request.keyspace, result))
    }

    /// Keeps trying to cancel a blocking command that was given up, for half of `RequestRows.keptMilliseconds`: the
    /// owner may still have the waiter, or have popped an element for it.
    func keepCancelling(_ request: consuming StrongRequest, now: MonotonicTime) {
        let requestSlot = request.requestSlot.index
        request.intent = .cancel
        request.body = []
        let orphan = Pending(request, .consistent, [])
        orphan.giveUpAt = now + RequestRows.keptMilliseconds / 2
        orphan.sendCount = 1
        nextTick = min(nextTick, now + RequestRows.keptMilliseconds / 2)
        pending[requestSlot] = orphan
        pendingCount += 1
        send(orphan, now: now)
    }

    func tick(now: MonotonicTime) {
        guard now >= nextTick else { return }
        var next = MonotonicTime.distantFuture
        for case let pending? in pending {
            if now >= (pending.giveUpAt ?? .distantFuture) {
                // Withdraw the request: it may be queued behind a slow script, and no client waits for it any more.
                if pending.sendCount > 0, pending.request.intent == .run { sendOnce(.withdraw, about: pending) }
                finish(pending, .unanswered(sent: pending.sendCount > 0 ? pending.request : nil))
                continue
            }
            if now >= pending.nextRepeat { send(pending, now: now) }
            if now >= pending.nextProbe { probeScript(of: pending, now: now) }
            next = min(next, pending.giveUpAt ?? .distantFuture, pending.nextRepeat, pending.nextProbe)
        }
        nextTick = max(next, now + Self.tickMillisecondsMin)
    }

}
