/// Connects the peer thread to the network and its protocols.
import A2Base
import A2Commands
import A2Execution
import A2Membership
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Replication

extension PeerStack: PeerMachine {
    func dialled(target: Int, link: Int, socket: String, _ now: Moment) {
        network.dialled(target: target, link: link, socket: socket, now)
    }
    func dialFailed(target: Int, reason: String, _ now: Moment) {
        network.dialFailed(target: target, reason: reason, now)
    }
    func accepted(link: Int, from: String, socket: String, _ now: Moment) {
        network.accepted(link: link, from: from, socket: socket, now)
    }
    func encrypted(link: Int, binding: [UInt8]) { network.encrypted(link: link, binding: binding) }
    func receive(link: Int, _ bytes: inout ByteBuffer, _ now: Moment) { network.receive(link: link, &bytes, now) }
    func closed(link: Int, reason: String, _ now: Moment) { network.closed(link: link, reason: reason, now) }
    func output(link: Int) -> UnsafeMutablePointer<ByteBuffer>? { network.output(link: link) }
    func noteSent(link: Int, byteCount: Int, _ now: Moment) { network.noteSent(link: link, byteCount: byteCount, now) }
    func notePausedForLog(link: Int) { network.notePausedForLog(link: link) }
    func wouldWaitForDisk(link: Int) -> Bool { network.wouldWaitForDisk(link: link) }
    func bringsData(link: Int) -> Bool { network.bringsData(link: link) }
    func watchesLoss(link: Int) -> Bool { network.watchesLoss(link: link) }
    func note(_ counters: PacketLoss.Counters, link: Int, _ now: Moment) { network.note(counters, link: link, now) }
    func hasWaitingInput(link: Int) -> Bool { network.hasWaitingInput(link: link) }
    func waitingByteCount(link: Int) -> Int { network.waitingByteCount(link: link) }
    func isProved(link: Int) -> Bool { network.isProved(link: link) }
    func deliveryDelayMilliseconds(link: Int) -> Int { network.deliveryDelayMilliseconds(link: link) }
    func take(_ notice: DirectLinkNotice, _ now: Moment) { network.take(notice, now) }
    var lanes: Lanes { network.lanes }
    var isBatching: Bool { network.isBatching }
    func takeActions() -> [PeerAction] { network.takeActions() }
}

extension PeerStack {
    /// Call on the peer thread, the only thread that ever uses the stack.
    convenience init(
        _ shared: ProcessState, _ options: PeerOptions, listeners: [String], incarnation: UInt128? = nil,
        recovered: RecoveredState = RecoveredState()
    ) {
        var replication = options.replicationSettings(
            shared.node.settings, advertise: options.advertised(listeners: listeners) ?? PeerAddress.unreachable)
        replication.clientPort = UInt16(clamping: shared.node.process.readings().port)
        if !listeners.isEmpty { replication.entrance = shared.node.entrance(at: replication.advertise.host) }
        if let incarnation { replication.incarnation = incarnation }
        let loopCount = shared.mailboxes.count
        let merges = WorkerPool(name: "a2-merge", observer: shared.peers.wakeUp)
        let workers = PeerWorkers(
            lanes: Lanes(count: loopCount, runner: WorkerPool(name: "a2-lane").run), slotCount: max(loopCount, 2),
            start: merges.start, wait: merges.wait)
        let statistics = LoopStatistics(rowCount: CommandTable.shared.rowCount)
        shared.node.statistics.add(statistics)
        self.init(
            node: shared.node, locking: shared.locks, settings: replication,
            statistics: statistics,
            random: SeededRandom(seed: Entropy.seed),
            workers: workers,
            recovered: recovered)
    }
}
