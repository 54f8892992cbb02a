/// What a record was written against: the frame around it, which names its write and what its author had seen.
import Base

public struct FrameContext: Sendable {
    /// The frame's own stamp: the dot of everything its records add.
    public var stamp: Stamp
    /// What the origin had applied in the partition before this frame.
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

    /// The same for a key of which the author had seen more.
    public func knowing(_ seenAhead: VersionVector) -> FrameContext {
        if seenAhead.stamps.isEmpty { return self }
        var context = self
        context.dependencies.formUnion(seenAhead)
        return context
    }

    /// The context of a clear that covers only what was stamped before a horizon.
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

    /// Whether this is a later frame of the same origin that covers every dot that `earlier` covers.
    func includes(_ earlier: FrameContext) -> Bool {
        origin == earlier.origin && prev >= earlier.prev && cut >= earlier.cut
            && earlier.dependencies.stamps.allSatisfy { $0.replica == origin || covers($0) }
    }
}

/// Rules to leave out, so that the tests can show that each is needed. Only debug builds look at them.
public struct Faults: OptionSet, Sendable {
    public let rawValue: UInt64
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    // Bits 48 and up switch off the fixes of faults that the soak has found.
    /// A node that meets its first peer does not log that it has freed expired values.
    public static let replaysFreedValues = Faults(rawValue: 1 << 48)
    /// A replay drops the dependencies of frames that the next generation wrote during a snapshot.
    public static let dropsSnapshotDependencies = Faults(rawValue: 1 << 49)
    /// The next generation takes the last write of the former one for its own.
    public static let inheritsFormerWrites = Faults(rawValue: 1 << 50)

    // Bits 56 and up, 18 and 47 switch off the rules of `LifetimeRules`.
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
    /// Only the general form of a state can leave these out.
    public static let lifetimeRules = Faults(rawValue: 0xFF << 56 | 1 << 47 | 1 << 18)

    // Bits 32 to 39 are about the packing of patches.
    /// No rule is left out, but patches are packed however few and however recent they are.
    public static let packsEagerly = Faults(rawValue: 1 << 32)
    public static let neverPacks = Faults(rawValue: 1 << 33)
    /// A pack keeps the bits that other replicas have overwritten since.
    public static let packsOverwritten = Faults(rawValue: 1 << 34)
    /// A node that no longer has the last patch of a pack adds the packed one.
    public static let packsWithoutLast = Faults(rawValue: 1 << 35)
    /// Patches are packed that the absent member may have seen.
    public static let packsOldPatches = Faults(rawValue: 1 << 36)
    /// Patches are packed that a linked member lacks.
    public static let packsUnshared = Faults(rawValue: 1 << 37)
    /// APPENDs are packed although other patches stand between them.
    public static let packsAppendsAcross = Faults(rawValue: 1 << 38)

    public static let noDeferred = Faults(rawValue: 1)
    public static let earlyLoserDrop = Faults(rawValue: 2)
    public static let noRunStart = Faults(rawValue: 4)
    public static let clearCoversOwnFrame = Faults(rawValue: 8)
    public static let noPendingClear = Faults(rawValue: 16)
    /// An EXPIRE replaces only those it spells out, not those up to its cut.
    public static let noCutCover = Faults(rawValue: 32)
    /// A patch on a settled value is applied to a value that is not.
    public static let noFoldForPatch = Faults(rawValue: 64)
    public static let severalRecords = Faults(rawValue: 128)
    public static let ignoresCut = Faults(rawValue: 256)
    public static let settlesAtOwnCut = Faults(rawValue: 512)
    /// A state's versions are taken over before its keys.
    public static let joinRaisesEarly = Faults(rawValue: 1024)
    /// What the sender of a state removed ahead of its coming is not taken over.
    public static let joinForgetsPending = Faults(rawValue: 2048)
    /// What the sender of a state does not have stays.
    public static let joinKeepsAbsent = Faults(rawValue: 4096)
    /// What the sender of a state left out is taken for absent.
    public static let joinClearsUnsent = Faults(rawValue: 8192)
    /// Parts that settled go by their own stamps, as if neither node had settled anything.
    public static let joinIgnoresPast = Faults(rawValue: 16384)
    /// What is part of a value that settled is merged with it once more.
    public static let repeatsSettled = Faults(rawValue: 32768)
    /// A remove covers only what its author's versions cover, not what a state had shown beyond them.
    public static let forgetsSeenAhead = Faults(rawValue: 65536)
    /// No rule is left out, but plain records go by the general rules too.
    public static let composesAll = Faults(rawValue: 131072)
    /// A write to one of two types under a key leaves the other there.
    public static let keepsOtherTypes = Faults(rawValue: 1 << 19)
    /// What has expired by the clock is forgotten before the settle cut has passed its deadline.
    public static let reclaimsByClock = Faults(rawValue: 1 << 20)
    /// A group takes ids for handed out whose entries this node has not seen.
    public static let spansCoverUnseen = Faults(rawValue: 1 << 21)
    /// A consumer's cells outlive the stream.
    public static let keepsOvertakenGroups = Faults(rawValue: 1 << 22)
    /// No rule is left out, but every collection is walked and freed in slices, as large ones are.
    public static let takesLargePaths = Faults(rawValue: 1 << 23)
    /// The DEL of a HyperLogLog begins no epoch.
    public static let noEpoch = Faults(rawValue: 1 << 24)
    /// A cell settles although the stamp of its write decides between two types.
    public static let settlesContested = Faults(rawValue: 1 << 25)
    /// A partition goes on settling while a snapshot walks it.
    public static let settlesWhileWalked = Faults(rawValue: 1 << 26)
    /// An EXPIRE of a cell without a value is forgotten at once.
    public static let dropsOrphanDeadlines = Faults(rawValue: 1 << 27)
    /// A collection that was built aside goes in although a remove waits for one of its cells.
    public static let stagesPastClears = Faults(rawValue: 1 << 28)
    /// A PFADD whose author has forgotten the epoch passes for one that had not seen the DEL.
    public static let comparesForgottenEpochs = Faults(rawValue: 1 << 29)
    /// A node forgets an expired value although another type stands behind it.
    public static let reclaimsContested = Faults(rawValue: 1 << 30)

    // Bits 40 to 46 switch off the rules for the time in which a member is away.
    /// Every expired key waits for the settle cut.
    public static let keepsYoungExpired = Faults(rawValue: 1 << 40)
    /// The sweep also removes expired keys that an absent member has seen.
    public static let removesOldExpired = Faults(rawValue: 1 << 41)
    /// A key counts as young by the cut alone, whichever members have fallen silent since.
    public static let judgesYouthByCut = Faults(rawValue: 1 << 42)
    /// Every reset waits for the settle cut.
    public static let resetsWaitForAll = Faults(rawValue: 1 << 43)
    /// A reset goes before the author of its run has applied it.
    public static let dropsResetsEarly = Faults(rawValue: 1 << 44)
}

/// The receiver's side of a merge: what it has applied in the partition, and what it remembers of removes
/// that came before what they remove.
public struct MergeContext: Sendable {
    /// What the receiver has applied, this frame not included.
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

    /// Call after a frame's records are merged: advances the versions and forgets what they now cover.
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
