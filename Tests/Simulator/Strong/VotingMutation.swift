/// The rules of the protocol that a mutation test leaves out, each with the kind of run that shows the harm soonest.
import A2Consensus
import A2Storage

public enum VotingMutation: String, CaseIterable, Sendable {
    case q1, promise, ack, resume, ownlog, longest, slotwise, barrier, blind, joint, overlap, oldvoters, wiped
    case dirty, noround, oldround, rollback, late, snapshot
    case quorumsFromHealth, noticeBeforeCommit, logCutAtDamage, snapshotServedEarly
    case voteWithLostEntries, distantSuccessor, ballotKeptAfterHandOver

    /// Returns the plan that best exposes this mutation. The plan still has all rules; `leaveOut` removes this one.
    public func plan(seed: UInt64) -> VotingPlan {
        var plan = VotingPlan(self == .q1 ? .unequalRegions : .threeRegions, seed: seed)
        plan.regions = self == .q1 ? [0, 0, 0, 1, 2] : [0, 1, 2]
        plan.namedNodes = self == .q1 ? [1, 2, 3, 4, 5] : nil
        plan.faults = [.networkPartition, .steal]
        plan.hasLulls = false
        switch self {
        case .promise, .ack, .resume:
            plan.faults.append(.crash)
            plan.diskMicroseconds = 15_000
            plan.malicePercent[self == .promise ? .promised : .acknowledged] = 50
        case .barrier, .slotwise, .blind:
            plan.settings.messageBytes = 1
            plan.settings.snapshotAfterBytes = 1 << 20
            plan.readPercent = 0
            plan.malicePercent[.tookOver] = 50
            plan.malicePercent[.committed] = 50
        case .joint, .overlap, .oldvoters:
            plan.faults += [.changeOfVoters, .changeOfVoters]
            plan.lossPercent = 0
            plan.malicePercent = [.changedVoters: 60]
            plan.addSpareNodes()
        case .wiped: plan.faults.append(.lostFolder)
        case .logCutAtDamage, .voteWithLostEntries:
            plan.faults.append(.damagedFolder)
            plan.damagesMax = 20
        case .distantSuccessor, .ballotKeptAfterHandOver:
            plan.faults += [.changeOfOwner, .changeOfOwner]
            plan.faultMilliseconds = 40
            plan.lossPercent = 0
            plan.stallPerMille = 30
            plan.malicePercent = [.handedOver: 80]
        case .noround:
            plan.readPercent = 90
            plan.partitionMilliseconds = 300
            plan.lossPercent = 0
        case .oldround:
            // Only an owner's first read after its last answered round is at risk, so no heartbeat may intervene.
            plan.faults = [.stoppedClock, .stoppedClock, .steal]
            plan.readPercent = 60
            plan.partitionMilliseconds = 300
            plan.lossPercent = 0
            plan.stallPerMille = 0
            plan.thinkMicroseconds = 150_000
            plan.faultMilliseconds = 400
            plan.faultsEndMilliseconds = 4000
            plan.diskMicroseconds = 1000
            plan.malicePercent = [:]
        case .snapshot, .snapshotServedEarly:
            plan.faults.append(.crash)
            plan.settings.snapshotAfterBytes = 500
        default: break
        }
        return plan
    }

    public func leaveOut(of plan: inout VotingPlan) {
        plan.reusesVoterIDs = self == .wiped
        if self == .logCutAtDamage { plan.storageFaults = .durableIgnored }
        plan.consensusFaults =
            switch self {
            case .q1: .takeoverWithoutMajority
            case .promise: .promiseBeforeSync
            case .ack: .acknowledgementBeforeSync
            case .resume: .resumesBallot
            case .ownlog: .keepsOwnLog
            case .longest: .takesLongestLog
            case .slotwise: .fillsSlots
            case .barrier: .commitsBeforeBarrier
            case .blind: .commitsUnmatched
            case .joint: .changesVotersAtOnce
            case .overlap: .leavesJointEarly
            case .oldvoters: .countsOwnVoters
            case .dirty: .repliesBeforeCommit
            case .noround: .repliesWithoutRound
            case .oldround: .countsEarlierRound
            case .rollback: .skipsReload
            case .late: .appendsLateBatch
            case .snapshot: .adoptsUncommittedSnapshot
            case .quorumsFromHealth: .quorumsFromHealth
            case .noticeBeforeCommit: .noticesBeforeCommit
            case .snapshotServedEarly: .readsBeforeSnapshotEnd
            case .voteWithLostEntries: .votesWithLostEntries
            case .distantSuccessor: .succeedsUnderDistantBallot
            case .ballotKeptAfterHandOver: .keepsBallotAfterHandOver
            case .wiped, .logCutAtDamage: []
            }
    }
}
