/// Whether this node is still a member.
///
/// One member may have expelled it, or taken another node for its successor, while the others count on it. So it goes
/// for good once several say so and no member counts on it any more. Until then it writes on as long as a member that
/// counts on it gets what it writes. Without one it waits, as long as it is refused: no peer would take its writes.
import Base
import Commands
import NodeState
import Replication

extension Replicator {
    /// Puts aside what a member's table says of this node's end. That member does not decide here which others are gone
    /// either: they may be the ones that would contradict it.
    func withoutFarewells(_ entries: [MemberEntry], _ link: PeerLink, _ now: Moment) -> [MemberEntry] {
        guard standing.isStaying, let author = link.peer?.replica else { return entries }
        if let own = entries.first(where: isFarewell) { standing.noteFarewell(own, by: author, now) }
        guard standing.hasFarewell(of: author) else { return entries }
        return entries.filter { entry in
            !isFarewell(entry) && (!entry.status.isGone || members.current(entry.replica)?.status.isGone == true)
        }
    }

    private func isFarewell(_ entry: MemberEntry) -> Bool {
        // An expelled process stays expelled, whatever name it has taken since.
        let isMeant = entry.status == .expelled || entry.replica == replica && entry.incarnation == incarnation
        return isMeant && entry.status.isGone && isOurs(entry)
    }

    /// A member refuses this node because it is none any more.
    func noteShutOut(by refusal: Refusal, from author: Replica, _ now: Moment) {
        guard refusal.code == .expelled, standing.isStaying,
            var own = members.entry(of: replica, incarnation: incarnation), !own.status.isGone
        else { return }
        if !standing.hasFarewell(of: author) {
            log(.warning, "a peer refuses this node: \(refusal.text)")
        }
        own.status = .expelled
        standing.noteFarewell(own, by: author, now)
        checkStanding(now)
    }

    /// To be looked at each turn: links come and go.
    func checkStanding(_ now: Moment) {
        guard standing.isStaying else { return }
        // A member that means it refuses this node each time this node dials.
        let oldest = now.monotonicMilliseconds - 4 * settings.timing.dialMillisecondsMax
        standing.forgetFarewells(before: oldest)
        let farewells = standing.farewells
        if farewells.isEmpty { return endDoubt() }
        let witnesses = members.present.map(\.replica).filter(mayCountOnUs)
        if witnesses.isEmpty, farewells.count > 1 {
            members.merge(standing.acceptFarewells())
            noteOwnEntry(now)
            tellTable()
            return recount()
        }
        let isHeard = links.contains { link in
            link.isEstablished && link.peer.map { witnesses.contains($0.replica) } == true
        }
        if isHeard { endDoubt() } else { doubt(farewells[0]) }
    }

    /// Nodes that were expelled together would vouch for each other for ever: one that has been shut out has no word here.
    private func mayCountOnUs(_ other: Replica) -> Bool {
        if other.node == replica.node || standing.hasFarewell(of: other) { return false }
        return !links.contains { $0.isEstablished && $0.peer?.replica == other && $0.receiving.isShutOut }
    }

    private func doubt(_ farewell: Farewell) {
        guard node.writeGate == nil || node.writeGate == .asksForPast else { return }
        let author = members.current(farewell.author)?.label ?? "node \(farewell.author)"
        let text =
            "\(author) says that this node \(farewell.entry.status.phrase), and no other member is in reach: if it is "
            + "right, start this node empty and it joins anew"
        let gate = WriteGate("READONLY \(text)")
        standing.doubt(behind: gate)
        node.writeGate = gate
        log(.warning, text)
    }

    private func endDoubt() {
        guard let gate = standing.endDoubt() else { return }
        if node.writeGate == gate { node.writeGate = past.isAsking ? .asksForPast : nil }
    }

    /// This node has been expelled, or another one has taken its place. The disk remembers it.
    func noteOwnEntry(_ now: Moment) {
        let expelled = members.entries.first { isOurs($0) && $0.status == .expelled }
        guard let entry = expelled ?? members.entry(of: replica, incarnation: incarnation), entry.status.isGone,
            !standing.isOut
        else { return }
        standing.goOut()
        let reason = "this node \(entry.status.phrase)"
        barWrites("\(reason) and takes no writes: start it empty and it joins anew")
        log(.error, "\(reason): it takes no writes; start it empty and it joins anew")
    }
}
