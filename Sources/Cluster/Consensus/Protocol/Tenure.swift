/// The state of a node while it owns a keyspace.
///
/// Without requests the owner becomes idle: it says so in a report, and then sends no heartbeats. Safety does not depend
/// on them, because every reply waits for a round of its own.
import A2Base

final class Tenure {
    let ownership: Ownership
    let changes: VoterChanges
    let handOver: HandOver
    var serviceCount = 0
    var summary: [UInt8] = []
    /// The fields of the last report whose change calls for a new report at once; nil before the first.
    var reported: (service: Int?, configurationIndex: Int, isFinal: Bool)?
    var reportDue = MonotonicTime.distantPast
    private let log: VoterLog
    private var lastActive: MonotonicTime
    /// The voters in the last report of an earlier owner.
    private let formerVoters: [KeyspaceStatus.VoterStatus]

    init(_ log: VoterLog, formerVoters: [KeyspaceStatus.VoterStatus] = []) {
        self.log = log
        self.formerVoters = formerVoters
        lastActive = log.context.now
        ownership = Ownership(log)
        changes = VoterChanges(log, ownership)
        handOver = HandOver(log, ownership, changes)
    }

    var isIdle: Bool { ownership.idleSince != nil }

    private var isSettled: Bool { changes.isSettled && log.isConfigurationFinal && !handOver.isActive }

    func noteActivity() {
        lastActive = log.context.now
        guard isIdle else { return }
        changes.discount(idleMilliseconds: ownership.resumeHeartbeats())
        reportDue = .distantPast
    }

    /// Runs the owner's periodic work, and makes it idle after a quiet period. The owner becomes idle only with
    /// `mayRest`, which says that this node's files and runner have nothing to do.
    func tick(mayRest: Bool) {
        if isIdle {
            reportDue = min(reportDue, log.context.now)
            return
        }
        ownership.tick()
        handOver.tick()
        if !handOver.isActive { changes.tick(dominantRegion: handOver.traffic.dominantRegion) }
        // Become idle only after a quiet period, by the end of which the applications of nodes that are gone have
        // expired.
        guard mayRest, !log.context.isRecent(lastActive, from: log.context.node), isSettled,
            ownership.isSettled, handOver.target() == nil
        else { return }
        ownership.suspendHeartbeats()
        reportDue = .distantPast
    }

    /// Begins to move a vote or the ownership to a node with less load, and returns whether it has. Nothing moves while
    /// a voter is down.
    func balance() -> Bool {
        isSettled && log.configuration.voters.allSatisfy(ownership.isResponsive)
            && (changes.balance() || handOver.balance())
    }

    /// The committed entries that the voter lacks. One that has not answered this owner lacks all entries of this
    /// tenure, and is presumed to lack those that it lacked before.
    private func lagEntries(of voter: Voter) -> Int {
        if voter.id == log.id { return max(log.commit - log.durableIndex, 0) }
        guard ownership.follower(voter.node)?.voter == nil else {
            return max(log.commit - (ownership.follower(of: voter)?.matched ?? 0), 0)
        }
        let former = formerVoters.first { $0.voter.id == voter.id }?.lagEntries ?? 0
        return min(max(log.commit + 1 - ownership.barrierIndex, 0) + former, log.commit)
    }

    func report(isServing: Bool) -> OwnerReport {
        func status(of voter: Voter) -> KeyspaceStatus.VoterStatus {
            KeyspaceStatus.VoterStatus(
                voter: voter, lagEntries: lagEntries(of: voter), isResponsive: ownership.isResponsive(voter))
        }
        var report = OwnerReport(
            ballot: ownership.ballot, service: isServing ? serviceCount : nil, commit: log.commit,
            configuration: log.configuration, configurationIndex: log.configurationIndex,
            voters: log.configuration.voters.map(status), summary: summary, isIdle: isIdle)
        for follower in ownership.followers {
            guard let id = follower.voter, !log.configuration.contains(id),
                let member = log.context.members.first(where: { $0.node == follower.node })
            else { continue }
            var learner = status(of: Voter(id: id, node: member.node, region: member.region))
            // A learner gets no reads while it is still copying.
            if !follower.isReady || follower.matched == 0 || follower.next < log.outline.cacheStart {
                learner.isResponsive = false
            }
            report.learners.append(learner)
        }
        return report
    }
}
