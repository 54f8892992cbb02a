/// The orderly end of a process: the node hands its writes over to the linked peers, and then closes its links.
///
/// A link takes only a part of the backlog at a time, and a peer fetches large values by asking. So the links keep
/// working until each peer has acknowledged. A node without a disk would lose whatever it had not sent.
import Base
import Commands
import NodeState
import Replication

struct HandOver {
    /// Where the backlog ended behind the last write of a client.
    let position: UInt64
    let deadlineMilliseconds: Int64
}

extension Replicator {
    /// No client writes any more.
    func startHandOver(_ now: Moment) {
        guard formation.isMember || formation.isJoining else { return }
        bookMeters(now)
        // A node that still asks for its past has taken no write in this run.
        handOver = HandOver(
            position: past.isAsking ? 0 : node.backlog.end,
            deadlineMilliseconds: now.monotonicMilliseconds + settings.timing.handOverMilliseconds)
        // Peers answer a heartbeat at once.
        beat(now)
    }

    /// Whether `goodbye` may follow: every linked peer has applied this node's writes, or the time for that is over.
    public func hasHandedOver(_ now: Moment) -> Bool {
        guard let handOver else { return true }
        return now.monotonicMilliseconds >= handOver.deadlineMilliseconds
            || !links.contains { $0.isEstablished && $0.isUpstream && $0.sending.acknowledged < handOver.position }
    }

    private func nameMembersBehind(_ position: UInt64) {
        let fate = node.backlog.log == nil ? "it may get the rest only from other peers" : "it gets the rest later"
        for member in members.present where member.replica.node != replica.node {
            if node.acknowledgements.position(.applied, node: member.replica.node) ?? 0 >= position { continue }
            log(.warning, "this node ends before \(member.label) has acknowledged all its writes: \(fate)")
        }
    }

    /// Closes the links, after what still fits into them.
    func goodbye(_ now: Moment) {
        defer { for link in links { close(link, "the process ends", now) } }
        guard formation.isMember || formation.isJoining else { return actions.append(.noteMetersBooked) }
        if let handOver { nameMembersBehind(handOver.position) } else { bookMeters(now) }
        beat(now)
        for link in links where link.isEstablished && link.isUpstream {
            _ = fill(link, now)
            while sendPiece(of: .stream, link) {}
        }
        keepLastResumePoints()
    }
}
