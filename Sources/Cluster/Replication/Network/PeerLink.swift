/// One connection to a peer.
///
/// The node that dialled is the upstream: its frames flow to the acceptor, whose acknowledgements flow back. The peer
/// thread only moves the bytes.
import A2Base
import A2Membership
import A2PeerWire

final class PeerLink {
    /// The host's number for the connection, never reused.
    let number: Int
    /// This node dialled, so its frames are sent on this link.
    let isUpstream: Bool
    /// The index of the `DialTarget` for which this node opened the link. Nil for an accepted link, a direct link or a
    /// standby.
    let target: Int?
    /// Messages to be sent.
    let output: UnsafeMutablePointer<ByteBuffer>
    /// The authentication layer; nil if the cluster has no secret.
    let sealed: SealedConnection?
    /// The client address that the peer has advertised.
    var entrance: Entrance?
    /// The last fitness report that was sent on this link, and the last that was received.
    var fitness: (sent: FitnessReport?, received: FitnessReport?)
    var loss = PacketLoss()
    var incomingState: IncomingState?
    /// The channels in which large messages are queued and reassembled.
    let stream = ChannelBuffer()
    let bulk = ChannelBuffer()
    let openedAt: MonotonicTime
    /// The version of the member table when the link was opened.
    let tableAtOpening: UInt64
    /// The other end's address, which the log uses until the node has identified itself.
    let place: String

    var handshake: Handshake
    /// The node at the other end; nil until the handshake has succeeded.
    var peer: PeerIdentity? { didSet { peerReplica = peer?.replica } }
    /// The replica of `peer`, cached because every frame is checked against it and reading `peer` copies the whole
    /// identity.
    private(set) var peerReplica: Replica?
    /// The peer's latest statement of its runs. Nil if the peer runs release 0.11.
    var runs: RunStatement?
    /// The probes sent on this link because another run has appeared on the peer's directory. Maps that run's id to
    /// whether this link's peer has answered, which proves that both runs are alive.
    var probedRuns: [UInt64: Bool] = [:]
    /// On a link that this node has dialled itself, the IP address and port at which the other end has answered.
    var socketAddress: PeerAddress?
    /// The highest version of the peer protocol that both ends speak, once the handshake has succeeded.
    var protocolVersion: UInt8 = 0
    /// The node id of the member through which the connection is tunnelled; nil for a direct path.
    var helper: UInt8?
    /// Set while the connection ends at a helper, which has not agreed to the tunnel yet.
    var tunnelRequest: Tunnels.Request?
    /// Set while the connection is an unused standby.
    var standby: Standbys.Role?
    /// The peer is in another region.
    var isRemote = false
    /// Whether the peer has a data directory. Known only on a link that this node has dialled.
    var isPeerDurable = false
    var relayOutbox = RelayOutbox()
    let relayInbox = RelayInbox()
    var isClosing = false
    /// This node has sent its introduction. `isIntroduced` says that the other end has sent its own.
    var hasIntroduced = false
    var isIntroduced = false
    /// The monotonic time of the other end's last sign of life: sending data or draining blocked output.
    var lastHeard: MonotonicTime
    /// This node has stopped reading the link since `lastHeard`, to let its own log catch up.
    var wasPausedForLog = false
    /// The bytes that have been decompressed, or released from `relayInbox`, since the last delivery began.
    var expandedBytes = 0
    /// Whether the current delivery (one call of `PeerNetwork.receive`) has expanded enough and must stop. The host
    /// checks only between deliveries whether the log is behind. One read can expand to more than the backlog holds,
    /// and the peer thread would then wait for a full disk with a partition locked.
    var hasExpandedEnough: Bool { expandedBytes >= Self.expandedBytesMax }
    /// About how many more full messages the current delivery may expand.
    var expansionsLeft: Int { 16 - 16 * expandedBytes / Self.expandedBytesMax }
    private static var expandedBytesMax: Int { workLimit(1 << 20, small: 16 << 10) }
    /// The version of the member table last sent to the peer.
    private var tableTold: UInt64 = 0
    /// The rows received so far of a member table that is sent in several messages.
    var arrivingMembers: [MemberEntry] = []
    /// The connection did not take all of the output when it was last tried.
    var waitsForRoom = false
    /// When the connection last failed to take all of the output.
    var congestedAt = MonotonicTime.distantPast
    /// The peer's last heartbeat said that some member no longer counts that peer as a member.
    var isShutOut = false

    /// The state of the replication stream, which the `Replicator` owns. It is stored here because each frame uses it.
    var sending = Sending()
    var receiving = Receiving()
    var bytesReceived: UInt64 = 0
    var bytesSent: UInt64 = 0

    init(
        number: Int, target: Int?, place: String, handshake: Handshake, sealed: SealedConnection?, tableVersion: UInt64,
        _ now: Moment
    ) {
        tableAtOpening = tableVersion
        self.number = number
        self.target = target
        isUpstream = target != nil
        self.handshake = handshake
        self.sealed = sealed
        self.place = place
        openedAt = now.monotonic
        lastHeard = now.monotonic
        output = .allocate(capacity: 1)
        output.initialize(to: ByteBuffer(capacity: 4096))
    }

    deinit {
        output.deinitialize(count: 1)
        output.deallocate()
    }

    var isEstablished: Bool { peerReplica != nil && !isClosing }

    /// Sends the changes to the member table since the last time.
    func sendChanges(_ members: MemberTable) {
        guard tableTold != members.version else { return }
        let lists = members.changes(since: tableTold)
        for rows in lists.dropLast() { send(.firstMembers(rows)) }
        if let rows = lists.last { send(.members(rows)) }
        tableTold = members.version
    }
}
