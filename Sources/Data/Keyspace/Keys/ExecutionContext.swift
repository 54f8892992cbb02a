/// A thread's execution state: the time, the draft, scratch buffers and counters. It is passed to whichever
/// partition is being worked on, so that partitions stay small and the buffers stay in cache.
import A2Base
import A2CRDT

public struct ExecutionContext: ~Copyable {
    /// Unix milliseconds, read once per loop iteration, so it is the same for every command of a batch. Deadlines are
    /// compared with it.
    public var nowMilliseconds: Int64 = 0 { didSet { wallMilliseconds = nowMilliseconds } }
    /// The time for stamps and relative TTLs. It differs from `nowMilliseconds` only after `replayPrimary`.
    public private(set) var wallMilliseconds: Int64 = 0
    /// The records of the frame being drafted.
    public var records = ByteBuffer(capacity: 4096)
    /// A large record of this frame was not written, because the node has neither peers nor a log.
    public var hasOmittedRecord = false
    /// Whether large records must be written even on a standalone node, because a log or a batch of a strong keyspace
    /// reads them.
    public var keepsLargeRecords = false
    /// Several commands or keys share the frame, so writes go into the draft.
    public var drafts = false
    /// The draft's values lose to concurrent writes of other nodes; see `CellBase.yields`.
    public var draftYields = false
    var draft = Draft()
    public var quotas = QuotaContext()
    public var announcements: [Announcement] = []
    /// Nil unless the context applies frames from connected peers.
    public var streamReceipts: StreamReceipts?
    /// Whether a peer's value that loses to a later local one is announced as a conflict. False while the log is
    /// replayed, because those conflicts have been counted before.
    public var reportsConflicts = false
    public let audience: Audience
    public var random: SeededRandom
    public var access = AccessClock()
    /// Reads and writes do not update the key's last access, as with CLIENT NO-TOUCH, OBJECT and TYPE.
    public var leavesAccessAlone = false

    // Counters since the start of the loop; the server sums them up for INFO.
    public var keyspaceHits: UInt64 = 0
    public var keyspaceMisses: UInt64 = 0
    public var expiredKeys: UInt64 = 0
    public var evictedKeys: UInt64 = 0
    public var framesWritten: UInt64 = 0
    /// Log entries other than local frames: data from peers, and node events.
    public var logEntriesWritten: UInt64 = 0
    public var frameBytes: UInt64 = 0
    /// The memory that the node has granted to the running command or draft. The executor returns it after the commit.
    public var grantedBytes = 0
    /// The prepared result of the large COPY, RENAME or STORE that runs next; nil for other commands.
    public var preparedStore: PreparedStore?
    /// The staged cells of the peer's frame that is merged next; nil if it has none.
    public var stagedFrame: StagedFrame?

    /// How far `nowMilliseconds` and `wallMilliseconds` are ahead of Unix time. It is 0 except in a strong keyspace.
    public var clockOffsetMilliseconds: Int64 = 0
    /// The time of stream ids, consumers and pending entries. Clients and exports see these times as they are stored.
    public var unixMilliseconds: Int64 { wallMilliseconds &- clockOffsetMilliseconds }

    /// Scratch buffer for rendering a value that is stored in another form.
    var text = ByteBuffer(capacity: 64)
    /// The name of a key that is being deleted.
    var name = ByteBuffer(capacity: 64)

    /// The name or score of an element that is being written.
    var elementText = ByteBuffer(capacity: 64)
    private let spelled = ByteBuffer(capacity: 2 * PackedCell.scratchBytes)
    /// Scratch memory for decoding a packed cell that is read by position or at random. `namedScratch` is for reads by
    /// name.
    var placedScratch: UnsafeMutablePointer<UInt8> { spelled.base }
    var namedScratch: UnsafeMutablePointer<UInt8> { spelled.base + PackedCell.scratchBytes }

    public init(random: SeededRandom, audience: Audience = Audience()) {
        self.audience = audience
        self.random = random
    }

    /// Sets the clock for the commands of a Redis primary, to which nothing is expired: the primary has decided that
    /// the key exists, and sends a DEL when it expires. To the merge rules this is a node whose stamps lead its clock.
    public mutating func replayPrimary(at unixMilliseconds: Int64) {
        nowMilliseconds = Lifetime.longAgo
        wallMilliseconds = unixMilliseconds
    }

    public var replaysPrimary: Bool { nowMilliseconds != wallMilliseconds }

    /// Bytes of APPEND, SETRANGE and PFADD that the draft keeps for its records.
    public var draftedPatchBytes: Int { draft.patchBytes.count }

    /// Call after every partition has committed or rolled back its part of the draft.
    public mutating func endDraft() {
        drafts = false
        draftYields = false
        if !draft.isEmpty { draft.removeAll() }
        if !quotas.drafted.isEmpty { quotas.drafted.removeAll() }
    }
}
