/// The causal context of a record: its frame's stamp and the writes that the author had seen.
import A2Base

public struct FrameContext: Sendable {
    /// The frame's own stamp: the dot of everything its records add.
    public var stamp: Stamp
    /// The origin's version vector for the partition before this frame.
    public var dependencies: VersionVector
    /// The origin's frame before this one.
    public var prev: Stamp
    /// The stable cut the origin announces with this frame. Every member has applied everything up to it, and a
    /// receiver holds the frame until it has too.
    public var cut: Stamp

    public init(stamp: Stamp, dependencies: VersionVector, prev: Stamp, cut: Stamp) {
        self.stamp = stamp
        self.dependencies = dependencies
        self.prev = prev
        self.cut = cut
    }

    public var origin: Replica { stamp.replica }

    /// Whether the origin had applied `dot` before it wrote this frame: never true of the frame's own stamp,
    /// because a record that clears and writes must not clear what it writes.
    public func covers(_ dot: Stamp) -> Bool {
        if dot <= cut { return dot != stamp }
        return dot.replica == origin ? dot <= prev : dependencies.covers(dot)
    }

    /// Returns the context with `seenAhead` added to its dependencies, for a key on which the author had seen those
    /// further writes.
    public func knowing(_ seenAhead: VersionVector) -> FrameContext {
        if seenAhead.stamps.isEmpty { return self }
        var context = self
        context.dependencies.formUnion(seenAhead)
        return context
    }

    /// This context, restricted to the writes stamped before `horizon` (Unix milliseconds), for a clear of expired
    /// writes.
    func ending(at horizon: Int64) -> FrameContext {
        let milliseconds = UInt64(clamping: min(horizon, stamp.unixMilliseconds + 1) - Stamp.epochMilliseconds)
        let tick = max(milliseconds << Stamp.counterBits, 1) - 1
        func bounded(_ stamp: Stamp) -> Stamp { stamp.tick <= tick ? stamp : Stamp(tick: tick, replica: stamp.replica) }
        return FrameContext(
            stamp: stamp, dependencies: VersionVector(dependencies.stamps.map(bounded)), prev: bounded(prev),
            cut: cut.tick <= tick ? cut : bounded(cut).asCut)
    }

    /// Whether a replica at `versions` has applied everything the origin had.
    public func isCovered(by versions: VersionVector) -> Bool { firstDependency(missingFrom: versions) == nil }

    @inline(__always)
    func firstDependency(missingFrom versions: VersionVector) -> Stamp? {
        dependencies.stamps.first { $0 > cut && $0.replica != origin && !versions.covers($0) }
    }

    /// Whether this frame has the same origin as `earlier`, and covers every dot that `earlier` covers.
    func includes(_ earlier: FrameContext) -> Bool {
        origin == earlier.origin && prev >= earlier.prev && cut >= earlier.cut
            && earlier.dependencies.stamps.allSatisfy { $0.replica == origin || covers($0) }
    }
}

/// Fault injection: each flag disables one rule, so that tests can show that it is needed. Debug builds only.
/// `Data/Merging.md` and `Data/TTLs.md` give the schedule that fails without each rule.
public struct Faults: OptionSet, Sendable {
    public let rawValue: UInt64
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    // Bits 48 to 50 disable fixes for bugs that the soak test found.
    /// A node that meets its first peer does not log that it has freed expired values.
    public static let replaysFreedValues = Faults(rawValue: 1 << 48)
    /// A replay drops the dependencies of frames that a new replica id wrote during a snapshot.
    public static let dropsSnapshotDependencies = Faults(rawValue: 1 << 49)
    /// A new replica id treats the previous one's last write as its own.
    public static let inheritsFormerWrites = Faults(rawValue: 1 << 50)

    // Bits 52 to 55 disable the rules of `ClaimJournal`.
    public static let countsConflictsOnBothSides = Faults(rawValue: 1 << 52)
    public static let ignoresClaimMarks = Faults(rawValue: 1 << 53)
    public static let ignoresTakenDots = Faults(rawValue: 1 << 54)
    public static let ignoresIndirectOrder = Faults(rawValue: 1 << 55)

    // Bits 56 and up, 18 and 47 disable the rules of `LifetimeRules`.
    public static let noKeptDeadline = Faults(rawValue: 1 << 56)
    public static let keptDeadlinesCompete = Faults(rawValue: 1 << 57)
    public static let expireRemovesKept = Faults(rawValue: 1 << 58)
    public static let ignoresBirths = Faults(rawValue: 1 << 59)
    public static let needsEveryBirth = Faults(rawValue: 1 << 60)
    public static let revivesEndedLives = Faults(rawValue: 1 << 61)
    public static let noSpannedLives = Faults(rawValue: 1 << 62)
    public static let keepsHiddenParts = Faults(rawValue: 1 << 63)
    public static let keepsOrphanMarks = Faults(rawValue: 1 << 18)
    public static let settlesBirthsEarly = Faults(rawValue: 1 << 47)
    /// The faults that disable rules of `LifetimeRules`. They take effect only on `KeyState`, not on the compact forms.
    public static let lifetimeRules = Faults(rawValue: 0xFF << 56 | 1 << 47 | 1 << 18)

    // Bits 32 to 39 affect the packing of patches.
    /// Not a fault: packs patches regardless of their number and age.
    public static let packsEagerly = Faults(rawValue: 1 << 32)
    /// Patches accumulate for as long as a member is unreachable.
    public static let neverPacks = Faults(rawValue: 1 << 33)
    /// A pack keeps the bits that other replicas have overwritten since.
    public static let packsOverwritten = Faults(rawValue: 1 << 34)
    /// A pack is added even on a node that no longer has the last patch of the packed range.
    public static let packsWithoutLast = Faults(rawValue: 1 << 35)
    /// Packs patches that the unreachable member may have seen.
    public static let packsOldPatches = Faults(rawValue: 1 << 36)
    /// Packs patches that a connected member lacks.
    public static let packsUnshared = Faults(rawValue: 1 << 37)
    /// Packs APPENDs that have other patches between them.
    public static let packsAppendsAcross = Faults(rawValue: 1 << 38)

    /// The removal of a lifetime mark that has not arrived yet is forgotten.
    public static let noDeferred = Faults(rawValue: 1)
    /// A value that loses to a concurrent one is dropped at once, not when it settles.
    public static let earlyLoserDrop = Faults(rawValue: 2)
    /// A run of increments has no start, so the reset of an earlier run is subtracted from it.
    public static let noRunStart = Faults(rawValue: 4)
    /// A clear also covers the writes of its own frame.
    public static let clearCoversOwnFrame = Faults(rawValue: 8)
    /// A clear is forgotten although some of the writes that it covers have not arrived.
    public static let noPendingClear = Faults(rawValue: 16)
    /// An EXPIRE replaces only the EXPIREs that it lists, not those up to its cut.
    public static let noCutCover = Faults(rawValue: 32)
    /// A patch on a settled value is applied without folding first.
    public static let noFoldForPatch = Faults(rawValue: 64)
    /// A frame has one record per command instead of one per cell.
    public static let severalRecords = Faults(rawValue: 128)
    /// A frame is applied although the receiver lacks writes up to its cut.
    public static let ignoresCut = Faults(rawValue: 256)
    /// A frame does not wait for the receiver's own writes up to its cut.
    public static let assumesOwnWrites = Faults(rawValue: 1 << 31)
    /// History settles at this node's stable cut instead of the lowest one that the members have announced.
    public static let settlesAtOwnCut = Faults(rawValue: 512)
    /// A state join advances the version vector before it merges the keys.
    public static let joinRaisesEarly = Faults(rawValue: 1024)
    /// A state join ignores the sender's pending removes.
    public static let joinForgetsPending = Faults(rawValue: 2048)
    /// A state join keeps keys that the sender does not have.
    public static let joinKeepsAbsent = Faults(rawValue: 4096)
    /// A state join treats keys that the sender omitted as deleted.
    public static let joinClearsUnsent = Faults(rawValue: 8192)
    /// A state join treats settled parts like unsettled ones.
    public static let joinIgnoresPast = Faults(rawValue: 16384)
    /// Merges a write again although it is already part of the settled value.
    public static let repeatsSettled = Faults(rawValue: 32768)
    /// A remove covers only its author's version vector, not further writes seen through state transfer.
    public static let forgetsSeenAhead = Faults(rawValue: 65536)
    /// Not a fault: plain records also take the general path.
    public static let composesAll = Faults(rawValue: 131072)
    /// A write to a key that holds two types does not remove the other type.
    public static let keepsOtherTypes = Faults(rawValue: 1 << 19)
    /// Reclaims values expired by the wall clock before the settle cut has passed their deadline.
    public static let reclaimsByClock = Faults(rawValue: 1 << 20)
    /// A consumer group marks ids as delivered although this node has not seen their entries.
    public static let spansCoverUnseen = Faults(rawValue: 1 << 21)
    /// A consumer's cells outlive the stream.
    public static let keepsOvertakenGroups = Faults(rawValue: 1 << 22)
    /// Not a fault: every collection is scanned and freed in slices, as large ones are.
    public static let takesLargePaths = Faults(rawValue: 1 << 23)
    /// The DEL of a HyperLogLog begins no epoch.
    public static let noEpoch = Faults(rawValue: 1 << 24)
    /// A cell settles although the stamp of its write decides between two types.
    public static let settlesContested = Faults(rawValue: 1 << 25)
    /// A partition keeps settling while a snapshot scans it.
    public static let settlesWhileWalked = Faults(rawValue: 1 << 26)
    /// An EXPIRE of a cell without a value is forgotten at once.
    public static let dropsOrphanDeadlines = Faults(rawValue: 1 << 27)
    /// A staged collection is installed although a remove is pending for one of its cells.
    public static let stagesPastClears = Faults(rawValue: 1 << 28)
    /// A PFADD whose author has dropped the epoch is treated as concurrent with the DEL.
    public static let comparesForgottenEpochs = Faults(rawValue: 1 << 29)
    /// Reclaims an expired value although it hides another type.
    public static let reclaimsContested = Faults(rawValue: 1 << 30)

    // Bits 40 to 44 disable the rules that free memory while a member is unreachable.
    /// Every expired key waits for the settle cut.
    public static let keepsYoungExpired = Faults(rawValue: 1 << 40)
    /// The sweep also removes expired keys that an absent member has seen.
    public static let removesOldExpired = Faults(rawValue: 1 << 41)
    /// The cut alone decides whether a key is too new for an unreachable member to have seen, ignoring later failures.
    public static let judgesYouthByCut = Faults(rawValue: 1 << 42)
    /// Every reset waits for the settle cut.
    public static let resetsWaitForAll = Faults(rawValue: 1 << 43)
    /// A reset is dropped before the author of its run has applied it.
    public static let dropsResetsEarly = Faults(rawValue: 1 << 44)
}

/// The receiver's side of a merge: the partition's version vector, and removes that arrived before their targets.
public struct MergeContext: Sendable {
    /// The receiver's version vector, excluding this frame.
    public var versions: VersionVector
    public var deferred: Deferred
    public var pendingClears: PendingClears

    public init(
        versions: VersionVector = VersionVector(), deferred: Deferred = Deferred(),
        pendingClears: PendingClears = PendingClears()
    ) {
        self.versions = versions
        self.deferred = deferred
        self.pendingClears = pendingClears
    }

    /// Call after merging a frame's records. Advances the version vector and drops the pending removes it now covers.
    public mutating func advance(to stamp: Stamp) {
        versions.advance(to: stamp)
        deferred.purge(versions)
        pendingClears.purge(versions)
    }

    #if DEBUG
        public var faults: Faults = []
    #else
        public var faults: Faults { [] }
    #endif
}
