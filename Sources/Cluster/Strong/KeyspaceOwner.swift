/// The owner's side of a keyspace under one ballot: it runs requests in batches, each of which becomes one proposal.
///
/// Waiters and watches live only here. A new owner learns of a waiter from the origin's retry, and fails the EXEC of a
/// watch that it does not know.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2Remote

/// A request that waits for its turn at a voter.
struct QueuedRequest {
    let request: StrongRequest
    let sender: LinkEnd
    let arrivalMilliseconds: Int64

    var id: RequestID { RequestID(node: sender.node, requestSlot: request.requestSlot, number: request.number) }
}

final class KeyspaceOwner {
    /// A request slot that has a waiter or a watch.
    private struct Client {
        var id: RequestID
        var sender: LinkEnd
        var watch: WatchToken?
        var waiter: Waiter?
    }

    let ballot: Ballot
    var isPaused = false
    private let state: KeyspaceState
    private let scope: KeyspaceScope
    private let invalidations: CacheInvalidations
    private let runner: RequestExecutor
    /// By request slot key.
    private var clients: [UInt64: Client] = [:]
    /// Waiters that the passing of time can make ready.
    private var timedWaiters: [Waiter] = []
    private var eventsByNode: [UInt8: KeyEvents] = [:]
    private var originEvents: KeyEvents = []
    private var hasEntry = false
    private var rows = ByteBuffer()
    private var answers: [(id: RequestID, outcome: [UInt8], details: RunDetails)] = []

    /// A batch that only reads needs no entry while the last one is younger than this.
    private static let readTimeMillisecondsMax: Int64 = 10
    private static let batchBytesMax = 4 << 20

    init(ballot: Ballot, state: KeyspaceState, scope: KeyspaceScope, runner: RequestExecutor) {
        invalidations = CacheInvalidations(of: scope.writes)
        self.ballot = ballot
        self.state = state
        self.scope = scope
        self.runner = runner
    }

    private var faults: StrongFaults { runner.faults }

    var isBatchFull: Bool { runner.frames.bytes.count + rows.count >= Self.batchBytesMax }

    // MARK: Batches

    /// Whether an idle owner has to advance the log's time: for the sweep, or for the TTLs that stale reads show.
    func isTimeDue(wallMilliseconds now: Int64) -> Bool {
        let age = now - state.timeMilliseconds
        let deadline = state.partition.pointee.earliestDeadlineMilliseconds
        timedWaiters.removeAll(where: \.isClaimed)
        if state.isClosed { return false }
        if state.rows.awaitsAging(wallMilliseconds: now), age >= 1000 { return true }
        return age >= 90 && (deadline <= now || !timedWaiters.isEmpty) || age >= 1000 && state.summary.volatileKeys > 0
    }

    /// Without an entry a batch runs at the last entry's time: no later owner may see a key that it found expired.
    func beginBatch(mayWrite: Bool, wallMilliseconds now: Int64) {
        hasEntry = mayWrite || now - state.timeMilliseconds >= Self.readTimeMillisecondsMax
        if hasEntry {
            state.timeMilliseconds = faults.contains(.timeRunsBackwards) ? now : max(state.timeMilliseconds, now)
        }
        continueAtLogTime()
        if faults.contains(.readsAtWallClock), !hasEntry { runner.context.pointee.nowMilliseconds = now }
    }

    /// Prepares for work that needs no new time.
    func continueAtLogTime() {
        runner.enter(state, scope)
        runner.context.pointee.audience.events = runner.node.listeners.audience.events.union(originEvents)
    }

    /// Ends the batch. Nil if it has produced nothing.
    func takeProposal(needsRound: Bool) -> Proposal? {
        collectServed()
        var payload: [UInt8] = []
        if exchange(&hasEntry, with: false) || !runner.frames.bytes.isEmpty || !rows.isEmpty {
            payload = state.makeEntry(frames: runner.frames.bytes.view, rows: rows.view)
            runner.frames.bytes.removeAll()
            rows.removeAll()
            rows.shrink(to: 1 << 20)
        }
        let invalidations = invalidations.takeMessages()
        if payload.isEmpty, answers.isEmpty, scope.publications.isEmpty, invalidations.isEmpty { return nil }
        let keyCount = state.keyCount
        let replies = answers.map {
            StrongReply.message($0.id, index: state.index, keyCount: keyCount, outcome: $0.outcome, details: $0.details)
        }
        answers.removeAll(keepingCapacity: true)
        var proposal = Proposal(ballot: ballot, payload: payload, needsRound: needsRound, replies: replies)
        if !scope.publications.isEmpty {
            let bytes = HeldPublications.encoded(exchange(&scope.publications, with: []))
            proposal.notices = [AddressedMessage(node: runner.node.id, bytes: bytes)]
        }
        proposal.notices += invalidations
        return proposal
    }

    /// The owner's share of background work, within a batch. Returns whether more is ready.
    func maintain(sweeps: Bool) -> Bool {
        if state.isClosed { return false }
        if state.partition.pointee.hasAmendments {
            state.partition.pointee.writeAmendments(&runner.context.pointee)
            runner.executor.commitOne(0)
        }
        let hasMore = state.maintain(runner.context, sweeps: sweeps)
        runner.executor.tellListeners()
        if hasEntry { scope.changedKeys += timedWaiters.flatMap(\.keys) }
        runner.serveChangedKeys()
        return hasMore
    }

    // MARK: Requests

    /// `failure`: answer with this error, unless the request has an outcome already.
    func handle(_ queued: QueuedRequest, failure: CommandError? = nil) {
        let request = queued.request
        let id = queued.id
        invalidations.note(request, from: queued.sender)
        state.partition.pointee.hasTrackers = scope.writes.isWanted
        if request.intent == .resubscribe { return }
        if let outcome = earlierOutcome(of: queued) { return answers.append((id, outcome, RunDetails())) }
        var client = clients.removeValue(forKey: id.slotKey) ?? Client(id: id, sender: queued.sender)
        if let waiter = client.waiter.take(), waiter.claim() { runner.executor.dequeue(waiter) }
        if client.watch != request.watch || request.intent == .release { runner.unwatch(id.slotKey, &client.watch) }
        client.id = id
        client.sender = queued.sender
        let frameBytes = runner.frames.bytes.count
        if let outcome = outcome(of: request, &client, failure: failure) {
            let isOmitted = faults.contains(.omitsRowWithoutWrite) && runner.frames.bytes.count == frameBytes
            if case .needsScripts = outcome {
                answers.append((id, outcome.encoded, RunDetails()))
            } else {
                answer(id, outcome, leavesRow: request.mayWrite && !isOmitted, runner.takeDetails())
            }
        }
        if client.watch != nil || client.waiter != nil { clients[id.slotKey] = client }
        collectServed()
        if state.isClosed { failWaiters() }
    }

    /// The answer to a retry, or to a request that a later one of its request slot has overtaken.
    private func earlierOutcome(of queued: QueuedRequest) -> [UInt8]? {
        let id = queued.id
        let row = state.rows[queued.id.slotKey]
        if let row, row.number == id.number { return row.outcome.isEmpty ? Outcome.forgotten.encoded : row.outcome }
        let client = clients[id.slotKey]
        let latest = max(row?.number ?? 0, client?.id.number ?? 0)
        if id.number < latest, !faults.contains(.runsOlderRequests) { return Outcome.outdated(latest).encoded }
        guard let waiter = client?.waiter, client?.id.number == id.number, queued.request.intent == .run else {
            return nil
        }
        clients[id.slotKey]?.sender = queued.sender
        return notice(of: waiter)
    }

    /// Nil if the client is blocked.
    private func outcome(of request: StrongRequest, _ client: inout Client, failure: CommandError?) -> Outcome? {
        switch request.intent {
        case .cancel, .release, .killScript, .killFunction, .probeScript, .subscribe, .resubscribe: return .cancelled
        case .close:
            state.isClosed = true
            return .done(replies: [5] + "+OK\r\n".utf8)
        case .run: break
        }
        if let failure = state.isClosed ? .keyspaceNotOpen : failure { return .refused(failure.text) }
        guard request.context.loadScripts(on: runner.node) else { return .needsScripts }
        noteEvents(request.events, of: client.id.node)
        scope.writes.writer = request.context.quietClient == 0 ? nil : (client.id.node, request.context.quietClient)
        defer { scope.writes.writer = nil }
        switch runner.run(request, client.id, watch: &client.watch, ballot: ballot) {
        case .finished(let outcome): return outcome
        case .blocked(let waiter):
            client.waiter = waiter
            waiter.command.forEach { if CommandReach.waitsForTime($0, $1) { timedWaiters.append(waiter) } }
            answers.append((client.id, notice(of: waiter), runner.takeDetails()))
            return nil
        }
    }

    /// A read that needs no quorum. It is still held until the state that it saw is committed.
    func answerStaleRead(_ queued: QueuedRequest, _ outcome: Outcome) {
        answers.append((queued.id, outcome.encoded, runner.takeDetails()))
    }

    /// Notifications follow the settings of the owner and of all origins, since CONFIG SET changes only one node.
    private func noteEvents(_ events: KeyEvents, of node: UInt8) {
        if events.isEmpty, originEvents.isEmpty { return }
        guard eventsByNode.updateValue(events, forKey: node) != events else { return }
        originEvents = eventsByNode.values.reduce([]) { $0.union($1) }
        runner.context.pointee.audience.events = runner.node.listeners.audience.events.union(originEvents)
    }

    private func answer(_ id: RequestID, _ outcome: Outcome, leavesRow: Bool, _ details: RunDetails = RunDetails()) {
        let bytes = outcome.encoded
        answers.append((id, bytes, details))
        guard leavesRow else { return }
        let row = RequestRows.Row(number: id.number, outcome: bytes, timeMilliseconds: state.timeMilliseconds)
        state.rows[id.slotKey] = row
        if !faults.contains(.omitsRows) { row.write(id.slotKey, to: &rows) }
    }

    // MARK: Waiters and watches

    private func notice(of waiter: Waiter) -> [UInt8] {
        var body = ByteBuffer()
        body.append(ItemFlags().rawValue)
        waiter.command.forEach { body.append(command: $1) }
        return Outcome.blocked(timeoutMilliseconds: waiter.timeoutMilliseconds, body: body.array).encoded
    }

    /// A served waiter's row is in the same entry as the frame that served it.
    private func collectServed() {
        if runner.executor.served.isEmpty { return }
        for (waiter, reply) in exchange(&runner.executor.served, with: []) {
            var replies = ByteBuffer(capacity: reply.count + 10)
            replies.appendCounted(reply)
            finish(waiter, reply.isEmpty ? .overflowed : .done(replies: replies.array, restitution: waiter.restitution))
        }
    }

    private func finish(_ waiter: Waiter, _ outcome: Outcome) {
        runner.executor.dequeue(waiter)
        let slotKey = waiter.client.client
        guard var client = clients.removeValue(forKey: slotKey), client.waiter.take() === waiter else {
            preconditionFailure("a waiter without a request slot")
        }
        if client.watch != nil { clients[slotKey] = client }
        answer(client.id, outcome, leavesRow: waiter.command.hasWrites)
    }

    private func failWaiters() {
        for slotKey in clients.keys.sorted() {
            guard let waiter = clients[slotKey]?.waiter, waiter.claim() else { continue }
            finish(waiter, .refused(CommandError.keyspaceNotOpen.text))
        }
    }

    /// Drops the waiters and watches of one link, or of all.
    func dropClients(of sender: LinkEnd? = nil) {
        runner.enter(state, scope)
        invalidations.forget(sender)
        state.partition.pointee.hasTrackers = scope.writes.isWanted
        for slotKey in clients.keys.sorted() where sender == nil || clients[slotKey]?.sender == sender {
            guard var client = clients.removeValue(forKey: slotKey) else { continue }
            if let waiter = client.waiter, waiter.claim() { runner.executor.dequeue(waiter) }
            runner.unwatch(slotKey, &client.watch)
        }
    }
}
