/// The peer thread's work for quotas: it carries offers, questions and answers, and writes the gifts. `Engine/Quotas/QuotaSharing` decides.
import Base
import CRDT
import Commands
import Engine
import NodeState
import Replication
import Synchronization

/// The peer thread owns it.
struct Gifts {
    /// Keys of which a node is short, and approximate ones that are being spent; the next to be looked at first.
    var listed: [DatabaseKey] = []
    var nextTickMilliseconds: Int64 = 0
    var nextPartition = 0
    /// What the log was last asked to sync.
    var syncedPosition: UInt64 = 0

    static let tickMilliseconds: Int64 = 125
    static let keysPerTickMax = 1024
    /// Each has its upkeep once a second.
    static let partitionsPerTick = Slots.partitionCount / 8
    static let waitingMessagesMax = 4096
}

extension Replicator {
    /// With every turn.
    func shareQuotas(_ now: Moment) {
        guard node.quotas.isUsed.load(ordering: .relaxed) else { return }
        for key in node.quotas.takeCalls() { pursue(key, now) { _ in } }
        if now.monotonicMilliseconds >= gifts.nextTickMilliseconds {
            (gifts.nextTickMilliseconds, gifts.syncedPosition) = (now.monotonicMilliseconds + Gifts.tickMilliseconds, 0)
            tickListed(now)
            if mayWrite(now) { keepQuotasUp(now) }
            // A QUOTASET may wait for the upkeep, here or at a peer.
            if gifts.nextPartition == 0 { node.quotas.news.add(1, ordering: .sequentiallyConsistent) }
        }
        guard let position = node.backlog.log?.withheldPosition, position > gifts.syncedPosition else { return }
        gifts.syncedPosition = position
        actions.append(.syncLog)
    }

    func receive(_ messages: [QuotaMessage], _ link: PeerLink, _ now: Moment) {
        guard let sender = link.peer?.replica.node else { return }
        for message in messages where message.key.key.count <= QuotaHandle.nameBytesMax {
            switch message.content {
            case .offer(let offer): pursue(message.key, now) { $0.hear(offer, from: sender, isAnswer: false) }
            case .answer(let offer):
                pursue(message.key, now) { $0.hear(offer, from: sender, isAnswer: true) }
                node.quotas.news.add(1, ordering: .sequentiallyConsistent)
            case .question(let life, let wanted, let needed):
                let offer = pursue(message.key, now) { quota in
                    // A gift to a node that hears nothing of it would be of use to neither.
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

    /// Those whose frames have gone before. Returns whether there were some.
    func sendQuotaMessages(_ link: PeerLink) -> Bool {
        if link.sending.quotaMessages.isEmpty || !link.stream.isEmpty { return false }
        let due = link.sending.quotaMessages.prefix(QuotaMessage.perMessageMax).prefix {
            $0.position <= link.sending.cursor
        }.map(\.message)
        if due.isEmpty { return false }
        link.sending.quotaMessages.removeFirst(due.count)
        link.send(.quotas(due))
        return true
    }

    /// The process ends in order: the next need not rest.
    func bookMeters(_ now: Moment) {
        // The next process of a node without a disk owns nothing.
        if node.backlog.log == nil, mayWrite(now) { bequeathBudgets(now) }
        shares.isClosed = true
        reviewShares(now)
        guard let log = node.backlog.log else { return }
        if node.quotas.isUsed.load(ordering: .relaxed) {
            guard mayWrite(now), log.pendingBytes(end: node.backlog.end) < node.backlog.capacity / 2 else { return }
            for partition in 0..<Slots.partitionCount {
                for key in executor.holdingQuotas(partition, { $0.pointee.quotas.accounts.map(\.key) }) {
                    withQuota(key, now) { $0.book() }
                }
            }
        }
        if shares.roster.unbookedRest?.outlastsUnbooked(steady: now.monotonicMilliseconds) ?? true {
            actions.append(.noteMetersBooked)
        }
    }

    /// The node leaves, and its clients can spend no more.
    func bequeathBudgets(_ now: Moment) {
        for partition in 0..<Slots.partitionCount where node.quotas.isUsed.load(ordering: .relaxed) {
            var position: UInt64? = 0
            while let at = position {
                let found = executor.holdingQuotas(partition) { $0.quotaLedgers(from: at) }
                for key in found.keys { withQuota(key, now) { $0.bequeath() } }
                position = found.next
            }
        }
    }

    func mayWrite(_ now: Moment) -> Bool {
        node.shutGate == nil && !node.isLoading
            && now.unixMilliseconds < node.backlog.log?.leaseMilliseconds ?? .max
    }

    private func withQuota<Result>(_ key: DatabaseKey, _ now: Moment, _ body: (QuotaHandle) -> Result) -> Result {
        let (desk, context) = (node.quotas, executor.context)
        return executor.holdingQuotas(key.key.withView { Slots.partition(of: $0) }, withholds: withholdsGifts) {
            $0.withQuota(key, desk, steadyMilliseconds: now.monotonicMilliseconds, context, body)
        }
    }

    private var withholdsGifts: Bool { !shares.roster.faults.contains(.tellsGiftsUnsynced) }

    /// Runs `body`, has the key listed, and asks for tokens where that is due.
    private func pursue<Result>(_ key: DatabaseKey, _ now: Moment, _ body: (QuotaHandle) -> Result) -> Result {
        let patience = 400 + 2 * (peers.compactMap(\.roundTripMilliseconds).max().map { min($0, 2000) } ?? 0)
        return withQuota(key, now) { quota in
            if quota.list() { gifts.listed.append(key) }
            let (result, wasAsking) = (body(quota), quota.isAsking)
            if let (nodes, wanted, needed) = quota.ask(patienceMilliseconds: patience) {
                if quota.list() { gifts.listed.append(key) }
                for node in nodes {
                    post(
                        QuotaMessage(key, .question(life: shares.roster.own.life, wanted: wanted, needed: needed)),
                        to: node)
                }
            }
            if wasAsking, !quota.isAsking { node.quotas.news.add(1, ordering: .sequentiallyConsistent) }
            return result
        }
    }

    private func tickListed(_ now: Moment) {
        let keys = Array(gifts.listed.prefix(Gifts.keysPerTickMax))
        gifts.listed.removeFirst(keys.count)
        let mayWrite = mayWrite(now)
        var offered = 0
        for key in keys {
            pursue(key, now) { quota in
                let (stays, offers) = quota.tick(mayWrite: mayWrite)
                if stays { gifts.listed.append(key) }
                guard offers, mayWrite, offered < QuotaMessage.perMessageMax else { return }
                offered += 1
                let message = QuotaMessage(key, .offer(quota.offer))
                for member in shares.roster.members where member.isReachable { post(message, to: member.owner.node) }
            }
        }
    }

    private func keepQuotasUp(_ now: Moment) {
        let (desk, context) = (node.quotas, executor.context)
        for _ in 0..<Gifts.partitionsPerTick {
            gifts.nextPartition = (gifts.nextPartition + 1) % Slots.partitionCount
            // Every account has its turn within about half a minute, however many there are.
            for slice in 1... {
                let accounts = executor.holdingQuotas(gifts.nextPartition, withholds: withholdsGifts) { partition in
                    partition.keepQuotasUp(desk, steadyMilliseconds: now.monotonicMilliseconds, context)
                    return partition.pointee.quotas.accounts.count
                }
                if slice * QuotaBook.accountsPerSlice * 30 >= accounts { break }
            }
        }
    }

    private func upstream(to node: UInt8) -> PeerLink? {
        links.first { $0.isEstablished && $0.isUpstream && $0.peer?.replica.node == node }
    }

    /// A message that finds no room is lost, as with its link: the question runs out.
    private func post(_ message: QuotaMessage, to receiver: UInt8) {
        guard let link = upstream(to: receiver), link.sending.quotaMessages.count < Gifts.waitingMessagesMax else {
            return
        }
        link.sending.quotaMessages.append((node.backlog.end, message))
    }
}

extension Executor {
    func hasQuotaLedgers(_ partition: Int) -> Bool {
        locking.acquire(partition)
        defer { locking.release(partition) }
        return partitions[partition].hasQuotaLedgers
    }

    /// Holds a partition, and commits what `body` writes. Peers hear of a change of holdings when the disk has it.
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
