/// The two ends of a replication stream.
import A2Base
import A2Keyspace
import A2Membership
import A2PeerWire

/// How much of its stream a link has sent.
struct StreamPlace: Equatable {
    let cursor: UInt64
    let largeFrameBytes: Int?
}

extension PeerLink {
    /// Not inlined, because that crashes the optimizer of Swift 6.3.
    var streamPlace: StreamPlace {
        @inline(never) get { StreamPlace(cursor: sending.cursor, largeFrameBytes: sending.largeFrame?.sentBytes) }
    }

    /// The upstream's state: the position in the local backlog, and what is queued for the peer.
    struct Sending {
        /// The backlog position of the next frame to send.
        var cursor: UInt64 = 0
        /// The frame at the cursor, while it is sent in pieces.
        var largeFrame: OutgoingFrame?
        /// The peer has acknowledged applying everything before this backlog position.
        var acknowledged: UInt64 = 0
        var framesAcknowledged: UInt64 = 0
        var framesSent: UInt64 = 0
        /// The cursor has skipped entries that are not for the peer, and the new position has not been sent.
        var owesPosition = false
        /// When the position was last sent without any frames.
        var positionSaidMilliseconds: Int64 = 0
        /// The entry at the cursor is still being written.
        var awaitsEntry = false
        /// The cursor and the monotonic time at the last request for an acknowledgement.
        var requestedPosition: UInt64 = 0
        var requestedAt = MonotonicTime.distantPast
        /// The peer has blocked clients, so frames for it should not be delayed.
        var hasWaiters = false
        var lag = WriteThrottle.Lag()
        /// A heartbeat to send once the cursor has passed its position and the bulk channel has been sent up to
        /// `heartbeatBulkEnd`.
        var heartbeat: Heartbeat?
        var heartbeatBulkEnd: UInt64 = 0
        /// The send times of unacknowledged heartbeats.
        var unechoed: [Moment] = []
        /// Where in the bulk channel the last state ends.
        var stateEnd: UInt64 = 0
        /// Requested states, served one at a time.
        var exports: [Export] = []
        /// Set while the peer is served from the log, because the cursor has fallen out of the backlog.
        var fromLog: LogCatchUp?
        var filter = StreamFilter()
        /// The limit on a peer's queued state requests; far more than `RepairPlan` asks for at a time.
        static let exportsMax = 64

        mutating func notePositionSent() {
            owesPosition = false
            filter.sentPosition = cursor
            filter.isPositionDue = false
        }
    }

    struct Export {
        let request: UInt64
        let partition: Int
        var export: StateExport
        var hasHead = false
        var isComplete = false
        /// The messages that were made while earlier states were being sent.
        var madeAhead: [[UInt8]] = []
    }

    /// The downstream's state: how much of the peer's backlog has arrived.
    struct Receiving {
        /// All frames before this position of the peer's backlog have arrived.
        var receivedPosition: UInt64 = 0
        /// All frames before this position have been applied.
        var appliedPosition: UInt64 = 0
        /// Tracks how much of the applied position is durable. `acknowledgedDurable` is the last durable position sent
        /// to the peer.
        var durable = DurableProgress<UInt64>(0)
        var acknowledgedDurable: UInt64 = 0
        var owesAcknowledgement = false
        /// The upstream waits for the acknowledgement of this position.
        var requestedPosition: UInt64?
        var incomingFrame = IncomingFrame()
        var framesReceived: UInt64 = 0
        /// The number of this link's frames that have been applied. Frames superseded by state transfer are added once
        /// none of the peer's own writes is missing.
        var framesApplied: UInt64 = 0
        /// The monotonic time at which `framesApplied` last grew, or a piece of a large frame arrived.
        var appliedAt = MonotonicTime.distantPast
        var echoUnixMilliseconds: Int64 = 0
        var heartbeatDelay = HeartbeatDelay()
        /// The stream was resumed where it broke off, or version vectors have been compared since it began. Any missing
        /// write of the peer is then requested or in flight.
        var isResumed = false
        /// A heartbeat deferred until none of the peer's own writes is missing.
        var heartbeat: Heartbeat?
        var comparison = Comparison()
        /// The request whose state is being received.
        var stateRequest: UInt64?
        /// The state received so far, if it is the base of an empty partition.
        var stagedBase: StagedBase?
        /// The monotonic times at which the peer made and sent its last heartbeat that was not just a sign of life.
        var lastBeat: (madeAt: MonotonicTime, sentAt: MonotonicTime)?
        /// The replicas that the peer's stable cut waits for; nil before its first heartbeat.
        var announcedCounted: [Replica]?
        /// The earliest monotonic time at which `askAboutLeads` may request another version report from this peer.
        var nextLead: MonotonicTime = .zero
        var question = HoldingQuestion()
        /// While this node leaves the cluster: the partitions in which the peer has every write that this node has.
        var coveredPartitions = PartitionSet()
    }
}
