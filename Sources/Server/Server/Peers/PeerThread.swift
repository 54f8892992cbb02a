/// The thread that links this node with its peers: one epoll, the sockets of all links, and the timers.
///
/// The thread makes no replication decisions. It passes input to the `PeerMachine`, runs the machine's turn, carries
/// out its actions and sends its output. Between turns it sleeps until a socket, a message, a new frame (see
/// `PeerControl`) or a deadline wakes it. Other threads resolve names and read the log, so that this one does not wait
/// for them. It does wait for its own writes of the identity file.
import A2Backlog
import A2Base
import A2Commands
import A2Consensus
import A2Keyspace
import A2Membership
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Replication
import A2TLS
import Synchronization

final class PeerThread<Machine: PeerMachine & ~Copyable> {
    let shared: ProcessState
    let control: PeerControl
    let options: PeerOptions
    let listeners: [Int32]
    let resolver: Resolver
    /// Nil where there is no log.
    let serving: LogServing?
    let poller: Poller
    var machine: Machine
    private(set) var sockets: [Int: PeerSocket] = [:]
    /// The oldest first, so that a simulated run does not depend on hash values.
    private(set) var orderedSockets: [PeerSocket] = []
    var unauthenticated = UnauthenticatedLinks()
    /// Those of `unauthenticated` that have input.
    var strangers = StrangerQueue<Int>()
    /// Created for the first link that needs it.
    var tlsContext: TLSContext?
    var tunnels: Mailbox<TunnelThread.Message>?
    var nextLink = 1
    var now: Moment
    /// Something has happened since the machine's last turn.
    var needsTurn = true
    /// A link has just brought so much that more may be waiting at its sender.
    var hasReceivedBulk = false
    /// The machine's log entry count when the log thread was last woken.
    private var logEntriesSeen: UInt64 = 0
    /// Accepting failed for lack of descriptors, and is paused until this time.
    var deafUntil: MonotonicTime?
    var nextSample = MonotonicTime.distantPast
    var refusals = LogLimiter(intervalMilliseconds: 10_000)
    private var noteCountSeen: UInt64 = 0
    private var phase = Phase.running
    /// Sent after the next turn's actions, which persist what the requests changed.
    private var requestReplies: [PendingReply] = []

    private enum Phase: Equatable {
        case running
        /// The process is stopping, and the links are sending what the peers still lack.
        case handingOver
        /// The deadline for sending the remaining output.
        case closing(until: MonotonicTime)
    }

    static var wakeUpToken: UInt64 { .max }
    static var listenerTokenFirst: UInt64 { .max - 64 }
    private static var deferredMillisecondsMax: Int64 { 16 }
    private static var cloggedMilliseconds: Int64 { 10 }
    private static var goodbyeMilliseconds: Int64 { 2000 }

    init(
        shared: ProcessState, options: PeerOptions, listeners: [Int32], resolver: Resolver, serving: LogServing? = nil,
        machine: consuming Machine
    ) throws(SystemError) {
        self.shared = shared
        self.options = options
        self.listeners = listeners
        self.resolver = resolver
        self.serving = serving
        self.machine = machine
        control = shared.peers
        poller = try Poller(capacity: 64)
        now = .now
        try poller.add(control.wakeUp.descriptor, token: Self.wakeUpToken, for: .read)
        try listen()
    }

    /// Runs until a stop is requested.
    func run() {
        machine.start(now)
        while true {
            let seen = shared.node.backlog.end
            shared.wakeForClientEvents()
            sampleLoss()
            let wanted = machine.turn(now)
            if machine.clusterLead != SystemClock.clusterLead { SystemClock.clusterLead = machine.clusterLead }
            needsTurn = false
            if phase == .handingOver, machine.hasHandedOver(now) { sayGoodbye() }
            obey()
            shared.log?.note(hasAllOwnWrites: machine.hasAllOwnWrites)
            flushAll()
            while let reply = requestReplies.popLast() { reply.complete(failure: nil) }
            ringForLog()
            shared.wakeForClientEvents()
            closeWhatIsDone()
            expire()
            wakeThoseWhoWait()
            if case .closing(let until) = phase, sockets.isEmpty || now.monotonic >= until { return }
            sleep(until: wanted, backlogSeen: seen)
        }
    }

    private func sayGoodbye() {
        machine.request(.goodbye, now)
        phase = .closing(until: now.monotonic + Self.goodbyeMilliseconds)
        needsTurn = true
    }

    /// Wakes the log thread if the machine has logged data from peers. The loops do that for their own writes.
    private func ringForLog() {
        guard machine.logEntriesWritten != logEntriesSeen else { return }
        logEntriesSeen = machine.logEntriesWritten
        shared.log?.notifyIfAsleep(shared.node.backlog)
    }

    private func sleep(until wantedAt: MonotonicTime, backlogSeen: UInt64) {
        if mayDeliver { return takeEvents(count: poller.wait(timeoutMilliseconds: 0)) }
        if defersInput {
            probe("the messages of far peers wait for the next batch")
            let timeout = min(wantedAt - SystemClock.monotonicTime, Self.deferredMillisecondsMax)
            if timeout > 0 { control.wakeUp.wait(timeoutMilliseconds: Int(timeout)) }
            return takeEvents(count: poller.wait(timeoutMilliseconds: 0))
        }
        var wake = wantedAt
        for socket in orderedSockets {
            if let deadline = socket.deadline { wake = min(wake, deadline) }
        }
        wake = min(wake, strangers.due)
        if let deafUntil { wake = min(wake, deafUntil) }
        if case .closing(let until) = phase { wake = min(wake, until) }
        // A blocked socket wakes the thread when it drains, so the machine's pending output must not keep it spinning.
        if orderedSockets.contains(where: { $0.isLink && !$0.hasRoom }) {
            wake = max(wake, now.monotonic + (machine.isBatching ? 1 : Self.cloggedMilliseconds))
        }
        let hasWork = needsTurn || orderedSockets.contains { $0.wantsReading && !$0.isPostponed }
        var timeout = hasWork ? 0 : max(wake - SystemClock.monotonicTime, 0)
        let isArmed = timeout > 0 && control.linkCount.load(ordering: .relaxed) > 0 && !machine.isBatching
        if isArmed, !control.notifier.arm(shared.node.backlog, seen: backlogSeen) { timeout = 0 }
        let count = poller.wait(timeoutMilliseconds: Int(clamping: timeout))
        if isArmed { control.notifier.disarm() }
        takeEvents(count: count)
    }

    /// Whether a delivery has left messages that may be handled now. No socket signals those, because they have been read.
    private var mayDeliver: Bool {
        orderedSockets.contains { $0.isOpen && !$0.isPaused && hasWaitingInput($0) }
    }

    /// Whether the thread may sleep without watching its sockets, so that only the mailbox wakes it. Not during a bulk
    /// transfer or a handshake, which would stall.
    private var defersInput: Bool {
        phase == .running && !needsTurn && !hasReceivedBulk && machine.defersInput
            && orderedSockets.allSatisfy { $0.isOpen && $0.hasRoom && !$0.wantsReading && !$0.isUnauthenticated }
    }

    private func takeEvents(count: Int) {
        now = .now
        for position in 0..<count { take(poller[position]) }
        receiveAll()
    }

    private func take(_ event: PollEvent) {
        if event.token == Self.wakeUpToken { return readMailbox() }
        if event.token >= Self.listenerTokenFirst {
            return accept(listeners[Int(event.token - Self.listenerTokenFirst)])
        }
        guard let socket = sockets[Int(event.token)] else { return }
        socket.note(event)
        if socket.isDialling { concludeConnecting(socket) }
    }

    private func readMailbox() {
        for message in control.mailbox.takeAll() {
            switch message {
            case .request(let request, let reply):
                machine.request(request, now)
                if ServerFaults.repliesBeforeMembersAreDurable.isInjected {
                    reply?.complete(failure: nil)
                } else if let reply {
                    requestReplies.append(reply)
                }
            case .quorum(let request, let client):
                let mailbox = shared.mailboxes[client.loop]
                machine.submit(request, now) { mailbox.post(.quorum(client, $0)) }
            case .resolved(let link, let addresses, let failure): resolved(link, addresses, failure)
            case .logRead(let link, let outcome): machine.logRead(link: link, outcome, now)
            case .direct(let notice): machine.take(notice, now)
            case .end:
                machine.request(.handOver, now)
                phase = .handingOver
                closeListeners()
            }
            needsTurn = true
        }
    }

    // MARK: Actions

    /// Carries out actions until none is left, since one may cause another.
    private func obey() {
        while true {
            let actions = machine.takeActions()
            if actions.isEmpty { break }
            for action in actions {
                switch action {
                case .dial(let target, let address): if phase == .running { dial(address, for: .link(target: target)) }
                case .enterTunnel(let link, let target): enterTunnel(link, target: target)
                case .serveTunnel(let link, let unsent, let end, let nodes):
                    serveTunnel(link, unsent: unsent, to: end, between: nodes)
                case .close(let link): close(link)
                case .readLog(let link, let read): readLog(link, read)
                case .endLogRead(let link): serving?.end(link: link)
                case .writeFormatLevel(let level):
                    shared.log?.keep(level)
                    shared.node.backlog.formatLevel = level
                case .keepMembers(let members): shared.log?.keep(members)
                case .noteResumePoints(let points, let onceSynced):
                    shared.log?.keeper.note(points, onceSynced: onceSynced)
                case .keepCluster(let cluster): shared.log?.keep(cluster)
                case .keepReplica(let own, let isUnsure): shared.log?.keep(own, isUnsure: isUnsure)
                case .keepRuns(let runs): shared.log?.keep(runs)
                case .noteRuns(let runs): shared.log?.keeper.note(runs)
                case .keepHome: shared.log?.keepHome()
                case .syncLog: shared.log?.mailbox.post(.sync)
                case .noteMemberAway(let isAway): shared.log?.note(isMemberAway: isAway)
                case .noteMetersBooked: shared.log?.keeper.noteMetersBooked()
                case .exitForRestart:
                    shared.stop.ask(.graceful, reason: "its rival is gone", status: ExitStatus.restart)
                case .direct(.peers(let peers)):
                    shared.voting.mailbox.post(.peers(peers))
                    tunnels?.post(.peers(peers))
                    for mailbox in shared.mailboxes { mailbox.post(.peers(peers)) }
                case .direct(.handOver(let link)): handOver(link)
                case .log(let severity, let text): log(severity, text)
                }
            }
        }
    }

    /// Gives up an open socket without closing it.
    func detach(_ socket: PeerSocket) {
        poller.remove(socket.descriptor)
        control.linkCount.subtract(1, ordering: .relaxed)
        remove(socket)
    }

    /// Registers a new socket. Link numbers ascend, so appending keeps `orderedSockets` in order.
    func add(_ socket: PeerSocket) {
        sockets[socket.link] = socket
        orderedSockets.append(socket)
    }

    func remove(_ socket: PeerSocket) {
        sockets[socket.link] = nil
        if let index = orderedSockets.firstIndex(where: { $0 === socket }) { orderedSockets.remove(at: index) }
        if socket.isUnauthenticated { unauthenticated.remove(socket.link, from: socket.address) }
    }

    private func handOver(_ link: OpenedDirectLink) {
        guard let socket = sockets[link.end.link], socket.isOpen else {
            return machine.take(.closed(link: link.end.link), now)
        }
        detach(socket)
        guard case .commands(let loop) = link.purpose else { return shared.voting.adopt(DirectLink(link, socket)) }
        // The accepting node offsets the loop by the peer's id, so that links from nodes with few loops do not share
        // one loop.
        let index = link.isDialler ? loop : (loop + Int(link.end.node)) % shared.mailboxes.count
        shared.mailboxes[index].post(.link(DirectLink(link, socket)))
    }

    private func readLog(_ link: Int, _ read: LogRead) {
        if let serving { return serving.read(link: link, read) }
        machine.logRead(link: link, .failed("this node keeps no log"), now)
        needsTurn = true
    }

    /// During shutdown, closes the links that have no more output.
    private func closeWhatIsDone() {
        guard case .closing = phase, !needsTurn else { return }
        for socket in orderedSockets where machine.output(link: socket.link)?.pointee.isEmpty ?? true {
            close(socket.link, reason: "this node is stopping")
        }
        flushAll()
    }

    private func log(_ severity: LogSeverity, _ text: String) {
        switch severity {
        case .notice: shared.logger.notice(text)
        case .warning: shared.logger.warning(text)
        case .error: shared.logger.error(text)
        }
    }

    // MARK: Waiting clients

    /// Notifies the loops with waiting clients that peers have acknowledged something, or that a quota has changed.
    private func wakeThoseWhoWait() {
        let count =
            shared.node.cluster.acknowledgements.noteCount
            &+ shared.node.quotas.changeCount.load(ordering: .sequentiallyConsistent)
        guard count != noteCountSeen else { return }
        noteCountSeen = count
        for (index, counters) in shared.counters.enumerated()
        where counters.clientsWaiting.load(ordering: .sequentiallyConsistent) > 0 {
            shared.mailboxes[index].post(.peersAcknowledged)
        }
    }
}
