/// The number of subscribers per event loop for each channel and pattern. Only a loop knows its own subscribers.
import A2Base
import A2PeerWire

public final class ChannelTable: Sendable {
    private struct State {
        var channels: [Topic: [Int]] = [:]
        var patterns: [Topic: [Int]] = [:]

        /// The subscriber count per loop; empty if there are no subscribers.
        func receivers(of channel: Topic) -> [Int] {
            var counts = channels[channel] ?? []
            for (pattern, more) in patterns where pattern.matches(channel) {
                counts = counts.isEmpty ? more : zip(counts, more).map(+)
            }
            return counts
        }
    }

    private let state = Guarded(State())
    private let clientEvents: ClientEvents
    private let interest: PeerInterest

    public init(_ clientEvents: ClientEvents, _ interest: PeerInterest) {
        self.clientEvents = clientEvents
        self.interest = interest
    }

    /// One client of a loop has subscribed (1) or unsubscribed (-1).
    public func count(_ topic: Topic, _ change: Int, onLoop loop: Int) {
        func apply(_ table: inout [Topic: [Int]]) {
            var counts = table[topic] ?? clientEvents.loops.map { _ in 0 }
            counts[loop] += change
            table[topic] = counts.contains { $0 > 0 } ? counts : nil
        }
        state.withLock { if topic.kind == .pattern { apply(&$0.patterns) } else { apply(&$0.channels) } }
        if change > 0 { interest.begin(topic) } else { interest.end(topic) }
    }

    /// Delivers a message to this node's subscribers.
    public func deliver(_ publication: Publication) {
        let counts = state.withLock { $0.receivers(of: publication.channel) }
        for loop in counts.indices where counts[loop] > 0 { clientEvents.post(.message(publication), to: loop) }
    }

    /// The number of this node's subscriptions that get a message on the channel, including those by pattern.
    public func receiverCount(of channel: Topic) -> Int { state.withLock { $0.receivers(of: channel).reduce(0, +) } }

    public func subscriberCount(of channel: Topic) -> Int { state.withLock { $0.channels[channel]?.reduce(0, +) ?? 0 } }

    public func topics(_ kind: Topic.Kind) -> [Topic] {
        state.withLock { (kind == .pattern ? $0.patterns : $0.channels).keys.filter { $0.kind == kind } }
    }
}
