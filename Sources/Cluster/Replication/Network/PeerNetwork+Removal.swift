/// Decides whether this node is still a member.
///
/// One member may have expelled it, or accepted another node as its successor, while the others still count it. So it
/// leaves for good only once several members say so and none counts it any more. Until then it accepts writes as long
/// as a member that counts it receives them. Without one it rejects writes while it is refused, since no peer would
/// accept them.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

extension PeerNetwork {
    /// Filters out the rows of a member's table that remove this node. That member's removals of other nodes are
    /// ignored too, because those nodes may still count this one as a member.
    func withoutRemovalNotices(_ entries: [MemberEntry], _ link: PeerLink, _ now: Moment) -> [MemberEntry] {
        guard membership.isStaying, let author = link.peerReplica else { return entries }
        if let own = entries.first(where: removesThisNode) { membership.addNotice(own, by: author, now) }
        guard membership.hasNotice(of: author) else { return entries }
        return entries.filter { entry in
            !removesThisNode(entry) && (!entry.status.isGone || members.current(entry.replica)?.status.isGone == true)
        }
    }

    private func removesThisNode(_ entry: MemberEntry) -> Bool {
        // An expelled process stays expelled, whatever replica id it has taken since.
        let isMeant = entry.status == .expelled || entry.replica == replica && entry.incarnation == incarnation
        return isMeant && entry.status.isGone && isOurs(entry)
    }

    /// Records a removal notice if `author` has refused a link on the grounds that this node is no longer a member.
    func noteShutOut(by refusal: Refusal, from author: Replica, _ now: Moment) {
        guard refusal.code == .expelled, membership.isStaying,
            var own = members.entry(of: replica, incarnation: incarnation), !own.status.isGone
        else { return }
        if !membership.hasNotice(of: author) {
            log(.warning, "a peer refused the link (\(author.label)): \(refusal.text)")
        }
        own.status = .expelled
        membership.addNotice(own, by: author, now)
        checkMembership(now)
    }

    /// Acts on the removal notices: this node leaves, rejects writes while in doubt, or goes on. Call on each turn,
    /// because links come and go.
    func checkMembership(_ now: Moment) {
        guard membership.isStaying else { return }
        // A notice that still applies is repeated each time this node dials, so older ones can be dropped.
        let oldest = now.monotonic - 4 * settings.timing.dialMillisecondsMax
        membership.forgetNotices(before: oldest)
        let removalNotices = membership.removalNotices
        if removalNotices.isEmpty { return endDoubt() }
        let witnesses = members.present.map(\.replica).filter(mayCountOnUs)
        if witnesses.isEmpty, removalNotices.count > 1 {
            members.merge(membership.acceptNotices())
            noteOwnEntry(now)
            broadcastMembers()
            return notify(.membersChanged)
        }
        let heardCount = witnesses.count { witness in links.contains { $0.isEstablished && $0.peer?.replica == witness }
        }
        // The only witness of a joiner may be the expelled node that has admitted it, so it needs more of them.
        let isJoining = members.entry(of: replica, incarnation: incarnation)?.status == .joining
        if heardCount > (isJoining ? removalNotices.count : 0) { endDoubt() } else { doubt(removalNotices[0]) }
    }

    /// Whether the other replica may still count this node as a member. One that is excluded itself does not, or nodes
    /// that were expelled together would vouch for each other forever.
    private func mayCountOnUs(_ other: Replica) -> Bool {
        if members.current(other)?.node == nodeID || membership.hasNotice(of: other) { return false }
        return !links.contains { $0.isEstablished && $0.peer?.replica == other && $0.isShutOut }
    }

    /// A member has reported this node's removal, and too few other members are reachable to contradict it.
    var isDoubted: Bool { node[gate: .membershipInDoubt] != nil }

    private func endDoubt() {
        if isDoubted { node[gate: .membershipInDoubt] = nil }
    }

    private func doubt(_ notice: RemovalNotice) {
        guard !isDoubted, node[gate: .barred] == nil else { return }
        let author = members.current(notice.author)?.label ?? "node \(notice.author)"
        let text =
            "\(author) reports that this node \(notice.entry.status.phrase), and too few other members contradict it. "
            + "Writes are rejected. If the report is correct, \(Refusal.rejoinAdvice)"
        node[gate: .membershipInDoubt] = WriteGate("READONLY \(text)")
        log(.warning, text)
    }

    /// Bars writes for good if the member table shows that this node was expelled or replaced. The table is persisted,
    /// so this also holds after a restart.
    func noteOwnEntry(_ now: Moment) {
        let expelled = members.entries.first { isOurs($0) && $0.status == .expelled }
        guard let entry = expelled ?? members.entry(of: replica, incarnation: incarnation), entry.status.isGone,
            !membership.isOut
        else { return }
        membership.goOut()
        let text = "this node \(entry.status.phrase) and rejects writes: \(Refusal.rejoinAdvice)"
        barWrites(text)
        log(.error, text)
    }

    /// Bars writes if a peer refuses this node permanently because its writes conflict with the peer's history. Clients
    /// must get an error then, since their writes would not replicate.
    func noteFork(_ refusal: Refusal) {
        guard refusal.code == .otherHistory || refusal.code == .nameUsed, !membership.isOut,
            node[gate: .barred]?.text.hasSuffix(refusal.text) != true
        else { return }
        barWrites(refusal.text)
        log(.error, refusal.text)
    }

    /// Rejects writes until the node starts over without data.
    func barWrites(_ reason: String) {
        node[gate: .barred] = WriteGate("READONLY \(reason)")
        notify(.writesBarred)
    }

    /// Clears the removal notices and the bar on writes, so that the node can join a cluster again. The recovery gate
    /// must be closed, so that writes stay rejected.
    func resetMembership() {
        assert(node[gate: .recovery] != nil, "a node without a cluster accepts no writes")
        membership = MembershipState()
        node[gate: .barred] = nil
        endDoubt()
    }
}
