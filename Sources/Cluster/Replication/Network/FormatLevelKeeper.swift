/// Announces the levels that this node reads, and follows the cluster's format level through the member table.
///
/// The table precedes the frames on every link, so a node learns of a new level before it receives anything written at
/// that level. A node persists a level before it uses it, so an older binary never starts on data that it cannot read.
import A2Backlog
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

/// The level at which this node writes. Only `FormatLevelKeeper` can change it, and it persists each change.
final class AdoptedFormat {
    fileprivate(set) var level: FormatLevel

    init(_ level: FormatLevel) { self.level = level }
}

final class FormatLevelKeeper: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = []
    private var reviewedTableVersion: UInt64?

    init(_ network: PeerNetwork) {
        self.network = network
        node.backlog.formatLevel = network.format.level
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .membersChanged: review()
        case .enteredCluster where network.formation.hasFounded: beginCluster()
        // The node discards its data, and must not raise the level of the next cluster that it joins.
        case .startedOver:
            reviewedTableVersion = nil
            adopt(.base)
        default: break
        }
    }

    func tick(_ now: Moment) { review() }

    /// Raises the cluster's format level for A2.UPGRADE, if every member reads it. The command has checked that
    /// already, but by a report that may be out of date.
    func raise(to level: FormatLevel) {
        guard network.formation.isMember, level > network.format.level else { return }
        review()
        if let entry = network.members.present.first(where: { $0.formats.readable < level }) {
            return log(
                .warning,
                "the format level stays at \(network.format.level), because \(entry.label) does not read level \(level): "
                    + "upgrade it, then run 'a2 cluster upgrade' again")
        }
        if outdatedLinks(at: level).isEmpty { announce(level) }
    }

    /// Gives a new, empty cluster the highest level that all of its first nodes read. Restored data keeps its level,
    /// because its operator may still want to return to the older release.
    private func beginCluster() {
        guard !network.data.hasData() else { return }
        let readable = network.formation.readableLevel(atMost: min(settings.readableLevel, .released))
        guard readable > network.format.level else { return }
        adopt(readable)
        // Other threads begin to write before the action has run, and must create the first keyspaces at this level.
        node.backlog.formatLevel = readable
        announce(readable)
    }

    private func review() {
        guard reviewedTableVersion != network.members.version else { return }
        announce(max(network.format.level, network.members.entries.formatLevel))
    }

    private func announce(_ level: FormatLevel) {
        if level > network.format.level {
            log(.notice, "the cluster's format level is now \(level): older releases cannot run this node any more")
        }
        adopt(level)
        let isChanged = network.members.state(
            written: level, readable: settings.readableLevel, of: replica, incarnation: network.incarnation)
        reviewedTableVersion = network.members.version
        if isChanged { network.broadcastMembers() }
    }

    private func adopt(_ level: FormatLevel) {
        guard level != network.format.level else { return }
        network.format.level = level
        // Close the links of an older binary that returned or joined while another member raised the level. Its next
        // handshake is refused.
        for link in outdatedLinks(at: level) { network.close(link) }
        network.actions.append(.writeFormatLevel(level))
    }

    private func outdatedLinks(at level: FormatLevel) -> [PeerLink] {
        network.links.filter { $0.isEstablished && $0.protocolVersion < level.peerProtocol }
    }
}
