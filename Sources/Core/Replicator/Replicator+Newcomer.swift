/// Meeting a cluster for the first time, perhaps with content of our own.
///
/// What was written here before is news to every member, and the cluster's cut may have moved past it: all of it is
/// renamed at once, to later than any of their cuts can be before they count us. Then we listen: peers hear neither
/// frames nor versions of ours until we have joined what the first of them has. With the first state of a partition
/// what we wrote there is written over it, as by a client that has seen it. Clients notice nothing of that.
import Base
import Commands
import Replication

extension Replicator {
    func meetFirst(_ peer: EstablishedPeer, _ link: PeerLink, _ now: Moment) {
        guard acquaintance.meet(on: link.number, peerHasCluster: !peer.horizon.isZero) else { return }
        let margin = UInt64(settings.timing.handshakeMilliseconds) << Stamp.counterBits
        let floor = Stamp(tick: peer.horizon.tick + margin, replica: replica)
        var count = 0
        for partition in 0..<Slots.partitionCount where executor.restamp(partition, above: floor) { count += 1 }
        if count > 0 {
            acquaintance.noteRestamped(upTo: node.window.end)
            log(.notice, "met \(describe(peer.identity)): what was written here before counts as written now")
        }
        // A node that asks for its past takes no writes before it has heard its peers.
        if past.isAsking && count == 0 || faults.contains(.speaksAtOnce) { return }
        acquaintance.listen()
    }

    /// A cluster has let this node in, and the node says nothing before it has heard what the cluster has.
    public var isListening: Bool { acquaintance.isListening }

    public var hasEverMet: Bool { acquaintance.hasEverMet }

    /// Whether what was renamed when the first was met is on the disk under its new stamps. Until then no peer gets any
    /// of it, and the disk does not remember that we have met: a crash brings the old stamps back, and a node that has a
    /// cluster does not rename. Its members would take them for settled and removed.
    var hasKeptNames: Bool { node.window.log.map { $0.durablePosition >= acquaintance.restampedPosition } ?? true }

    /// A member has told all it has. Without a fence it knows nothing of what the others have settled, and a write here would
    /// remove that unseen.
    func noteHeard(_ peer: Replica, fences: Versions) {
        if faults.contains(.trustsEmptyMember) { return stopListening() }
        guard isListening, fences.stamps.isEmpty, !executor.knowsOthers() else { return stopListening() }
        acquaintance.emptyPeers.insert(peer.node)
        speakIfLastMember()
    }

    /// All that one member of the cluster has is here: now the others may hear what we have.
    func stopListening() {
        guard isListening else { return }
        acquaintance.speak(from: node.window.end)
        past.resumableFrom = node.window.end + 1
        for link in links where link.isEstablished && link.isUpstream {
            link.sending.cursor = node.window.end
            tellAll(link)
        }
    }

    /// The members that let this node in are all gone, or have nothing: it has nothing more to hear, and speaks to the next peer.
    func speakIfLastMember() {
        if members.present.allSatisfy({ $0.replica == replica || hasNothingToTell($0.replica) }) { stopListening() }
    }

    /// Of newcomers that listen to each other, the one with the lowest node id speaks first.
    private func hasNothingToTell(_ member: Replica) -> Bool {
        if acquaintance.emptyPeers.contains(member.node) { return true }
        if faults.contains(.waitsForListeningPeers) { return false }
        return member.node > replica.node && telling(member)?.receiving.isListening == true
    }

    /// What the others have of ours may differ, or be nothing: they are to know all of it before our next fence, also
    /// where the stream goes on from where a link broke.
    func tellAll(_ link: PeerLink) {
        link.sending.heartbeat = nil
        if link.sending.fromLog != nil { return jump(link) }
        link.send(.jumped(position: link.sending.cursor))
        sendVersions(link)
    }
}
