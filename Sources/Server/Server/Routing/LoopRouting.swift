/// One loop's part in the cluster: its links, the batches of its clients, and the clients that it hosts for other nodes.
///
/// It runs no command. What the loop has to do for a client comes back as an `Event`, or as a list of clients.
import A2Backlog
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Migration
import A2NodeState
import A2OS
import A2PeerWire
import A2RESP
import A2Remote
import A2Strong
import Synchronization

final class LoopRouting {
    /// The work that the loop has to do as a home. The order matters, because a link may close after its requests.
    enum Event {
        case message(ForwardedMessage, on: LinkEnd)
        case linkOpened(LinkEnd)
        case linkClosed(LinkEnd)
    }

    let remote: RemoteSession
    let homes: HomeDestination
    let keyspaces: KeyspaceDestination
    let source: SourceDestination
    let spread: PlacementFollower
    let links: DirectLinkTable
    let hosted: HostedClients
    /// Drives the catalog of strong keyspaces. Nil except on the first loop.
    let catalog: CatalogDriver?
    /// False until the loop first needs any of the members above; until then, a turn skips them.
    var isInUse = false
    let shared: ProcessState
    let node: Node
    let connections: ConnectionTable
    let counters: LoopCounters
    private let scheduler: Scheduler

    private static var handoverPollMilliseconds: Int64 { 2 }

    init(_ sockets: ClientSockets) {
        let index = sockets.index
        shared = sockets.shared
        node = sockets.node
        connections = sockets.connections
        counters = sockets.counters
        scheduler = sockets.scheduler
        let lease = node.backlog.log.map(\.leaseMilliseconds).flatMap { $0 < .max ? $0 : nil }
        keyspaces = KeyspaceDestination(
            node: node, loop: index, leaseMilliseconds: max(lease ?? 0, SystemClock.wallMilliseconds))
        homes = HomeDestination(node: node)
        source = SourceDestination(node: node)
        remote = RemoteSession(
            node: node, destinations: [homes, keyspaces, source], statistics: node.statistics.loops[index],
            random: SeededRandom(seed: Entropy.seed))
        remote.defaultConsistency = sockets.limits.consistency
        spread = PlacementFollower(node, homes: homes, loopIndex: index)
        links = DirectLinkTable(for: .commands(loop: index), peerThread: shared.peers, logger: shared.logger)
        hosted = HostedClients(sockets)
        catalog = index == 0 ? CatalogDriver(shared) : nil
    }

    var monotonicTime: MonotonicTime { scheduler.now }

    // MARK: Commands

    func relay(_ commands: [[[UInt8]]], to peer: UInt8, for connection: UnsafeMutablePointer<ClientConnection>) {
        node.cluster.routing.relayedRequests.add(1, ordering: .relaxed)
        links.requestLinks()
        remote.relay(commands, to: peer, from: connection.caller)
        sendBatch(of: connection)
    }

    /// Passes a client's tracking state to the `RemoteSession`. That may hold back the reply from `replyStart` on,
    /// unless a suspension, an open batch or a quorum already does.
    func updateTracking(of connection: UnsafeMutablePointer<ClientConnection>, replyStart: ReplyWriter.Mark? = nil) {
        guard !connection.session.pointee.spread.isHosted else { return }
        let isHeld = connection.pointee.isSuspended || remote.isBatchOpen || connection.pointee.quorum?.mark != nil
        remote.updateTracking(of: connection.caller, replyStart: isHeld ? nil : replyStart)
    }

    /// Suspends the client until its open batch has completed.
    func sendBatch(of connection: UnsafeMutablePointer<ClientConnection>, waitedMilliseconds: Int64 = 0) {
        isInUse = true
        remote.send(from: connection.caller, waitedMilliseconds: waitedMilliseconds, now: monotonicTime)
        scheduler.suspend(connection, for: .remote(isBlocked: false))
    }

    /// The current migration from Redis; nil without one, and for a command that another node has already routed.
    @inline(never)
    func migration(for session: UnsafeMutablePointer<Session>) -> MigrationView? {
        guard !session.pointee.spread.isHosted || session.pointee.spread.isRoutedAgain else { return nil }
        source.adoptMigration(now: monotonicTime)
        return source.migration
    }

    // MARK: Turns

    private var hasOutput: Bool {
        remote.hasEvents || homes.hasMessages || keyspaces.hasMessages || hosted.hasMessages
    }

    var isIdle: Bool { remote.isIdle && keyspaces.isIdle && !hasOutput }

    var nextDue: MonotonicTime {
        if hasOutput { return .zero }
        let destinations = min(homes.nextTick, keyspaces.nextTick, source.nextTick)
        return min(destinations, min(nextLink, catalog?.nextStep ?? .distantFuture))
    }

    private var nextLink: MonotonicTime {
        min(links.nextDue, hosted.handovers.isIdle ? .distantFuture : monotonicTime + Self.handoverPollMilliseconds)
    }

    var linkWaitMilliseconds: Int {
        Int(min(max(nextLink - monotonicTime, 0), DirectLinkTable.sweepMilliseconds))
    }

    func tick() {
        isInUse = true
        keyspaces.tick(now: monotonicTime)
        homes.tick(now: monotonicTime, isBusyHere: spread.hasScriptJobs)
    }

    /// Handles a mailbox message about links, strong keyspaces or a migration, and ignores any other.
    func take(_ message: LoopMessage, _ poller: borrowing Poller) {
        let now = monotonicTime
        switch message {
        case .peers(let peers): return links.follow(peers)
        case .link(let link): links.adopt(link, poller, now: now)
        case .ownerCall(let call, let reply):
            if !scheduler.isStopping { keyspaces.start(call, now: now, completion: reply.post) }
        case .keyspaces(let request, let reply): catalog?.submit(request, reply, now: now)
        case .strong(let events):
            for event in events {
                keyspaces.handle(event, now: now)
                catalog?.keeper.handle(event, now: now)
            }
        case .migrationChanged: break
        default: return
        }
        isInUse = true
    }

    /// Takes what the loop must do for clients whose forwarded commands have progressed. `hasLostTracking` means that
    /// writes to tracked keys may have gone unreported. Also marks the links of silent nodes as suspected.
    func takeRemoteEvents() -> (events: [(client: ClientAddress, event: RemoteSession.Event)], hasLostTracking: Bool) {
        let events = remote.takeEvents(now: monotonicTime)
        for link in exchange(&spread.routes.silentLinks, with: []) { links.suspect(link) }
        return (events, exchange(&spread.routes.hasLostTracking, with: false))
    }

    func receiveFromLinks() -> [Event] {
        var events: [Event] = []
        for (link, event) in links.receive(now: monotonicTime) {
            switch event {
            case .opened where link.isDialler: homes.linkOpened(link.end, now: monotonicTime)
            case .opened: events.append(.linkOpened(link.end))
            case .closed where link.isDialler: homes.linkClosed(link.end, now: monotonicTime)
            case .closed: events.append(.linkClosed(link.end))
            case .received(.addressed(let bytes)) where !link.hasFailed:
                if let message = ForwardedMessage(decoding: bytes) {
                    receive(message, on: link.end, &events)
                } else {
                    links.fail(link.end, reason: "it sent a malformed request or reply")
                }
            case .received, .progressed: break
            }
        }
        return events
    }

    private func receive(_ message: ForwardedMessage, on link: LinkEnd, _ events: inout [Event]) {
        let key = HostedClient.Key(link: link, id: message.id)
        let isRefused = scheduler.isStopping && link != .loopback
        switch message.content {
        case .request where isRefused, .subscribe(_, isAwaited: true) where isRefused:
            hosted.post(.reply(ForwardedReply(.stopping)), to: key)
        case .subscribe where isRefused: break
        case .request, .subscribe, .cancel, .release: events.append(.message(message, on: link))
        case .askVersions, .awaitVersions: hosted.handovers.add(message, from: link, now: monotonicTime)
        default: homes.receive(message, on: link, now: monotonicTime)
        }
    }

    /// Sends the queued requests and replies of forwarding, and returns the events of those addressed to this loop
    /// itself. `versions` gives a partition's version vector for a handover, or nil if the partition is locked for
    /// long.
    func sendForwardedMessages(versions: (Int) -> VersionVector?) -> [Event] {
        var events: [Event] = []
        if !hosted.handovers.isIdle { hosted.answerHandovers(now: monotonicTime, versions: versions) }
        for (link, message) in hosted.takeMessages() + homes.takeMessages() {
            if link == .loopback {
                receive(message, on: link, &events)
            } else {
                links.queue(.addressed(message.encoded), on: link)
            }
        }
        links.send()
        return events
    }

    func sendStrongMessages() {
        var local = [ConsensusEvent]()
        var inputs = [ConsensusInput]()
        let own = node.id
        for message in keyspaces.takeMessages() {
            if message.node == own, case .runner = ReceivingThread(message.bytes) {
                local.append(.received(message.bytes, from: LinkEnd(node: own)))
            } else {
                inputs.append(.send(message))
            }
        }
        if !local.isEmpty { shared.runners.post(local) }
        shared.voting.post(inputs)
    }

    /// Tells the forwarding node, once, that a hosted command has blocked. Returns false if its wait has been
    /// cancelled.
    func noteWait(of client: HostedClient) -> Bool {
        if let quorum = client.connection.pointee.quorum, quorum.isAboutToAsk {
            for slot in client.session.laterSlots {
                quorum.expectCommand(in: PartitionSet(Int(slot) / Slots.perPartition))
            }
        }
        switch (client.phase, client.connection.pointee.suspension) {
        case (.cancelled, _): return false
        case (.running, .keys(let waiter)): hosted.post(HostedSession.blocked(waiter), to: client.key)
        case (.running, .remote(isBlocked: true)):
            let timeout = remote.timeoutMilliseconds(of: client.connection.session.pointee.id)
            hosted.post(.blocked(timeoutMilliseconds: timeout, body: []), to: client.key)
        case (.running, .peers): hosted.post(.blocked(timeoutMilliseconds: 0, body: []), to: client.key)
        default: return true
        }
        client.phase = .blocked
        return true
    }
}
