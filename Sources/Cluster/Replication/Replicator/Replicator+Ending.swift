/// Graceful shutdown: the node hands its writes over to the connected peers, and then closes its links.
///
/// A link carries only part of the backlog at a time, and a peer requests large values itself, so the links keep
/// working until each peer has acknowledged. A diskless node would lose whatever it had not sent.
import A2Backlog
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

struct FinalDelivery {
    /// The end of the backlog after the last client write.
    let position: UInt64
    let deadline: MonotonicTime
}

extension Replicator {
    /// Begins the final delivery of this node's writes to its peers. Call once clients can no longer write.
    func startHandOver(_ now: Moment) {
        // A node that is still recovering its own writes has accepted none in this run.
        handOver = FinalDelivery(
            position: recovery.isAsking ? 0 : node.backlog.end,
            deadline: now.monotonic + settings.timing.handOverMilliseconds)
        // Send a heartbeat, because peers acknowledge one at once.
        beat(now)
    }

    /// Whether the links may be closed: every connected peer has applied this node's writes, or the timeout has passed.
    func hasHandedOver(_ now: Moment) -> Bool {
        guard let handOver else { return true }
        return now.monotonic >= handOver.deadline
            || !network.links.contains {
                $0.isEstablished && $0.isUpstream && $0.sending.acknowledged < handOver.position
            }
    }

    private func nameMembersBehind(_ position: UInt64) {
        let fate =
            node.backlog.log == nil
            ? "this node has no log, so the rest is lost unless another peer has it"
            : "the rest is sent after the next start"
        for member in network.members.present where member.node != nodeID {
            if (node.cluster.acknowledgements.position(.applied, node: member.node) ?? 0) >= position { continue }
            log(.warning, "this node is stopping before \(member.label) has acknowledged all its writes: \(fate)")
        }
    }

    /// Sends what still fits into the links, before they are closed.
    func sendLast(_ now: Moment) {
        longMerges.awaitMerges { _ in true }
        if let handOver { nameMembersBehind(handOver.position) }
        beat(now)
        network.releaseFrames(now)
        for link in network.upstreams {
            _ = network.fill(link, now)
            while network.sendPiece(of: .stream, link) {}
        }
        network.keepLastResumePoints()
    }
}
