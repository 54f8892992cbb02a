/// Sends the other holders the keys that this node's clients read, so that no node evicts a key that is hot elsewhere.
///
/// Reports are hints: nothing is relayed, logged or resent. A key that stays hot is reported again in the next `ReportRound`.
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

final class ReadExchange: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = [.reads]
    private let replicator: Replicator
    private var round = ReportRound.off
    private var roundStart: MonotonicTime = .zero
    /// A peer may have received keys without their access history, so the next report round starts early.
    private var hasNewHolder = false
    private var due = MonotonicTime.distantPast

    /// The minimum interval between reports. The exchange has no timer: nodes evict only while they write, and writes
    /// cause turns.
    private static var intervalMilliseconds: Int64 { 100 }
    private static var roundSecondsMax: Int { 60 }
    private static var messageBytesMax: Int { 32 << 10 }
    /// A link with more unsent bytes gets no reports, which would delay its frames.
    private static var waitingBytesMax: Int { 2 << 20 }

    init(_ replicator: Replicator) {
        self.replicator = replicator
        network = replicator.network
        node.memory.refresh(&context.pointee.access)
    }

    private var context: UnsafeMutablePointer<ExecutionContext> { replicator.executor.context }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        guard case .reads(let bytes) = message, !link.isUpstream else { return network.reject(message, link) }
        let locking = replicator.executor.locking
        var reader = ByteReader(bytes)
        while !reader.isAtEnd {
            guard let report = ReadReport(&reader) else { return network.fail(link, "a malformed report of reads") }
            let partition = Slots.partition(of: report.name)
            guard replicator.executor.acquireUnlessParked(partition) else { continue }
            report.apply(to: &node.partitions[partition].pointee, &context.pointee)
            locking.release(partition)
        }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .linkEstablished, .membersChanged, .holdingsChanged: hasNewHolder = true
        default: break
        }
    }

    func tick(_ now: Moment) {
        guard now.monotonic >= due else { return }
        due = now.monotonic + Self.intervalMilliseconds
        if round != .off { sendReports() }
        advanceRound(now)
        node.memory.reportRound.withLock { [round] in $0 = round }
        node.memory.refresh(&context.pointee.access)
    }

    /// Whether a peer may soon have to evict. A cache that stays far below its limit causes no reports.
    private var isEvictionNear: Bool {
        guard node.memory.evictionPolicy.readsAccess else { return false }
        let limits = network.upstreams.compactMap { link in
            link.peer.flatMap { self.network.peer($0.replica) }?.memoryLimitBytes
        }
        // With spread data, a peer with a larger limit also holds more.
        let ownLimit = node.memory.limitBytes > 0 ? UInt64(node.memory.limitBytes) : .max
        return limits.contains { $0 > 0 && node.memory.dataBytes > min($0, ownLimit) / 4 }
    }

    private func advanceRound(_ now: Moment) {
        guard isEvictionNear else {
            round = .off
            return
        }
        let elapsedSeconds = (now.monotonic - roundStart) / 1000
        guard round == .off || elapsedSeconds >= 1 else { return }
        let seconds = wantedRoundSeconds()
        guard round == .off || hasNewHolder || elapsedSeconds >= seconds else { return }
        round = round.next(seconds: UInt8(seconds))
        roundStart = now.monotonic
        hasNewHolder = false
    }

    /// The wanted length of a report round. Under LRU, a key that is read here must look much more recently used to the
    /// peers than the keys that they evict.
    private func wantedRoundSeconds() -> Int {
        var chooser = EvictionChooser()
        guard !node.memory.evictionPolicy.countsFrequency,
            let coldness = chooser.choose(
                on: node, locking: replicator.executor.locking, skipping: replicator.executor.busyPartitions, context)?
                .coldness
        else {
            return Self.roundSecondsMax
        }
        return min(max(coldness / 4, 1), Self.roundSecondsMax)
    }

    private func sendReports() {
        let locking = replicator.executor.locking
        var reports: [(partition: Int, bytes: [UInt8])] = []
        for partition in 0..<Slots.partitionCount where replicator.executor.acquireUnlessParked(partition) {
            let bytes = node.partitions[partition].pointee.readReports.take()
            locking.release(partition)
            if !bytes.isEmpty { reports.append((partition, bytes)) }
        }
        for link in network.upstreams where link.waitingByteCount < Self.waitingBytesMax {
            var message = ByteBuffer()
            for (partition, bytes) in reports where link.sending.filter.wanted.contains(partition) {
                message.append(bytes)
                guard message.count >= Self.messageBytesMax else { continue }
                link.send(.reads(message.view))
                message.removeAll()
            }
            if !message.isEmpty { link.send(.reads(message.view)) }
        }
    }
}
