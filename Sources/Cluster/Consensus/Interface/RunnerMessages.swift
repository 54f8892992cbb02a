/// The messages between the protocol and the runner, which holds a keyspace's data. Both directions are FIFO queues.
///
/// The runner touches no file and knows no log position of its own entries. The protocol decides when it reloads,
/// serves and takes a snapshot.
import A2Base

/// One end of a link. `link` differs for each connection, and is 0 for this node itself.
public struct LinkEnd: Hashable, Sendable {
    public let node: UInt8
    public let link: Int

    public init(node: UInt8, link: Int = 0) {
        self.node = node
        self.link = link
    }
}

/// Opaque bytes for a node, which may be this one. They are lost if there is no link.
public struct AddressedMessage: Equatable, Sendable {
    public var node: UInt8
    public var bytes: [UInt8]

    public init(node: UInt8, bytes: [UInt8]) {
        self.node = node
        self.bytes = bytes
    }
}

/// The result of running a batch of requests at the owner. Its messages are sent once the log is committed up to the
/// state that the batch saw, and dropped if the owner steps down first.
public struct Proposal: Sendable {
    public var ballot: Ballot
    /// The payload of the log entry. Empty for a batch that needs no entry.
    public var payload: [UInt8]
    /// Whether the replies and notices must wait until a quorum has answered a heartbeat round that began after the
    /// batch ran, which proves that this node was still the owner.
    public var needsRound: Bool
    /// One reply for each request. The owner also counts the replies by recipient, to measure the traffic of each
    /// region.
    public var replies: [AddressedMessage]
    /// Other messages, such as publications.
    public var notices: [AddressedMessage]

    public init(
        ballot: Ballot, payload: [UInt8], needsRound: Bool = true, replies: [AddressedMessage],
        notices: [AddressedMessage] = []
    ) {
        self.ballot = ballot
        self.payload = payload
        self.needsRound = needsRound
        self.replies = replies
        self.notices = notices
    }
}

public enum RunnerOrder: Sendable {
    /// Start from an empty state that serves nothing. Discard the old state and any snapshot walk.
    case reset
    /// Load the next chunk of a snapshot, as it was written, and answer `loaded`.
    case load([UInt8])
    /// The snapshot is complete. The next entries may repeat changes that it already contains.
    case finishLoading
    /// The payloads of committed entries, in order; possibly none. Answer `applied` with the same index.
    case apply([[UInt8]], through: Int)
    /// The state is now a committed one, and may serve LOCAL and NEAREST reads until the next `reset`.
    case allowReads
    /// Refuse the writes that add data, because they cannot commit without this voter, whose memory is full. Nil and
    /// `reset` end that.
    case noteFullVoter(UInt8?)
    /// All entries have been applied: run requests, and propose the results under this ballot. `lastEntry` is
    /// `VoterLog.lastEntryArrival`.
    case serve(Ballot, lastEntry: RawTime?)
    /// Run no more requests, drop blocked commands and watches, and answer `stopped` after the last proposal.
    case stop
    /// With true, queue requests instead of running them, because too many entries are uncommitted. With false, resume.
    /// `serve` also ends a pause.
    case pause(Bool)
    /// Begin a snapshot walk between two batches, and answer with its first `snapshotChunk`.
    case beginSnapshot
    /// Answer with the next `snapshotChunk`.
    case continueSnapshot
    /// End the walk without an answer.
    case cancelSnapshot
    /// This node holds no copy any more: free the state.
    case close
}

public enum RunnerReport: Sendable {
    case loaded
    case applied(through: Int)
    case propose(Proposal)
    case stopped
    case snapshotChunk([UInt8], isLast: Bool)
    /// A LOCAL or NEAREST read waits for `allowReads`.
    case readWaits
    /// The owner's state has become much smaller.
    case shrunk
    /// A few bytes, such as the number of keys, that every node then finds in `KeyspaceStatus.summary`.
    case summary([UInt8])
}
