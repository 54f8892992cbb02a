/// Serves the states that a peer requests, one at a time, in the link's bulk channel.
///
/// The states of a link must not be interleaved. So while one is sent, lanes make the messages of the next ones ahead.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2Options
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
    func serve(_ link: PeerLink, _ executor: borrowing Executor) -> Bool {
        guard !link.sending.exports.isEmpty else { return false }
        let request = link.sending.exports[0].request
        let partition = link.sending.exports[0].partition
        let isMadeAhead = !link.sending.exports[0].madeAhead.isEmpty
        if !isMadeAhead, executor.isBusy(partition) { return false }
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
        if isMadeAhead {
            output.pointee.append(link.sending.exports[0].madeAhead.removeFirst())
        } else {
            exportNext(link, executor)
        }
        link.sending.stateEnd = link.bulk.end
        link.bulk.tellsUpTo = network.node.backlog.end
        if link.sending.exports[0].isComplete, link.sending.exports[0].madeAhead.isEmpty {
            link.sending.exports.removeFirst()
            network.counters.statesServed &+= 1
        } else {
            probe("a state is sent in several messages")
        }
        return true
    }

    /// Writes the next message of the first state to the bulk channel, and keeps one of each later state.
    private func exportNext(_ link: PeerLink, _ executor: borrowing Executor) {
        let bytesMax = network.settings.bounds.stateMessageBytesMax
        // The phase of a partition that may move is announced when its turn has come, and cold values need the disk.
        let isAlone = network.holdings.isAnnouncing || network.node.memory.hasTier
        let countMax = network.node.memory.share(of: .state) / RepairPlan.requestsPerLinkMax / bytesMax
        var chosen = [0]
        for (index, state) in link.sending.exports.enumerated().prefix(RepairPlan.requestsPerLinkMax).dropFirst() {
            guard !isAlone, chosen.count < network.lanes.count, !state.isComplete, state.madeAhead.count < countMax,
                !executor.isBusy(state.partition)
            else { continue }
            chosen.append(index)
        }
        for index in chosen { network.holdings.passedOn.insert(link.sending.exports[index].partition) }
        let output = link.bulk.waiting
        link.sending.exports.withUnsafeMutableBufferPointer { buffer in
            let exports = buffer
            network.lanes.forEach(chosen.count) { item, _ in
                if item == 0 { return exports[0].write(bytesMax: bytesMax, to: output, executor) }
                var message = ByteBuffer(capacity: bytesMax)
                exports[chosen[item]].write(bytesMax: bytesMax, to: &message, executor)
                exports[chosen[item]].madeAhead.append(message.array)
            }
        }
    }
}

extension PeerLink.Export {
    fileprivate mutating func write(
        bytesMax: Int, to output: UnsafeMutablePointer<ByteBuffer>,
        _ executor: borrowing Executor
    ) {
        let mark = output.pointee.beginState(request: request, partition: partition)
        isComplete = executor.export(&export, partition, includesHead: !hasHead, bytesMax: bytesMax, into: output)
        hasHead = true
        output.pointee.endState(mark, isLast: isComplete)
    }
}
