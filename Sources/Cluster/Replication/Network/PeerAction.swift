/// An I/O request from the replication state machine to its host, which owns the sockets.
import A2Base
import A2Execution
import A2PeerWire

public enum PeerAction: Sendable {
    /// The host answers with `dialled` or `dialFailed` for that target.
    case dial(target: Int, address: PeerAddress)
    /// The network has forgotten this link, whose connection is now a tunnel to another member. The host treats it as a
    /// new connection, and answers with `dialled` for the same link, or with `closed`.
    case enterTunnel(link: Int, target: Int)
    /// The network has forgotten this link, which becomes one half of a tunnel between the two nodes in `between`. The
    /// host sends `unsent` on it, and then connects it with `to`.
    case serveTunnel(link: Int, unsent: [UInt8], to: TunnelEnd, between: [UInt8])
    /// Close after flushing `output`, within a second. The host answers with `closed`.
    case close(link: Int)
    /// The host answers with `logRead`, unless the link closes first. Each link has at most one read outstanding.
    case readLog(link: Int, LogRead)
    /// Nothing more will be read for this link.
    case endLogRead(link: Int)
    /// Persist the format level, and then set `Backlog.formatLevel`.
    case writeFormatLevel(FormatLevel)
    /// Persist the member table.
    case keepMembers([MemberEntry])
    /// Persist these points with the host's next write of the node's state; the replicator does not wait for it. With
    /// `onceSynced`, as at a clean shutdown, they are valid only once the whole log is durable.
    case noteResumePoints([HandshakeFacts.ResumePoint], onceSynced: Bool)
    /// Persist the cluster's id and what this node keeps about it, before anything more is sent.
    case keepCluster(KeptCluster)
    /// Persist this identity before anything is written under its replica id. `isUnsure`: not every peer has confirmed
    /// that the replica id is unused.
    case keepReplica(PeerIdentity, isUnsure: Bool)
    case keepRuns(KeptRuns)
    /// Persist these runs with the host's next write of the node's state, instead of at once.
    case noteRuns(KeptRuns)
    /// Persist that the data directory no longer counts as a copy of another: every write under its replica ids is in
    /// it, or known to be lost.
    case keepHome
    /// Sync the log because frames are waiting for it, under any fsync policy.
    case syncLog
    /// Whether some member lacks a link with this node. While one does, the host sets `LogBuffer.syncsBeforeSending`,
    /// so that a crash costs the node neither its replica id nor its votes.
    case noteMemberAway(Bool)
    /// Note that the spending counted in the quota meters has all been written to the keys, so the log has it if it is
    /// closed cleanly.
    case noteMetersBooked
    /// Stop in order, with an exit status at which a supervisor starts the node again.
    case exitForRestart
    /// For the thread that uses the direct links.
    case direct(DirectLinkAction)
    /// Write one line to the server log.
    case log(LogSeverity, String)
}

public enum TunnelEnd: Sendable {
    /// The host dials this address, and copies bytes between the two connections.
    case address(PeerAddress)
    /// The host copies bytes between the connection and this link, which the network has forgotten.
    case link(Int)
    /// The tunnel ends here: the host treats the connection as one that it has just accepted.
    case thisNode
}

/// A request to read part of the write-ahead log for a peer.
public struct LogRead: Equatable, Sendable {
    /// The log positions at which the first wanted batch begins and the last one ends.
    public let from: UInt64
    public let upTo: UInt64
    /// The replica whose frames are wanted.
    public let origin: Replica
    /// Stop after this many bytes of frames. A single entry may be as large as `entryBytesMax`.
    public let bytesWanted: Int
    public let entryBytesMax: Int
}

/// The result of a read: consecutive frames, and the log position after them.
public struct LogChunk: Sendable {
    public let frames: [UInt8]
    public let next: UInt64

    public init(frames: [UInt8], next: UInt64) {
        self.frames = frames
        self.next = next
    }
}

public enum LogReadOutcome: Sendable {
    case read(LogChunk)
    /// The log is deleted, corrupt, or not usable for catch-up.
    case failed(String)
}

public enum LogSeverity: Sendable {
    case notice, warning, error
}
