/// An address that is dialled: a seed from the configuration, or a member learned from others.
import Base
import Replication

struct DialTarget {
    enum State: Equatable {
        /// For its time to come.
        case waiting
        case dialling
        /// There is a connection; its link says how far it has come.
        case connected
    }

    /// What the last dial has found there.
    enum Finding {
        case nothingWrong
        case unreachable
        /// A member that takes this node for a second running node of its id.
        case refusesAsDuplicate
        case thisNode
        /// A node that has no data of this cluster, and does not link with it.
        case noMember
        case otherCluster
    }

    let address: PeerAddress
    /// From the configuration.
    let isSeed: Bool
    var state = State.waiting
    var nextDialMilliseconds: Int64 = 0
    var backoff: Backoff
    /// The replica that answered there.
    var replica: Replica?
    var finding = Finding.nothingWrong
    /// What was last wrong with it, so that the same is not logged again and again.
    var complaint = ""

    var isUnreachable: Bool { finding == .unreachable }
    var refusesAsDuplicate: Bool { finding == .refusesAsDuplicate }
    var isSelf: Bool { finding == .thisNode }
}
