/// The owner's side of a keyspace under one ballot: it runs requests in batches, each of which becomes one proposal.
///
/// Waiters and watches live only here. A new owner learns of a waiter from the origin's retry, and fails the EXEC of a
/// watch that it does not know.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2Remote

/// A request that waits for its turn at a voter.
struct QueuedRequest {
    let request: StrongRequest
    let sender: LinkEnd
    let arrivedAt: MonotonicTime

    var id: RequestID { RequestID(node: sender.node, requestSlot: request.requestSlot, number: request.number) }

    func isSame(as other: QueuedRequest) -> Bool { id.number == other.id.number && id.slotKey == other.id.slotKey }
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
    var runner: RequestExecutor
    private var clock: KeyspaceClock
    private let transfers: OwnerTransfers
    /// The answers in this batch that do not need a quorum to confirm the owner.
    private var unconfirmedCount = 0
    /// Requests whose origins have confirmed receiving the outcome. The next entry frees their stored outcomes.
    private var delivered: [RequestID] = []
    private var answerBytes = 0
    /// By request slot key.
    private var clients: [UInt64: Client] = [:]
    /// Waiters that the passing of time can make ready.
    private var timedWaiters: [Waiter] = []
    private var eventsByNode: [UInt8: KeyEvents] = [:]
    private var originEvents: KeyEvents = []
    private var hasEntry = false
    /// False until the first entry, from which the voters learn the time at which this owner has started.
    private var hasRecordedTime = false
    private var rows = ByteBuffer()
    private var answers: [(id: RequestID, outcome: [UInt8], details: RunDetails)] = []

    /// While keys keep expiring, reads cause at most one log entry in this interval.
    private static let readTimeMillisecondsMax: Int64 = 10
    private static let batchBytesMax = 4 << 20
    private static let evictedKeysPerSliceMax = 128

    init(ballot: Ballot, state: KeyspaceState, scope: KeyspaceScope, clock: KeyspaceClock, runner: RequestExecutor) {
        self.clock = clock
        transfers = OwnerTransfers(state, scope)
        invalidations = CacheInvalidations(of: scope.writes)
        self.ballot = ballot
        self.state = state
        self.scope = scope
        self.runner = runner
    }

    private var faults: StrongFaults { runner.faults }

    var isBatchFull: Bool { runner.frames.bytes.count + rows.count + answerBytes >= Self.batchBytesMax }

    var summary: KeyspaceSummary {
        var summary = state.summary
        summary.releasedKeys = transfers.releasedKeyCount
        return summary
    }

    /// Whether the request has to wait because the present phase of a conversion holds the keyspace's clients.
    func holds(_ request: StrongRequest) -> Bool {
        request.intent == .run && state.conversion.holdsClients && !faults.contains(.servesWhileFrozen)
            && (request.mayWrite || !faults.contains(.readsWhileFrozen))
    }

    // MARK: Batches

    func readClock(_ now: Moment) {
        clock.advance(to: now, hasDeadlines: state.hasDeadlines)
        if faults.contains(.followsOwnClock) { clock = KeyspaceClock(following: now) }
        transfers.monotonicTime = now.monotonic
        runner.distrustsClock = now.unix != now.cluster
    }

    var time: KeyspaceTime { clock.time }

    /// The time until an idle owner must append a log entry; 0 if one is due. Expiry and the timeouts of blocked
    /// commands advance only through entries.
    var restMilliseconds: Int64 {
        timedWaiters.removeAll(where: \.isClaimed)
        if state.isClosed || state.conversion.phase == .returned { return .max }
        if state.conversion.isUnderWay { return 0 }
        let isDue =
            !timedWaiters.isEmpty || !delivered.isEmpty || clock.offsetMilliseconds != state.offsetMilliseconds
            || state.rows.awaitsAging(at: time) || state.hasDeadlines && !hasRecordedTime
        if isDue { return 0 }
        guard state.hasDeadlines else { return .max }
        return max(min(state.nextExpiry, state.entryTime + KeyspaceClock.entryIntervalMilliseconds), time) - time
    }

    /// Starts a batch, and decides whether it needs a log entry. Reads need one only when the time passes a key's
    /// expiry, so that no later owner sees a key that they have found expired.
    func beginBatch(mayWrite: Bool) {
        let expires = state.nextExpiry <= time && !faults.contains(.expiresWithoutEntry)
        let hasNewOffset =
            exchange(&state.offsetMilliseconds, with: clock.offsetMilliseconds) != clock.offsetMilliseconds
        hasEntry = mayWrite || hasNewOffset || expires && time - state.entryTime >= Self.readTimeMillisecondsMax
        if hasEntry || !expires { state.time = time }
        if hasEntry {
            for id in exchange(&delivered, with: []) where state.rows[id.slotKey]?.number == id.number {
                keep([], for: id)
            }
        }
        continueAtLogTime()
    }

    func noteDelivered(_ id: RequestID) {
        if (state.rows[id.slotKey]?.outcome.count ?? 0) > RequestRows.smallOutcomeBytesMax { delivered.append(id) }
    }

    /// Enters the keyspace without advancing the log's time, for work that must not cause a log entry.
    func continueAtLogTime() {
        runner.enter(state, scope)
        runner.context.pointee.audience.events = runner.node.listeners.audience.events.union(originEvents)
    }

    /// Ends the batch and returns its proposal; nil if it has produced nothing. `needsRound` is false for a batch of
    /// stale reads, whose replies need no quorum to confirm the owner.
    func takeProposal(needsRound: Bool) -> Proposal? {
        collectServed()
        var payload: [UInt8] = []
        if exchange(&hasEntry, with: false) || !runner.frames.bytes.isEmpty || !rows.isEmpty {
            payload = state.makeEntry(frames: runner.frames.bytes.view, rows: rows.view)
            hasRecordedTime = true
            runner.frames.bytes.removeAll()
            rows.removeAll()
            rows.shrink(to: 1 << 20)
        }
        let invalidations = invalidations.takeMessages()
        if payload.isEmpty, answers.isEmpty, scope.publications.isEmpty, invalidations.isEmpty { return nil }
        let keyCount = state.keyCount
        let needsRound =
            needsRound && (exchange(&unconfirmedCount, with: 0) < max(answers.count, 1) || !payload.isEmpty)
        let replies = answers.map {
            StrongReply.message($0.id, index: state.index, keyCount: keyCount, outcome: $0.outcome, details: $0.details)
        }
        answers.removeAll(keepingCapacity: true)
        answerBytes = 0
        var proposal = Proposal(ballot: ballot, payload: payload, needsRound: needsRound, replies: replies)
        if !scope.publications.isEmpty {
            let bytes = HeldPublications.encoded(exchange(&scope.publications, with: []))
            proposal.notices = [AddressedMessage(node: runner.node.id, bytes: bytes)]
        }
        proposal.notices += invalidations
        return proposal
    }

    /// Does one slice of background work within a batch: the steps of a conversion, `KeyspaceState.maintain`, and
    /// serving the blocked commands that have become ready. Returns whether more work is ready.
    func maintain(sweeps: Bool) -> Bool {
        if state.isClosed { return false }
        converting { transfers.review(runner) }
        // A conversion that is past copying allows no background writes, because its copy would miss them.
        guard state.conversion.phase == .serving || state.conversion.phase == .copying else { return false }
        if state.partition.pointee.hasAmendments {
            state.partition.pointee.writeAmendments(&runner.context.pointee)
            runner.executor.commitOne(0)
        }
        let evicts = evict()
        let hasMore = state.maintain(runner.context, sweeps: sweeps) || evicts
        runner.executor.notifyListeners()
        if hasEntry { scope.changedKeys += timedWaiters.flatMap(\.keys) }
        runner.serveChangedKeys()
        return hasMore
    }

    /// Evicts a slice of a cache keyspace's keys if memory is short. The removals are frames of the next entry, so every
    /// copy loses the same keys. Returns whether more have to go.
    private func evict() -> Bool {
        guard state.definition.isCache, state.holdsKeys, !state.isClosed, !state.conversion.holdsClients else {
            return false
        }
        let partition = state.partition
        let node = runner.node
        for _ in 0..<Self.evictedKeysPerSliceMax {
            guard runner.fullVoter != nil || node.memory.needsEviction(fromCacheOfBytes: partition.pointee.usedBytes)
            else { return false }
            var sampler = EvictionSampler(node.memory.evictionPolicy)
            sampler.sample(&partition.pointee, keysMax: node.memory.evictionSamples, &runner.context.pointee)
            guard let candidate = sampler.best else { return false }
            probe("an owner evicts")
            candidate.evict(from: partition, runner.context)
            runner.executor.commitOne(0)
        }
        // A full voter reports its room only after it has applied these removals.
        return runner.fullVoter == nil
    }

    // MARK: Requests

    /// Runs a request and queues its answer. If `failure` is set, answers with that error instead of running it, unless
    /// the request has an outcome already.
    func handle(_ queued: QueuedRequest, failure: CommandError? = nil) {
        let request = queued.request
        let id = queued.id
        invalidations.note(request, from: queued.sender)
        state.partition.pointee.hasTrackers = scope.writes.isWanted
        if request.intent == .resubscribe { return }
        let isReturned = state.conversion.phase == .returned && (request.intent == .run || request.intent == .close)
        if let outcome = earlierOutcome(of: queued), !isReturned || !faults.contains(.returnsWithoutRows) {
            return answers.append((id, outcome, RunDetails()))
        }
        if isReturned { return answer(id, .returned, leavesRow: false) }
        if request.intent == .convert || request.intent == .feed {
            return converting {
                let (outcome, needsRound) = transfers.handle(queued, runner)
                if !needsRound { unconfirmedCount += 1 }
                answer(id, outcome, leavesRow: request.mayWrite)
            }
        }
        var client = clients.removeValue(forKey: id.slotKey) ?? Client(id: id, sender: queued.sender)
        if let waiter = client.waiter.take(), waiter.claim() { runner.executor.dequeue(waiter) }
        if client.watch != request.watch || request.intent == .release { runner.unwatch(id.slotKey, &client.watch) }
        client.id = id
        client.sender = queued.sender
        if request.mayWrite { _ = evict() }
        let frameBytes = runner.frames.bytes.count
        switch run(request, &client, failure: failure) {
        case .blocked(let waiter):
            client.waiter = waiter
            waiter.command.forEach { if CommandReach.waitsForTime($0, $1) { timedWaiters.append(waiter) } }
            answers.append((id, notice(of: waiter), runner.takeDetails()))
        case .finished(.needsScripts, _): answers.append((id, Outcome.needsScripts.encoded, RunDetails()))
        case .finished(let outcome, let kept):
            let isOmitted = faults.contains(.omitsRowWithoutWrite) && runner.frames.bytes.count == frameBytes
            answer(id, outcome, leavesRow: request.mayWrite && !isOmitted, kept: kept, runner.takeDetails())
        }
        if client.watch != nil || client.waiter != nil { clients[id.slotKey] = client }
        collectServed()
        if state.isClosed { endWaits(.refused(CommandError.keyspaceNotOpen.text)) }
    }

    private func converting(_ step: () -> Void) {
        let before = state.conversion
        step()
        guard state.conversion != before else { return }
        hasEntry = true
        if state.conversion.phase == .returned { endWaits(.returned) }
    }

    /// The encoded answer to a retry, or to a request that a later one of its request slot has overtaken; nil if there
    /// is none yet. A retry of a blocked command also makes its link the one that gets the reply.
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

    private func run(_ request: StrongRequest, _ client: inout Client, failure: CommandError?) -> RequestExecutor.Result
    {
        if request.intent == .close {
            let entry = runner.node.cluster.keyspaces.contents.catalog[request.keyspace]
            // Refuse the drop until all members have finished the conversion, or the hidden CRDT keys would reappear.
            if state.conversion.isUnderWay
                || runner.node.memberNodes.contains(where: { entry?.isFinished(by: $0) == false })
            {
                return .finished(.refused(Array("TRYAGAIN Not all members have finished converting the keyspace".utf8)))
            }
            state.isClosed = true
            return .finished(.done(replies: [5] + "+OK\r\n".utf8))
        }
        guard request.intent == .run else { return .finished(.cancelled) }
        if let failure = state.isClosed ? .keyspaceNotOpen : failure { return .finished(.refused(failure.text)) }
        guard request.context.loadScripts(on: runner.node) else { return .finished(.needsScripts) }
        noteEvents(request.events, of: client.id.node)
        scope.writes.writer = request.context.quietClient == 0 ? nil : (client.id.node, request.context.quietClient)
        defer { scope.writes.writer = nil }
        return runner.run(request, client.id, watch: &client.watch, ballot: ballot)
    }

    /// Queues the answer to a stale read. No quorum has to confirm the owner for such a read, but the answer is still
    /// held until the state that it saw is committed.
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

    private func answer(
        _ id: RequestID, _ outcome: Outcome, leavesRow: Bool, kept: Outcome? = nil, _ details: RunDetails = RunDetails()
    ) {
        let bytes = outcome.encoded
        answers.append((id, bytes, details))
        answerBytes += bytes.count
        if leavesRow { keep(kept?.encoded ?? bytes, for: id) }
    }

    private func keep(_ bytes: [UInt8], for id: RequestID) {
        let row = RequestRows.Row(number: id.number, outcome: bytes, time: state.time)
        state.rows[id.slotKey] = row
        if !faults.contains(.omitsRows) { row.write(id.slotKey, to: &rows) }
    }

    // MARK: Waiters and watches

    private func notice(of waiter: Waiter) -> [UInt8] {
        var body = ByteBuffer()
        body.appendPlainItemFlags()
        waiter.command.forEach { body.append(command: $1) }
        return Outcome.blocked(timeoutMilliseconds: waiter.timeoutMilliseconds, body: body.array).encoded
    }

    /// Collects the replies of the blocked commands that were served. Each one's row goes into the same entry as the
    /// frame that served it.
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

    private func endWaits(_ outcome: Outcome) {
        for slotKey in clients.keys.sorted() {
            guard let waiter = clients[slotKey]?.waiter, waiter.claim() else { continue }
            finish(waiter, outcome)
        }
    }

    /// Drops the waiters, watches and subscriptions to invalidations of one link, or of all links for nil.
    func dropClients(of sender: LinkEnd? = nil) {
        runner.enter(state, scope)
        invalidations.forget(sender)
        if sender == nil { scope.feeds = [] }
        state.partition.pointee.hasTrackers = scope.writes.isWanted
        for slotKey in clients.keys.sorted() where sender == nil || clients[slotKey]?.sender == sender {
            guard var client = clients.removeValue(forKey: slotKey) else { continue }
            if let waiter = client.waiter, waiter.claim() { runner.executor.dequeue(waiter) }
            runner.unwatch(slotKey, &client.watch)
        }
    }
}
