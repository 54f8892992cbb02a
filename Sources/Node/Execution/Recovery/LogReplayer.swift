/// Crash recovery: rebuilds a node from its snapshot and its write-ahead log.
///
/// Several replayers may run in parallel, each on its share of the partitions. Each reads the whole log and applies the
/// entries for its own. Nothing is logged meanwhile, and no other thread uses the partitions.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2Options
import A2PeerWire

/// Why replay failed: the log is corrupt in a way that checksums do not detect, has a format that this build does not
/// read, or belongs to another node.
public enum ReplayFailure: Error, Equatable, CustomStringConvertible {
    case unknownKind(Int)
    case malformed(String)
    /// The records of a frame, which an operator can skip.
    case undecodable(Culprit, key: DatabaseKey?)
    case version(String, found: Int, spoken: Int)
    /// A frame that does not follow the last one of its origin.
    case gap(partition: Int, origin: Replica, last: Stamp, frame: Stamp)

    public var description: String {
        switch self {
        case .unknownKind(let kind): "an entry of kind \(kind), which this build does not know"
        case .malformed(let what): "\(what) that cannot be read"
        case .undecodable(let write, let key): "\(write.described(key: key)), which cannot be decoded"
        case .version(let what, let found, let spoken):
            "\(what) of format version \(found), where this build reads \(spoken)"
        case .gap(let partition, let origin, let last, let frame):
            "partition \(partition): the frame \(frame) of replica \(origin) does not follow the last one, \(last)"
        }
    }
}

extension Culprit {
    /// The description of a write, with the key of its first record.
    public func described(key: DatabaseKey?) -> String {
        description + (key.map { " to \(Culprit.key(database: $0.database, name: $0.key))" } ?? "")
    }
}

public struct LogReplayer: ~Copyable {
    /// Must be first: ThreadSanitizer attributes changes of the context to this struct's first word. If that were the
    /// node, it would report a race between parallel replayers.
    private let context: UnsafeMutablePointer<ExecutionContext>
    private let node: Node
    private let partitions: PartitionArray
    /// This replayer owns every `shareCount`th partition from `share` up to, but excluding, `shareEnd`.
    private let share: Int
    private let shareCount: Int
    private let shareEnd: Int
    /// The node's replica at the current point of the log.
    public private(set) var replica: Replica
    private var formerReplicas: [Replica] = []
    public private(set) var framesReplayed = 0
    private var framesSinceSettling = 0
    private var spiller = Spiller()

    private static var framesBetweenSettling: Int { 4096 }
    /// One pass of compaction moves at most a quarter of an arena.
    private static var compactionPassesMax: Int { 4 }

    /// `countsOthers`: the node had met peers before the snapshot, or there is no snapshot.
    public init(
        node: Node, share: Int, of shareCount: Int, below shareEnd: Int = Slots.partitionCount,
        countsOthers: Bool, nowMilliseconds: Int64
    ) {
        self.node = node
        partitions = node.partitions
        self.share = share
        self.shareCount = shareCount
        self.shareEnd = shareEnd
        replica = node.replica
        context = .allocate(capacity: 1)
        context.initialize(to: ExecutionContext(random: SeededRandom(seed: 1)))
        context.pointee.audience.followedDatabases = node.listeners.audience.followedDatabases
        context.pointee.nowMilliseconds = nowMilliseconds
        context.pointee.access.seconds = UInt32(truncatingIfNeeded: nowMilliseconds / 1000)
        node.memory.refresh(&context.pointee.access)
        if countsOthers { forEachOwn { partitions[$0].pointee.startCounting() } }
    }

    deinit {
        context.deinitialize(count: 1)
        context.deallocate()
    }

    func hasWritten(as other: Replica) -> Bool { other == replica || formerReplicas.contains(other) }

    private func forEachOwn(_ body: (Int) -> Void) {
        for partition in stride(from: share, to: shareEnd, by: shareCount) { body(partition) }
    }

    @inline(__always)
    private func isOwn(_ partition: Int) -> Bool {
        partition >= share && partition < shareEnd && (partition - share) % shareCount == 0
    }

    /// Whether this replayer applies the partition's entries. A partition that the snapshot records as dropped is
    /// skipped, although the log may still have entries from before the drop.
    @inline(__always)
    private func isReplayed(_ partition: Int) -> Bool { isOwn(partition) && partitions[partition].pointee.phase.isHeld }

    /// Sets the phases of this replayer's partitions, and empties those that are no longer held. For a snapshot, call
    /// before its sections are loaded.
    public func hold(_ holding: Holding, cut: Stamp = .zero) {
        forEachOwn { index in
            let partition = partitions[index]
            let phase = holding[index]
            if partition.pointee.phase.isHeld, !phase.isHeld { partition.startOver() }
            partition.pointee.phase = phase
            if phase.takesClients { partition.pointee.causal.raiseCut(to: cut) }
        }
    }

    /// Loads a partition's section of a snapshot.
    public mutating func reload(_ partition: Int, _ state: ByteView) throws(ReplayFailure) {
        guard isReplayed(partition) else { return }
        try check(partitions[partition].pointee.reload(state, &context.pointee))
        finishState(of: partition)
    }

    /// Loads a large snapshot section in chunks, and spills in between. `read` passes each chunk to `take`; a chunk
    /// must end with a slice. Returns false, and empties the partition again, if that fails or the section has no
    /// writes.
    public mutating func reload(
        _ index: Int, inChunks read: (_ take: (ByteView) -> Bool) -> Bool
    ) -> Bool {
        guard isReplayed(index) else { return true }
        let partition = partitions[index]
        let phase = partition.pointee.phase
        let wasStandalone = partition.pointee.isStandalone
        var loader = StateLoader(into: partition)
        let isRead = read { chunk in
            guard (try? loader.load(chunk, context)) != nil else { return false }
            loader.closeCollections()
            if node.memory.hasTier { spill(after: index) }
            return true
        }
        guard isRead, loader.hasWrites, (try? loader.finish(context)) != nil else {
            loader.abandon()
            node.memory.withdraw(partition)
            partition.startOver()
            partition.pointee.phase = phase
            if !wasStandalone { partition.pointee.startCounting() }
            return false
        }
        finishState(of: index)
        return true
    }

    /// Spills and compacts a partition after its state is loaded. Collections are packed only at the state's end, which
    /// leaves up to half of the arena unused. The next partition should reuse that memory, or a node would need more to
    /// start than to run.
    private mutating func finishState(of index: Int) {
        if node.memory.hasTier { spill(after: index) }
        let partition = partitions[index]
        node.memory.report(partition)
        for _ in 0..<Self.compactionPassesMax {
            guard partition.pointee.compact(stepsMax: Self.framesBetweenSettling) else { return }
            while partition.pointee.compact(stepsMax: Self.framesBetweenSettling) {}
        }
    }

    @inline(never)
    private mutating func spill(after changed: Int) {
        let node = node
        let partitions = partitions
        let first = share
        let step = shareCount
        node.memory.report(partitions[changed])
        _ = spiller.finish(on: node, downTo: .upkeep, partitionCount: (shareEnd - first + step - 1) / step, context) {
            index, body in
            body(partitions[first + index * step])
            // Return the memory here, because no event loop is running yet to do it.
            partitions[first + index * step].returnSpilledMemory()
        }
    }

    private func check(_ outcome: StateJoinOutcome) throws(ReplayFailure) {
        switch outcome {
        case .joined, .ahead: return
        case .malformed: throw .malformed("a state")
        case .unknownVersion(let version):
            throw .version("a state", found: Int(version), spoken: Int(StateExport.version))
        }
    }

    /// Replays the next entry of the log.
    public mutating func replay(kind: Int, _ content: ByteView) throws(ReplayFailure) {
        guard kind != LogEntryKind.frames.rawValue else { return try replayFrames(content) }
        try replay(LogEntryContent(checking: kind, content))
    }

    public mutating func replay(_ record: LogEntryContent) throws(ReplayFailure) {
        switch record {
        case .frames(let frames): try replayFrames(frames)
        case .state(let partition, let flags, let state):
            try replayState(partition, flags, state)
            if isOwn(partition) { finishState(of: partition) }
        case .keyStates(let partition, let states):
            guard isReplayed(partition) else { return }
            try check(KeyStates(states).replay(in: partitions[partition], context))
        case .event(let event): replay(event)
        }
    }

    @inline(__always)
    private mutating func replayFrames(_ frames: ByteView) throws(ReplayFailure) {
        let fetch = node.memory.tier?.fetch(forFrames: frames, bytesMax: node.memory.share(of: .readAhead)) {
            index, body in
            if isOwn(index) { body(partitions[index]) }
        }
        defer { withExtendedLifetime(fetch) {} }
        var reader = LoggedFrames(.frames(frames))
        while let frame = try reader.next(where: { isOwn($0) }) { try replay(frame.header, frame.records) }
    }

    @inline(__always)
    public mutating func replay(_ header: borrowing FrameHeader, _ records: ByteView) throws(ReplayFailure) {
        guard isReplayed(header.partition) else { return }
        let partition = partitions[header.partition]
        let outcome = partition.pointee.replay(
            stamp: header.stamp, prev: header.prev, cut: header.cut, dependencies: header.dependencies,
            hasAllDependencies: header.hasAllDependencies, records: records, &context.pointee)
        switch outcome {
        case .applied:
            assert(partition.pointee.versions[header.origin] >= header.stamp, "a replayed frame would be applied again")
            framesReplayed += 1
        case .duplicate, .waitsForCut: break
        case .takesLong: preconditionFailure("a replay declines no merge")
        case .malformed:
            throw .undecodable(
                .write(partition: header.partition, stamp: header.stamp), key: RecordCodec.firstKey(of: records))
        case .gap, .fork:
            throw .gap(
                partition: header.partition, origin: header.origin,
                last: partition.pointee.versions[header.origin], frame: header.stamp)
        }
        if node.memory.hasTier { spill(after: header.partition) }
        framesSinceSettling += 1
        if framesSinceSettling == Self.framesBetweenSettling { settle() }
    }

    private mutating func settle() {
        framesSinceSettling = 0
        forEachOwn { index in
            partitions[index].pointee.settleWhatIsStable(&context.pointee)
            // Free and compact here: no loop does upkeep yet, and the log of a cache may replace all its data.
            _ = partitions[index].pointee.freeAbandoned(bucketsMax: Self.framesBetweenSettling)
            _ = partitions[index].pointee.compact(stepsMax: Self.framesBetweenSettling)
            node.memory.report(partitions[index])
        }
    }

    /// Frees the memory that the running node had freed at this point of its log. Expiry writes no frame, so without
    /// this the replay of a cache needs more memory than the cache did. Keys that expired by `unixMilliseconds` are
    /// freed; nil frees no expired key.
    public mutating func makeRoom(expiringUpTo unixMilliseconds: Int64?) {
        settle()
        if let unixMilliseconds {
            let now = exchange(&context.pointee.nowMilliseconds, with: unixMilliseconds)
            let followed = context.pointee.audience.followedDatabases
            context.pointee.audience.followedDatabases = 0
            forEachOwn { index in
                partitions[index].pointee.endSweepPause()
                while partitions[index].pointee.sweepExpired(bucketsMax: Self.framesBetweenSettling, &context.pointee) {
                }
            }
            context.pointee.announcements.removeAll()
            context.pointee.audience.followedDatabases = followed
            context.pointee.nowMilliseconds = now
        }
        forEachOwn { partitions[$0].returnSpilledMemory() }
        reportMemory()
    }

    private func reportMemory() {
        forEachOwn { index in
            node.memory.report(partitions[index])
            node.memory.reportArena(partitions[index])
        }
    }

    private mutating func replayState(
        _ partition: Int, _ flags: LogStateFlags, _ state: ByteView
    ) throws(ReplayFailure) {
        guard isReplayed(partition) else { return }
        if flags.contains(.replaces) {
            partitions[partition].startOver()
            return try check(partitions[partition].pointee.reload(state, &context.pointee))
        }
        try check(partitions[partition].pointee.joinState(state, &context.pointee))
        if flags.contains(.adoptsOwnWrites) || partitions[partition].pointee.phase == .filling {
            partitions[partition].pointee.causal.adoptOwnWrites()
        }
    }

    private mutating func replay(_ event: LogEvent) {
        switch event {
        case .goesOn(let next):
            guard next != replica else { return }
            formerReplicas.append(exchange(&replica, with: next))
            forEachOwn { partitions[$0].pointee.causal.switchReplica(as: next) }
        case .startsCounting(let partition):
            if isOwn(partition) { partitions[partition].pointee.startCounting() }
        case .cuts(let cut, let settleCut, let fences):
            forEachOwn {
                partitions[$0].pointee.replayCuts(cut: cut, settleCut: settleCut, fences: fences, &context.pointee)
            }
        case .holds(let holding, let cut): hold(holding, cut: cut)
        }
    }

    /// Call after the last entry. Stamps up to `leaseMilliseconds` may have been used.
    public mutating func finish(as latest: Replica, leaseMilliseconds: Int64) {
        replay(.goesOn(as: latest))
        let sinceEpoch = UInt64(max(leaseMilliseconds - Stamp.epochMilliseconds, 0))
        forEachOwn {
            invariant(partitions[$0].pointee.replica == latest, "a recovered partition writes under another replica id")
            partitions[$0].pointee.finishReplay(tick: sinceEpoch << Stamp.counterBits, &context.pointee)
            invariant(partitions[$0].pointee.draftStamp.isZero, "a recovery ends inside a frame")
            invariant(
                partitions[$0].pointee.phase.isHeld || partitions[$0].pointee.keyCount == 0,
                "a recovered node has keys of a partition that it has dropped")
            node.memory.report(partitions[$0])
        }
    }
}
