/// The causal state of a partition: its hybrid logical clock, version vector, fences and stable cuts. It holds no keys.
///
/// The cuts are the node's. Replication computes them from the members' announcements and passes them down. On a standalone
/// node every write is stable at once.
import A2Base
import A2CRDT

public struct CausalState: ~Copyable {
    /// The author of local writes.
    public private(set) var replica: Replica
    /// Whether this node is the only member.
    public private(set) var isStandalone: Bool
    /// Whether cells may hold writes that the version vector does not cover.
    private(set) var holdsAhead = false
    var clock = HybridClock()
    var draftStamp = Stamp.zero
    /// The stamp of this replica's latest frame here.
    var latestOwnStamp = Stamp.zero
    /// The stable cut: every member has applied all writes up to it. Only `discardAll` lowers this cut and the settle
    /// cut, to zero.
    private(set) var cut = Stamp.zero {
        didSet { invariant(cut >= oldValue || cut.isZero, "a partition's stable cut falls") }
    }
    private var announcedByAll = Stamp.zero {
        didSet { invariant(announcedByAll >= oldValue || announcedByAll.isZero, "a partition's settle cut falls") }
    }
    /// Nothing settles until the settle cut has passed this stamp. It is set when a state brings writes of a replica that
    /// the cuts so far did not account for.
    private var settlesAfter = Stamp.zero
    /// The latest stamp of this replica from before the last restart.
    private var recoveredOwnStamp = Stamp.zero
    var dependencyChain = Dependencies()
    /// The version vector, and the removes that arrived before the writes they remove. This replica's entry may lag behind
    /// `latestOwnStamp`.
    var receiver = MergeContext()
    /// For each replica, the stamp up to which this node has applied all its writes, not only those of this partition.
    private(set) var fences = VersionVector()
    /// The progress of each member, which replication passes down together with the cuts.
    public var members = MemberProgress()
    /// For each replica, the latest write that a cell may hold beyond the version vector.
    private var ahead = VersionVector() { didSet { holdsAhead = !ahead.stamps.isEmpty } }
    /// The stamp of this replica's latest frame according to a joined state. `joinedOwnDependencies` is the dependency
    /// vector of that frame.
    private var joinedOwnStamp = Stamp.zero
    private var joinedOwnDependencies = VersionVector()
    /// The number of snapshots and exports that are scanning the partition; see `beginWalk`.
    private var walkers = 0

    init(_ replica: Replica, isStandalone: Bool = true) {
        self.replica = replica
        self.isStandalone = isStandalone
    }

    @inline(__always)
    var faults: Faults { receiver.faults }

    /// Whether a test has switched a rule off.
    public var breaksRules: Bool { !faults.subtracting([.takesLargePaths, .packsEagerly, .composesAll]).isEmpty }

    /// Whether a test forces small keys onto the code paths for large ones.
    public var takesLargePaths: Bool { faults.contains(.takesLargePaths) }

    // MARK: Versions

    /// The partition's version vector, including this replica.
    public var versions: VersionVector {
        var versions = receiver.versions
        versions.advance(to: latestOwnStamp)
        return versions
    }

    /// The dependencies of a local frame: everything applied from other replicas.
    public var dependencies: VersionVector { receiver.versions }

    /// The highest stamp of `origin` applied here.
    @inline(__always)
    public func latestStamp(of origin: Replica) -> Stamp {
        let latest = receiver.versions[origin]
        return origin == replica ? max(latest, latestOwnStamp) : latest
    }

    /// Whether this write has been applied here, or was lost everywhere in a crash of its author.
    public func hasPassed(_ stamp: Stamp) -> Bool {
        stamp <= latestStamp(of: stamp.replica) || stamp <= cut || fences.covers(stamp)
    }

    /// Whether the author of this write may have seen another write that has not arrived here. That is possible because
    /// delivery is not causal.
    func mayHaveOvertaken(_ stamp: Stamp) -> Bool {
        guard stamp > cut, let index = dependencyChain.last(of: stamp.replica) else { return false }
        for seen in dependencyChain.origins[index].versions.stamps
        where !hasPassed(seen) && latestStamp(of: seen.replica) < stamp { return true }
        return false
    }

    /// Whether all writes of the stamp's replica up to it have been applied on this node.
    public func isBehindFence(_ stamp: Stamp) -> Bool {
        stamp.replica == replica || stamp <= cut || fences.covers(stamp)
    }

    /// The stamp of each replica's latest write here, for those above the stable cut, which some member may still lack.
    public var unstableStamps: [Stamp] { isStandalone ? [] : versions.stamps.filter { $0 > cut } }

    /// The highest tick that this partition has issued or seen.
    public var latestTick: UInt64 { clock.tick }

    /// Why a frame cannot be applied now; nil if it is the next one of its origin.
    @inline(__always)
    func refusal(of stamp: Stamp, after prev: Stamp) -> MergeOutcome? {
        let latest = latestStamp(of: stamp.replica)
        if stamp <= latest { return .duplicate }
        if prev == latest { return nil }
        return prev > latest ? .gap(after: latest) : .fork
    }

    /// Call after the records of a frame have been merged.
    @inline(__always)
    mutating func noteMerged(_ stamp: Stamp) {
        #if DEBUG
            invariant(stamp > latestStamp(of: stamp.replica), "a frame that does not raise its origin's version")
        #endif
        receiver.advance(to: stamp)
        dependencyChain.noteNews()
        clock.observe(stamp)
    }

    /// Call instead of `noteMerged` for a frame that this node wrote while it was standalone.
    @inline(__always)
    mutating func noteReplayed(_ stamp: Stamp) {
        clock.observe(stamp)
        latestOwnStamp = stamp
    }

    // MARK: Local writes

    @inline(__always)
    mutating func stampForWrite(at nowMilliseconds: Int64) -> Stamp {
        if draftStamp.isZero { draftStamp = clock.next(unixMilliseconds: nowMilliseconds, replica: replica) }
        #if DEBUG
            invariant(draftStamp >= latestOwnStamp, "a write is stamped before an earlier one of its replica")
        #endif
        return draftStamp
    }

    /// The stamp that a write would have now.
    @inline(__always)
    func nextStamp(at nowMilliseconds: Int64) -> Stamp {
        if !draftStamp.isZero { return draftStamp }
        var clock = clock
        return clock.next(unixMilliseconds: nowMilliseconds, replica: replica)
    }

    /// The context for composing the current frame's deltas.
    mutating func author(at nowMilliseconds: Int64) -> Delta.Author {
        Delta.Author(
            stamp: stampForWrite(at: nowMilliseconds), nowMilliseconds: nowMilliseconds, announcedCut: announcedCut,
            foldedUpTo: foldedUpTo, dependencies: dependenciesBehind())
    }

    /// Whether the current frame must carry dependencies: it is the first after the chain was restarted, or it follows
    /// a peer's frame.
    @inline(__always)
    public var hasDependenciesToTell: Bool { dependencyChain.hasNews }

    /// Whether the frame carries the full vector instead of a delta.
    public var tellsAllDependencies: Bool { dependencyChain.tellsAll }

    /// The dependency entries for the current frame.
    @inline(__always)
    public mutating func takeDependencies() -> FewStamps { dependencyChain.take(receiver.versions, author: replica) }

    /// Ensures that no later local write has a tick at or below this one.
    public mutating func raiseFence(tick: UInt64) {
        clock.observe(Stamp(tick: tick, replica: replica))
    }

    // MARK: Stable cuts

    /// The stable cut that local frames carry.
    @inline(__always)
    public var announcedCut: Stamp { isStandalone ? latestOwnStamp : cut }

    /// A member may have folded any run of this replica that ended at or before this stamp. The last cut announced
    /// before a restart is unknown, so all earlier writes count.
    @inline(__always)
    var foldedUpTo: Stamp { max(announcedCut, recoveredOwnStamp) }

    /// The lowest stable cut that any member has announced. History at or before it may be compacted.
    @inline(__always)
    public var settleCut: Stamp {
        if isStandalone { return latestOwnStamp }
        if announcedByAll < settlesAfter { return .zero }
        // This node's own cut is not enough. A member with a lower cut may still continue a run of increments, and its
        // next frame would repeat the sum that was folded here.
        return faults.contains(.settlesAtOwnCut) ? cut : announcedByAll
    }

    /// The stable cut, if it accounts for all members. Zero on a standalone node, and while unsettled writes remain
    /// from before two groups of nodes learned of each other.
    var cutAgreed: Stamp { isStandalone || announcedByAll < settlesAfter ? .zero : cut }

    mutating func startCounting() {
        isStandalone = false
        dependencyChain.startOver()
    }

    /// Adopts the node's cuts, and the fences up to which it has applied all writes of each replica.
    mutating func adopt(cut: Stamp, settleCut: Stamp, fences: VersionVector) {
        self.cut = max(self.cut, cut)
        if !isWalked { announcedByAll = max(announcedByAll, settleCut) }
        // A peer's state, or the log from before a restart, may have given a higher fence than any received since.
        if fences.covers(self.fences) { self.fences = fences } else { self.fences.formUnion(fences) }
        if receiver.deferred.isEmpty, receiver.pendingClears.isEmpty { return }
        // Writes lost everywhere in a crash never arrive, so their pending removes can be dropped.
        var applied = receiver.versions
        applied.formUnion(fences)
        receiver.deferred.purge(applied)
        receiver.pendingClears.purge(applied)
    }

    /// Raises the stable cut of a partition that has received its base state, which has every write up to the node's
    /// cut.
    public mutating func raiseCut(to cut: Stamp) { self.cut = max(self.cut, cut) }

    /// Whether the writes of `known`'s replica have been applied here up to `known` or `cut`, whichever is lower.
    ///
    /// This replica is no exception: a node on an older copy of its directory lacks own writes that its peers have settled.
    @inline(__always)
    private func holds(_ known: Stamp, upTo cut: Stamp) -> Bool {
        let replica = known.replica
        return latestStamp(of: replica) >= min(known, cut) || fences[replica] >= cut
            || replica == self.replica && faults.contains(.assumesOwnWrites)
    }

    /// Whether this partition has everything that a frame's cut declares stable: the author's dependencies up to the
    /// cut, which every member must have.
    func holdsEverything(upTo cut: Stamp, of dependencies: VersionVector) -> Bool {
        for known in dependencies.stamps where !holds(known, upTo: cut) { return false }
        return true
    }

    @inline(__always)
    func holdsEverything(
        upTo cut: Stamp, _ dependencies: borrowing FewStamps, isAll: Bool, at index: Int
    ) -> Bool {
        if faults.contains(.ignoresCut) { return true }
        for place in 0..<dependencies.count where !holds(dependencies[place], upTo: cut) { return false }
        return isAll || holdsEverything(upTo: cut, of: dependencyChain.origins[index].versions)
    }

    /// Starts a snapshot scan. Settling is suspended until it ends, so that concurrent writes keep their stamps in the
    /// snapshot; the log replays them too.
    public mutating func beginWalk() { walkers += 1 }

    var isWalked: Bool { walkers > 0 && !faults.contains(.settlesWhileWalked) }

    public mutating func endWalk() {
        invariant(walkers > 0, "a walk that ends twice")
        walkers -= 1
    }

    /// The highest stable cut and settle cut that recovery has restored from the snapshot and the log.
    public var recoveredCuts: (cut: Stamp, settleCut: Stamp) { (cut, announcedByAll) }

    // MARK: Writes beyond the version vector
    //
    // A peer exports its state in slices and accepts writes in between, so later slices contain frames that the head does not
    // cover. The version vector rises only to the head's, and those frames arrive afterwards. A remove in the meantime must
    // name the writes that its client has seen, or the frames would bring the key back.

    /// Notes that the partition holds writes with these stamps.
    mutating func noteSeen(_ stamps: VersionVector) { ahead.formUnion(stamps) }

    func mayHoldAhead(_ stamp: Stamp) -> Bool { holdsAhead && ahead.covers(stamp) }

    /// Whether a key may hold a write that the version vector does not cover.
    public var showsMore: Bool {
        let versions = versions
        let cut = announcedCut
        return ahead.stamps.contains { $0 > cut && !versions.covers($0) }
    }

    /// The dependencies of a frame written now, if the partition may hold writes beyond them; otherwise nil.
    mutating func dependenciesBehind() -> VersionVector? {
        guard holdsAhead else { return nil }
        receiver.versions.advance(to: latestOwnStamp)
        let covered = receiver.versions
        let cut = announcedCut
        ahead = VersionVector(ahead.stamps.filter { $0 > cut && !covered.covers($0) })
        return holdsAhead && !faults.contains(.forgetsSeenAhead) ? covered : nil
    }

    /// Call for local writes, so that a write that they removed is rejected when its own frame arrives.
    mutating func rememberUnseen(_ delta: Delta, of key: DatabaseKey, by author: Delta.Author) {
        guard let dependencies = author.dependencies else { return }
        let frame = FrameContext(
            stamp: author.stamp, dependencies: dependencies, prev: latestOwnStamp, cut: author.announcedCut)
        receiver.rememberUnseen(delta, of: key, in: frame.knowing(delta.seenAhead))
    }

    // MARK: Joining a state

    /// Adopts the sender's record of this replica's own writes. Call after `joinState`, on a node that has lost its
    /// data and has written nothing since.
    public mutating func adoptOwnWrites() {
        guard draftStamp.isZero, joinedOwnStamp > latestOwnStamp else { return }
        latestOwnStamp = joinedOwnStamp
        recoveredOwnStamp = joinedOwnStamp
        clock.observe(joinedOwnStamp)
        receiver.advance(to: joinedOwnStamp)
        dependencyChain.startOver()
    }

    /// The local causal context.
    var stateContext: StateContext {
        StateContext(
            versions: versions, fences: fences, settleCut: settleCut, cut: cutAgreed, deferred: receiver.deferred,
            pendingClears: receiver.pendingClears)
    }

    /// Stops settling until all members have announced a cut that is later than the present.
    mutating func postponeSettling() {
        settlesAfter = Stamp(tick: max(clock.tick, announcedByAll.tick) + 1, replica: replica).asCut
    }

    /// Call after all cells of a state have been joined: raises the versions, fences and cuts to the sender's.
    mutating func advance(over joiner: StateJoiner) {
        let there = joiner.head.context
        for (origin, chain) in joiner.head.chains where origin != replica {
            if there.versions[origin] > joiner.known.versions[origin] { dependencyChain.remember(chain, of: origin) }
        }
        for stamp in there.versions.stamps where stamp.replica != replica {
            let isNews = stamp > joiner.known.versions[stamp.replica]
            let hasChain = joiner.head.chains.contains { $0.replica == stamp.replica }
            if isNews, !hasChain { dependencyChain.forget(stamp.replica) }
        }
        // The versions are about to cover the frames of the sender's pending removes, so these frames will never be
        // applied here. Without the removes, the writes that they cover would be accepted on arrival.
        if !faults.contains(.joinForgetsPending) {
            for (key, removals) in there.deferred.sorted {
                for removal in removals { receiver.deferred.insert(removal, of: key) }
            }
            for (key, clears) in there.pendingClears.sortedKeys {
                for clear in clears { receiver.pendingClears.insert(clear, of: key) }
            }
            for (database, clear) in there.pendingClears.databaseClears {
                receiver.pendingClears.insert(clear, ofDatabase: database)
            }
        }
        receiver.versions.advance(to: latestOwnStamp)
        for stamp in there.versions.stamps where stamp.replica != replica { receiver.versions.advance(to: stamp) }
        receiver.deferred.purge(receiver.versions)
        receiver.pendingClears.purge(receiver.versions)
        if there.versions[replica] > joinedOwnStamp {
            joinedOwnStamp = there.versions[replica]
            joinedOwnDependencies = joiner.head.chains.first { $0.replica == replica }?.versions ?? VersionVector()
        }
        // This includes this node's own fence from before its restart. The node promised to write nothing more up to
        // that stamp, and the sender's settled data relies on that.
        for fence in there.fences.stamps { fences.advance(to: fence) }
        clock.observe(fences[replica])
        noteSeen(joiner.seenAhead)
        if joiner.raisesCut {
            cut = max(cut, joiner.head.cut)
            let settled = min(joiner.settledUpTo, joiner.head.cut)
            invariant(settled <= cut, "the settle cut would pass the cut")
            if !isWalked { announcedByAll = max(announcedByAll, settled) }
        }
        dependencyChain.noteNews()
    }

    // MARK: Recovery

    /// Resumes from this replica's latest write in the loaded state, on which its next frame in the log builds.
    mutating func resumeOwnWrites() {
        latestOwnStamp = max(latestOwnStamp, joinedOwnStamp)
        clock.observe(latestOwnStamp)
        receiver.advance(to: latestOwnStamp)
        dependencyChain.resume(told: joinedOwnDependencies)
    }

    mutating func replay(cut: Stamp, settleCut: Stamp, fences: VersionVector) {
        self.fences.formUnion(fences)
        self.cut = max(self.cut, cut)
        announcedByAll = max(announcedByAll, settleCut)
    }

    mutating func finishReplay(tick: UInt64) {
        dependencyChain.startOver()
        raiseFence(tick: tick)
        recoveredOwnStamp = latestOwnStamp
    }

    /// Continues under another replica id, whose first frame has no predecessor. A node does so when it may have lost
    /// its own writes.
    public mutating func switchReplica(as replica: Replica) {
        invariant(draftStamp.isZero, "another replica id in the middle of a frame")
        receiver.versions.advance(to: latestOwnStamp)
        self.replica = replica
        // Zero, unless the log is being replayed over a snapshot taken after this change.
        latestOwnStamp = receiver.versions[replica]
        // Stamps that peers reported for the previous id do not belong to this one.
        if !faults.contains(.inheritsFormerWrites) { joinedOwnStamp = latestOwnStamp }
        joinedOwnDependencies = VersionVector()
        if faults.contains(.dropsSnapshotDependencies) { dependencyChain.forget(replica) }
        dependencyChain.switchReplica(as: replica)
    }

    /// Forgets the versions, fences, cuts and pending removes. The clock does not go back.
    mutating func discardAll() {
        receiver.versions = VersionVector()
        receiver.deferred = Deferred()
        receiver.pendingClears = PendingClears()
        ahead = VersionVector()
        fences = VersionVector()
        joinedOwnDependencies = VersionVector()
        cut = .zero
        announcedByAll = .zero
        settlesAfter = .zero
        latestOwnStamp = .zero
        joinedOwnStamp = .zero
        recoveredOwnStamp = .zero
        dependencyChain = Dependencies()
    }
}
