/// Tracks which members hold each partition, because on spread data only they share its quotas.
///
/// A node reduces its share for a new holder before it answers that holder's announcement, and the new holder spends
/// once every member has answered. When in doubt, a member counts as a holder: that leaves tokens unused, but never
/// admits too many.
import A2Base
import A2Keyspace
import A2Membership
import A2PeerWire

struct QuotaHolders {
    private struct Known {
        var incarnation: UInt128?
        /// The holding that the member last announced in its stream. `asked` has the partitions of the last holding
        /// that it sent as a question. They are kept apart because they arrive on different links, in no common order.
        var announced: Holding?
        var asked = PartitionSet()
        /// The partitions that the node held in its former data directories; all if that is unknown.
        var former = PartitionSet.all
        var loss: QuotaRest?

        var held: PartitionSet { announced?.held.union(asked) ?? .all }
    }

    /// By node id.
    private var known: [UInt8: Known]

    init(absent: [UInt8: Holding]) { known = absent.mapValues { Known(announced: $0) } }

    mutating func note(_ holding: Holding, of peer: PeerIdentity, isQuestion: Bool, hasHadLoss: Bool) {
        var entry = known[peer.node] ?? Known()
        if let former = entry.incarnation, !Incarnation.isOfOneDirectory(former, peer.incarnation) {
            entry = Known(former: entry.former.union(entry.held))
        } else if entry.incarnation == nil, !hasHadLoss {
            entry.former = PartitionSet()
        }
        entry.incarnation = peer.incarnation
        if isQuestion { entry.asked = holding.held } else { entry.announced = holding }
        known[peer.node] = entry
    }

    /// The last holding that the node announced; nil if it is unknown or outdated. No copy of a member is confirmed
    /// while it has no link with this node, so the holding stays true across a restart.
    func lastHolding(of node: UInt8) -> Holding? {
        known[node].flatMap { $0.announced?.held == $0.held ? $0.announced : nil }
    }

    mutating func copies(of holder: Shareholder, _ now: Moment) -> QuotaRoster.Copies {
        var entry = known[holder.node] ?? Known()
        let forgot = holder.record.forgotMilliseconds
        if forgot > (entry.loss?.unixMilliseconds ?? 0) {
            entry.loss = QuotaRest(since: forgot, wall: now.unixMilliseconds, raw: now.rawMilliseconds)
            known[holder.node] = entry
        }
        var copies = QuotaRoster.Copies()
        copies.held = holder.hasUnnotedLoss ? .all : entry.held
        copies.complete = entry.announced?.complete ?? PartitionSet()
        if holder.replica != nil {
            copies.uncertain = copies.held.subtracting(
                entry.announced.map { $0.confirmed.union($0.unconfirmed) } ?? PartitionSet())
            copies.uncertain.remove(Holding.sharedPartition)
        }
        // If no former directory is known, any partition may be affected: a restored copy of a directory has the same
        // incarnation.
        copies.lost = entry.former.isEmpty ? .all : entry.former
        copies.loss = entry.loss
        return copies
    }
}
