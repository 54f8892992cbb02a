/// One question to the holders of some partitions, shared by all commands that were waiting when it was first sent.
import A2Base
import A2Membership
import A2PeerWire

final class QuorumRound {
    struct Holder {
        let node: UInt8
        /// The holder may have lost acknowledged writes with its disk, so only the answer of a complete copy counts.
        let isReplacement: Bool
        var phase: HoldingPhase?
        /// The version vector of its answer, while this node lacks some of those writes.
        var lead: VersionVector?
        var answeredMilliseconds: Int64 = 0
        var hasAskedForState = false

        /// The phase to count; nil for a silent holder.
        var counted: HoldingPhase? { lead != nil || isReplacement && phase?.isComplete != true ? nil : phase }
    }

    let number: UInt64
    var waiting: [WaitingCommand]
    /// The region's other holders, by partition.
    var holders: [Int: [Holder]] = [:]
    var nextQuestionMilliseconds = Int64.min

    init(number: UInt64, waiting: [WaitingCommand]) {
        self.number = number
        self.waiting = waiting
    }

    /// For each node, the partitions in which its next answer could count for more than its last.
    var questions: [(node: UInt8, partitions: [Int])] {
        var open: [UInt8: [Int]] = [:]
        for partition in holders.keys.sorted() {
            for holder in holders[partition] ?? [] where holder.phase != .confirmed {
                open[holder.node, default: []].append(partition)
            }
        }
        return open.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    func take(_ copy: QuorumAnswer.Copy, from node: UInt8, _ now: Moment) {
        let partition = copy.contents.partition
        guard let index = holders[partition]?.firstIndex(where: { $0.node == node }),
            var holder = holders[partition]?[index],
            holder.phase != copy.phase, holder.phase != .confirmed
        else { return }
        holder.phase = copy.phase
        holder.lead = copy.contents.versions
        holder.answeredMilliseconds = now.monotonicMilliseconds
        holder.hasAskedForState = false
        holders[partition]?[index] = holder
    }
}

struct WaitingCommand {
    let partitions: [Int]
    /// See `QuorumRequest.Goal.catchUp`.
    var upcoming: [Int] = []
    let writes: Bool
    let startMilliseconds: Int64
    let deadlineMilliseconds: Int64
    let deliver: (QuorumOutcome) -> Void

    func refuse() { deliver(QuorumOutcome(isReached: false)) }
}
