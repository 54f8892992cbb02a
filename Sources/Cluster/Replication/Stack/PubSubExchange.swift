/// Pub/sub between nodes: subscriptions and published messages.
///
/// Both travel on the sender's own link. A subscription is sent before any later frame, so a client that subscribes and
/// then pushes a request receives the answer from another node. A message is sent after every earlier frame, and its
/// receiver holds it until those are applied. Nothing is relayed, logged or resent.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

/// Published messages that wait for earlier frames, oldest first.
private struct MessageQueue {
    private(set) var messages: ArraySlice<Publication> = []
    private var bytes = 0

    /// Queues the message. Returns false, and drops it, if the queue is full.
    mutating func append(_ message: Publication) -> Bool {
        guard bytes < PeerInterest.messageBytesMax else { return false }
        bytes += message.footprintBytes
        messages.append(message)
        return true
    }

    mutating func popFirst(upTo position: UInt64) -> Publication? {
        guard let first = messages.first, first.position <= position else { return nil }
        messages.removeFirst()
        if messages.startIndex > messages.count { messages = Array(messages)[...] }
        bytes -= first.footprintBytes
        return first
    }
}

final class PubSubExchange: PeerProtocol {
    let network: PeerNetwork
    let followsStream = true
    let kinds: [MessageKind] = [.interest, .publish]
    /// Whether writes that a link's peer has sent are not applied yet.
    private let hasHoles: (PeerLink) -> Bool
    /// By link number: messages that wait on an upstream for frames to be sent, and on a downstream for frames to be
    /// applied.
    private var queues: [Int: MessageQueue] = [:]

    init(_ network: PeerNetwork, hasHoles: @escaping (PeerLink) -> Bool) {
        self.network = network
        self.hasHoles = hasHoles
    }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        guard !link.isUpstream, let peer = link.peer else { return network.reject(message, link) }
        switch message {
        case .interest(let changes):
            if changes.contains(where: { $0.topic.kind == .queue }) { network.pace.hurry(now) }
            node.listeners.interest.hear(changes, of: peer.node, nowMilliseconds: now.unixMilliseconds)
        case .publish(let channel, let payload):
            if !enqueue(Publication(channel, payload.array, position: 0), link) {
                node.listeners.interest.dropped.add(1, ordering: .relaxed)
            }
            if !hasHoles(link) || faults.contains(.messagesPassFrames) { deliverMessages(link) }
        default: network.reject(message, link)
        }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .linkEstablished(let link, _): forgetInterest(link)
        case .linkClosed(let link, let wasCurrent):
            node.listeners.interest.dropped.add(
                queues.removeValue(forKey: link.number)?.messages.count ?? 0, ordering: .relaxed)
            if wasCurrent { forgetInterest(link) }
        case .streamStarted(let link): sendInterest(node.listeners.interest.everything(), link)
        case .framesDue: passOnNews()
        case .streamApplied(let link): deliverMessages(link)
        case .heartbeatReceived(let heartbeat, let link):
            if let peer = link.peer { noteDelay(heartbeat, of: peer, now) }
        default: break
        }
    }

    func tick(_ now: Moment) { passOnNews() }

    /// Asks for another turn at once if a queued message can be sent, because filling one link may have queued messages
    /// for another.
    func nextTick(_ now: Moment) -> MonotonicTime {
        let isDue = network.upstreams.contains {
            $0.stream.isEmpty && (queues[$0.number]?.messages.first?.position ?? .max) <= $0.sending.cursor
        }
        return isDue ? now.monotonic : .distantFuture
    }

    private func enqueue(_ message: Publication, _ link: PeerLink) -> Bool {
        queues[link.number, default: MessageQueue()].append(message)
    }

    /// Sends the changes of subscriptions and queues the new published messages. Call between reading the backlog's end
    /// and sending the frames up to there.
    private func passOnNews() {
        guard node.listeners.interest.hasNews else { return }
        let news = node.listeners.interest.takeNews()
        for (message, _) in news.messages { network.pace.flush(upTo: message.position) }
        var undelivered = news.messages.reduce(0) { $0 + $1.nodes.count }
        for link in network.upstreams {
            sendInterest(news.changes, link)
            for (message, nodes) in news.messages where nodes.contains(where: { $0 == link.peer?.node }) {
                if enqueue(message, link) { undelivered -= 1 }
            }
        }
        if undelivered > 0 { node.listeners.interest.dropped.add(undelivered, ordering: .relaxed) }
    }

    private func sendInterest(_ changes: [InterestChange], _ link: PeerLink) {
        for start in stride(from: 0, to: changes.count, by: InterestChange.perMessageMax) {
            link.send(.interest(Array(changes[start...].prefix(InterestChange.perMessageMax))))
        }
    }

    /// Sends some of the messages whose preceding frames have been sent. Returns whether there were any.
    func send(on link: PeerLink, _ now: Moment) -> Bool {
        guard link.isUpstream else { return false }
        var bytes = 0
        let position = faults.contains(.messagesPassFrames) ? .max : link.sending.cursor
        while link.stream.isEmpty, bytes < MessageEnvelope.wholeBytesMax,
            let message = queues[link.number]?.popFirst(upTo: position)
        {
            message.payload.withView { link.send(.publish(channel: message.channel, payload: $0)) }
            bytes += message.footprintBytes
        }
        return bytes > 0
    }

    private func forgetInterest(_ link: PeerLink) {
        if !link.isUpstream, let peer = link.peer { node.listeners.interest.forget(peer.node) }
    }

    /// Delivers the link's queued messages to subscribers. Call when all frames received on the link have been applied.
    private func deliverMessages(_ link: PeerLink) {
        while let message = queues[link.number]?.popFirst(upTo: .max) { node.listeners.channels.deliver(message) }
    }

    /// Estimates the peer's delay for `Turns`, the time slices in which nodes deliver queue elements. A heartbeat's age
    /// includes latency and clock skew. The round trip allows for a peer that has not yet learned that this node takes
    /// turns too.
    private func noteDelay(_ heartbeat: Heartbeat, of peer: PeerIdentity, _ now: Moment) {
        let age = now.unixMilliseconds - min(max(heartbeat.unixMilliseconds, 0), now.unixMilliseconds)
        node.listeners.interest.note(
            delayMilliseconds: age + (network.peer(peer.replica)?.roundTripMilliseconds ?? 0), of: peer.node)
    }
}
