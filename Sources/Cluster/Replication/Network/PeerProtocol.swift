/// The interface between `PeerNetwork` and the protocols that run on its links.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

/// A protocol owns some kinds of messages, its timers and its outbox.
protocol PeerProtocol: AnyObject {
    var network: PeerNetwork { get }
    var kinds: [MessageKind] { get }
    /// Whether the protocol's messages are ordered with the frames. Only then is its `send` called, and does it get the
    /// events of each batch.
    var followsStream: Bool { get }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment)
    func handle(_ event: PeerEvent, _ now: Moment)
    /// Called while the node is joining a cluster or is a member, in every turn except those that only run the frame
    /// stream (`TurnSchedule.isStreamTurn`).
    func tick(_ now: Moment)
    /// The monotonic time at which the next turn is due at the latest.
    func nextTick(_ now: Moment) -> MonotonicTime
    /// Moves a bounded part of the outbox to a link that has room. Returns whether it sent anything.
    func send(on link: PeerLink, _ now: Moment) -> Bool
    /// Adds the protocol's fields to the heartbeat that is being made.
    func annotate(_ heartbeat: inout Heartbeat, _ now: Moment)
}

extension PeerProtocol {
    var followsStream: Bool { false }
    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) { network.reject(message, link) }
    func tick(_ now: Moment) {}
    func nextTick(_ now: Moment) -> MonotonicTime { .distantFuture }
    func send(on link: PeerLink, _ now: Moment) -> Bool { false }
    func annotate(_ heartbeat: inout Heartbeat, _ now: Moment) {}

    @inline(always) var node: Node { network.node }
    @inline(always) var settings: ReplicationSettings { network.settings }
    @inline(always) var nodeID: UInt8 { network.nodeID }
    @inline(always) var replica: Replica { network.replica }
    @inline(always) var faults: ReplicatorFaults { network.faults }

    func log(_ severity: LogSeverity, _ text: String) { network.log(severity, text) }
}

/// Every protocol handles an event before the code that raised it continues.
enum PeerEvent {
    /// The driver has called with a new time.
    case clockSet
    /// INFO and A2.PEERS are out of date.
    case statusChanged

    /// A peer has passed the handshake. It is not in the member table yet.
    case peerMet
    /// A known replica has returned as a new incarnation, without the data of the former.
    case peerReplaced(PeerIdentity)
    case peerDied
    /// This process was paused for long enough that its clients may have moved to other nodes.
    case wasPaused
    /// A peer has suspected this node of being down.
    case wasSuspected
    /// `resume`: how far the downstream has applied the upstream's backlog, if it knows.
    case linkEstablished(PeerLink, resume: UInt64?)
    /// May be raised twice for a link. `wasCurrent` is true only once, and only for an established link.
    case linkClosed(PeerLink, wasCurrent: Bool)

    /// The node has founded or joined a cluster, or has started as a member.
    case enteredCluster
    case membersChanged
    case membersDeparted([Replica])
    case holdingsChanged
    /// A peer has sent its holding, and this node has not answered it yet.
    case holdingReceived(Holding, PeerLink)
    /// The node has abandoned its cluster, and is about to discard its data.
    case startedOver
    case planChanged
    /// The node has to drop its data and wait for a cluster again.
    case mustStartOver(reason: String)
    case writesBarred
    /// A member is linked to another process with this node's id, or is no longer.
    case duplicateDetected, duplicateGone
    /// The data directory has turned out to be rolled back, and the node has not accepted a write yet.
    case rolledBack

    // Replication raises these, for protocols whose messages are ordered with the writes.
    /// The upstream has sent the start position of its stream, but no frame yet.
    case streamStarted(PeerLink)
    /// The end of the backlog has been read, and the frames up to there are about to be sent.
    case framesDue
    /// All frames that the link has delivered are applied.
    case streamApplied(PeerLink)
    /// The fences are about to be raised.
    case heartbeatDue
    case versionsReported(VersionsReport, PeerLink)
    case heartbeatReceived(Heartbeat, PeerLink)
    /// All writes that the peer made before this heartbeat are applied.
    case heartbeatApplied(Heartbeat, PeerLink)
    case heartbeatAcknowledged(by: PeerIdentity, sent: Moment)

    /// A peer has answered a question for its version vectors that no quorum round is waiting for.
    case versionsAnswered(QuorumAnswer, PeerLink)
}

/// Erases a protocol's type. Unlike an existential, closures let the optimizer specialize a generic protocol.
final class RegisteredProtocol {
    let receive: (LinkMessage, PeerLink, Moment) -> Void
    let handle: (PeerEvent, Moment) -> Void
    let tick: (Moment) -> Void
    let nextTick: (Moment) -> MonotonicTime
    let send: (PeerLink, Moment) -> Bool
    let annotate: (inout Heartbeat, Moment) -> Void

    init(_ handler: some PeerProtocol) {
        receive = { [unowned handler] in handler.receive($0, $1, $2) }
        handle = { [unowned handler] in handler.handle($0, $1) }
        tick = { [unowned handler] in handler.tick($0) }
        nextTick = { [unowned handler] in handler.nextTick($0) }
        send = { [unowned handler] in handler.send(on: $0, $1) }
        annotate = { [unowned handler] in handler.annotate(&$0, $1) }
    }
}
