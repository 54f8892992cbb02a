/// How far this node has come in meeting its cluster. `Replicator+Newcomer` acts on it.
///
///     meeting   none → onlyLoner → met, or none → met; forgotten if the meeting brought nothing
///     voice     speaking → listening → speaking, when a cluster lets in a node that has been alone
import Base
import Commands
import Engine

struct Acquaintance {
    /// What the disk says of former runs.
    enum Origin {
        case alone
        /// A restored snapshot: it has writes of other nodes, and no members.
        case sharedData
        /// The member table names other nodes.
        case cluster
    }

    private enum Meeting: Equatable {
        case none
        /// The only peer so far came on this link, and had no cluster either.
        case onlyLoner(link: Int)
        case met
        /// The next peer counts as the first. The peers before still count this node as a member.
        case forgotten
    }

    private enum Voice {
        case speaking
        /// The node sends neither frames nor versions. It has joined a peer's state of these partitions.
        case listening(heard: PartitionSet)
    }

    let origin: Origin
    private var meeting = Meeting.none
    private var voice = Voice.speaking
    /// In this run a peer that had a cluster has linked with this node, or a peer has relied on its versions.
    private var isReliedOn = false
    /// Node ids of members that had nothing to tell while this node listened: they have lost their memory too.
    var emptyPeers: Set<UInt8> = []
    /// Where the window ended behind the keys that got new stamps. Peers get none of them before the disk has them.
    private(set) var restampedPosition: UInt64 = 0

    init(_ origin: Origin) { self.origin = origin }

    /// In this run.
    var hasMet: Bool { meeting != .none && meeting != .forgotten }
    var hasForgottenMeeting: Bool { meeting == .forgotten }
    var hasEverMet: Bool { hasMet || origin == .cluster }
    var isListening: Bool { if case .listening = voice { true } else { false } }

    /// Whether other nodes may settle by this node's fences, or this node by theirs.
    func belongsToCluster(hasFences: Bool) -> Bool { origin == .cluster || hasMet && (isReliedOn || hasFences) }

    /// Returns whether this node comes new to the peer's cluster.
    mutating func meet(on link: Int, peerHasCluster: Bool) -> Bool {
        let isFirst = !hasMet
        meeting = isFirst && !peerHasCluster ? .onlyLoner(link: link) : .met
        if peerHasCluster { isReliedOn = true }
        return isFirst && peerHasCluster && origin == .alone
    }

    /// A peer that starts asks for this node's versions, and then takes writes. If another cluster let this node in after
    /// that, the peer would write there without having heard it.
    mutating func noteAsked() { isReliedOn = true }

    /// The peer on this link has joined a cluster meanwhile, and goes without having taken anything from this node.
    mutating func loseLoner(on link: Int) {
        if meeting == .onlyLoner(link: link) { meeting = .none }
    }

    mutating func forgetMeeting() { if hasMet { meeting = .forgotten } }

    mutating func noteRestamped(upTo position: UInt64) { restampedPosition = position }

    mutating func listen() {
        assert(hasMet, "a node listens to a peer that it has met")
        voice = .listening(heard: PartitionSet())
    }

    func awaitsFirstState(of partition: Int) -> Bool {
        if case .listening(let heard) = voice { !heard.contains(partition) } else { false }
    }

    mutating func noteState(of partition: Int) {
        guard case .listening(var heard) = voice else { return }
        heard.insert(partition)
        voice = .listening(heard: heard)
    }

    mutating func speak(from position: UInt64) {
        assert(isListening, "only a node that listens begins to speak")
        voice = .speaking
        restampedPosition = position
    }
}
