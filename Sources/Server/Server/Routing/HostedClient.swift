/// The clients of other nodes, as connections of this loop, and the messages for their origins. A client's origin is
/// the node to which it is connected, and which forwards its commands.
import A2Base
import A2Consensus
import A2Execution
import A2NodeState
import A2RESP
import A2Remote

final class HostedClient: SocketlessClient, ProtocolDriver {
    /// Identifies the client in the cluster.
    struct Key: Hashable {
        let link: LinkEnd
        let id: UInt64
    }

    enum Phase {
        case running
        /// The command is blocked, and the forwarding node has been notified of that.
        case blocked
        /// The command must not wait any longer, now or once it begins to.
        case cancelled
        /// The request has ended, and its replies wait for the disk.
        case awaitingDisk
    }

    let key: Key
    private let node: Node
    private(set) lazy var session = HostedSession(connection.session, connection.reply, on: node)
    var phase = Phase.running
    /// A subscription that is not applied yet, because the script thread may have the session.
    var subscription: (broadcast: BroadcastTracking?, isAwaited: Bool)?
    /// CLIENT KILL has discarded its output, which must not be taken for an overflow.
    var isKilled = false
    /// The client gets no invalidations: its forwarding node has been sent `trackingEnded`, and has not subscribed
    /// since.
    fileprivate var isMuted = false

    init(_ key: Key, address: [UInt8], shared: ProcessState, now: MonotonicTime) {
        self.key = key
        node = shared.node
        super.init(
            libraryName: "a2-forwarded", address: String(decoding: address, as: UTF8.self), shared: shared,
            now: now)
        connection.session.pointee.isAuthenticated = true
        connection.session.pointee.spread.isHosted = true
        connection.session.pointee.spread.loopbackClient = isRemote ? nil : key.id
        connection.pointee.speak(self)
    }

    var isRemote: Bool { key.link != .loopback }
    var isBlocked: Bool { if case .keys = connection.pointee.suspension { true } else { false } }
    var work: ProtocolWork { .hosted(self) }
    var memoryBytes: Int { session.memoryBytes }
    var loginState: LoginState { .complete }
}

final class HostedClients {
    let restorer: SessionRestorer
    var handovers = HandoverService()
    private let sockets: ClientSockets
    private var clients: [HostedClient.Key: HostedClient] = [:]
    /// The links over which other nodes send their requests.
    private var links: [LinkEnd] = []
    private var hasStopped = false
    private var messages: [(link: LinkEnd, message: ForwardedMessage)] = []

    init(_ sockets: ClientSockets) {
        self.sockets = sockets
        restorer = SessionRestorer(sockets.node)
    }

    /// The client with this key. Once a client is removed here, its close is no longer reported to its origin.
    subscript(key: HostedClient.Key) -> HostedClient? {
        get { clients[key] }
        set { clients[key] = newValue }
    }

    var all: [HostedClient] { clients.values.sorted { $0.connection.slot < $1.connection.slot } }
    var hasMessages: Bool { !messages.isEmpty }

    func takeMessages() -> [(link: LinkEnd, message: ForwardedMessage)] { exchange(&messages, with: []) }

    private func open(_ key: HostedClient.Key, address: [UInt8]) -> HostedClient {
        if let known = clients[key] {
            if known.isOpen { return known }
            // Report the old client's end now, or the forwarding node would attribute the notices of its later close to
            // the new session.
            noteClosed(known)
        }
        let client = HostedClient(
            key, address: address, shared: sockets.shared, now: sockets.monotonicTime)
        sockets.attach(client.connection)
        clients[key] = client
        return client
    }

    func open(_ key: HostedClient.Key, for request: ForwardedRequest) -> HostedClient {
        let client = open(key, address: request.clientAddress)
        client.phase = .running
        client.connection.pointee.lastActive = sockets.monotonicTime
        // Discard any quorum catch-up left from the last request: it is too old for this one.
        client.connection.pointee.quorum = nil
        return client
    }

    func subscribe(_ key: HostedClient.Key, to broadcast: BroadcastTracking?, isAwaited: Bool) {
        let client = open(key, address: [])
        client.subscription = (broadcast, isAwaited)
        applySubscription(of: client)
    }

    func post(_ content: ForwardedMessage.Content, to key: HostedClient.Key) {
        messages.append((key.link, ForwardedMessage(id: key.id, content)))
    }

    func answerHandovers(now: MonotonicTime, versions: (Int) -> VersionVector?) {
        messages += handovers.answers(now: now, versions: versions)
    }

    /// Sends an invalidation of `keys` (nil for all) to the client's forwarding node. Writes can outpace a link without
    /// bound, so on a congested link a BCAST client's tracking ends instead; its node subscribes again after catching
    /// up.
    func invalidate(_ keys: [[UInt8]]?, for client: HostedClient, isCongested: Bool) {
        guard !client.isMuted else { return }
        client.isMuted = isCongested && client.connection.session.pointee.tracking?.mode == .broadcast
        post(client.isMuted ? .trackingEnded : .invalidate(keys), to: client.key)
    }

    func applySubscription(of client: HostedClient) {
        if case .thread = client.connection.pointee.suspension { return }
        guard let (broadcast, isAwaited) = client.subscription.take() else { return }
        client.session.subscribe(broadcast)
        client.isMuted = false
        if broadcast != nil { post(isAwaited ? .reply(ForwardedReply(.finished)) : .invalidate(nil), to: client.key) }
    }

    func noteClosed(_ client: HostedClient) {
        guard clients[client.key] === client else { return }
        clients[client.key] = nil
        if client.session.hasRequest {
            let hasOverflowed = client.connection.reply.pointee.hasOverflowed && !client.isKilled
            let ending: ForwardedReply.Ending =
                !client.session.hasStartedItems ? .finished : hasOverflowed ? .overflowed : .lost
            post(.reply(ForwardedReply(ending)), to: client.key)
        }
        if client.connection.session.pointee.tracking != nil || client.subscription != nil {
            post(.trackingEnded, to: client.key)
        }
    }

    func linkOpened(_ link: LinkEnd) {
        links.append(link)
        if hasStopped { messages.append((link, ForwardedMessage(id: 0, .stopped))) }
    }

    /// Removes and returns the link's clients.
    func linkClosed(_ link: LinkEnd) -> [HostedClient] {
        links.removeAll { $0 == link }
        let lost = all.filter { $0.key.link == link }
        for client in lost { clients[client.key] = nil }
        return lost
    }

    /// Sends `stopped` on every link, once, when no client of another node is left. Returns whether this call sent it.
    func announceStop() -> Bool {
        guard !hasStopped, !clients.values.contains(where: { $0.isRemote }) else { return false }
        hasStopped = true
        messages += links.map { ($0, ForwardedMessage(id: 0, .stopped)) }
        return true
    }
}
