/// The causal context of a state. The receiver needs it to distinguish removed writes from unseen ones.
import A2Base

public struct StateContext: Sendable {
    /// For each replica the highest stamp applied.
    public var versions: VersionVector
    /// Per replica, a stamp up to which everything has been applied. It need not be the stamp of a frame.
    public var fences: VersionVector
    /// The state may be settled up to this stamp.
    public var settleCut: Stamp
    /// The stable cut: every member has reported applying all writes up to it that this replica knows of.
    public var cut: Stamp
    /// Removes that arrived before their targets.
    public var deferred: Deferred
    public var pendingClears: PendingClears

    public init(
        versions: VersionVector, fences: VersionVector = VersionVector(), settleCut: Stamp = .zero, cut: Stamp = .zero,
        deferred: Deferred = Deferred(), pendingClears: PendingClears = PendingClears()
    ) {
        self.versions = versions
        self.fences = fences
        self.settleCut = settleCut
        self.cut = cut
        self.deferred = deferred
        self.pendingClears = pendingClears
    }

    /// The stamp up to which everything of a replica has been applied.
    public func coverage(of replica: Replica) -> Stamp { max(versions[replica], fences[replica]) }

    public func covers(_ dot: Stamp) -> Bool { versions.covers(dot) || fences.covers(dot) }

    public func knows(_ replica: Replica) -> Bool { !coverage(of: replica).isZero }

    /// Whether this context includes every write applied in `other`.
    public func coversAll(of other: StateContext) -> Bool { other.versions.stamps.allSatisfy { covers($0) } }

    /// Whether this context includes every write that `other` may have settled.
    func coversSettled(of other: StateContext) -> Bool { coversAll(upTo: other.settleCut, of: other) }

    /// Whether this context includes every write up to `limit` that `other` has applied. A replica unknown here counts
    /// as covered up to `cut`, because a joining replica writes above every cut that it finds.
    func coversAll(upTo limit: Stamp, of other: StateContext) -> Bool {
        other.versions.stamps.allSatisfy { stamp in
            covers(stamp) || coverage(of: stamp.replica).asCut >= limit.asCut
                || limit.asCut <= cut && !knows(stamp.replica)
        }
    }

    /// Whether a write that the state lacks must be rejected: the context covers its dot, so it has been removed, or a
    /// pending clear covers it.
    func refuses(_ dot: Stamp, of key: DatabaseKey) -> Bool { covers(dot) || pendingClears.covers(dot, of: key) }
}
