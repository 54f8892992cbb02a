/// The reasons for which a node rejects writes while it still serves reads.
///
/// Each reason is set and cleared by only one part of the node, named below as its owner. So no part can allow writes
/// that another part still rejects.

public struct WriteGate: Sendable, Equatable {
    /// Clients see the first reason that holds.
    public enum Reason: Comparable, Sendable {
        /// The node leaves, has left, was expelled or has forked. Owner: `PeerNetwork.barWrites`.
        case barred
        /// See `ClockRefusal`. Owner: `Replicator.checkClock`.
        case clock
        /// A member has reported this node's removal, and too few others contradict it. Owner:
        /// `PeerNetwork.checkMembership`.
        case membershipInDoubt
        /// This node is alone in its cluster, and another cluster lists it as a member. Owner: `PeerNetwork.noteRival`.
        case listedByOtherCluster
        /// The node has no cluster yet, or recovers its own writes from its peers. Owner: `Replicator.recoveryGate`.
        case recovery
        /// Set before clients are served, and cleared once the peer thread has evaluated the reasons above.
        case starting
        /// The log cannot be written. Owner: `LogPump`.
        case disk
        /// The cluster follows a Redis, whose commands are the only writes. Owner: `Node.adoptSource`.
        case following
    }

    /// The error reply, code first.
    public var text: String

    public init(_ text: String) { self.text = text }
}

struct WriteGates: Sendable {
    /// Ascending by reason.
    private var closed: [(reason: WriteGate.Reason, gate: WriteGate)] = []

    var first: (reason: WriteGate.Reason, gate: WriteGate)? { closed.first }

    func first(except reasons: [WriteGate.Reason]) -> WriteGate? { closed.first { !reasons.contains($0.reason) }?.gate }

    subscript(reason: WriteGate.Reason) -> WriteGate? {
        get { closed.first { $0.reason == reason }?.gate }
        set {
            closed.removeAll { $0.reason == reason }
            if let newValue { closed.insert((reason, newValue), at: closed.count { $0.reason < reason }) }
        }
    }
}

extension WriteGate {
    /// The error for the reason `recovery`. It is set before the first client is served, if there are peers to ask.
    public static let recovering = WriteGate(
        "LOADING a2 is recovering this node's earlier writes from its peers; retry in a few seconds")
}
