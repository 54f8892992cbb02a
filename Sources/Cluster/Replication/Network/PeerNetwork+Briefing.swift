/// The briefing: the member table that a joiner gets during its handshake, if a node was ever expelled.
///
/// An expelled node may still run, and have writes that the members have settled without. Members refuse a new node
/// that names it as a companion, but they no longer ask once they have admitted that node. So a joiner has to know of
/// the expulsion before its admission. From then on it refuses the expelled node, and those that only that node admitted.
import A2Base
import A2Membership
import A2PeerWire

extension PeerNetwork {
    /// This many rows fit into a message of the handshake, even with names of the greatest length.
    private static let briefingRowsPerMessage = 16

    /// Sends the table to a joiner that this node does not know yet. Call before sending the answer to its hello or
    /// challenge. Release 0.11 expects no such message.
    func brief(_ joiner: PeerIdentity, _ profile: HandshakeProfile, highestProtocol: UInt8, on link: PeerLink) {
        guard profile.isJoining, highestProtocol >= FormatLevel.third.peerProtocol, case let entries = members.entries,
            entries.contains(where: { $0.status == .expelled }), facts.admitsAsNew(joiner, profile)
        else { return }
        for start in stride(from: 0, to: entries.count, by: Self.briefingRowsPerMessage) {
            link.send(.firstMembers(Array(entries[start...].prefix(Self.briefingRowsPerMessage))))
        }
    }

    /// Merges the briefing that has arrived on the link, if any. Call before sending the consent or the welcome with
    /// which the peer admits this node. If this node has counted an expelled one as a member, it starts over instead.
    /// Returns whether the handshake may go on.
    func takeBriefing(_ link: PeerLink, _ now: Moment) -> Bool {
        let entries = exchange(&link.arrivingMembers, with: [])
        if entries.isEmpty { return true }
        probe("a joiner is briefed")
        if let source = entries.first(where: expelsPresumedMember) {
            // A node that has finished loading may have writes of its own. Its next handshake names the expelled node.
            close(link)
            guard formation.isJoining else { return false }
            briefing = (formation.clusterID, entries)
            notify(.mustStartOver(reason: "it may have loaded data of \(source.label), which was expelled"))
            return false
        }
        receive(withoutRivals(entries), link, now)
        keepMembers()
        return !link.isClosing
    }

    /// Whether the row is news of the expulsion of a node that this one counts. A known expulsion is no reason to start
    /// over: the members' own table may still count the same directory under a replica id that the expulsion has missed.
    private func expelsPresumedMember(_ row: MemberEntry) -> Bool {
        row.status == .expelled && members.isPresent(directoryOf: row.incarnation)
            && members.entry(of: row.replica, incarnation: row.incarnation)?.status != .expelled
    }

    /// Leaves out the process that this joiner replaces. A member marks that row as replaced when it admits the joiner.
    func withoutRivals(_ entries: [MemberEntry]) -> [MemberEntry] {
        entries.filter { $0.node != nodeID || $0.status.isGone }
    }

    /// Whether an expulsion has become known since the link was opened, and the peer is not a member. The checks and the
    /// briefing of this handshake may have come before that expulsion.
    func hasMissedExpulsion(_ peer: PeerIdentity, _ link: PeerLink) -> Bool {
        members.departed(since: link.tableAtOpening).contains { $0.status == .expelled }
            && !members.isPresent(directoryOf: peer.incarnation)
    }
}
