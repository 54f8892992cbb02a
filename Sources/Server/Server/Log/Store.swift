/// The server's handle on a node's data directory. It is opened and locked first, loaded into memory, and then shared
/// by the threads that write the log, the snapshots and the identity.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Storage
import Synchronization

/// Makes the noncopyable directory shareable. That is safe because its own fields never change.
private final class DirectoryBox: @unchecked Sendable {
    let value: DataDirectory
    init(_ value: consuming DataDirectory) { self.value = value }
}

private struct Writing: ~Copyable {
    var writer: LogWriter?
}

final class Store: Sendable {
    let keeper: IdentityKeeper
    /// The node's ids according to its identity file.
    let nodeID: UInt8
    let replica: Replica
    let incarnation: UInt128
    /// Backlog positions before this one belong to earlier runs of the node.
    let backlogStart: UInt64
    private let identity: Identity
    private let directory: DirectoryBox
    private let manifest: Guarded<Manifest>
    private let writing = Guarded<Writing>(Writing(writer: nil))
    private let isRepairing: Bool
    /// The node stopped cleanly and the directory is not a copy, so no process has written since.
    private var isAsLeft: Bool { identity.ending == .clean && !keeper.isCopy }
    private let logger: Logger

    var path: String { directory.value.path }

    /// `backlogStart` is the start time shifted by this many bits. A backlog never grows by more than four megabytes a
    /// millisecond, so the positions of two runs do not overlap.
    private static let backlogBytesPerMillisecondBits: UInt64 = 22

    private init(
        directory: consuming DataDirectory, identity: consuming IdentityFile,
        settings: Settings, logger: Logger
    ) throws(StorageError) {
        self.identity = identity.identity
        self.logger = logger
        isRepairing = settings.flag(.repairFromPeers)
        nodeID = UInt8(truncatingIfNeeded: self.identity.owner.node)
        replica = Replica(exactly: self.identity.owner.replica) ?? Replica(node: nodeID)
        incarnation = self.identity.owner.incarnation
        keeper = IdentityKeeper(identity)
        let latest = max(SystemClock.wallMilliseconds, Int64(self.identity.leaseUnixMilliseconds))
        let startMilliseconds = ServerFaults.reusesPositions.isInjected ? 0 : max(latest - Stamp.epochMilliseconds, 0)
        backlogStart = UInt64(startMilliseconds) << Self.backlogBytesPerMillisecondBits
        manifest = Guarded(try Manifest.read(from: directory))
        self.directory = DirectoryBox(directory)
    }

    /// Locks the directory, and initializes it if it is new.
    static func open(_ settings: Settings, _ logger: Logger) throws(StoreFailure) -> Store {
        let path = settings.text(.dataDir)
        var refusal: String?
        do throws(StorageError) {
            try refuseOtherLevel(path)
            let directory = try DataDirectory(
                path, on: SystemDisk(), for: .serving(processIdentifier: Int(ProcessFacts.id)),
                logFileName: settings.text(.logFile).split(separator: "/").last.map(String.init))
            if directory.isNew {
                let incarnation = Entropy.bytes(16).reduce(UInt128(0)) { $0 << 8 | UInt128($1) }
                let node = UInt32(max(settings.integer(.nodeID), 1))
                let fresh = Identity(
                    owner: LogOwner(node: node, replica: node, incarnation: incarnation),
                    clusterName: settings.text(.cluster))
                var manifest = try Manifest.read(from: directory)
                manifest.beganEmptyUnixMilliseconds = SystemClock.wallMilliseconds
                try manifest.write(to: directory)
                let identity = try IdentityFile(creating: fresh, in: directory)
                return try Store(directory: directory, identity: identity, settings: settings, logger: logger)
            }
            let identity = try IdentityFile(opening: directory)
            let hasSnapshot = try hasSnapshotWithData(directory)
            refusal = objection(to: identity.identity, path, settings, hasSnapshot: hasSnapshot)
            if refusal == nil {
                return try Store(directory: directory, identity: identity, settings: settings, logger: logger)
            }
        } catch {
            throw .storage(error)
        }
        throw .otherNode(refusal ?? "")
    }

    /// Whether any snapshot has data. Users, functions and keyspaces count too, and only the footer's count includes
    /// them.
    private static func hasSnapshotWithData(_ directory: borrowing DataDirectory) throws(StorageError)
        -> Bool
    {
        for facts in try Manifest.read(from: directory).snapshots {
            if facts.keys > 0 { return true }
            if let snapshot = try? SnapshotReader(facts, in: directory), snapshot.footer.keyCount > 0 { return true }
        }
        return false
    }

    /// Throws if the directory is of a newer or an unsupported release. Call before the lock is taken, so that such a
    /// directory stays exactly as it is.
    private static func refuseOtherLevel(_ path: String) throws(StorageError) {
        do throws(StorageError) {
            let directory = try DataDirectory(path, on: SystemDisk(), for: .watching)
            _ = try IdentityFile.read(from: directory, upTo: .ofThisProcess)
        } catch {
            if case .unknownVersion = error.kind { throw error }
        }
    }

    private static func objection(to identity: Identity, _ path: String, _ settings: Settings, hasSnapshot: Bool)
        -> String?
    {
        let node = settings.integer(.nodeID)
        let cluster = settings.text(.cluster)
        // A node that is still waiting for its cluster has written nothing under any id.
        let kept = KeptReplication(identity.members)?.cluster
        let isNamed = kept?.id != nil || kept?.isLoading == false && hasSnapshot
        if node > 0, Int(identity.owner.node) != node, isNamed {
            return
                "\(path) is the data directory of node \(identity.owner.node), but this is node \(node): start it with "
                + "--node-id \(identity.owner.node), or another --data-dir"
        }
        if identity.clusterName != cluster {
            return "\(path) is the data directory of a node of cluster '\(identity.clusterName)', but this node is in "
                + "'\(cluster)': start it with --cluster \(identity.clusterName), or another --data-dir"
        }
        return nil
    }

    /// Whether the node had peers when it last ran.
    var remembersPeers: Bool {
        KeptReplication(identity.members)?.members.contains {
            $0.node != nodeID && !$0.status.isGone
        } ?? false
    }

    // MARK: Loading

    /// Loads the node's data into the partitions, and prepares the log for writing.
    func load(into shared: ProcessState, progress: LoadProgress = LoadProgress()) throws(StoreFailure) -> RecoveredState
    {
        let settings = shared.node.settings
        // With a tier this can take many minutes, in which the log would otherwise be empty.
        if settings.hasTier, !directory.value.isNew {
            logger.notice("reading the snapshot and the log into the tier; clients get LOADING until then")
        }
        let found: (start: StartingPoint, log: RecoveredLog)
        do throws(StorageError) {
            found = try recover(threads: Thread.coreCount, snapshotsChecked: settings.integer(.snapshotKeep))
        } catch {
            throw .storage(error)
        }
        let origin = try origin(of: found.start)
        let loader = StoreLoader(
            node: shared.node, progress: progress, snapshot: found.start.snapshot, log: found.log,
            start: found.start.from, origin: origin, replica: replica,
            leaseMilliseconds: ServerFaults.ignoresLease.isInjected ? 0 : Int64(identity.leaseUnixMilliseconds))
        let load = try loader.load(threads: Thread.coreCount, nowMilliseconds: SystemClock.wallMilliseconds)
        probe("a recovery has read the log, and written nothing")
        shared.node.switchReplica(as: replica)
        shared.node.cluster.holdings.resume(Holding(of: shared.node.partitions))
        do throws(StorageError) {
            try setAsideTornTail(of: found.log)
            try beginWriting(found.log, settings)
        } catch {
            throw .storage(error)
        }
        probe("a recovery has begun its new log")
        // Take a snapshot now: the new log does not continue any, so the next start would need another repair.
        if found.start.isIncomplete { shared.log?.snapshots.ask() }
        if found.log.repair != nil { shared.log?.hasLostHistory.store(true, ordering: .relaxed) }
        if found.log.repair == nil, isAsLeft { notePlaces(found.log, shared.node.backlog) }
        report(found.start, log: found.log, load: load, shared: shared)
        var recovered = try past(found.log)
        let writes = (0..<Slots.partitionCount).map {
            shared.node.partitions[$0].pointee.causal.latestStamp(of: replica)
        }
        recovered.runs = keeper.beginRun(latestWriteTick: (writes.max() ?? .zero).tick)
        recovered.formatLevel = keeper.formatLevel
        return recovered
    }

    private func recover(
        threads: Int, snapshotsChecked: Int
    ) throws(StorageError) -> (start: StartingPoint, log: RecoveredLog) {
        let manifest = manifest.withLock { $0 }
        try directory.value.sweepSnapshots(manifest)
        let start = try StartingPoint.find(in: directory.value, manifest, repairing: isRepairing)
        if !remembersPeers { try start.requireReadableData() }
        for error in start.passedOver {
            logger.error(
                "a snapshot is unusable: recovering from an older one or from the write-ahead log; check the disk, then run BGSAVE",
                ["reason": .text("\(error)")])
        }
        if start.isIncomplete { try directory.value.setAsideSnapshots(skippedBy: start, manifest) }
        // Check as far back as the newest snapshots need, if available. The log kept for undo must not slow startup.
        var files = try LogFiles(directory.value, from: min(manifest.logStart(ofNewest: snapshotsChecked), start.from))
        if !files.reachesBack { files = try LogFiles(directory.value, from: start.from) }
        let scans = Self.scan(files.segments, threads: threads)
        let log = try files.assemble(
            scans, in: directory.value, durable: max(identity.logPosition, manifest.durablePosition),
            owner: identity.owner, repairing: isRepairing)
        return (start, log)
    }

    /// Verifies the segments in parallel.
    private static func scan(_ segments: [LogSegment], threads count: Int) -> [LogSegmentScan] {
        guard segments.count > 1, count > 1 else { return segments.map { $0.scan() } }
        let found = Guarded<[Int: LogSegmentScan]>([:])
        let next = Counter()
        var threads: [Thread] = []
        for _ in 1..<min(count, segments.count) {
            if let thread = try? Thread.start(name: "a2-scan", { work() }) { threads.append(thread) }
        }
        @Sendable func work() {
            while true {
                let index = next.next()
                guard index < segments.count else { return }
                let scan = segments[index].scan()
                found.withLock { $0[index] = scan }
            }
        }
        work()
        for thread in threads { thread.join() }
        return found.withLock { found in segments.indices.compactMap { found[$0] } }
    }

    private final class Counter: Sendable {
        private let number = Atomic<Int>(0)
        func next() -> Int { number.add(1, ordering: .relaxed).oldValue }
    }

    private func origin(of start: StartingPoint) throws(StoreFailure) -> SnapshotOrigin? {
        guard let snapshot = start.snapshot else { return nil }
        guard let origin = snapshot.footer.versions.withView({ SnapshotOrigin($0) }) else {
            throw .snapshot(snapshot.path, partition: 0, .malformed("a footer"))
        }
        return origin
    }

    private func setAsideTornTail(of log: RecoveredLog) throws(StorageError) {
        guard log.tornBytes > 0 else { return }
        var path: String?
        do { path = try log.saveTornTail(on: SystemDisk()) } catch { if !error.isFull { throw error } }
        logger.warning(
            "removed unreadable bytes from the end of the write-ahead log. A crash in the middle of a write leaves such "
                + "bytes, but if the disk has damaged them, acknowledged writes may be lost: check the disk, then delete "
                + "the kept file",
            ["bytes": .number(log.tornBytes), "kept": .text(path ?? "nothing, because the disk is full")])
    }

    private func beginWriting(_ log: RecoveredLog, _ settings: Settings) throws(StorageError) {
        try writing.withLock { (writing) throws(StorageError) in
            writing.writer = try LogWriter.open(
                continuing: log, in: directory.value, owner: identity.owner,
                segmentBytes: settings.integer(.logSegmentBytes))
            let disk = try SystemDisk(keepingOpen: directory.value.logPath)
            writing.writer?.disk = disk
        }
    }

    /// Restores log places, so that peers absent since an earlier run can catch up from the log. After a crash none is
    /// valid, because lost entries took their backlog positions with them.
    private func notePlaces(_ log: RecoveredLog, _ backlog: Backlog) {
        guard let kept = KeptReplication(identity.members), let first = log.firstPosition else { return }
        for place in LogPlaces.fitting(kept.places, backlog: backlog.start, log: first...log.end) {
            backlog.log?.note(place)
        }
    }

    private func past(_ log: RecoveredLog) throws(StoreFailure) -> RecoveredState {
        guard let kept = KeptReplication(identity.members) else {
            throw .otherNode(
                "the member table in the identity of \(directory.value.path) cannot be read: restore the directory from a backup, or start with an empty one to resync from the peers"
            )
        }
        // The dropped part of the log may include frames that the resume points claim are here.
        if log.repair != nil { keeper.note([], onceSynced: false) }
        return RecoveredState(
            members: kept.members,
            isWhole: identity.ending != .mayHaveLost && !keeper.isCopy && log.repair == nil && log.tornBytes == 0,
            resumePoints: log.repair == nil ? kept.resumePoints : [], isUnsure: kept.isUnsure,
            cluster: kept.cluster, incarnation: kept.incarnation, isCopy: keeper.isCopy,
            meters: keeper.isCopy || log.repair != nil
                ? .lostWithLog
                : directory.value.isNew || identity.ending == .clean && kept.hasBookedMeters ? .known : .lost)
    }

    private func report(_ start: StartingPoint, log: RecoveredLog, load: StoreLoad, shared: ProcessState) {
        let keys = Int(start.facts?.keys ?? 0)
        if let repair = log.repair {
            logger.error(
                "the write-ahead log was damaged and has been truncated: later writes are fetched from the peers, and are lost if no peer has them; check the disk",
                ["reason": .text("\(repair.problem)"), "kept": .text(repair.saved.joined(separator: ", "))])
        }
        if keeper.isCopy {
            logger.warning(
                "this data directory is a copy or was restored, so it may lack later writes: this node accepts writes once every member has answered; start or expel unreachable members"
            )
        }
        if !directory.value.isNew {
            // A repair may have truncated the log before the snapshot's position.
            let logBytes = max(log.end, start.from) - start.from
            logger.notice(
                "data loaded",
                [
                    "snapshot": .text(start.facts?.fileName ?? "none"), "keys": .number(keys),
                    "frames": .number(load.framesReplayed), "log-bytes": .number(Int(logBytes)),
                    "duration-ms": .number(Int(load.milliseconds)),
                    "ended": .text(identity.ending == .clean ? "clean shutdown" : "crash or restore"),
                ])
        }
        reportKept(to: shared.node)
        shared.node.persistence.withLock {
            $0.isDurable = true
            $0.fsync = shared.node.settings.text(.fsync)
            $0.keysLoaded = keys
            $0.framesReplayed = load.framesReplayed
            $0.loadMilliseconds = load.milliseconds
            $0.bytesTruncated = log.tornBytes
            guard let facts = start.facts else { return }
            $0.snapshotStart = facts.start
            $0.snapshotBytes = Int(facts.bytes)
            $0.snapshotKeys = keys
            $0.lastSaveUnixSeconds = facts.createdUnixMilliseconds / 1000
        }
    }

    // MARK: Writing

    /// Hands the writer to the log pump, which does all writing from then on.
    func takeWriter() -> LogWriter {
        let taken = writing.withLock { $0.writer.take() }
        guard let taken else { preconditionFailure("the log's writer is taken twice, or before the log was read") }
        return taken
    }

    /// Returns a reader of the log's frames, for a peer whose position is no longer in the backlog.
    func frames(
        from position: UInt64, entryBytesMax: Int
    ) throws(LogReadFailure) -> LogFrameReader {
        try LogFrameReader(directory.value, from: position, entryBytesMax: entryBytesMax)
    }

    func withDirectory<Result>(_ body: (borrowing DataDirectory) throws(StorageError) -> Result) throws(StorageError)
        -> Result
    {
        try body(directory.value)
    }

    var kept: Manifest { manifest.withLock { $0 } }

    var diskUsedPercent: Int { MachineFacts.diskUsedPercent(directory.value.logPath) ?? 0 }

    func reportKept(to node: Node) {
        let kept = kept
        node.persistence.withLock {
            $0.snapshotCount = kept.snapshots.count
            $0.undoReachUnixMilliseconds = kept.undoReachUnixMilliseconds
        }
    }

    var nextSnapshotNumber: UInt64 { manifest.withLock { $0.nextNumber } }

    func beginSnapshot(
        _ number: UInt64, start: UInt64, databases: Int, replica: Replica, _ now: Int64
    ) throws(StorageError) -> SnapshotWriter {
        var owner = identity.owner
        owner.node = keeper.nodeID
        owner.replica = UInt32(replica.rawValue)
        let header = SnapshotHeader(
            createdUnixMilliseconds: now, owner: owner, clusterName: identity.clusterName,
            databaseCount: UInt32(databases), start: start, formatLevel: keeper.formatLevel)
        return try SnapshotWriter(number: number, in: directory.value, header)
    }

    /// Commits the snapshot to the manifest.
    func keep(_ facts: SnapshotFacts, durablePosition: UInt64) throws(StorageError) {
        try manifest.withLock { (manifest) throws(StorageError) in
            _ = try directory.value.keep(facts, in: &manifest, keeping: .max, durablePosition: durablePosition)
        }
    }

    /// Reads the files back, and throws if one is damaged; it stops early when `goesOn` returns false. Call only on the
    /// snapshot thread, the only one that changes the manifest.
    func scrub(snapshotCount: Int, durable: UInt64, goesOn: () -> Bool) throws(StorageError) {
        try directory.value.scrub(snapshotCount: snapshotCount, durable: durable, goesOn: goesOn)
    }

    func shorten(to shorter: Manifest) throws(StorageError) {
        try manifest.withLock { (manifest) throws(StorageError) in try directory.value.shorten(&manifest, to: shorter) }
    }
}
