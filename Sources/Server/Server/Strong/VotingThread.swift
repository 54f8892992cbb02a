/// The thread that drives `ConsensusNode` and owns the direct links.
///
/// The thread runs no command and touches no file, so neither a long script nor a slow disk delays its heartbeats.
import A2Base
import A2Consensus
import A2OS
import A2Replication
import Synchronization

final class VotingThread {
    private let control: VotingControl
    private let listener: VotingControl.Listener
    private let consensus: ConsensusNode
    private let poller: Poller
    /// At most one per node.
    private var sockets: [DirectSocket] = []
    private var peers = DirectPeers()
    private var now = SystemClock.monotonicMilliseconds
    private var statusDueMilliseconds = Int64.min
    private var holdsVotes = false
    private var isRetiring = false

    private static let wakeUpToken = UInt64.max
    private static let statusMilliseconds: Int64 = 100
    /// Both ends send a ping twice a second.
    private static let silenceMillisecondsMax: Int64 = 10_000
    private static let suspectedSilenceMillisecondsMax: Int64 = 2500

    init(_ control: VotingControl) throws(SystemError) {
        self.control = control
        listener = control.listener
        let (node, region) = control.host.identity()
        var settings = ConsensusSettings()
        let isDurable = control.host.directory != nil
        // Without a disk, the log is in memory.
        if !isDurable {
            settings.snapshotAfterBytes = 8 << 20
            settings.cacheBytes = 1 << 20
        }
        consensus = ConsensusNode(
            node: node, region: region, isDurable: isDurable, settings: settings,
            random: SeededRandom(seed: Entropy.seed))
        poller = try Poller(capacity: 64)
        try poller.add(control.mailbox.wakeUp.descriptor, token: Self.wakeUpToken, for: .read)
    }

    func run() -> Never {
        notifyPeerThread(.wanted)
        var timeout: Int64 = 0
        while true {
            let count = poller.wait(timeoutMilliseconds: Int(timeout))
            now = SystemClock.monotonicMilliseconds
            consensus.begin(nowMilliseconds: now)
            let conditions = control.host.conditions()
            consensus.setElectionTimeout(milliseconds: conditions.electionMilliseconds)
            consensus.setClockAhead(conditions.isClockAhead)
            for position in 0..<count { take(poller[position]) }
            for socket in sockets { receive(socket) }
            let (output, deadline) = consensus.finish()
            carryOut(output)
            timeout = max(deadline - now, 0)
            for socket in sockets {
                if socket.mayHaveInput || socket.output.canSend || socket.hasEnded { timeout = 0 }
                if let due = socket.delayedUntilMilliseconds { timeout = min(timeout, max(due - now, 0)) }
            }
        }
    }

    private func take(_ event: PollEvent) {
        guard event.token != Self.wakeUpToken else { return readMailbox() }
        guard let socket = sockets.first(where: { $0.end.link == event.token }) else { return }
        if event.isReadable { socket.mayHaveInput = true }
        if event.isWritable { socket.output.noteRoom() }
        if event.isClosed { socket.isClosing = true }
    }

    private func readMailbox() {
        for message in control.mailbox.takeAll() {
            switch message {
            case .input(let input):
                if case .retire = input { isRetiring = true }
                consensus.take(input)
            case .disk(let replies): for reply in replies { consensus.take(reply) }
            case .link(let socket): adopt(socket)
            case .fail(let link, let reason): sockets.first { $0.end == link }?.fail(reason)
            case .closeIfSilent(let link): sockets.first { $0.end == link }?.isSuspected = true
            case .peers(let peers):
                self.peers = peers
                consensus.take(.members(peers.members))
                for socket in sockets where !isAllowed(socket.end.node) { close(socket) }
            }
        }
    }

    /// The followers get the entries before this node's disk does, so that all syncs overlap.
    private func carryOut(_ output: ConsensusOutput) {
        for end in output.abandonedLinks { sockets.first { $0.end == end }?.fail("it is silent or faulty") }
        for (message, node) in output.messages { sockets.first { $0.end.node == node }?.output.queue(message) }
        for socket in sockets {
            let sent = socket.send()
            if sent > 0 { control.host.peers.outputBytes.add(UInt64(sent), ordering: .relaxed) }
        }
        if !output.diskRequests.isEmpty { control.diskMailbox.post(.requests(output.diskRequests)) }
        for event in output.events {
            switch event {
            case .route, .changed: statusDueMilliseconds = now
            case .notice(let text): control.host.logger.notice(text)
            case .warning(let text): control.host.logger.warning(text)
            default: break
            }
        }
        if now >= statusDueMilliseconds { publishStatus() }
        if !output.events.isEmpty { listener(output.events) }
        if isRetiring { control.hasRetired.store(consensus.hasRetired, ordering: .releasing) }
    }

    private func publishStatus() {
        statusDueMilliseconds = now + Self.statusMilliseconds
        control.statuses = consensus.statuses
        guard consensus.holdsVotes != holdsVotes else { return }
        holdsVotes.toggle()
        notifyPeerThread(.holdsVotes(holdsVotes))
    }

    private func notifyPeerThread(_ notice: DirectLinkNotice) { control.host.peers.mailbox.post(.direct(notice)) }

    // MARK: Links

    private func isAllowed(_ node: UInt8) -> Bool {
        peers.members.contains { $0.node == node } && !peers.disabled.contains(node)
    }

    private func adopt(_ socket: DirectSocket) {
        let token = UInt64(socket.end.link)
        guard isAllowed(socket.end.node), (try? poller.add(socket.output.descriptor, token: token)) != nil
        else { return notifyPeerThread(.closed(link: socket.end.link)) }
        for old in sockets where old.end.node == socket.end.node { close(old) }
        sockets.append(socket)
        control.outputs.withLock { $0[socket.end] = socket.output }
        socket.heardMilliseconds = now
        if socket.isAnnounced { consensus.linkOpened(socket.end) }
    }

    private func close(_ socket: DirectSocket) {
        sockets.removeAll { $0 === socket }
        control.outputs.withLock { $0[socket.end] = nil }
        consensus.linkClosed(socket.end.node)
        notifyPeerThread(.closed(link: socket.end.link))
    }

    private func receive(_ socket: DirectSocket) {
        let node = socket.end.node
        let delay = peers.delayMilliseconds[node] ?? 0
        let isDue = socket.mayHaveInput || socket.delayedUntilMilliseconds != nil
        if isDue, case let count = socket.receive(delayMilliseconds: delay, nowMilliseconds: now), count > 0 {
            control.host.peers.inputBytes.add(UInt64(count), ordering: .relaxed)
            socket.heardMilliseconds = now
            socket.isSuspected = false
            if !exchange(&socket.isAnnounced, with: true) { consensus.linkOpened(socket.end) }
            do {
                while let message = try socket.nextMessage() { consensus.receive(message, from: node) }
                if socket.isReceiving { consensus.noteProgress(from: node) }
            } catch { socket.fail("it sent a malformed message") }
        }
        let silence = now - socket.heardMilliseconds
        let silenceMax = socket.isSuspected ? Self.suspectedSilenceMillisecondsMax : Self.silenceMillisecondsMax
        if silence > silenceMax + 2 * Int64(delay) { socket.fail("no data for \(silence) ms") }
        guard socket.hasEnded, let reason = socket.endReason else { return }
        control.host.logger.notice("lost the direct link with node \(node), waiting to reconnect: \(reason)")
        close(socket)
    }
}
