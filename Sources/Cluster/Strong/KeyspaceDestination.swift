/// Sends commands to the voters of strong keyspaces.
///
/// Each round of a client's batch is one request. A write may be sent again without running twice, because the
/// keyspace's log remembers the outcome of each request slot's last write: see `RequestRows`. All times are monotonic
/// milliseconds.
import A2Base
import A2Commands
import A2Consensus
import A2Keyspace
import A2NodeState
import A2Remote
import Synchronization

public final class KeyspaceDestination: RemoteDestination {
    private struct Slot {
        /// Nil while the slot is free, or is releasing the watches of a client that has disconnected.
        var client: RemoteClient?
        /// The pieces of the client's batch that are under way.
        var pieces: [Int] = []
        /// For each keyspace, the number of entries in the latest state that the client has seen. Its stale reads must
        /// not see an older state.
        var seenIndexes: [KeyspaceID: Int] = [:]
        /// Keyspaces whose owner may have a watch of the client.
        var watched: [KeyspaceID] = []
        /// No further command of the client may start.
        var isAbandoned = false
        /// Set instead of `client` for an `OwnerCall`. It gets the owner's answer, or nil if none comes in time.
        var completion: (([UInt8]?) -> Void)?
    }

    /// The last `KeyspaceMap.epoch` that the loop has adopted. Another epoch means that a conversion has taken effect.
    public var followedEpoch = 0
    private let node: Node
    private let loop: Int
    private let tracker: RequestTracker
    private var subscriptions = CacheSubscriptions()
    /// The cache keyspaces, as of a `KeyspaceRegistry.generation`.
    private var caches: (generation: UInt64, ids: Set<KeyspaceID>) = (0, [])
    private var slots: [Slot] = []
    private var freeSlots: [Int] = []
    private var slotsByClient: [ObjectIdentifier: Int] = [:]

    /// A batch that is this old counts as slow, and its remaining writes do not run once its client disconnects. Those
    /// of a client that sends and disconnects at once still run, as in Redis.
    private static let slowMilliseconds: Int64 = 1000
    private static let notStarted = CommandError.fixed("TRYAGAIN the connection was closed before the command started")

    /// `leaseMilliseconds` must be later than any time at which an earlier process of this node ran. The request
    /// numbers start from it, so that they keep rising across restarts.
    public init(node: Node, loop: Int, leaseMilliseconds: Int64) {
        self.node = node
        self.loop = loop
        tracker = RequestTracker(node, firstNumber: UInt64(max(leaseMilliseconds, 0)) << 20)
    }

    public var faults: StrongFaults {
        get { tracker.faults }
        set { tracker.faults = newValue }
    }

    public var isIdle: Bool { tracker.pendingCount == 0 }
    public var hasMessages: Bool { !tracker.messages.isEmpty }
    public var nextTick: MonotonicTime { tracker.nextTick }

    public func takeMessages() -> [AddressedMessage] { exchange(&tracker.messages, with: []) }

    // MARK: Requests

    public override func serves(_ target: RemoteBatch.Target) -> Bool {
        if case .keyspace = target { true } else { false }
    }

    public override func startRound(of batch: RemoteBatch, for client: RemoteClient, now: MonotonicTime) {
        guard let first = batch.firstPending, case .keyspace(let id) = batch.pieces[first].target else {
            preconditionFailure("a piece names no keyspace")
        }
        let slot = slotsByClient[ObjectIdentifier(client)] ?? occupy(Slot(), for: client)
        var request = StrongRequest(keyspace: id, requestSlot: RequestSlot(loop: loop, index: slot))
        var mode = readMode(of: batch, in: id)
        slots[slot].pieces = [first]
        switch batch.purpose {
        case .commands, .relay, .restitution: slots[slot].pieces = batch.pendingPieces(from: first, in: id)
        case .subscription: request.intent = .subscribe
        case .gathering(let command, let keyMigration):
            request.keyMigration = keyMigration
            switch command.pointee.reach {
            case .drop: request.intent = .close
            case .kill: request.intent = command.pointee.flags.contains(.managesFunctions) ? .killFunction : .killScript
            // A digest is meant to compare copies, so each node reads its own copy, or the nearest.
            case .digest: mode = .nearest
            default: break
            }
        }
        if slots[slot].isAbandoned, case .commands = batch.purpose { request.intent = .cancel }
        let usesWatch = batch.pieces.contains { $0.watchRole != .none }
        if usesWatch, !slots[slot].watched.contains(id) { slots[slot].watched.append(id) }
        if batch.watchedKeyspace == id {
            request.watch = if case .owner(let token) = client.watch { token } else { .unknown }
        }
        request.context = batch.context
        request.body = batch.requestBody(of: slots[slot].pieces)
        request.maySplit = slots[slot].pieces.count > 1
        request.mayWrite = batch.pieces.contains(where: \.mayWrite)
        let needsOwner = request.mayWrite || usesWatch || batch.blockingCommand != nil || request.intent != .run
        request.allowsStaleState = mode != .consistent && !needsOwner
        if request.allowsStaleState {
            request.minimumIndex = max(slots[slot].seenIndexes[id] ?? 0, batch.tokens.known.indexes[id] ?? 0)
        }
        request.reportsReads = batch.needsReadKeys
        request.events = node.listeners.audience.events
        request.isOriginFull = node.memory.isFullForStrongKeys
        request.trackingGeneration = node.listeners.tracking.generation
        tracker.start(request, mode, scripts: batch.scripts, now: now)
        if let start = batch.scriptMilliseconds {
            tracker.watchScript(requestSlot: slot, unixMilliseconds: start, now: now)
        }
    }

    private func readMode(of batch: RemoteBatch, in id: KeyspaceID) -> ReadMode {
        guard batch.readMode == .unchosen else { return batch.readMode }
        if case let generation = node.cluster.keyspaces.generation, generation != caches.generation {
            caches = (generation, Set(node.cluster.keyspaces.map.keyspaces.filter(\.definition.isCache).map(\.id)))
        }
        guard case .commands = batch.purpose, caches.ids.contains(id) else { return .consistent }
        return .local
    }

    /// Sends the call to the keyspace's owner. `completion` gets the answer, or nil if none comes in time.
    public func start(_ call: OwnerCall, now: MonotonicTime, completion: @escaping ([UInt8]?) -> Void) {
        let slot = occupy(Slot(completion: completion), for: nil)
        var request = StrongRequest(keyspace: call.keyspace, requestSlot: RequestSlot(loop: loop, index: slot))
        request.intent = call.intent
        request.body = call.body
        request.mayWrite = call.mayWrite
        request.trackingGeneration = node.listeners.tracking.generation
        tracker.start(request, now: now)
    }

    public override func cancelWait(of client: RemoteClient, now: MonotonicTime) {
        guard let slot = slotsByClient[ObjectIdentifier(client)] else { return }
        let isTimeout = if case .timeout = client.batch?.interruption { client.address != nil } else { false }
        tracker.cancel(requestSlot: slot, isTimeout: isTimeout, now: now)
        followProgress(now: now)
    }

    public override func abandon(_ client: RemoteClient, isExpelled: Bool, now: MonotonicTime) {
        guard let slot = slotsByClient[ObjectIdentifier(client)], let batch = client.batch,
            case .commands = batch.purpose,
            isExpelled || now - batch.startedAt >= Self.slowMilliseconds
        else { return }
        slots[slot].isAbandoned = true
        cancelWait(of: client, now: now)
    }

    public override func subscribe(_ client: RemoteClient, isAwaited: Bool) -> [RemoteBatch.Target] {
        guard client.broadcast != nil else { return [] }
        if isAwaited { return subscriptions.reachable.map { .keyspace($0) } }
        tracker.messages += subscriptions.resubscriptions(to: subscriptions.reachable, node)
        return []
    }

    // MARK: Request slots

    @discardableResult
    private func occupy(_ state: Slot, for client: RemoteClient?, at wanted: Int? = nil) -> Int {
        let slot = wanted ?? freeSlots.popLast() ?? slots.count
        if slot == slots.count { slots.append(state) } else { slots[slot] = state }
        slots[slot].client = client
        if let client { slotsByClient[ObjectIdentifier(client)] = slot }
        return slot
    }

    public override func release(_ client: RemoteClient, now: MonotonicTime) {
        guard let slot = slotsByClient.removeValue(forKey: ObjectIdentifier(client)) else { return }
        slots[slot].client = nil
        vacate(slot, now: now)
    }

    /// Asks one owner to drop the slot's watch; its answer leads here again. Frees the slot when no watch is left.
    private func vacate(_ slot: Int, now: MonotonicTime) {
        guard let id = slots[slot].watched.popLast() else { return freeSlots.append(slot) }
        var request = StrongRequest(keyspace: id, requestSlot: RequestSlot(loop: loop, index: slot))
        request.intent = .release
        tracker.start(request, now: now)
    }

    // MARK: Outcomes

    public func handle(_ event: ConsensusEvent, now: MonotonicTime) {
        switch event {
        case .route(let id, let route):
            tracker.messages += subscriptions.setRoute(route, of: id, isInCharge: loop == 0, node)
            tracker.setRoute(route, of: id, now: now)
        case .received(let bytes, let sender):
            bytes.withView { receive($0, from: sender.node, now: now) }
        default: return
        }
        followProgress(now: now)
    }

    private func receive(_ bytes: ByteView, from sender: UInt8, now: MonotonicTime) {
        switch bytes.raw.first.flatMap(StrongMessageKind.init(rawValue:)) {
        case .reply: if let reply = StrongReply(decoding: bytes) { tracker.receive(reply, from: sender, now: now) }
        case .publications: HeldPublications.publish(bytes, on: node)
        case .invalidations: CacheInvalidations.deliver(bytes, on: node)
        case .kill:
            guard let request = StrongRequest(decoding: bytes) else { return }
            let id = RequestID(node: sender, requestSlot: request.requestSlot, number: request.number)
            var outcome = Outcome.busy(node.scripts.strong.withLock { $0[request.keyspace]?.kind })
            if let kind = request.intent.killedKind {
                let reply = Array((node.scripts.killStrong(kind, in: request.keyspace) ? "+OK\r\n" : ":0\r\n").utf8)
                outcome = .done(replies: [UInt8(reply.count)] + reply)
            }
            tracker.messages.append(StrongReply.message(id, index: 0, keyCount: 0, outcome: outcome.encoded))
        case .request, nil: break
        }
    }

    public func tick(now: MonotonicTime) {
        if loop == 0 { tracker.messages += subscriptions.tick(node) }
        tracker.tick(now: now)
        followProgress(now: now)
    }

    private func followProgress(now: MonotonicTime) {
        for (slot, id, progress) in exchange(&tracker.progress, with: []) {
            guard let client = slots[slot].client, let batch = client.batch else {
                var answer: [UInt8]?
                if case .answered(let reply) = progress, case .done(let bytes, _, _) = reply.outcome { answer = bytes }
                slots[slot].completion.take()?(answer)
                vacate(slot, now: now)
                continue
            }
            switch progress {
            case .blocked(let timeoutMilliseconds, let body):
                batch.replaceCommand(with: body)
                report(.blocked(timeoutMilliseconds: timeoutMilliseconds), of: client)
                continue
            case .answered(let reply):
                slots[slot].seenIndexes[id] = max(slots[slot].seenIndexes[id] ?? 0, reply.index)
                if reply.index > 0 { node.cluster.keyspaces.noteKeyCount(reply.keyCount, of: id, atIndex: reply.index) }
                if batch.pieces.contains(where: \.mayWrite) { batch.tokens.known.add(index: reply.index, of: id) }
                if case .returned = reply.outcome { node.cluster.keyspaces.setStance(.returned, on: id) }
                take(reply, for: slots[slot].pieces, of: batch, client)
                batch.isSlow = now - batch.startedAt >= Self.slowMilliseconds
            case .unanswered(let sent):
                giveUp(slots[slot].pieces, of: batch, in: id, mayHaveWritten: sent?.mayWrite == true)
                guard let sent, batch.blockingCommand != nil else { break }
                occupy(slots[slot], for: client)
                occupy(slots[slot], for: RemoteClient(orphanOf: batch, number: slot, at: self), at: slot)
                tracker.keepCancelling(sent, now: now)
            }
            report(.roundEnded, of: client)
        }
    }

    private func take(_ reply: StrongReply, for pieces: [Int], of batch: RemoteBatch, _ client: RemoteClient) {
        switch (reply.outcome, batch.purpose) {
        case (_, .subscription): batch.answer(pieces[0], with: .empty)
        case (.done(let replies, let token, let restitution), _) where !replies.isEmpty || pieces.count > 1:
            let count = batch.answer(pieces, withCounted: replies, on: node)
            if pieces[..<count].contains(where: { batch.pieces[$0].watchRole != .none }) {
                client.watch = token.map { .owner($0) }
            }
            batch.restitution = restitution
            batch.scriptCalls += reply.details.calls
            batch.uncachedKeys += reply.details.readKeys
        case (.returned, _): batch.routeAgain(pieces)
        case (.cancelled, _) where batch.interruption != nil: break
        case (.cancelled, .commands): for index in pieces { batch.fail(index, with: Self.notStarted) }
        case (.refused(let error), _): for index in pieces { batch.fail(index, with: .bytes(error)) }
        case (_, .gathering): batch.fail(pieces[0], with: RequestMemory(node).refusal)
        case (_, .restitution): batch.answer(pieces[0], with: .empty)
        default: batch.noteOverflow(of: pieces)
        }
    }

    private func giveUp(_ pieces: [Int], of batch: RemoteBatch, in id: KeyspaceID, mayHaveWritten: Bool) {
        switch batch.purpose {
        case .restitution: break
        case .subscription: tracker.messages += subscriptions.resubscriptions(to: [id], node)
        case _ where mayHaveWritten: node.cluster.keyspaces.uncertainErrors.add(1, ordering: .relaxed)
        default: node.cluster.keyspaces.noQuorumErrors.add(1, ordering: .relaxed)
        }
        for index in pieces {
            batch.fail(index, with: mayHaveWritten && batch.pieces[index].mayWrite ? .uncertain : .noQuorum)
        }
    }
}
