/// Requests from clients and from the server to the peer thread.
import A2Base
import A2CRDT
import A2NodeState
import A2PeerWire

public enum PeerRequest: Sendable, Equatable {
    /// A2.SYNC: compare all data now, with one node or with all.
    case sync(node: UInt8?)
    /// A2.DISPUTES TAKE: decide one disputed key, or all, in favour of a node.
    indirect case takeCopy(node: UInt8, key: DatabaseKey?)
    /// A2.LINK: set the policy for the links with a node.
    case link(node: UInt8, LinkPolicy)
    /// Expel a member. Forced: without asking the others. Dead: it is known to be stopped.
    case expel(node: UInt8, isForced: Bool, isDead: Bool = false)
    /// Leave the cluster permanently.
    case leave
    /// A2.RETIRE and A2.ADMIT.
    case retire(node: UInt8), admit(name: String)
    /// CONFIG SET has changed the options that decide where partitions live.
    case place(PlacementOptions, replaceAfterMilliseconds: Int64)
    /// A key or the peer secret has changed.
    indirect case trust(LinkTrust)
    /// A2.INIT: create a cluster, unless an existing member answers.
    case initialize
    /// A2.UPGRADE.
    case raiseFormatLevel(FormatLevel)
    /// Shutdown has begun and client writes have stopped: send all remaining writes to the linked peers.
    case handOver
    /// The process is exiting: inform the peers that the shutdown is deliberate.
    case goodbye

    /// Whether the client's reply waits until the request is done. Such a request changes the member table, and the
    /// change must be visible to the client's next command, and survive a crash.
    public var repliesWhenDone: Bool {
        switch self {
        case .leave, .expel, .retire, .admit, .raiseFormatLevel: true
        case .sync, .takeCopy, .link, .place, .trust, .initialize, .handOver, .goodbye: false
        }
    }
}

public enum LinkPolicy: Sendable, Equatable {
    case up
    /// Cuts the direct path, so that the links are tunnelled through a third member.
    case down
    /// Cuts the direct path like `down`, and also forbids tunnels.
    case block
    /// Delays everything received from the node.
    case delay(milliseconds: Int)
}
