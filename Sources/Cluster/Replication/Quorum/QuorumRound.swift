/// A question for the version vectors of some partitions, and its answers. `VersionPolls` sends and repeats it.
import A2Base
import A2CRDT
import A2Membership
import A2PeerWire

final class QuorumRound {
    enum Purpose {
        /// Before commands. `quorum` asks the members that have a claim on the partition, and `reachable` those that
        /// serve it.
        case quorum, reachable
        /// Before a claim changes: asks the whole region.
        case review
        /// Before a claim is released: waits until the voters have, on their disks, the writes that a review has read.
        case writeBack
    }

    struct Answer {
        let phase: HoldingPhase
        /// False if the member may lack writes that it has acknowledged. The member then counts as silent.
        let isIntact: Bool
        /// The answering member's version vector, while this node lacks some of those writes; nil once it has them all.
        var lead: VersionVector?
        let receivedAt: MonotonicTime
        var hasAskedForState = false
    }

    /// The part of a round for one partition.
    struct Poll {
        var electorate: Electorate
        let asked: [Replica]
        /// The number of the first question sent after this poll began. Answers to earlier questions may be outdated,
        /// and do not count.
        let firstNumber: UInt64
        let start: MonotonicTime
        /// For a write-back, the writes that an answer must cover in order to count. Empty for other polls.
        var result = VersionVector()
        /// By member, its first intact answer, or until then its first answer.
        var answers: [Replica: Answer] = [:]

        func hasCaughtUp(with member: Replica) -> Bool { answers[member].map { $0.lead == nil } ?? false }
    }

    let purpose: Purpose
    var polls: [Int: Poll] = [:]
    var regionVersion: UInt64?
    var nextQuestion = MonotonicTime.distantPast

    init(_ purpose: Purpose) { self.purpose = purpose }

    /// For each member, the partitions to ask it about: those for which it has given no intact answer yet.
    var questions: [(key: Replica, value: PartitionSet)] {
        var open: [Replica: PartitionSet] = [:]
        for (partition, poll) in polls {
            for member in poll.asked where poll.answers[member]?.isIntact != true {
                open[member, default: PartitionSet()].insert(partition)
            }
        }
        return open.sorted { $0.key < $1.key }
    }

    func take(_ answer: QuorumAnswer, from member: Replica, _ now: Moment) {
        // A write-back lets a claim be released, so the result must survive a crash of the member that answers.
        guard !polls.isEmpty, answer.isDurable || purpose != .writeBack else { return }
        for copy in answer.copies {
            let versions = copy.contents.versions
            // An answer counts for a partition only if all four hold:
            // - The round still polls that partition.
            // - The question was sent after the poll began. An earlier answer may lack a write that was acknowledged
            //   before the command arrived, or one that was written back from a claim that is released since.
            // - The member has the result of a write-back. Other polls have an empty result.
            // - The member was asked, and this is its first answer, or its first intact one. A later answer could only
            //   add writes to wait for, so under steady writes this node might never catch up.
            guard let poll = polls[copy.contents.partition], answer.round >= poll.firstNumber,
                versions.covers(poll.result),
                poll.answers[member].map({ !$0.isIntact && answer.isIntact }) ?? poll.asked.contains(member)
            else { continue }
            polls[copy.contents.partition]?.answers[member] = Answer(
                phase: copy.phase, isIntact: answer.isIntact, lead: purpose == .writeBack ? nil : versions,
                receivedAt: now.monotonic)
        }
    }
}
