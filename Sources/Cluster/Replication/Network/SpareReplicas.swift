/// Divides the pool of replica ids among the members, so that a node can take a new id while some of them are away.
///
/// Only an absent member may know that an id was used, so a node never guesses one. Each directory owns some ids, its
/// *spares*. A node without any asks the reachable member that has the most. That member removes the ids from its own
/// disk before it sends them as a *gift*.
///
/// Ids return to the pool when their replica is free, and are lost with a directory. While every member is linked, each
/// collects the unowned ids of its own section of the pool. It asks all members twice, because one pass can miss ids
/// that move between two of them.
import A2Base
import A2Execution
import A2Membership
import A2NodeState
import A2PeerWire

private let retryMilliseconds: Int64 = 1000

/// The spares of this node's directory. Only `SpareReplicas` can add one, because no two nodes may own the same id.
final class OwnedSpares {
    /// Ascending.
    fileprivate(set) var ids: [Replica]

    init(_ cluster: KeptCluster) { ids = cluster.id == nil ? [] : cluster.spares }

    /// Call when the node abandons its cluster. Losing spares is always safe, because the members collect them again.
    func forgetCluster() { ids = [] }
}

final class SpareReplicas: PeerProtocol {
    private struct Answer {
        let giftMark: UInt64
        let ownedCount: Int
    }

    private enum Step {
        case idle
        /// Asking all members which ids they own, in two passes. `first` is nil during the first pass, and has its
        /// answers during the second.
        case collecting(first: [Replica: Answer]?)
        case seekingGiver
        case awaitingGift(link: Int)
    }

    let network: PeerNetwork
    let kinds: [MessageKind] = [.spares]
    private var step = Step.idle
    private var due = MonotonicTime.distantPast
    private var number: UInt64 = 0
    private var asked: [MemberEntry] = []
    private var answers: [Replica: Answer] = [:]
    /// The ids that this node is collecting, and that no answer has listed.
    private var wanted: Set<Replica> = []
    private var giftMark: UInt64
    /// The nodes that have had a gift since all members were last linked.
    private var supplied: Set<UInt8> = []
    private var isNeeded = false

    init(_ network: PeerNetwork) {
        self.network = network
        giftMark = network.formation.ticket
    }

    private var spares: [Replica] {
        get { network.spares.ids }
        set {
            guard newValue != network.spares.ids else { return }
            network.spares.ids = newValue
            network.keepCluster()
        }
    }

    private var others: [MemberEntry] { network.members.present.filter { $0.node != nodeID } }

    private func isAvailable(_ id: Replica) -> Bool { network.members.current(id)?.isFree ?? true }

    /// Removes and returns the lowest suitable spare, so that few ids ever enter the version vectors. If there is none,
    /// returns nil and schedules a request for a gift.
    func take(where isSuitable: (Replica) -> Bool) -> Replica? {
        var candidates = faults.contains(.guessesReplicaID) ? Replica.pool : spares
        // A restored directory lists no members, although some may exist and own the pool.
        if others.isEmpty, spares.isEmpty {
            candidates = network.hasEverMet ? Replica.pool : [Replica(restoredNode: nodeID)]
        }
        let id = candidates.first { isAvailable($0) && isSuitable($0) }
        if id == nil, !isNeeded, case .idle = step { due = .distantPast }
        isNeeded = id == nil
        spares.removeAll { $0 == id }
        return id
    }

    /// Gives up all spares. Call for a copied directory, because its original may have used them.
    func discardAll() { spares = [] }

    /// Gives this node's spares to a peer. Call when a node without a data directory stops, since it would lose them.
    func handBack() {
        guard !spares.isEmpty, let link = network.upstreams.first(where: { _ in true }) else { return }
        link.send(.spares(.gift(exchange(&spares, with: []))))
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch (event, step) {
        case (.enteredCluster, _) where network.formation.hasFounded: spares = Replica.pool
        case (.linkClosed(let link, _), .awaitingGift(let number)) where link.number == number: stop()
        case (.linkEstablished, .idle): due = .distantPast
        case (.startedOver, _): stop()
        default: break
        }
    }

    private func stop() {
        step = .idle
        wanted = []
    }

    // MARK: Asking

    func tick(_ now: Moment) {
        let isDue = now.monotonic >= due
        switch step {
        case .idle: if isDue, network.formation.isMember, network.membership.isStaying { start(now) }
        case .collecting(let first):
            if answers.count == asked.count { finishPass(after: first, now) } else if isDue { stop() }
        case .seekingGiver: if answers.count == asked.count || isDue { requestGift() }
        case .awaitingGift: break
        }
    }

    /// The ids that this node owns when the pool is divided evenly.
    private var section: ArraySlice<Replica> {
        let nodes = Set(others.map(\.node))
        let rank = nodes.count { $0 < nodeID }
        func start(_ rank: Int) -> Int { rank * Replica.pool.count / (nodes.count + 1) }
        return Replica.pool[start(rank)..<start(rank + 1)]
    }

    private func start(_ now: Moment) {
        due = now.monotonic + retryMilliseconds
        let linked = others.filter { network.downstream(from: $0.replica) != nil }
        guard !linked.isEmpty else { return }
        if linked.count == others.count {
            supplied = []
            wanted = Set(section).subtracting(spares).filter(isAvailable)
            if !wanted.isEmpty { return ask(linked, .collecting(first: nil), now) }
        }
        if node.writeGate == nil { isNeeded = false }
        if isNeeded { ask(linked, .seekingGiver, now) }
    }

    private func ask(_ members: [MemberEntry], _ next: Step, _ now: Moment) {
        step = next
        number += 1
        asked = members
        answers = [:]
        let roundTripMilliseconds = members.compactMap { network.detector.roundTrip(with: $0.replica)?.milliseconds }
            .max()
        due = now.monotonic + retryMilliseconds + 2 * (roundTripMilliseconds ?? 0)
        let question = SpareMessage.question(number: number, wanted: wanted.sorted())
        for member in members { network.downstream(from: member.replica)?.send(.spares(question)) }
    }

    private func finishPass(after first: [Replica: Answer]?, _ now: Moment) {
        guard let first else { return ask(asked, .collecting(first: answers), now) }
        let isSameCluster = others.elementsEqual(asked) { $0.replica == $1.replica && $0.incarnation == $1.incarnation }
        // An id that moved between two members during a pass may be in no answer. Unchanged marks show that no member
        // has received a gift between its two answers.
        if isSameCluster, first.allSatisfy({ answers[$0.key]?.giftMark == $0.value.giftMark }) {
            spares = wanted.union(spares).filter(isAvailable).sorted()
        }
        stop()
    }

    private func requestGift() {
        func wealth(_ member: MemberEntry) -> Int { answers[member.replica]?.ownedCount ?? 0 }
        guard let richest = asked.max(by: { wealth($0) < wealth($1) }), wealth(richest) > 0,
            let link = network.downstream(from: richest.replica)
        else { return stop() }
        step = .awaitingGift(link: link.number)
        link.send(.spares(.request))
    }

    // MARK: Answering

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        guard case .spares(let message) = message, let peer = link.peer else { return network.reject(message, link) }
        switch message {
        case .question(let number, let theirs):
            // Do not answer while a gift of ids is on its way here, because those ids would be in no member's answer.
            if case .awaitingGift = step { return }
            spares.removeAll(where: Set(theirs).subtracting(section).contains)
            link.sendChanges(network.members)
            link.send(.spares(.answer(number: number, giftMark: giftMark, owned: wanted.union(spares).sorted())))
        case .answer(let number, let giftMark, let owned):
            guard number == self.number, asked.contains(where: { $0.replica == peer.replica }) else { return }
            answers[peer.replica] = Answer(giftMark: giftMark, ownedCount: owned.count)
            wanted.subtract(owned)
        case .request: give(to: peer.node, link)
        case .gift(let ids):
            giftMark &+= 1
            supplied.remove(peer.node)
            spares = Set(spares + ids).sorted()
            if case .awaitingGift(let number) = step, number != link.number { return }
            stop()
        }
    }

    /// Gives spares to `node`. One with a data directory gets half of them, so that they are not all lost with this
    /// node's disk. One without loses its spares at each crash, so it gets single ids from its second request on.
    private func give(to node: UInt8, _ link: PeerLink) {
        probe("a member gives away spare replica ids")
        let getsHalf = supplied.insert(node).inserted || link.isPeerDurable
        let gift = Array(spares.prefix(getsHalf ? (spares.count + 1) / 2 : 1))
        network.spares.ids.removeFirst(gift.count)
        // The ids leave this disk before they are sent. Otherwise two nodes would own them after a restart.
        if !faults.contains(.keepsGivenSpares) { network.keepCluster() }
        link.send(.spares(.gift(gift)))
    }
}
