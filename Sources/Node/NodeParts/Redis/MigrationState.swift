/// The replicated state of a move from Redis, or back to it. `MigrationDriver` writes it, and each `MigrationMember`
/// votes when it has done its part of a phase.
import A2Base
import A2Consensus

/// A node's treatment of the commands for the moved databases.
public enum MigrationStance: Sendable {
    case forwards, holds, serves
}

public struct MigrationState: Equatable, Sendable {
    public enum Phase: String, Sendable {
        /// The source has the data, and the cluster has a copy.
        case forwarding
        /// The strong keyspaces copy their keys.
        case preparing
        /// Members collect the source's last replies. From here on, the source may have been closed.
        case freezing
        /// The source is closed, and members put its last writes on their disks.
        case closed
        /// The final decision that the cluster has the data.
        case switched
        /// The cluster has the data, and copies it to the source.
        case returning
        /// Members finish the commands that they have begun.
        case draining
        /// Members report their last writes.
        case drained
        /// The final decision that the source has the data again.
        case returned

        public var stance: MigrationStance {
            switch self {
            case .forwarding, .preparing: .forwards
            case .returning: .serves
            case .freezing, .closed, .switched, .draining, .drained, .returned: .holds
            }
        }
    }

    /// The operator's answer to the keyspaces that the check proposes, kept for the next run of the tool.
    public enum Proposals: String, Sendable {
        case ask, accept, decline
    }

    public var phase: Phase
    /// Identifies this phase in the members' votes. It is random and new in each phase, so that a vote for an earlier
    /// phase is not counted.
    public var step: UInt64
    /// For each partition, the writes that a member must have before it votes; or empty.
    public var barrier: [VersionVector] = []
    public var proposals = Proposals.ask
    /// The keyspaces that the operator has asked for.
    public var wantedKeyspaces: [KeyspaceDefinition] = []
    /// The keyspaces that were dropped to make room for the copy.
    public var formerKeyspaces: [KeyspaceDefinition] = []

    public init(_ phase: Phase, step: UInt64) {
        self.phase = phase
        self.step = max(step, 1)
    }

    /// The keyspaces that the switch creates.
    public var keyspaces: [KeyspaceDefinition] { (formerKeyspaces + wantedKeyspaces).outermost }

    public var encoded: [UInt8] {
        var bytes = ByteBuffer()
        for word in [phase.rawValue, proposals.rawValue] { bytes.appendCounted(Array(word.utf8)) }
        bytes.append(littleEndian: step)
        bytes.append(vectors: barrier)
        for list in [wantedKeyspaces, formerKeyspaces] { bytes.append(words: list.map(\.encoded)) }
        return bytes.array
    }

    public init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        guard let phase = Phase(rawValue: reader.lengthPrefixed().string) else { return nil }
        self.phase = phase
        proposals = Proposals(rawValue: reader.lengthPrefixed().string) ?? .ask
        step = reader.littleEndian(UInt64.self)
        barrier = reader.partitionVectors()
        wantedKeyspaces = reader.words().compactMap { $0.withView(KeyspaceDefinition.init(decoding:)) }
        formerKeyspaces = reader.words().compactMap { $0.withView(KeyspaceDefinition.init(decoding:)) }
        guard reader.isValid else { return nil }
    }
}

extension [KeyspaceDefinition] {
    /// These keyspaces without those that another one covers. Of two for the same keys, the first is kept.
    public var outermost: [KeyspaceDefinition] {
        reduce([]) { kept, next in kept.contains { $0.covers(next) } ? kept : kept.filter { !next.covers($0) } + [next]
        }
    }
}

public struct MigrationVote: Equatable, Sendable {
    /// The `MigrationState.step` that the member has completed; 0 for none.
    public var step: UInt64 = 0
    /// The node ids of the members that the voting member knows. These have to vote too.
    public var members: [UInt8] = []
    /// In the phase `drained`, the version vectors of the voting member's partitions.
    public var versions: [VersionVector] = []
    /// Why the voting member cannot reach the source; empty if it can.
    public var linkError = ""

    public init() {}

    public var encoded: [UInt8] {
        var bytes = ByteBuffer()
        bytes.append(littleEndian: step)
        bytes.appendCounted(members)
        bytes.append(vectors: versions)
        bytes.appendCounted(Array(linkError.utf8))
        return bytes.array
    }

    public init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        step = reader.littleEndian(UInt64.self)
        members = reader.lengthPrefixed().array
        versions = reader.partitionVectors()
        linkError = reader.lengthPrefixed().string
        guard reader.isValid else { return nil }
    }
}

extension ByteBuffer {
    fileprivate mutating func append(vectors: [VersionVector]) {
        append(UInt8(vectors.isEmpty ? 0 : 1))
        for vector in vectors { append(vector: vector) }
    }
}

extension ByteReader {
    fileprivate mutating func partitionVectors() -> [VersionVector] {
        byte() == 0 ? [] : (0..<Slots.partitionCount).map { _ in vector() }
    }
}

public struct SourcePrimary: Equatable, Sendable {
    public let host: String
    public let port: UInt16
    public let slots: [ClosedRange<Int>]

    public init(host: String, port: UInt16, slots: [ClosedRange<Int>]) {
        self.host = host
        self.port = port
        self.slots = slots
    }
}

/// The state that the threads of one node share about a move.
public struct MigrationProgress: Sendable {
    public enum Request: Sendable {
        /// `isForced`: the operator has stopped the source's writers, so the source need not be closed. `comparedKeys`
        /// must be equal on both sides once the source is closed.
        case switchOver(isForced: Bool, pauseMilliseconds: Int64, comparedKeys: [WaitedKey])
        case cancel
    }

    /// The source's primaries, ascending by slot. Empty until this node has reached the source.
    public internal(set) var primaries: [SourcePrimary] = []
    /// Why this node cannot reach the source; otherwise empty.
    public var linkError = ""
    /// The adoptions for which this node has copied its part.
    public var copiedKeyspaces: Set<KeyspaceID> = []
    /// The operator's pending request. The coordinator clears it when it has finished the request.
    public var request: Request?
    /// The reason why the coordinator is waiting; otherwise empty.
    public var obstacle = "the move is starting"
}

/// The result of the coordinator's latest attempt to switch, in either direction.
public struct MigrationOutcome: Sendable {
    /// Why the attempt failed; empty if it succeeded.
    public var failure = ""
    public var pauseMilliseconds: Int64 = 0
    public var warnings: [String] = []

    public init() {}
}

/// A migration as one event loop sees it.
public struct MigrationView {
    public var databases = DatabaseMap.whole
    public var stance = MigrationStance.serves
    /// Commands have been held for longer than strong-timeout.
    public var isOverdue = false

    public init() {}

    public func diverts(_ database: Int) -> Bool { stance != .serves && databases.source(of: database) != nil }
}

extension CommandError {
    public static let crossesMigration = CommandError.fixed(
        "ERR While a database moves from Redis, no command or transaction can use it together with another database or with the node's own state: send these commands separately, or finish a2 migrate first"
    )
    public static let needsSwitch = CommandError.fixed(
        "ERR This command cannot be forwarded to Redis: finish a2 migrate first")
    public static let cancelledMigration = CommandError.fixed(
        "READONLY This database is the stale copy of a cancelled move from Redis: use the old server, or open the copy with REPLICAOF NO ONE"
    )
    public static let switchIsStuck = CommandError.fixed(
        "TRYAGAIN The switch between Redis and this cluster has not finished; see a2 cluster status")
}

/// A SCAN cursor of the source in the form that clients get. a2's own cursors are lower numbers, so a scan that
/// continues on the other side after a switch starts again instead of skipping keys. The number fits into a double.
public struct SourceCursor {
    public var shard = 0
    public var inner: UInt64 = 0

    private static let mark: UInt64 = 7
    private static let innerBits: UInt64 = 41
    private static let shardBits: UInt64 = 9

    public init() {}

    public init?(_ number: UInt64) {
        guard number >> (Self.innerBits + Self.shardBits) == Self.mark else { return nil }
        shard = Int(number >> Self.innerBits & (1 << Self.shardBits - 1))
        inner = number & (1 << Self.innerBits - 1)
    }

    /// The cursor that the client gets; nil if `shard` or `inner` does not fit into its bits.
    public var number: UInt64? {
        guard inner >> Self.innerBits == 0, shard >> Self.shardBits == 0 else { return nil }
        return (Self.mark << Self.shardBits | UInt64(shard)) << Self.innerBits | inner
    }
}
