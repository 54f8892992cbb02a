/// The channels and queues that local and remote clients are waiting on, and messages queued for peers.
///
/// Event loops update the local side. The peer thread updates the remote side and sends the pending changes.
import A2Base
import A2CRDT
import A2PeerWire
import Synchronization

public final class PeerInterest: Sendable {
    public struct News: Sendable {
        public var changes: [InterestChange] = []
        public var messages: [(publication: Publication, nodes: [UInt8])] = []
        fileprivate var messageBytes = 0
    }

    private struct Peer {
        let node: UInt8
        var topics: Set<Topic> = []
        var patterns: Set<Topic> = []
        /// How long a pop on that peer may take to become visible here, including clock skew.
        var delayMilliseconds: Int64 = 0
    }

    private struct State {
        /// The topics of this node's clients, each with its number of uses and the last time that this node or a peer
        /// started or stopped sharing it.
        var own: [Topic: (uses: Int, changedMilliseconds: Int64)] = [:]
        var peers: [Peer] = []
        var news = News()
        /// `own` has been sent on a link, so later changes must be sent too.
        var isFollowed = false

        mutating func place(of node: UInt8) -> Int {
            if let place = peers.firstIndex(where: { $0.node == node }) { return place }
            peers.append(Peer(node: node))
            return peers.count - 1
        }

        func nodes(listeningTo channel: Topic) -> [UInt8] {
            if peers.isEmpty { return [] }
            let told = channel.abridged
            return peers.filter { $0.topics.contains(told) || $0.patterns.contains { $0.matches(channel) } }.map(\.node)
        }
    }

    private let state = Guarded(State())
    private let isNew = Atomic<Bool>(false)
    /// Messages dropped because a link was full or down.
    public let dropped = Atomic<Int>(0)
    public let turnMilliseconds = Atomic<Int64>(0)

    /// The limit for each message buffer: this one, a link's, and the one for messages that wait for earlier writes.
    public static let messageBytesMax = 32 << 20
    /// Allows for the time between a loop reading its clock and its frame being sent.
    private static let marginMilliseconds: Int64 = 30

    // MARK: event loop side

    public init() {}

    public func begin(_ topic: Topic, nowMilliseconds: Int64 = 0) { count(topic.abridged, 1, nowMilliseconds) }

    public func end(_ topic: Topic) { count(topic.abridged, -1, 0) }

    private func count(_ topic: Topic, _ change: Int, _ nowMilliseconds: Int64) {
        state.withLock { state in
            let uses = (state.own[topic]?.uses ?? 0) + change
            state.own[topic] = uses == 0 ? nil : (uses, nowMilliseconds)
            guard state.isFollowed, uses == 0 || uses == change else { return }
            state.news.changes.append(InterestChange(topic, begins: uses > 0))
            isNew.store(true, ordering: .sequentiallyConsistent)
        }
    }

    public func peerCount(listeningTo channel: Topic) -> Int { state.withLock { $0.nodes(listeningTo: channel).count } }

    /// Queues a message for the peers that subscribe to its channel. `candidates` restricts these peers; nil allows
    /// all.
    public func send(_ publication: Publication, among candidates: [UInt8]? = nil) {
        state.withLock { state in
            let nodes = state.nodes(listeningTo: publication.channel).filter { candidates?.contains($0) ?? true }
            if nodes.isEmpty { return }
            guard state.news.messageBytes < Self.messageBytesMax else {
                dropped.add(nodes.count, ordering: .relaxed)
                return
            }
            state.news.messageBytes += publication.footprintBytes
            state.news.messages.append((publication, nodes))
            isNew.store(true, ordering: .sequentiallyConsistent)
        }
    }

    /// See `Mutations`.
    public struct Faults: OptionSet, Sendable {
        public let rawValue: UInt8

        public init(rawValue: UInt8) { self.rawValue = rawValue }

        /// Omits the pause between the turns of two nodes. The last pops of the former node may then still be in
        /// transit, and the same jobs are delivered again.
        public static let omitsPause = Faults(rawValue: 1)
    }

    private let oneNodeSince = Guarded<(generation: UInt64, milliseconds: Int64)>((0, 0))

    private var pauses: Bool { !Faults.injected.contains(.omitsPause) }

    /// The schedule by which this node, `own`, and the peers that consume the queue take turns. Nil if no peer consumes
    /// it, or if turns are disabled.
    public func turns(of queue: Topic, own: UInt8) -> Turns? {
        let turn = turnMilliseconds.load(ordering: .relaxed)
        let queue = queue.abridged
        return state.withLock { state in
            let others = state.peers.filter { $0.topics.contains(queue) }
            guard turn > 0, let delay = others.map(\.delayMilliseconds).max() else { return nil }
            return Turns(
                nodes: (others.map(\.node) + [own]).sorted(), own: own, turnMilliseconds: turn,
                pauseMilliseconds: pauses ? delay + Self.marginMilliseconds : 0,
                changedMilliseconds: state.own[queue]?.changedMilliseconds ?? 0)
        }
    }

    /// Changes `turns` so that the node with the lowest id has the only turn. Before a stream goes back to Redis, that
    /// node delivers all entries in their order, which closes the gaps that the turns have left. `generation`
    /// identifies the phase of the migration.
    public func leaveToOneNode(_ turns: inout Turns, generation: UInt64, _ nowMilliseconds: Int64) {
        let since = oneNodeSince.withLock { known in
            if known.generation != generation { known = (generation, nowMilliseconds) }
            return known.milliseconds
        }
        turns.nodes = Array(turns.nodes.prefix(1))
        turns.turnMilliseconds = .max
        // A longer pause, because the other nodes have to hear of the migration, and then their last deliveries have to
        // arrive.
        turns.pauseMilliseconds *= 3
        turns.changedMilliseconds = max(turns.changedMilliseconds, since)
    }

    // MARK: peer thread side

    @inline(__always)
    public var hasNews: Bool { isNew.load(ordering: .sequentiallyConsistent) }

    public func takeNews() -> News {
        state.withLock { state in
            isNew.store(false, ordering: .relaxed)
            return exchange(&state.news, with: News())
        }
    }

    /// All local topics, to be sent on a new link. From the first call on, changes of the topics are queued for the
    /// peers too.
    public func everything() -> [InterestChange] {
        state.withLock { state in
            state.isFollowed = true
            return state.own.keys.sorted().map { InterestChange($0, begins: true) }
        }
    }

    public func hear(_ changes: [InterestChange], of node: UInt8, nowMilliseconds: Int64) {
        state.withLock { state in
            let place = state.place(of: node)
            for change in changes {
                let list: WritableKeyPath<Peer, Set<Topic>> = change.topic.kind == .pattern ? \.patterns : \.topics
                if change.begins {
                    state.peers[place][keyPath: list].insert(change.topic)
                } else {
                    state.peers[place][keyPath: list].remove(change.topic)
                }
                state.own[change.topic]?.changedMilliseconds = nowMilliseconds
            }
        }
    }

    /// Updates the estimate of how long a pop on that peer takes to become visible here. The estimate rises immediately
    /// and decays slowly.
    public func note(delayMilliseconds delay: Int64, of node: UInt8) {
        state.withLock { state in
            let place = state.place(of: node)
            state.peers[place].delayMilliseconds = max(delay, state.peers[place].delayMilliseconds * 7 / 8)
        }
    }

    /// Called when the link from the node closes: it gets no more messages or turns.
    public func forget(_ node: UInt8) { state.withLock { $0.peers.removeAll { $0.node == node } } }
}
