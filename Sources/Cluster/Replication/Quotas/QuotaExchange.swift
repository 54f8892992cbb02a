/// The quota protocol: carries offers, requests and answers, and writes the transfers. `Keyspace/Quotas/QuotaSharing` decides.
import A2Backlog
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

private let tickMilliseconds: Int64 = 125
private let keysPerTickMax = 1024
/// Each partition gets its upkeep once a second.
private let partitionsPerTick = Slots.partitionCount / 8
private let waitingMessagesMax = 4096

final class QuotaExchange: PeerProtocol {
    /// The keys whose clients asked for tokens just before a long script parked their partition. They are handled once
    /// the script has ended.
    private var parkedCalls: [DatabaseKey] = []
    let network: PeerNetwork
    let followsStream = true
    let kinds: [MessageKind] = [.quotas]
    /// The exchange needs the replicator because transfers of tokens are replicated writes, and a share depends on
    /// which of them have arrived.
    let replicator: Replicator
    var shares: Shares
    var copies: QuotaHolders

    /// The keys that need periodic work, in processing order: those on which some node is short of tokens, and
    /// approximate quotas in use.
    private var listed: [DatabaseKey] = []
    private var due: MonotonicTime = .zero
    private var nextPartition = 0
    /// The position up to which a log sync was last requested.
    private var syncedPosition: UInt64 = 0
    /// By link number, the unsent quota messages. Each waits until the link has sent the backlog up to its position.
    private var outboxes: [Int: [(position: UInt64, message: QuotaMessage)]] = [:]

    init(_ replicator: Replicator, meters: RecoveredState.Meters) {
        network = replicator.network
        self.replicator = replicator
        shares = Shares(roster: QuotaRoster(alone: replicator.node.id, isAdmitted: false), meters: meters)
        copies = QuotaHolders(absent: network.holdings.ofAbsentMembers)
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .enteredCluster: startShares(now)
        case .rolledBack:
            shares.meters = .lostWithLog
            startShares(now)
        case .heartbeatDue: reviewShares(now)
        case .holdingsChanged: publishRoster(now)
        // No takeover from an expelled node may follow the version reports by which the members retire it.
        case .membersDeparted where shares.roster.members.contains(where: \.isDead): publishRoster(now)
        case .holdingReceived(let holding, let link): note(holding, link, now)
        case .linkEstablished, .peerDied: keepAbsentHoldings()
        case .startedOver: copies = QuotaHolders(absent: [:])
        case .heartbeatApplied(let heartbeat, let link):
            if !heartbeat.shares.nodes.isEmpty { shares.reports[link.number] = heartbeat.shares }
            reviewSharesIfHindered(now)
        case .heartbeatAcknowledged(let peer, let sent): notePromise(of: peer, since: sent, now)
        case .linkClosed(let link, _):
            outboxes[link.number] = nil
            shares.reports[link.number] = nil
        default: break
        }
    }

    func nextTick(_ now: Moment) -> MonotonicTime {
        node.quotas.isUsed.load(ordering: .relaxed) ? due : .distantFuture
    }

    func tick(_ now: Moment) {
        guard node.quotas.isUsed.load(ordering: .relaxed) else { return }
        for key in exchange(&parkedCalls, with: []) + node.quotas.takeCalls() where serves(key) {
            if isParked(key) { parkedCalls.append(key) } else { pursue(key, now) { _ in } }
        }
        if now.monotonic >= due {
            due = now.monotonic + tickMilliseconds
            syncedPosition = 0
            tickListed(now)
            if mayWrite(now) { keepQuotasUp(now) }
            // Signal each finished pass of upkeep, because a QUOTASET may be waiting for it, here or at a peer.
            if nextPartition == 0 { node.quotas.changeCount.add(1, ordering: .sequentiallyConsistent) }
        }
        guard let position = node.backlog.log?.withheldPosition, position > syncedPosition else { return }
        syncedPosition = position
        network.actions.append(.syncLog)
    }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        guard case .quotas(let messages) = message, !link.isUpstream, let sender = link.peer?.node else {
            return network.reject(message, link)
        }
        for message in messages where message.key.key.count <= QuotaHandle.nameBytesMax && serves(message.key) {
            if isParked(message.key) { continue }
            switch message.content {
            case .offer(let offer): pursue(message.key, now) { $0.hear(offer, from: sender, isAnswer: false) }
            case .answer(let offer):
                pursue(message.key, now) { $0.hear(offer, from: sender, isAnswer: true) }
                node.quotas.changeCount.add(1, ordering: .sequentiallyConsistent)
            case .question(let life, let wanted, let needed):
                let offer = pursue(message.key, now) { quota in
                    // Do not transfer to a node that cannot receive the frame: neither could use the tokens.
                    if mayWrite(now), upstream(to: sender) != nil {
                        quota.answer(QuotaOwner(sender, life: life), wanted: wanted, needed: needed)
                    }
                    var offer = quota.offer
                    if !mayWrite(now) { offer.tokens = 0 }
                    return offer
                }
                post(QuotaMessage(message.key, .answer(offer)), to: sender)
            }
        }
    }

    /// Sends the messages whose preceding frames have been sent. Returns whether there were any.
    func send(on link: PeerLink, _ now: Moment) -> Bool {
        guard link.stream.isEmpty,
            let due = outboxes[link.number]?.prefix(QuotaMessage.perMessageMax)
                .prefix(while: { $0.position <= link.sending.cursor }).map(\.message), !due.isEmpty
        else { return false }
        outboxes[link.number]?.removeFirst(due.count)
        link.send(.quotas(due))
        return true
    }

    /// Persists the meters at a clean shutdown, so that the next process need not refuse requests for one period of
    /// each rate quota.
    func bookMeters(_ now: Moment) {
        // A diskless node owns nothing after a restart.
        if node.backlog.log == nil, mayWrite(now) { bequeathBudgets(now) }
        shares.isClosed = true
        reviewShares(now)
        guard let log = node.backlog.log else { return }
        if node.quotas.isUsed.load(ordering: .relaxed) {
            guard mayWrite(now), log.pendingBytes(end: node.backlog.end) < node.backlog.capacity / 2 else { return }
            for partition in 0..<Slots.partitionCount where serves(partition) {
                for key in replicator.executor.holdingQuotas(partition, { $0.pointee.quotas.accounts.map(\.key) }) {
                    withQuota(key, now) { $0.book() }
                }
            }
        }
        let arrivals = shares.roster.arrivals?.values.map(Optional.init) ?? []
        if (arrivals + [shares.roster.unbookedRest]).allSatisfy({
            $0?.outlastsUnbooked(raw: now.rawMilliseconds) ?? true
        }) {
            network.actions.append(.noteMetersBooked)
        }
    }

    /// Transfers this node's budget tokens to other nodes. Call when it leaves the cluster, or stops without a disk.
    func bequeathBudgets(_ now: Moment) {
        for partition in 0..<Slots.partitionCount where serves(partition) {
            forEachLedger(of: partition) { key in withQuota(key, now) { _ = $0.bequeath() } }
        }
    }

    private func forEachLedger(of partition: Int, _ body: (DatabaseKey) -> Void) {
        var position: UInt64? = 0
        while let at = position {
            let found = replicator.executor.holdingQuotas(partition) { $0.quotaLedgers(from: at) }
            found.keys.forEach(body)
            position = found.next
        }
    }

    /// Transfers this node's tokens in a leaving partition to other nodes. Returns whether the partition may be
    /// dropped.
    func handOver(_ partition: Int, _ now: Moment) -> Bool {
        let (used, keyCount) = replicator.executor.holdingQuotas(partition) {
            ($0.pointee.quotas.accounts.map(\.key), $0.pointee.quotas.counts.keys)
        }
        if used.isEmpty, keyCount == 0, !replicator.executor.hasQuotaLedgers(partition) { return true }
        guard mayWrite(now) else { return false }
        var isDone = shares.roster.unbookedRest?.outlastsUnbooked(raw: now.rawMilliseconds) ?? true
        func visit(_ key: DatabaseKey) { if !withQuota(key, now, { $0.handOver() }) { isDone = false } }
        used.forEach(visit)
        forEachLedger(of: partition, visit)
        return isDone
    }

    func mayWrite(_ now: Moment) -> Bool {
        node.shutGate == nil && !node.isLoading
            && now.unixMilliseconds < (node.backlog.log?.leaseMilliseconds ?? .max)
    }

    /// Whether this node may write transfers in the partition. A partition without its base may lack this node's
    /// earlier writes, so a new frame there would name the wrong predecessor.
    private func serves(_ partition: Int) -> Bool {
        network.holdings.own[partition].hasData && network.holdings.receives(partition)
    }

    private func serves(_ key: DatabaseKey) -> Bool { serves(key.key.withView { Slots.partition(of: $0) }) }

    private func isParked(_ key: DatabaseKey) -> Bool {
        replicator.executor.isBusy(key.key.withView { Slots.partition(of: $0) })
    }

    private func withQuota<Result>(_ key: DatabaseKey, _ now: Moment, _ body: (QuotaHandle) -> Result) -> Result {
        let coordinator = node.quotas
        let context = replicator.executor.context
        return replicator.executor.holdingQuotas(
            key.key.withView { Slots.partition(of: $0) }, withholds: withholdsTransfers
        ) {
            $0.withQuota(
                key, coordinator: coordinator, rawMilliseconds: now.rawMilliseconds, context: context,
                body: body)
        }
    }

    private var withholdsTransfers: Bool { !shares.roster.faults.contains(.sendsTransfersUnsynced) }

    /// Adds the key to `listed`, runs `body` on its quota, and then asks other nodes for tokens if that is due.
    private func pursue<Result>(_ key: DatabaseKey, _ now: Moment, _ body: (QuotaHandle) -> Result) -> Result {
        let patience = 400 + 2 * (network.peers.compactMap(\.roundTripMilliseconds).max().map { min($0, 2000) } ?? 0)
        return withQuota(key, now) { quota in
            if quota.list() { listed.append(key) }
            let result = body(quota)
            let wasAsking = quota.isAsking
            if let (nodes, wanted, needed) = quota.ask(patienceMilliseconds: patience) {
                if quota.list() { listed.append(key) }
                // Request no tokens for a leaving partition: they would have to be transferred again, and it could
                // never be dropped.
                let isLeaving = network.holdings.own[key.key.withView { Slots.partition(of: $0) }] == .leaving
                for node in nodes where !isLeaving {
                    post(
                        QuotaMessage(key, .question(life: shares.roster.own.life, wanted: wanted, needed: needed)),
                        to: node)
                }
            }
            if wasAsking, !quota.isAsking { node.quotas.changeCount.add(1, ordering: .sequentiallyConsistent) }
            return result
        }
    }

    private func tickListed(_ now: Moment) {
        let keys = Array(listed.prefix(keysPerTickMax))
        listed.removeFirst(keys.count)
        let mayWrite = mayWrite(now)
        var offered = 0
        for key in keys where serves(key) {
            if isParked(key) {
                listed.append(key)
                continue
            }
            pursue(key, now) { quota in
                let (stays, offers) = quota.tick(mayWrite: mayWrite)
                if stays { listed.append(key) }
                guard offers, mayWrite, offered < QuotaMessage.perMessageMax else { return }
                offered += 1
                let message = QuotaMessage(key, .offer(quota.offer))
                for member in quota.roster.members where member.isReachable { post(message, to: member.owner.node) }
            }
        }
    }

    private func keepQuotasUp(_ now: Moment) {
        let coordinator = node.quotas
        let context = replicator.executor.context
        for _ in 0..<partitionsPerTick {
            nextPartition = (nextPartition + 1) % Slots.partitionCount
            if replicator.executor.isBusy(nextPartition) { continue }
            guard serves(nextPartition) else {
                replicator.executor.holdingQuotas(nextPartition) { $0.pointee.quotas.removeAccounts() }
                continue
            }
            if network.holdings.own[nextPartition] == .leaving { continue }
            // Every account is visited within about half a minute, however many there are.
            for slice in 1... {
                let accounts = replicator.executor.holdingQuotas(nextPartition, withholds: withholdsTransfers) {
                    partition in
                    partition.keepQuotasUp(coordinator, rawMilliseconds: now.rawMilliseconds, context)
                    return partition.pointee.quotas.accounts.count
                }
                if slice * QuotaBook.accountsPerSlice * 30 >= accounts { break }
            }
        }
    }

    private func upstream(to node: UInt8) -> PeerLink? {
        network.upstreams.first { $0.peer?.node == node }
    }

    /// Queues a message for `receiver`, to be sent after the frames written so far. It is dropped if there is no link
    /// or no room; the request then times out.
    private func post(_ message: QuotaMessage, to receiver: UInt8) {
        guard let link = upstream(to: receiver), (outboxes[link.number]?.count ?? 0) < waitingMessagesMax else {
            return
        }
        outboxes[link.number, default: []].append((node.backlog.end, message))
        network.pace.flush(upTo: node.backlog.end)
    }
}

extension Executor {
    func hasQuotaLedgers(_ partition: Int) -> Bool {
        locking.acquire(partition)
        defer { locking.release(partition) }
        return partitions[partition].hasQuotaLedgers
    }

    /// Locks a partition and commits the writes of `body`. If `withholds` is true, writes that change shares are sent
    /// to peers only once they are durable.
    fileprivate mutating func holdingQuotas<Result>(
        _ index: Int, withholds: Bool = true, _ body: (UnsafeMutablePointer<Partition>) -> Result
    ) -> Result {
        locking.acquire(index)
        defer { locking.release(index) }
        let result = body(partitions[index])
        commitOne(index)
        if exchange(&context.pointee.quotas.needsDisk, with: false), withholds {
            node.backlog.log?.withhold(upTo: node.backlog.end)
        }
        return result
    }
}
