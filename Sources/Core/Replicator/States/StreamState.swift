/// The two ends of a replication stream.
import Base
import Engine
import Replication

extension PeerLink {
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
        /// Where in the bulk lane the last state ends.
        var stateEnd: UInt64 = 0
        /// States asked for, served one after the other.
        var exports: [Export] = []
        /// While the peer is served from the log: the cursor is behind the backlog.
        var fromLog: LogCatchUp?
        /// Far more than `RepairPlan` asks for at a time.
        static let exportsMax = 64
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
        /// Not to be asked for its versions before this.
        var nextLeadMilliseconds: Int64 = 0
    }
}
