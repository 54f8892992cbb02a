/// The causal state of a partition: its hybrid logical clock, version vector, fences and stable cuts. It holds no keys.
///
/// The cuts are the node's. Replication computes them from the members' announcements and passes them down. On a standalone
/// node every write is stable at once.
import Base
import CRDT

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
    private(set) var cut = Stamp.zero
    private var announcedByAll = Stamp.zero
    /// Nothing settles until the settle cut has passed this stamp. It is set when a state brings writes of a replica that
    /// the cuts so far did not account for.
    private var settlesAfter = Stamp.zero
    /// The latest stamp of this replica from before the last restart.
    private var formerOwnPast = Stamp.zero
    var dependencyChain = Dependencies()
    /// The version vector, and the removes that arrived before the writes they remove. This replica's entry may lag behind
    /// `latestOwnStamp`.
    var receiver = MergeContext()
    /// For each replica, the stamp up to which all its writes have been applied, in any partition.
    private(set) var fences = VersionVector()
    /// Passed down with the cuts.
    public var members = MemberProgress()
    /// For each replica, the latest write that a cell may hold beyond the version vector.
    private var ahead = VersionVector() { didSet { holdsAhead = !ahead.stamps.isEmpty } }
    /// The latest stamp of this replica in a joined state, and the dependency vector of that frame.
    private var ownPast = Stamp.zero
    private var ownTold = VersionVector()
    /// The number of snapshots being written.
    private var walkers = 0

    init(_ replica: Replica, isStandalone: Bool = true) {
        self.replica = replica
        self.isStandalone = isStandalone
    }

    @inline(__always)
    var faults: Faults { receiver.faults }

    /// Whether a test has switched a rule off.
    public var breaksRules: Bool { !faults.subtracting([.takesLargePaths, .packsEagerly, .composesAll]).isEmpty }

    /// Whether a test sends small keys along the paths of large ones.
    public var takesLargePaths: Bool { faults.contains(.takesLargePaths) }

    // MARK: Versions

    /// For each replica the highest stamp applied here, this one's own included.
    public var versions: VersionVector {
        var versions = receiver.versions
        versions.advance(to: latestOwnStamp)
        return versions
    }

    /// What a frame of this replica depends on: everything applied here from others.
    public var dependencies: VersionVector { receiver.versions }

    /// The highest stamp of `origin` applied here.
    @inline(__always)
    public func latestStamp(of origin: Replica) -> Stamp {
        let latest = receiver.versions[origin]
        return origin == replica ? max(latest, latestOwnStamp) : latest
    }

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
        assert(stamp > latestStamp(of: stamp.replica), "a frame that does not raise its origin's version")
        receiver.advance(to: stamp)
        dependencyChain.noteNews()
        clock.observe(stamp)
    }

    /// The same for a frame that this node wrote while it was standalone.
    @inline(__always)
    mutating func noteReplayed(_ stamp: Stamp) {
        clock.observe(stamp)
        latestOwnStamp = stamp
    }

    // MARK: Local writes

    @inline(__always)
    mutating func stampForWrite(at nowMilliseconds: Int64) -> Stamp {
        if draftStamp.isZero { draftStamp = clock.next(unixMilliseconds: nowMilliseconds, replica: replica) }
        return draftStamp
    }

    /// The stamp that a write would have now.
    @inline(__always)
    func nextStamp(at nowMilliseconds: Int64) -> Stamp {
        if !draftStamp.isZero { return draftStamp }
        var clock = clock
        return clock.next(unixMilliseconds: nowMilliseconds, replica: replica)
    }

    /// The replica that writes the frame being drafted, and what is known here.
    mutating func author(at nowMilliseconds: Int64) -> Delta.Author {
        Delta.Author(
            stamp: stampForWrite(at: nowMilliseconds), nowMilliseconds: nowMilliseconds, announcedCut: announcedCut,
            foldedUpTo: foldedUpTo, dependencies: dependenciesBehind())
    }

    /// Whether the frame being drafted has dependencies to tell: never twice in a row without a peer's frame
    /// between, so never on a node without peers but for its first.
    @inline(__always)
    public var hasDependenciesToTell: Bool { dependencyChain.hasNews }

    /// Whether those to tell are all of them, not only what changed.
    public var tellsAllDependencies: Bool { dependencyChain.tellsAll }

    /// What the frame being drafted tells of its dependencies.
    @inline(__always)
    public mutating func takeDependencies() -> FewStamps { dependencyChain.take(receiver.versions, author: replica) }

    /// Nothing is written here any more with a tick at or below this.
    public mutating func raiseFence(tick: UInt64) {
        clock.observe(Stamp(tick: tick, replica: replica))
    }

    // MARK: Stable cuts

    /// What every member is known to have applied.
    @inline(__always)
    public var announcedCut: Stamp { isStandalone ? latestOwnStamp : cut }

    /// A member may have folded any run of this replica that ended at or before this: of a former life it is not known
    /// which cut it announced last.
    @inline(__always)
    var foldedUpTo: Stamp { max(announcedCut, formerOwnPast) }

    /// What every member has announced as its cut: history at or before it may be forgotten.
    @inline(__always)
    public var settleCut: Stamp {
        if isStandalone { return latestOwnStamp }
        if announcedByAll < settlesAfter { return .zero }
        return faults.contains(.settlesAtOwnCut) ? cut : announcedByAll
    }

    /// The cut, where it speaks of all members: not on a node that counts only itself, nor while there are writes here
    /// from before both sides had heard of each other.
    var cutAgreed: Stamp { isStandalone || announcedByAll < settlesAfter ? .zero : cut }

    mutating func startCounting() {
        isStandalone = false
        dependencyChain.startOver()
    }

    /// Takes over the node's cuts, and the fences up to which it has applied everything of each replica.
    mutating func adopt(cut: Stamp, settleCut: Stamp, fences: VersionVector) {
        self.cut = max(self.cut, cut)
        if !isWalked { announcedByAll = max(announcedByAll, settleCut) }
        // A state, or this node's former life, may have shown more of a replica than has been heard since.
        if fences.covers(self.fences) { self.fences = fences } else { self.fences.formUnion(fences) }
        if receiver.deferred.isEmpty, receiver.pendingClears.isEmpty { return }
        // What a crash has lost everywhere never comes; no node has to remember that it was removed.
        var applied = receiver.versions
        applied.formUnion(fences)
        receiver.deferred.purge(applied)
        receiver.pendingClears.purge(applied)
    }

    /// Whether what was known of one replica is here, as far as the cut speaks of it.
    @inline(__always)
    private func holds(_ known: Stamp, upTo cut: Stamp) -> Bool {
        let replica = known.replica
        return replica == self.replica || receiver.versions[replica] >= min(known, cut) || fences[replica] >= cut
    }

    /// Whether everything that a frame's cut promises to be everywhere is here. All that its author knew of a
    /// replica up to the cut is what every member has of it.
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

    /// A snapshot writes this partition out, slice by slice. Nothing more settles until it is done: writes in between
    /// keep their stamps in the snapshot, and the log repeats them.
    public mutating func beginWalk() { walkers += 1 }

    private var isWalked: Bool { walkers > 0 && !faults.contains(.settlesWhileWalked) }

    public mutating func endWalk() {
        precondition(walkers > 0, "a walk that ends twice")
        walkers -= 1
    }

    /// The highest cut here, and the highest settle cut: what was stable before.
    public var recoveredCuts: (cut: Stamp, settleCut: Stamp) { (cut, announcedByAll) }

    // MARK: Writes beyond the version vector
    //
    // A peer exports its state in slices and accepts writes in between, so later slices contain frames that the head does not
    // cover. The version vector rises only to the head's, and those frames arrive afterwards. A remove in the meantime must
    // name the writes that its client has seen, or the frames would bring the key back.

    /// There are parts here that go by these stamps.
    mutating func noteSeen(_ stamps: VersionVector) { ahead.formUnion(stamps) }

    /// Whether a key here may show a write that the versions do not cover.
    public var showsMore: Bool {
        let versions = versions
        let cut = announcedCut
        return ahead.stamps.contains { $0 > cut && !versions.covers($0) }
    }

    /// What a frame written now depends on, where more may be here than that covers; nil where all of it is covered.
    mutating func dependenciesBehind() -> VersionVector? {
        guard holdsAhead else { return nil }
        receiver.versions.advance(to: latestOwnStamp)
        let covered = receiver.versions
        let cut = announcedCut
        ahead = VersionVector(ahead.stamps.filter { $0 > cut && !covered.covers($0) })
        return holdsAhead && !faults.contains(.forgetsSeenAhead) ? covered : nil
    }

    /// To be called for what this replica has written: what it removed is refused when it comes by its own frame.
    mutating func rememberUnseen(_ delta: Delta, of key: DatabaseKey, by author: Delta.Author) {
        guard let dependencies = author.dependencies else { return }
        let frame = FrameContext(
            stamp: author.stamp, dependencies: dependencies, prev: latestOwnStamp, cut: author.announcedCut)
        receiver.rememberUnseen(delta, of: key, in: frame.knowing(delta.seenAhead))
    }

    // MARK: Joining a state

    /// Takes the sender's word for this replica's own past: to be called after `joinState`, by a node that has lost
    /// its memory and has written nothing since.
    public mutating func adoptOwnPast() {
        guard draftStamp.isZero, ownPast > latestOwnStamp else { return }
        latestOwnStamp = ownPast
        formerOwnPast = ownPast
        clock.observe(ownPast)
        receiver.advance(to: ownPast)
        dependencyChain.startOver()
    }

    /// What is known here.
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
        if there.versions[replica] > ownPast {
            ownPast = there.versions[replica]
            ownTold = joiner.head.chains.first { $0.replica == replica }?.versions ?? VersionVector()
        }
        // A former life's too: what is settled there is told from it here as well. It has promised to write nothing more up
        // to there.
        for fence in there.fences.stamps { fences.advance(to: fence) }
        clock.observe(fences[replica])
        noteSeen(joiner.seenAhead)
        if joiner.raisesCut {
            cut = max(cut, joiner.head.cut)
            let settled = min(joiner.settledUpTo, joiner.head.cut)
            assert(settled <= cut, "the settle cut would pass the cut")
            if !isWalked { announcedByAll = max(announcedByAll, settled) }
        }
        dependencyChain.noteNews()
    }

    // MARK: Recovery

    /// This replica's own writes are the latest of its state, and its next frame in the log builds on the last.
    mutating func resumeOwnPast() {
        latestOwnStamp = max(latestOwnStamp, ownPast)
        clock.observe(latestOwnStamp)
        receiver.advance(to: latestOwnStamp)
        dependencyChain.resume(told: ownTold)
    }

    mutating func replay(cut: Stamp, settleCut: Stamp, fences: VersionVector) {
        self.fences.formUnion(fences)
        self.cut = max(self.cut, cut)
        announcedByAll = max(announcedByAll, settleCut)
    }

    mutating func finishReplay(tick: UInt64) {
        dependencyChain.startOver()
        raiseFence(tick: tick)
        formerOwnPast = latestOwnStamp
    }

    /// The node may have lost own writes and continues as its next generation, whose first frame has no predecessor.
    public mutating func goOn(as replica: Replica) {
        precondition(draftStamp.isZero, "another generation in the middle of a frame")
        receiver.versions.advance(to: latestOwnStamp)
        self.replica = replica
        // Nothing, but where a snapshot that a log is replayed over was taken after this.
        latestOwnStamp = receiver.versions[replica]
        // What others told of the former generation is not this one's past.
        if !faults.contains(.inheritsFormerWrites) { ownPast = latestOwnStamp }
        ownTold = VersionVector()
        if faults.contains(.dropsSnapshotDependencies) { dependencyChain.forget(replica) }
        dependencyChain.goOn(as: replica)
    }

    /// Forgets the cluster. The clock does not go back.
    mutating func discardAll() {
        receiver.versions = VersionVector()
        receiver.deferred = Deferred()
        receiver.pendingClears = PendingClears()
        (ahead, fences, ownTold) = (VersionVector(), VersionVector(), VersionVector())
        (cut, announcedByAll, settlesAfter) = (.zero, .zero, .zero)
        (latestOwnStamp, ownPast, formerOwnPast) = (.zero, .zero, .zero)
        dependencyChain = Dependencies()
    }
}
