/// The direct links of one thread: the voting thread's for votes, or an event loop's for forwarded commands.
///
/// Each thread reads and writes its own connections, so a forwarded command passes through no other thread, and neither
/// commands nor replication can delay a vote. All times are monotonic milliseconds.
import A2Base
import A2Consensus
import A2OS
import A2PeerWire
import A2Replication
import Synchronization

/// One connection between two nodes for votes or commands. The peer thread authenticates it, posts it to the thread
/// that will use it, and does not touch it afterwards.
final class DirectLink: @unchecked Sendable {
    let end: LinkEnd
    let isDialler: Bool
    /// This end has given the link up, so its remaining input is void.
    fileprivate(set) var hasFailed = false
    fileprivate let purpose: LinkPurpose
    fileprivate let helper: UInt8?
    fileprivate let socket: PeerSocket
    /// Whether the link has been reported as open. The accepting end waits with that, and so sends no message, until
    /// the dialler's first bytes show that the dialler's peer thread has passed the link on too.
    fileprivate var isAnnounced = false
    fileprivate var isActive = false
    fileprivate var isSuspected = false
    fileprivate var lastHeard: MonotonicTime = .zero
    fileprivate var delayMilliseconds = 0
    fileprivate var sender = MessageSender()
    private var receiver = MessageReceiver()
    private var seal: LinkSeal?
    private var openedInput = ByteBuffer()
    private var unsealedOutput = ByteBuffer()
    private var output = ByteBuffer()

    /// Both ends send a ping twice a second.
    private static let silenceMillisecondsMax: Int64 = 10_000
    private static let suspectedSilenceMillisecondsMax: Int64 = 2500

    init(_ link: OpenedDirectLink, _ socket: PeerSocket) {
        self.socket = socket
        end = link.end
        purpose = link.purpose
        isDialler = link.isDialler
        helper = link.helper
        seal = link.seal
        output.append(link.unsent)
        socket.isPaused = false
        socket.mayHaveInput = true
    }

    /// Part of a message has arrived.
    fileprivate var isReceiving: Bool { receiver.isAssembling || !openedInput.isEmpty || !socket.input.isEmpty }
    private var canSend: Bool { socket.hasRoom && !(output.isEmpty && sender.isEmpty) }

    /// Whether the link has failed, or its stream has ended and all bytes before the end have been delivered.
    fileprivate var hasEnded: Bool {
        hasFailed || socket.endReason != nil && socket.delayed.isEmpty && !socket.mayHaveInput
    }

    fileprivate var nextDue: MonotonicTime {
        socket.mayHaveInput || canSend || hasEnded ? .zero : socket.delayed.nextDue ?? .distantFuture
    }

    fileprivate func isSilent(now: MonotonicTime) -> Bool {
        let limit = isSuspected ? Self.suspectedSilenceMillisecondsMax : Self.silenceMillisecondsMax
        return now - lastHeard > limit + 2 * Int64(delayMilliseconds)
    }

    fileprivate func fail(_ reason: String) {
        socket.endReason = reason
        hasFailed = true
    }

    fileprivate func takeMessages(_ take: (DirectMessage) -> Void) {
        do { try seal?.open(&socket.input, into: &openedInput) } catch { return fail("it sent \(error)") }
        do {
            while let message = try seal == nil ? receiver.next(from: &socket.input) : receiver.next(from: &openedInput)
            { take(message) }
        } catch { fail("it sent a malformed message") }
    }

    /// Returns the number of bytes sent.
    fileprivate func send() -> Int {
        var total = 0
        while canSend, total < PeerSocket.turnBytesMax {
            if output.isEmpty, seal == nil { sender.fill(&output) }
            if output.isEmpty {
                sender.fill(&unsealedOutput)
                seal?.seal(&unsealedOutput, into: &output)
            }
            total += socket.send(&output)
        }
        return total
    }

    fileprivate func shrinkBuffers() {
        socket.input.shrink(to: PeerSocket.inputBytesKept)
        openedInput.shrink(to: PeerSocket.inputBytesKept)
        unsealedOutput.shrink(to: PeerSocket.inputBytesKept)
        output.shrink(to: PeerSocket.inputBytesKept)
    }
}

final class DirectLinkTable {
    enum Event {
        case opened
        case received(DirectMessage)
        /// Bytes have arrived that do not complete a message yet.
        case progressed
        /// Messages in either direction may have been lost.
        case closed
    }

    private let purpose: LinkPurpose
    private let peerThread: PeerControl
    private let logger: Logger
    private var hasRequestedLinks = false
    private var peers = DirectPeers()
    /// By node.
    private var links = [[DirectLink]](repeating: [], count: 256)
    /// The links that may have something to receive or send.
    private var active: [DirectLink] = []
    private var events: [(link: DirectLink, event: Event)] = []
    private var nextSweep = MonotonicTime.distantPast
    private var nextPing = MonotonicTime.distantPast

    /// The poller's tokens for links begin here, above those of clients.
    static var firstToken: UInt64 { 1 << 63 }
    /// `receive` has to be called about this often.
    static let sweepMilliseconds: Int64 = 100
    private static let pingMilliseconds: Int64 = 500
    private static let congestedMessageCount = 10_000

    init(for purpose: LinkPurpose, peerThread: PeerControl, logger: Logger) {
        self.purpose = purpose
        self.peerThread = peerThread
        self.logger = logger
    }

    /// The time at which `receive` and `send` next have work even without an event of the poller;
    /// `.distantFuture` for never.
    var nextDue: MonotonicTime { events.isEmpty ? active.reduce(.distantFuture) { min($0, $1.nextDue) } : .zero }

    private subscript(end: LinkEnd) -> DirectLink? { links[Int(end.node)].first { $0.end == end } }

    private func activate(_ link: DirectLink) { if !exchange(&link.isActive, with: true) { active.append(link) } }

    // MARK: Opening and closing

    /// Asks the peer thread, once, to open links with all members and to keep them open.
    func requestLinks() {
        if !exchange(&hasRequestedLinks, with: true) { peerThread.mailbox.post(.direct(.wanted(purpose))) }
    }

    func adopt(_ link: DirectLink, _ poller: borrowing Poller, now: MonotonicTime) {
        let node = link.end.node
        let token = Self.firstToken | UInt64(link.end.link) << 8 | UInt64(node)
        guard isAllowed(link), (try? poller.add(link.socket.descriptor, token: token)) != nil else {
            return close(link)
        }
        for old in links[Int(node)]
        where old.purpose == link.purpose && (old.isDialler == link.isDialler || purpose == .votes) { close(old) }
        links[Int(node)].append(link)
        link.lastHeard = now
        link.delayMilliseconds = peers.delayMilliseconds[node] ?? 0
        activate(link)
        if link.isDialler { announce(link, now: now) }
    }

    func follow(_ peers: DirectPeers) {
        self.peers = peers
        for link in links.joined() {
            link.delayMilliseconds = peers.delayMilliseconds[link.end.node] ?? 0
            if !isAllowed(link) { close(link) }
        }
    }

    func fail(_ end: LinkEnd, reason: String) {
        guard let link = self[end] else { return }
        link.fail(reason)
        activate(link)
    }

    /// Shortens the silence after which this link is closed. Call when the link's node sends no heartbeats, so that
    /// requests do not wait for it much longer.
    func suspect(_ end: LinkEnd) { self[end]?.isSuspected = true }

    /// Whether the link may stay open. A dialled link must use the current helper, the node that tunnels it, or none if
    /// none is needed: otherwise it is broken, or depends on a helper for no reason. A link on a standby connection is
    /// exempt, since it has no helper, and closing it would fail the requests on it.
    private func isAllowed(_ link: DirectLink) -> Bool {
        let isOnStandby = link.helper == link.end.node
        return peers.allows(link.end.node, helper: isOnStandby ? nil : link.helper)
            && !peers.revokedLinks.contains(link.end.link)
            && (!link.isDialler || isOnStandby || link.helper == peers.helpers[link.end.node])
    }

    private func announce(_ link: DirectLink, now: MonotonicTime) {
        link.isAnnounced = true
        events.append((link, .opened))
        ping(link, now: now)
    }

    private func close(_ link: DirectLink) {
        links[Int(link.end.node)].removeAll { $0 === link }
        active.removeAll { $0 === link }
        link.socket.closeDescriptor()
        if link.isAnnounced { events.append((link, .closed)) }
        peerThread.mailbox.post(.direct(.closed(link: link.end.link)))
    }

    // MARK: Receiving

    /// Notes a poller event of a link's socket for the next `receive` or `send`. Events of unknown links are ignored.
    func note(_ event: PollEvent) {
        let end = LinkEnd(node: UInt8(event.token & 255), link: Int((event.token ^ Self.firstToken) >> 8))
        guard let link = self[end] else { return }
        link.socket.note(event)
        activate(link)
    }

    func receive(now: MonotonicTime) -> [(link: DirectLink, event: Event)] {
        if now >= nextSweep { sweep(now: now) }
        for link in active {
            if !link.hasFailed { receive(on: link, now: now) }
            guard link.hasEnded, let reason = link.socket.endReason else { continue }
            let text = "lost a direct link with node \(link.end.node), waiting to reconnect: \(reason)"
            // All loops lose their links with a node together, so only the first loop and the voting thread log a
            // notice.
            if link.purpose <= .commands(loop: 0) { logger.notice(text) } else { logger.info(text) }
            close(link)
        }
        return exchange(&events, with: [])
    }

    private func receive(on link: DirectLink, now: MonotonicTime) {
        let count = link.socket.receive(delayMilliseconds: link.delayMilliseconds, now: now)
        guard count > 0 else {
            if link.isSilent(now: now) { link.fail("no data for \(now - link.lastHeard) ms") }
            return
        }
        peerThread.inputBytes.add(UInt64(count), ordering: .relaxed)
        link.lastHeard = now
        link.isSuspected = false
        if !link.isAnnounced { announce(link, now: now) }
        link.takeMessages { events.append((link, .received($0))) }
        if link.isReceiving { events.append((link, .progressed)) }
    }

    private func sweep(now: MonotonicTime) {
        nextSweep = now + Self.sweepMilliseconds
        let isPingDue = now >= nextPing
        if isPingDue { nextPing = now + Self.pingMilliseconds }
        for link in links.joined() {
            link.shrinkBuffers()
            if isPingDue, link.isAnnounced { ping(link, now: now) }
            guard link.isSilent(now: now) else { continue }
            // The silence may be a pause of this thread, so the socket is read first.
            link.socket.mayHaveInput = true
            activate(link)
        }
    }

    // MARK: Sending

    /// Links for votes are not pinged here: `ConsensusNode` sends its own pings, which measure the round trip.
    private func ping(_ link: DirectLink, now: MonotonicTime) {
        if purpose != .votes { queue(.ping(sentMilliseconds: now.milliseconds), on: link.end) }
    }

    /// A message is dropped if its link has closed, and never sent on a later one.
    func queue(_ message: DirectMessage, on end: LinkEnd) {
        guard let link = self[end] else { return }
        link.sender.queue(message)
        activate(link)
    }

    /// Queues a message on the link with `node`. Use it only for votes, which have one link with each node.
    func queue(_ message: DirectMessage, to node: UInt8) {
        if let link = links[Int(node)].first { queue(message, on: link.end) }
    }

    func isCongested(_ end: LinkEnd) -> Bool { (self[end]?.sender.waitingCount ?? 0) > Self.congestedMessageCount }

    func send() {
        active.removeAll { link in
            if case let count = link.send(), count > 0 { peerThread.outputBytes.add(UInt64(count), ordering: .relaxed) }
            link.isActive = link.nextDue < .distantFuture
            return !link.isActive
        }
    }
}
