/// Serves the states that a peer requests, one at a time, in the link's bulk channel.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

struct StateService {
    private let network: PeerNetwork

    init(_ network: PeerNetwork) { self.network = network }

    func receive(request: UInt64, partition: Int, body: ByteView, _ link: PeerLink) {
        guard let wanted = StateRequest.decode(body) else {
            return network.fail(link, "a malformed state request")
        }
        guard link.sending.exports.count < PeerLink.Sending.exportsMax else {
            return network.fail(link, "too many state requests")
        }
        link.sending.exports.append(
            PeerLink.Export(request: request, partition: partition, export: StateExport(wanted, readsAhead: true)))
    }

    /// Sends one message of the oldest requested state. Returns whether there was one.
    func serve(_ link: PeerLink, _ executor: borrowing Executor<some PartitionLocking>) -> Bool {
        guard !link.sending.exports.isEmpty else { return false }
        let request = link.sending.exports[0].request
        let partition = link.sending.exports[0].partition
        if executor.isBusy(partition) { return false }
        let output = link.bulk.waiting
        if network.holdings.isAnnouncing, !link.sending.exports[0].hasHead {
            let phase = network.holdings.own[partition]
            // The partition's drop is about to be durable, and nothing may be passed on any more.
            if phase.isHeld, !network.holdings.receives(partition) { return false }
            output.pointee.append(
                .statePhase(request: request, phase, floor: network.holdings.floors[partition, phase]))
            guard phase.isHeld else {
                link.sending.exports.removeFirst()
                return true
            }
        }
        network.holdings.passedOn.insert(partition)
        let mark = output.pointee.beginState(request: request, partition: partition)
        let isDone = executor.export(
            &link.sending.exports[0].export, partition, includesHead: !link.sending.exports[0].hasHead,
            bytesMax: network.settings.bounds.stateMessageBytesMax, into: output)
        link.sending.exports[0].hasHead = true
        if !isDone { probe("a state is sent in several messages") }
        output.pointee.endState(mark, isLast: isDone)
        link.sending.stateEnd = link.bulk.end
        link.bulk.tellsUpTo = network.node.backlog.end
        if isDone {
            link.sending.exports.removeFirst()
            network.counters.statesServed &+= 1
        }
        return true
    }
}
