/// One connection to a peer.
///
/// The node that dialled is the upstream: its frames flow to the acceptor, whose acknowledgements flow back. The shell
/// only moves the bytes.
import Base
import Replication

final class PeerLink {
    /// The shell's number for the connection, never used twice.
    let number: Int
    /// We dialled: our frames go out on it.
    let isUpstream: Bool
    /// The dial target this came from.
    let target: Int?
    /// Messages to be sent.
    let output: UnsafeMutablePointer<ByteBuffer>
    /// What puts a seal on them; nil where the cluster has no secret.
    let sealed: SealedConnection?
    /// What the upstream has said of itself.
    var entrance: Entrance?
    /// The pieces of a state that is coming.
    let state: UnsafeMutablePointer<ByteBuffer>
    /// Where large messages wait, and are put together.
    let stream = LaneBuffer()
    let bulk = LaneBuffer()
    let openedMilliseconds: Int64
    /// The version of the member table then.
    let tableAtOpening: UInt64
    /// Where the other end is: what the log calls a node that has not said its name.
    let place: String

    var handshake: Handshake
    /// Known and trusted since the handshake is over.
    var peer: PeerIdentity?
    var isClosing = false
    /// This node has sent its introduction; the other end has sent one.
    var hasIntroduced = false
    var isIntroduced = false
    /// Monotonic: when the other end last showed that it lives, by sending something or by taking what had to wait.
    var heardMilliseconds: Int64
    /// The version of the member table that the peer was last told.
    private var tableTold: UInt64 = 0
    /// The connection did not take all of the output when it was last tried.
    var waitsForRoom = false
    /// A member has told the peer that it was removed.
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
        openedMilliseconds = now.monotonicMilliseconds
        heardMilliseconds = now.monotonicMilliseconds
        output = .allocate(capacity: 1)
        output.initialize(to: ByteBuffer(capacity: 4096))
        state = .allocate(capacity: 1)
        state.initialize(to: ByteBuffer())
    }

    deinit {
        output.deinitialize(count: 1)
        output.deallocate()
        state.deinitialize(count: 1)
        state.deallocate()
    }

    var isEstablished: Bool { peer != nil && !isClosing }

    /// What has changed in the member table since the peer was last told.
    func tell(_ members: MemberTable) {
        for rows in members.changes(since: tableTold) { send(.members(rows)) }
        tableTold = members.version
    }
}
