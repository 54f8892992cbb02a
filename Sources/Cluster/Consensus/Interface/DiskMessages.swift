/// The messages between the protocol and the files of its keyspaces. Each keyspace's requests are served in order.

public enum LogChange: Equatable, Sendable {
    case promise(Ballot)
    /// Appends an entry. If the log already has one at `index`, that entry and all later ones are dropped first.
    case entry(LogItem, index: Int)
    case commit(Int)
    /// The snapshot draft becomes the snapshot. The log entries after the mark's `first` are kept if `keepsLog` is
    /// true, and dropped otherwise.
    case snapshot(SnapshotMark, keepsLog: Bool)
    /// Records that the entries which were lost to damage have been restored.
    case repaired
}

/// The recipient of data that is read from the disk.
public enum DiskReader: Equatable, Sendable {
    case runner
    /// Another node. The data is sent only if this node's promise is still the given ballot.
    case peer(UInt8, Ballot)
}

public enum DiskOperation: Sendable {
    /// Opens or creates the keyspace's folder. The folder gets the voter id `newVoter` if it is new, if it has lost its
    /// promises, or if `right` does not allow it to keep them.
    case open(newVoter: VoterID, label: [UInt8]?, right: VotingRight = .granted)
    case remove
    /// Like `remove`, but a folder that has log entries is renamed instead of deleted.
    case setAside
    /// Copies the folder to another keyspace with another voter id, and writes `changes` there. A restored state
    /// becomes the snapshot draft.
    case copy(to: KeyspaceID, newVoter: VoterID, changes: [LogChange])
    case write([LogChange])
    case readEntries(ClosedRange<Int>, bytesMax: Int, DiskReader)
    /// Reads one piece of the snapshot. `offset` is 0 for the first piece, and otherwise the `nextOffset` of the
    /// previous one.
    case readSnapshot(offset: Int, bytesMax: Int, DiskReader)
    /// Appends to the snapshot draft. A new `draft` number starts a new file.
    case writeDraft(draft: Int, chunks: [[UInt8]])
    case removeDraft
}

public struct DiskRequest: Sendable {
    public let keyspace: KeyspaceID
    public let operation: DiskOperation

    public init(_ keyspace: KeyspaceID, _ operation: DiskOperation) {
        self.keyspace = keyspace
        self.operation = operation
    }
}

/// The state that a voter finds in its keyspace's folder when it opens it. All of it is durable.
public struct StoredVoter: Sendable {
    public var id: VoterID
    public var promised: Ballot
    public var commit: Int
    public var outline: LogOutline
    /// The size of a state from a backup. It belongs to no position in the log, so only a recovery can use it.
    public var restoredBytes: Int?
    /// After damage: `lostEnd` is the last known end of the log before it was truncated, or nil if no entry was lost.
    /// `salvaged` has the readable entries after the first unreadable one.
    public var lostEnd: LogPosition?
    public var salvaged: [LogFragment] = []

    public init(id: VoterID, promised: Ballot, commit: Int, outline: LogOutline) {
        self.id = id
        self.promised = promised
        self.commit = commit
        self.outline = outline
    }
}

public struct SnapshotPiece: Equatable, Sendable {
    /// The index of the snapshot's `SnapshotMark.first`, which identifies the snapshot among those of one node.
    public var snapshotIndex: Int
    public var offset: Int
    public var chunks: [[UInt8]]
    /// Nil for the last piece.
    public var nextOffset: Int?

    public init(snapshotIndex: Int, offset: Int, chunks: [[UInt8]], nextOffset: Int?) {
        self.snapshotIndex = snapshotIndex
        self.offset = offset
        self.chunks = chunks
        self.nextOffset = nextOffset
    }
}

public enum DiskOutcome: Sendable {
    case opened(StoredVoter)
    case copied(to: KeyspaceID, failure: String?)
    /// This many more `write` requests are durable.
    case synced(writeCount: Int)
    /// The oldest request, and all after it, wait until the disk has room.
    case full(reason: String)
    case entries([LogItem], first: Int, DiskReader)
    case snapshot(SnapshotPiece, DiskReader)
    /// `node` has asked for a snapshot offset at which no chunk begins.
    case noChunk(offset: Int, node: UInt8)
    /// The snapshot or an entry cannot be read. The reader is nil if the background scrubber found the damage.
    case damaged(reason: String, DiskReader?)
    /// Answers `writeDraft`. `failure` is nil on success; otherwise it is the reason, and the draft has been discarded.
    case draftWritten(draft: Int, failure: String?)
    case warning(String)
}

public struct DiskReply: Sendable {
    public let keyspace: KeyspaceID
    public let outcome: DiskOutcome

    public init(_ keyspace: KeyspaceID, _ outcome: DiskOutcome) {
        self.keyspace = keyspace
        self.outcome = outcome
    }
}
