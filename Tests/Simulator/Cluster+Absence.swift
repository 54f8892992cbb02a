/// The variant of each profile in which one member never returns.
import A2Base
import A2NodeState
import A2PeerWire

extension Cluster {
    func loseMember() {
        guard members.count > 2, members.allSatisfy({ slots[$0].node?.isComplete == true }) else { return }
        let index = pick(members)
        note("node \(slots[index].number) is lost for good")
        crash(index, returns: false)
        wipe(index)
        slots[index].isGone = true
        lostPlace = index
    }

    /// Call once all other faults have ended. The operator acts only afterwards.
    func checkRecoveryWithoutLostMember() {
        // Recovery is not required after a rollback or a departure, because a node on a copied directory waits for
        // every member, and so does a node that leaves.
        let mustRecover = counts.setBack == 0 && counts.departures == 0
        counts.departures += 1
        guard mustRecover else { return }
        let deadline = now + plan.restMilliseconds
        advance(to: now + 5000)
        while failures.isEmpty, let obstacle = obstacleToRecovery() {
            if now >= deadline { fail("without the lost member, \(obstacle)") }
            advance(to: now + 400)
        }
    }

    private func obstacleToRecovery() -> String? {
        let nodes = members.compactMap { slots[$0].node }.filter(\.isComplete)
        for node in nodes {
            if let gate = node.core.node.writeGate, nodes.contains(where: { $0.report.spareReplicaCount > 0 }) {
                return "node \(node.id) answers \(gate.text)"
            }
            for wait in node.core.node.cluster.holdings.view.waits
            where wait.reason == .base && nodes.contains(where: { $0.phase(wait.partition).hasData }) {
                return "node \(node.id) gets no base for partition \(wait.partition)"
            }
        }
        return nil
    }
}
