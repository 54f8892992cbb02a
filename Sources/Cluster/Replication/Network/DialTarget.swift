/// An address that is dialled: a seed from the configuration, or a member learned from others.
import A2Base
import A2PeerWire

struct DialTarget {
    enum State: Equatable {
        /// Waiting for the next dial time.
        case waiting
        case dialling
        /// There is a connection; its link tracks the handshake.
        case connected
    }

    /// The result of the last dial.
    enum Finding {
        case nothingWrong
        case unreachable
        /// A member that considers this node a duplicate of a running node with the same id.
        case refusesAsDuplicate
        case thisNode
        /// A node that has no data of this cluster, and does not link with it.
        case noMember
        case otherCluster
    }

    let address: PeerAddress
    /// The address comes from the configuration, and was not learned from a member.
    let isSeed: Bool
    var state = State.waiting
    var nextDial: MonotonicTime = .zero
    var backoff: Backoff
    /// The node that last answered at this address; nil if none has.
    var peer: PeerIdentity?
    var finding = Finding.nothingWrong
    /// Selects the secret to prove, among those that this node accepts. During a rotation the peer may know only one.
    var secretChoice = 0
    /// The last logged problem, so that it is not logged repeatedly.
    var complaint = ""

    /// Inlining this into a closure crashes the optimizer of Swift 6.3.
    @inline(never)
    var replica: Replica? { peer?.replica }
    var isUnreachable: Bool { finding == .unreachable }
    var refusesAsDuplicate: Bool { finding == .refusesAsDuplicate }
    var isSelf: Bool { finding == .thisNode }
}
