/// The keys that differ between holders with the same writes, and the fingerprint that each holder has for them.
///
/// Where the stamps of two copies are equal too, nothing in them shows which one is damaged. A node gives its copy up only
/// for a value that a strict majority of all holders has, or that the operator has chosen.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2PeerWire

struct Disputes {
    struct Vote {
        let node: UInt8
        let incarnation: UInt128
        /// The fingerprint of the voting node's copy; nil if that node lacks the key.
        let fingerprint: UInt128?
        /// A cell that has the same stamp on the voting node and on this one, but different values; nil if none is
        /// known.
        var tie: CellTie?
    }

    private struct Dispute {
        let key: DatabaseKey
        /// This node's copy, with which all votes were compared; nil if this node lacks the key.
        let own: KeyDigest?
        /// The incarnations of the other holders when the difference was found. A later holder has copied one of the disputed
        /// values, so its vote proves nothing.
        let voters: [UInt128]
        var votes: [Vote] = []
        /// The node that A2.DISPUTES TAKE has named.
        var chosenNode: UInt8?

        var hasDissent: Bool { votes.contains { $0.fingerprint != own?.fingerprint } }

        func hasMajority(_ fingerprint: UInt128?, of holderCount: Int) -> Bool {
            let otherCopies = votes.count { vote in
                vote.fingerprint == fingerprint
                    && voters.contains { Incarnation.isOfOneDirectory($0, vote.incarnation) }
            }
            return 2 * (otherCopies + (own?.fingerprint == fingerprint ? 1 : 0)) > holderCount
        }
    }

    private var byPartition = [[Dispute]](repeating: [], count: Slots.partitionCount)

    /// The maximum number of open disputes in a partition. Further keys wait until these are decided.
    private static let perPartitionMax = 256

    func keys(in partition: Int) -> [DatabaseKey] { byPartition[partition].map(\.key) }

    func lacksVote(of node: UInt8, in partition: Int) -> Bool {
        byPartition[partition].contains { !$0.votes.contains { $0.node == node } }
    }

    /// Whether a difference in this key would open a dispute.
    func wouldOpen(_ key: DatabaseKey, in partition: Int) -> Bool {
        byPartition[partition].count < Self.perPartitionMax && !byPartition[partition].contains { $0.key == key }
    }

    /// Records a peer's vote on a key, and opens a dispute if it differs from `own`, this node's copy. `voters` are the
    /// incarnations of the other holders. Returns whether the vote shows a difference that was not known.
    mutating func note(_ vote: Vote, on key: DatabaseKey, own: KeyDigest?, voters: [UInt128], in partition: Int) -> Bool
    {
        let dissents = vote.fingerprint != own?.fingerprint
        byPartition[partition].removeAll { $0.key == key && $0.own != own }
        if dissents, wouldOpen(key, in: partition) {
            byPartition[partition].append(Dispute(key: key, own: own, voters: voters))
        }
        guard let index = byPartition[partition].firstIndex(where: { $0.key == key }) else { return dissents }
        var dispute = byPartition[partition][index]
        if dispute.votes.contains(where: { $0.node == vote.node && $0.fingerprint == vote.fingerprint }) {
            return false
        }
        dispute.votes = dispute.votes.filter { $0.node != vote.node } + [vote]
        byPartition[partition][index] = dispute
        if !dispute.hasDissent { byPartition[partition].remove(at: index) }
        return dissents
    }

    mutating func note(_ tie: CellTie, with node: UInt8, in partition: Int) {
        guard let index = byPartition[partition].firstIndex(where: { $0.key == tie.key }),
            let vote = byPartition[partition][index].votes.firstIndex(where: { $0.node == node })
        else { return }
        byPartition[partition][index].votes[vote].tie = tie
    }

    mutating func close(_ key: DatabaseKey, in partition: Int) { byPartition[partition].removeAll { $0.key == key } }

    /// Forgets a node's votes, because the node may return with other data.
    mutating func removeVotes(of node: UInt8) {
        for partition in byPartition.indices {
            for index in byPartition[partition].indices {
                byPartition[partition][index].votes.removeAll { $0.node == node }
            }
            byPartition[partition].removeAll { !$0.hasDissent }
        }
    }

    /// Decides one key, or all of them, in favour of a node. Returns the partitions that are affected.
    mutating func choose(_ node: UInt8, for key: DatabaseKey?) -> PartitionSet {
        var affected = PartitionSet()
        for partition in byPartition.indices {
            for (index, dispute) in byPartition[partition].enumerated()
            where (key ?? dispute.key) == dispute.key && dispute.votes.contains(where: { $0.node == node }) {
                byPartition[partition][index].chosenNode = node
                affected.insert(partition)
            }
        }
        return affected
    }

    /// The disputed keys for which this node has to take the copy of `node`. `holderCount` is nil while no majority may
    /// decide.
    func keys(lostTo node: UInt8, in partition: Int, holderCount: Int?) -> [DatabaseKey] {
        byPartition[partition].filter { dispute in
            guard let vote = dispute.votes.first(where: { $0.node == node }) else { return false }
            return dispute.chosenNode == node
                || holderCount.map { dispute.hasMajority(vote.fingerprint, of: $0) } == true
        }.map(\.key)
    }

    /// Reports the disputes in which no copy that a peer has voted for has a majority, and which therefore need the
    /// operator. `holderCount` gives a partition's number of holders, or nil while no majority may decide.
    func report(among partitions: PartitionSet, holderCount: (_ partition: Int) -> Int?) -> DisputeReport {
        var report = DisputeReport()
        for partition in byPartition.indices where !byPartition[partition].isEmpty && partitions.contains(partition) {
            let count = holderCount(partition)
            for dispute in byPartition[partition] {
                if let count, dispute.votes.contains(where: { dispute.hasMajority($0.fingerprint, of: count) }) {
                    continue
                }
                report.add(dispute.votes.compactMap { vote in vote.tie.map { .init(node: vote.node, tie: $0) } })
            }
        }
        return report
    }
}
