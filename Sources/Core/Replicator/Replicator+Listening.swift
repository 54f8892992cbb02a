/// Interest and messages between nodes.
///
/// Both travel on the sender's own link. Interest leaves before any frame that was written later: a client that subscribes and
/// then pushes a request is heard by the node that answers. A message leaves behind every frame that was written before it, and its
/// receiver keeps it until those are applied. Nothing is relayed, logged or repeated.
import Base
import Commands
import NodeState
import Replication
import Synchronization

/// Messages that wait for data, the oldest first.
struct MessageQueue {
    private(set) var messages: ArraySlice<Publication> = []
    private var bytes = 0

    /// False where there is no room.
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

extension Replicator {
    /// To be called between reading where the backlog ends and sending the frames up to there.
    func passOnNews() {
        guard node.interest.hasNews else { return }
        let news = node.interest.takeNews()
        var undelivered = news.messages.reduce(0) { $0 + $1.nodes.count }
        for link in links where link.isEstablished && link.isUpstream {
            tell(news.changes, link)
            for (message, nodes) in news.messages where nodes.contains(where: { $0 == link.peer?.replica.node }) {
                if link.messages.append(message) { undelivered -= 1 }
            }
        }
        if undelivered > 0 { node.interest.dropped.add(undelivered, ordering: .relaxed) }
    }

    func tell(_ changes: [InterestChange], _ link: PeerLink) {
        for start in stride(from: 0, to: changes.count, by: InterestChange.perMessageMax) {
            link.send(.interest(Array(changes[start...].prefix(InterestChange.perMessageMax))))
        }
    }

    /// Some of those whose frames have gone before. Returns whether there were any.
    func sendMessages(_ link: PeerLink) -> Bool {
        var bytes = 0
        let position = faults.contains(.messagesPassFrames) ? .max : link.sending.cursor
        while link.stream.isEmpty, bytes < MessageEnvelope.wholeBytesMax,
            let message = link.messages.popFirst(upTo: position)
        {
            message.payload.withView { link.send(.publish(channel: message.channel, payload: $0)) }
            bytes += message.footprintBytes
        }
        return bytes > 0
    }

    // MARK: receiving

    func receive(interest changes: [InterestChange], _ link: PeerLink, _ now: Moment) {
        guard let peer = link.peer else { return }
        node.interest.hear(changes, of: peer.replica.node, nowMilliseconds: now.unixMilliseconds)
    }

    func receive(message payload: ByteView, on channel: Topic, _ link: PeerLink) {
        if !link.messages.append(Publication(channel, payload.array, position: 0)) {
            node.interest.dropped.add(1, ordering: .relaxed)
        }
        if !hasHoles(link) || faults.contains(.messagesPassFrames) { deliverMessages(link) }
    }

    /// Everything that the link has brought is applied.
    func deliverMessages(_ link: PeerLink) {
        while let message = link.messages.popFirst(upTo: .max) { node.channels.deliver(message) }
    }

    /// For turns: a heartbeat's age has the way and the clocks' difference in it. The round trip is for a peer that has yet to
    /// hear that this node takes turns too.
    func noteDelay(_ heartbeat: Heartbeat, of replica: Replica, _ now: Moment) {
        let age = now.unixMilliseconds - min(max(heartbeat.unixMilliseconds, 0), now.unixMilliseconds)
        node.interest.note(delayMilliseconds: age + (peer(replica)?.roundTripMilliseconds ?? 0), of: replica.node)
    }

    /// The link has ended.
    func forgetListeners(_ link: PeerLink) {
        node.interest.dropped.add(link.messages.messages.count, ordering: .relaxed)
        link.messages = MessageQueue()
        guard let replica = link.peer?.replica, peer(replica)?.downstream == link.number else { return }
        node.interest.forget(replica.node)
    }
}
