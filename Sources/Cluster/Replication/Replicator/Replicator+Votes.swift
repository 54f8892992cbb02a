/// Decides whether this process may vote in the strong keyspaces with the promises on its disk.
///
/// A voter that has forgotten a promise can let two owners commit. So a process votes only once the members in reach have
/// accepted its run, and a copy of a directory keeps its voter ids only if every member knows of no later run.
import A2Base
import A2Consensus
import A2Membership
import A2NodeState
import A2PeerWire

/// This process's `VotingRight`, which only the replicator can set. The network passes it on to the voting thread.
final class VotingDecision {
    fileprivate(set) var right = VotingRight.withheld
}

extension Replicator {
    func reviewVotingRight(_ now: Moment) {
        if network.runs.standing.isExcluded {
            setVotingRight(.withheld)
        } else if recovery.isCopy, network.voting.right != .renounced {
            setVotingRight(isAcceptedByPeers(now) ? votingRightOfCopy() : .withheld)
        } else if network.voting.right == .withheld, isAcceptedByPeers(now) {
            setVotingRight(.granted)
        }
    }

    /// Suspends the votes until `reviewVotingRight` has decided again.
    func withholdVotes() { setVotingRight(.withheld) }

    private func setVotingRight(_ right: VotingRight) {
        if exchange(&network.voting.right, with: right) != right { network.directLinks.notePolicyChange() }
    }

    /// Whether the reachable members have accepted this run. A silent member delays the votes no longer than it delays
    /// the writes of a node with a complete disk.
    private func isAcceptedByPeers(_ now: Moment) -> Bool {
        guard recovery.isAsking else { return true }
        if network.targets.contains(where: \.refusesAsDuplicate) { return false }
        return hasWaitedBriefly(now)
            || network.targets.allSatisfy { target in
                target.isSelf || target.isUnreachable || network.isDeserted(target)
                    || target.replica.flatMap(network.peer)?.upstream != nil
            }
    }

    private func votingRightOfCopy() -> VotingRight {
        let members = Set(network.members.present.map(\.node)).subtracting([nodeID])
        // A member that was expelled without answering may have been the only one to see a later run.
        if !recovery.membersAtStart.isSubset(of: members.union(network.runs.vouchers)) { network.doubtVotes() }
        guard network.runs.kept.copy?.hasAllVotes == true else { return .renounced }
        return members.isSubset(of: network.runs.vouchers) ? .inherited : .withheld
    }

    /// Whether every keyspace is open under the present right. Only then do the voter files show that decision, and
    /// only then is it known which votes this node holds.
    var hasOpenedKeyspaces: Bool {
        network.voting.right != .withheld
            && node.statusesOfOpenKeyspaces.allSatisfy { $0?.votingRight == network.voting.right }
    }
}
