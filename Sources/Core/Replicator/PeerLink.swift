/// One connection to a peer, as the Replicator knows it.
///
/// The node that dialled is the upstream: its frames flow to the acceptor, whose acknowledgements flow back. The shell
/// fills and empties the bytes; everything they mean is in here.
import Base
import Engine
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

    var sending = Sending()
    var receiving = Receiving()
    /// Published messages that wait: on the upstream for frames to be sent, on the downstream for frames to be applied.
    var messages = MessageQueue()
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

    /// The upstream's side: where we are in our own backlog, and what we owe the peer.
    struct Sending {
        /// The next frame to be sent stands here in our backlog.
        var cursor: UInt64 = 0
        /// The frame at the cursor, while it is sent in pieces.
        var largeFrame: OutgoingFrame?
        /// The peer has applied everything before this.
        var acknowledged: UInt64 = 0
        var framesAcknowledged: UInt64 = 0
        var framesSent: UInt64 = 0
        /// The cursor has passed entries that are not for the peer, who has not heard of it.
        var owesPosition = false
        /// When it was last said for that reason alone.
        var positionSaidMilliseconds: Int64 = 0
        /// Made, and to be sent once the cursor has passed its position, and the bulk lane has been sent up to
        /// `heartbeatBulkEnd`.
        var heartbeat: Heartbeat?
        var heartbeatBulkEnd: UInt64 = 0
        /// When the heartbeats left that the peer has not acknowledged.
        var unechoed: [Moment] = []
        /// Each waits for the frames before its position.
        var quotaMessages: [(position: UInt64, message: QuotaMessage)] = []
        /// Where in the bulk lane the last state ends.
        var stateEnd: UInt64 = 0
        /// States asked for, served one after the other.
        var exports: [Export] = []
        /// While the peer is served from the log: the cursor is behind the backlog.
        var fromLog: LogService?
        /// Far more than `RepairPlan` asks for at a time.
        static let exportsMax = 64
        var statesServed: UInt64 = 0
        var roundTripMilliseconds: Int64?
    }

    /// A peer that is behind the backlog and gets what it lacks from the log.
    struct LogService {
        /// Of the log: the next read begins here.
        var next: UInt64
        /// Frames that have been read and are not in the output yet, from `taken` on.
        var chunk: LogChunk?
        var taken = 0
        var isReading = false
        let startedMilliseconds: Int64
        var frames: UInt64 = 0
        var bytes: UInt64 = 0
    }

    struct Export {
        let request: UInt64
        let partition: Int
        var export: StateExport
        var hasHead = false
    }

    /// The downstream's side: what has come of the peer's backlog.
    struct Receiving {
        /// All frames before this position of the peer's backlog have come.
        var receivedPosition: UInt64 = 0
        /// And all before this have been applied.
        var appliedPosition: UInt64 = 0
        var acknowledgedPosition: UInt64 = 0
        /// Of what has been applied, what is on the disk, and what of that the peer was told.
        var durable = DurableProgress<UInt64>(0)
        var acknowledgedDurable: UInt64 = 0
        var owesAcknowledgement = false
        var incomingFrame = IncomingFrame()
        var framesReceived: UInt64 = 0
        /// Those that came by repair instead are counted once nothing of the peer's own is missing.
        var framesApplied: UInt64 = 0
        /// Monotonic: when that was last more, or a piece of a large frame arrived.
        var appliedMilliseconds = Int64.min
        var echoUnixMilliseconds: Int64 = 0
        /// The stream goes on where it broke off, or we have compared with the peer since it began: nothing of the peer's
        /// own is missing that is not asked for or on its way.
        var isResumed = false
        /// Of the last heartbeat that counted.
        var shareReport: ShareReport?
        /// A heartbeat that waits until nothing of the peer's own is missing.
        var heartbeat: Heartbeat?
        /// The peer's fences when it told its versions: ours too, once all it led in is repaired.
        var comparison: VersionVector?
        /// The versions of all partitions have not come yet.
        var awaitsVersions = true
        /// See `VersionsReport.isComplete`; nil before the first report.
        var isComplete: Bool?
        /// Whose pieces are coming.
        var stateRequest: UInt64?
        var lagMilliseconds: Int64?
        /// The replicas that the peer counts; nil before its first heartbeat.
        var announcedCounted: [Replica]?
        /// A member has told the peer that it is none any more.
        var isShutOut = false
        /// Not to be asked for its versions before this.
        var nextLeadMilliseconds: Int64 = 0
        var nextDigestMilliseconds: Int64 = 0
    }
}
