/// What this node's clients listen to and wait for, what its peers' clients do, and the messages on their way to peers.
///
/// Loops write the own side and the peer thread the other; the peer thread takes the news and sends it.
import Base
import Engine
import Replication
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
        /// How long a pop there may take to be known here, with the difference of the clocks.
        var delayMilliseconds: Int64 = 0
    }

    private struct State {
        /// With the time when this node or a peer last began or ceased to share it.
        var own: [Topic: (uses: Int, changedMilliseconds: Int64)] = [:]
        var peers: [Peer] = []
        var news = News()
        /// A link has been told of `own`, so changes have to follow.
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
    /// Messages that a full or a cut link has lost.
    public let dropped = Atomic<Int>(0)
    let turnMilliseconds = Atomic<Int64>(0)

    /// Of the messages that wait in one place: here, for a link, or for data that comes before them.
    public static let messageBytesMax = 32 << 20
    /// For the time between a loop's look at its clock and its frame's leaving.
    private static let marginMilliseconds: Int64 = 30

    // MARK: the loops' side

    func begin(_ topic: Topic, nowMilliseconds: Int64 = 0) { count(topic.abridged, 1, nowMilliseconds) }

    func end(_ topic: Topic) { count(topic.abridged, -1, 0) }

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

    public func send(_ publication: Publication) {
        state.withLock { state in
            let nodes = state.nodes(listeningTo: publication.channel)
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

    #if DEBUG
        /// So that a test can show that the pause is needed.
        public let leavesPauseOut = Atomic<Bool>(false)
        private var pauses: Bool { !leavesPauseOut.load(ordering: .relaxed) }
    #else
        private var pauses: Bool { true }
    #endif

    /// Nil where no peer hands the queue out.
    public func turns(of queue: Topic, own: UInt8) -> Turns? {
        let (turn, queue) = (turnMilliseconds.load(ordering: .relaxed), queue.abridged)
        return state.withLock { state in
            let others = state.peers.filter { $0.topics.contains(queue) }
            guard turn > 0, let delay = others.map(\.delayMilliseconds).max() else { return nil }
            return Turns(
                nodes: (others.map(\.node) + [own]).sorted(), own: own, turnMilliseconds: turn,
                pauseMilliseconds: pauses ? delay + Self.marginMilliseconds : 0,
                changedMilliseconds: state.own[queue]?.changedMilliseconds ?? 0)
        }
    }

    // MARK: the peer thread's side

    @inline(__always)
    public var hasNews: Bool { isNew.load(ordering: .sequentiallyConsistent) }

    public func takeNews() -> News {
        state.withLock { state in
            isNew.store(false, ordering: .relaxed)
            return exchange(&state.news, with: News())
        }
    }

    /// For a new link.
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

    /// A long delay counts at once, and is forgotten slowly.
    public func note(delayMilliseconds delay: Int64, of node: UInt8) {
        state.withLock { state in
            let place = state.place(of: node)
            state.peers[place].delayMilliseconds = max(delay, state.peers[place].delayMilliseconds * 7 / 8)
        }
    }

    /// The link from the node has ended: it gets no messages, and has no turns.
    public func forget(_ node: UInt8) { state.withLock { $0.peers.removeAll { $0.node == node } } }
}
