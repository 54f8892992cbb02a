/// The state that a `HomeDestination` keeps for one of its loop's clients.
import A2Base
import A2Consensus
import A2Execution
import A2NodeState

final class ForwardingClient {
    /// The pieces of the batch that are under way on one link.
    struct Part {
        let link: LinkEnd
        var pieces: [Int]
        let extent: ForwardedRequest.Extent
        var hasScriptTexts = false
        var isCancelled = false
        /// When the reply counts as lost. There is no deadline while the command is blocked at the home.
        var deadline = MonotonicTime.distantFuture
    }

    /// The writes that went to one home.
    struct Writes {
        let link: LinkEnd
        var partitions: PartitionSet
        /// The replica count that the latest WAIT returned, unless the client has written since.
        var confirmedCount = 0
    }

    let remote: RemoteClient
    /// The links whose other ends may have a session for this client. `subscribed` are the links whose other ends know
    /// its `BroadcastTracking`.
    private(set) var visited: [LinkEnd] = []
    var subscribed: [LinkEnd] = []
    var parts: [Part] = []
    /// The links that still owe the reply to a request that has timed out. Until it arrives, they get no other request
    /// of this client.
    var overdue: [LinkEnd] = []
    /// The deadline of the last round, which also holds for the rounds that repeat it. Nil after a wait without one.
    var roundDeadline: MonotonicTime?
    /// A part of the current round has to be sent again, whatever the other homes answer.
    var mustRepeatRound = false

    private var writes: [Writes] = []
    /// The partitions that the client wrote at homes which then dropped them, and whose links have since closed.
    private var passedOn = PartitionSet()
    /// The lowest replica count that WAIT had confirmed for writes at homes whose links then closed; nil if there were
    /// none. It caps the reply of the next WAIT, which clears it.
    private var lostCount: Int?

    init(_ remote: RemoteClient) { self.remote = remote }

    var id: UInt64 { remote.id }
    var batch: RemoteBatch? { remote.batch }

    func noteVisit(on link: LinkEnd) { if !visited.contains(link) { visited.append(link) } }

    func uses(_ link: LinkEnd, for partitions: PartitionSet) -> Bool {
        guard let batch, let part = parts.first(where: { $0.link == link }) else { return false }
        if let scope = part.extent.scope { return !batch.mayBlock && scope.intersects(partitions) }
        return part.pieces.contains { index in
            guard case .slot(let slot) = batch.pieces[index].target else { return false }
            return partitions.contains(slot / Slots.perPartition)
        }
    }

    // MARK: WAIT

    func noteWrite(to partitions: PartitionSet, on link: LinkEnd) {
        guard let index = writes.firstIndex(where: { $0.link == link }) else {
            return writes.append(Writes(link: link, partitions: partitions))
        }
        writes[index].partitions.formUnion(partitions)
        writes[index].confirmedCount = 0
    }

    func noteConfirmed(_ count: Int, on link: LinkEnd) {
        if let index = writes.firstIndex(where: { $0.link == link }) { writes[index].confirmedCount = count }
    }

    /// Call when the link to a home has closed. `held`: the partitions that the home held last. Writes to the other
    /// partitions are safe, because the home dropped those only after their planned holders had all its writes.
    func noteClosed(_ link: LinkEnd, held: PartitionSet) {
        visited.removeAll { $0 == link }
        overdue.removeAll { $0 == link }
        subscribed.removeAll { $0 == link }
        guard let index = writes.firstIndex(where: { $0.link == link }) else { return }
        let lost = writes.remove(at: index)
        passedOn.formUnion(lost.partitions.subtracting(held))
        if lost.partitions.intersects(held) { lostCount = min(lostCount ?? .max, lost.confirmedCount) }
    }

    /// Gives a WAIT one piece for each home at which the client has written. `writtenHere` are the partitions that it
    /// wrote on this node without forwarding. A lost home lowers the count of this WAIT, but not of later ones.
    func aimWait(_ batch: RemoteBatch, writtenHere: PartitionSet) {
        if !writtenHere.isEmpty { noteWrite(to: writtenHere, on: .loopback) }
        var targets = writes.map { RemoteBatch.Target.link($0.link, $0.partitions) }
        if !passedOn.isEmpty { targets.append(.partitions(passedOn)) }
        if targets.isEmpty { targets = [.link(.loopback, PartitionSet(StoredCode.partition))] }
        let bytes = batch.pieces[0].bytes
        batch.pieces = targets.map { RemoteBatch.Piece(bytes: bytes, target: $0) }
        if let count = lostCount.take() { batch.appendAnswered(Array(":\(count)\r\n".utf8)) }
    }
}
