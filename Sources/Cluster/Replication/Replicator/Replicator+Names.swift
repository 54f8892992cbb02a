/// Replica ids: which one a node takes if it may have lost writes, and when an old one can be reused.
import A2Backlog
import A2Base
import A2Execution
import A2Membership
import A2NodeState
import A2PeerWire

extension Replicator {
    /// Takes a spare replica id; nil if none is suitable. An id that was used before is suitable only once a peer has
    /// supplied all writes made under it.
    func takeSpare() -> Replica? {
        let hasCaughtUp = network.targets.contains { hasTold($0) }
        return spares.take { id in
            hasCaughtUp
                || network.members.current(id) == nil
                    && (0..<Slots.partitionCount).allSatisfy { executor.versions($0)[id].isZero }
        }
    }

    /// Switches to this replica id for all later writes.
    func takeName(_ name: Replica) {
        keepName(name)
        if name == replica { return }
        executor.enter(.goesOn(as: name))
        for partition in 0..<Slots.partitionCount { executor.switchReplica(partition, as: name) }
        node.switchReplica(as: name)
        network.detector = network.detector.successor(as: name, random: SeededRandom(seed: network.random.next()))
    }

    /// Persists the replica id before anything is written under it.
    func keepName(_ name: Replica) {
        var own = network.identity
        own.replica = name
        network.actions.append(.keepReplica(own, isUnsure: recovery.isUnsure))
    }

    /// Once no member counts a departed replica, every member has all its writes. When the settle cut passes that
    /// moment, they are settled on every disk, and this node closes the replica id. When the settle cut passes the
    /// closing too, every member has the table that records it, because a table precedes any fence. The id is then
    /// free.
    func closeDepartures() {
        for entry in network.members.currents where entry.status > .replaced && !entry.isFree {
            let gone = entry.replica
            guard !network.members.isForcedOut(gone) else { continue }
            if !entry.isClosed, isCounted(gone) {
                departures.dropStep(of: gone)
                continue
            }
            let step: Departures.Step = entry.isClosed ? .freeing : .closing
            guard let due = departures.time(of: step, gone) else {
                let latest = max(executor.latestMomentMilliseconds(), horizon.unixMilliseconds)
                departures.plan(step, gone, after: latest)
                continue
            }
            guard stability.settleCut.unixMilliseconds > due else { continue }
            if entry.isClosed {
                network.members.free(gone)
                let isFormerID = network.members.present.contains { $0.node == entry.node }
                let subject = isFormerID ? "the former replica \(gone) of \(entry.label)" : entry.label
                log(
                    .notice,
                    "finished removing \(subject): every member has its writes, and the replica id can be reused")
            } else if hasSettled(gone) {
                network.members.close(gone)
            } else {
                continue
            }
            departures.dropStep(of: gone)
            network.broadcastMembers()
        }
    }

    /// Whether a member may still lack writes of a departed replica.
    private func isCounted(_ gone: Replica) -> Bool {
        let missing = network.members.missingAcknowledgements(
            ofDeparture: gone, own: replica, counted: stability.counted, announced: announcements)
        return !missing.isEmpty
    }

    private func hasSettled(_ gone: Replica) -> Bool {
        (0..<Slots.partitionCount).allSatisfy { executor.versions($0)[gone] <= stability.settleCut }
    }
}
