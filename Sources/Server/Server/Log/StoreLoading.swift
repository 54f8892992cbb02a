/// Loads a node's data at startup, on every core: the newest intact snapshot, then the log after it. Each thread
/// handles its share of the partitions, and reads the whole log. If that needs too much memory, one thread loads all
/// partitions in the order of the log, so that it holds only keys that the running node held at the same time.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2Storage
import Synchronization

/// The result of a load.
struct StoreLoad: Sendable {
    var framesReplayed = 0
    var milliseconds: Int64 = 0
}

/// The bytes of the snapshot and the log that the threads have worked through.
final class LoadProgress: Sendable {
    fileprivate let doneBytes = Atomic<Int>(0)
    fileprivate let totalBytes = Atomic<Int>(0)

    var percent: Int { min(doneBytes.load(ordering: .relaxed) / (totalBytes.load(ordering: .relaxed) / 100 + 1), 99) }
}

struct StoreLoader {
    let node: Node
    let progress: LoadProgress
    let snapshot: SnapshotReader?
    let log: RecoveredLog
    /// The log position at which replay starts.
    let start: UInt64
    let origin: SnapshotOrigin?
    /// The node's replica according to its identity file.
    let replica: Replica
    let leaseMilliseconds: Int64

    func load(threads count: Int, nowMilliseconds now: Int64) throws(StoreFailure) -> StoreLoad {
        let started = SystemClock.monotonicTime
        let logEnd = max(log.segments.last?.end ?? 0, start)
        let totalBytes = (snapshot?.byteCount ?? 0) + Int(logEnd - start)
        progress.totalBytes.store(totalBytes, ordering: .relaxed)
        let shareCount = min(count * passCount(forBytes: totalBytes), max(Slots.partitionCount, count))
        let blanks = (0..<Slots.partitionCount).map { node.partitions[$0] }.map {
            (replica: $0.pointee.replica, isStandalone: $0.pointee.isStandalone, phase: $0.pointee.phase)
        }
        var sum: StoreLoad
        do throws(StoreFailure) {
            sum = try load(threads: count, shareCount: shareCount, now)
        } catch {
            // Retry with one thread. Parallel threads are at different times of the log, so together they may hold keys
            // that never existed at the same time.
            guard case .tooLarge = error, shareCount > 1 else { throw error }
            probe("a start is repeated in the order of the log")
            node.process.log(2, "the memory is too short to load in parallel: loading again, in the order of the log")
            for (index, blank) in blanks.enumerated() {
                node.memory.withdraw(node.partitions[index])
                node.partitions[index].startOver(
                    as: blank.replica, isStandalone: blank.isStandalone, phase: blank.phase)
            }
            node.process.releaseMemory()
            progress.doneBytes.store(0, ordering: .relaxed)
            sum = try load(threads: 1, shareCount: 1, now)
        }
        sum.milliseconds = SystemClock.monotonicTime - started
        return sum
    }

    private func load(threads count: Int, shareCount: Int, _ now: Int64) throws(StoreFailure) -> StoreLoad {
        let results = Guarded<[Result<StoreLoad, StoreFailure>]>([])
        var threads: [Thread] = []
        for share in 0..<count {
            let loader = self
            do throws(SystemError) {
                threads.append(
                    try Thread.start(name: "a2-load-\(share)") {
                        let result: Result<StoreLoad, StoreFailure>
                        do throws(StoreFailure) {
                            var load = StoreLoad()
                            var room = Room(loader.node.settings.memoryShares, hasPasses: shareCount > count)
                            for pass in stride(from: share, to: shareCount, by: count) {
                                load.framesReplayed += try loader.loadShare(pass, of: shareCount, &room, now)
                            }
                            result = .success(load)
                        } catch {
                            result = .failure(error)
                        }
                        results.withLock { $0.append(result) }
                    })
            } catch {
                for thread in threads { thread.join() }
                throw .system(error)
            }
        }
        for thread in threads { thread.join() }
        var sum = StoreLoad()
        for result in results.withLock({ $0 }) {
            sum.framesReplayed += try result.get().framesReplayed
        }
        return sum
    }

    /// The number of passes in which each thread loads its partitions. A replay holds unsettled history that the
    /// running node did not have all at once, so with large files a thread finishes a few partitions before it begins
    /// the next. With a tier, one pass suffices, because values are spilled.
    private func passCount(forBytes bytes: Int) -> Int {
        let bytesMax = workLimit(node.settings.memoryShares.processBytes / 16, small: 256 << 10)
        return bytes > bytesMax && !node.memory.hasTier ? 8 : 1
    }

    /// - Returns: The number of frames that were replayed.
    private func loadShare(_ share: Int, of count: Int, _ room: inout Room, _ now: Int64) throws(StoreFailure) -> Int {
        var replayer = LogReplayer(
            node: node, share: share, of: count, countsOthers: origin?.countsOthers ?? false,
            nowMilliseconds: now)
        if let origin { replayer.hold(origin.holding) }
        if let snapshot { try reload(snapshot, replayer: &replayer, &room, share: share, count: count) }
        for segment in log.segments where segment.end > start {
            for batch in segment.batches where batch.end > start {
                for entry in batch.entries {
                    do throws(ReplayFailure) {
                        try replayer.replay(kind: entry.kind, entry.content)
                    } catch {
                        throw .log(segment.segment.path, offset: batch.fileOffset, error)
                    }
                }
                progress.doneBytes.add(batch.content.count / count, ordering: .relaxed)
                // Use a time five seconds before the batch's, because a command that was logged later may have read its
                // clock earlier.
                try check(&room, afterBytes: batch.content.count, &replayer, at: batch.unixMilliseconds - 5000)
            }
        }
        // Make room now, because a later pass cannot free the memory of this pass's partitions.
        if room.hasPasses { makeRoom(&room, &replayer) }
        // A replica id is in the identity before any write under it, so one that is only in the log was never used.
        replayer.finish(as: replica, leaseMilliseconds: leaseMilliseconds)
        return replayer.framesReplayed
    }

    private func reload(
        _ snapshot: SnapshotReader, replayer: inout LogReplayer, _ room: inout Room, share: Int,
        count: Int
    ) throws(StoreFailure) {
        var state = ByteBuffer(capacity: 1 << 20)
        for partition in stride(from: share, to: Slots.partitionCount, by: count) {
            try check(
                &room, afterBytes: Room.checkedBytes, &replayer, at: snapshot.header.createdUnixMilliseconds - 5000)
            defer { progress.doneBytes.add(snapshot.byteCount(ofPartition: partition), ordering: .relaxed) }
            let isLarge = snapshot.pieceCount(ofPartition: partition) > workLimit(16, small: 2)
            if isLarge, try reloadInChunks(partition, of: snapshot, through: &state, &replayer, &room) { continue }
            state.removeAll()
            do throws(StorageError) {
                try snapshot.forEachPiece(ofPartition: partition) { state.append($0) }
            } catch {
                throw .storage(error)
            }
            if state.isEmpty { continue }
            do throws(ReplayFailure) {
                try replayer.reload(partition, state.view)
            } catch {
                throw .snapshot(snapshot.path, partition: partition, error)
            }
        }
    }

    /// Loads a partition from the snapshot, and returns whether that succeeded. Memory is checked after each chunk,
    /// because one partition can be most of the data.
    private func reloadInChunks(
        _ partition: Int, of snapshot: SnapshotReader, through chunk: inout ByteBuffer,
        _ replayer: inout LogReplayer, _ room: inout Room
    ) throws(StoreFailure) -> Bool {
        var fits = true
        let isLoaded = replayer.reload(partition) { take in
            read(partition, of: snapshot, into: &chunk) { bytes in
                fits = ProcessFacts.residentBytes <= room.thresholdBytes || waitForRoom(&room)
                return fits && take(bytes)
            }
        }
        guard fits else { throw tooLarge(room) }
        return isLoaded
    }

    /// Passes a partition's section to `take` in chunks, and returns false if that or the read fails. Reading the
    /// section whole then reports any damage. In snapshots from the tools, pieces do not end at the end of a slice.
    private func read(
        _ partition: Int, of snapshot: SnapshotReader, into chunk: inout ByteBuffer, _ take: (ByteView) -> Bool
    ) -> Bool {
        var isTaken = true
        chunk.removeAll()
        do {
            try snapshot.forEachPiece(ofPartition: partition) { piece in
                guard isTaken else { return }
                chunk.append(piece)
                guard chunk.count >= workLimit(1 << 20, small: 1 << 10), StateLoader.endsWithSlice(piece) else {
                    return
                }
                isTaken = take(chunk.view)
                chunk.removeAll()
            }
        } catch { return false }
        return isTaken && (chunk.isEmpty || take(chunk.view))
    }
}

// MARK: A start near the limit of memory

extension StoreLoader {
    private struct Room {
        let shares: MemoryShares
        let hasPasses: Bool
        var uncheckedBytes = 0
        /// The resident size above which room is made. It rises after each attempt, because making room walks the keys.
        var thresholdBytes: Int
        /// The time that the node had reached when it wrote the data now being replayed. Keys that had expired by then
        /// may be removed.
        var unixMilliseconds: Int64 = 0
        var hasFollowedRedis: Bool?

        static var checkedBytes: Int { 1 << 20 }

        init(_ shares: MemoryShares, hasPasses: Bool) {
            self.shares = shares
            self.hasPasses = hasPasses
            thresholdBytes = shares.residentBytesMax
        }
    }

    /// Frees memory if the process is near its limit, and gives the other loading threads time to free theirs. Throws
    /// if that does not help.
    private func check(
        _ room: inout Room, afterBytes bytes: Int, _ replayer: inout LogReplayer,
        at unixMilliseconds: Int64
    ) throws(StoreFailure) {
        room.unixMilliseconds = unixMilliseconds
        room.uncheckedBytes += bytes
        guard room.uncheckedBytes >= Room.checkedBytes else { return }
        room.uncheckedBytes = 0
        guard ProcessFacts.residentBytes > room.thresholdBytes else { return }
        makeRoom(&room, &replayer)
        guard waitForRoom(&room) else { throw tooLarge(room) }
    }

    private func waitForRoom(_ room: inout Room) -> Bool {
        let stepBytes = (room.shares.processBytes - room.shares.residentBytesMax) / 4
        // Wait for a while, because the other loading threads are freeing memory too.
        for _ in 0..<250 {
            RawFile.releaseAllPages()
            node.process.releaseMemory()
            let residentBytes = ProcessFacts.residentBytes
            room.thresholdBytes = max(residentBytes + stepBytes / 2, room.shares.residentBytesMax)
            if residentBytes < room.shares.processBytes - stepBytes { return true }
            MachineFacts.pause(milliseconds: 20)
        }
        return false
    }

    private func tooLarge(_ room: Room) -> StoreFailure {
        let dataBytes = node.memory.dataBytes / max(progress.percent, 1) * 100
        return .tooLarge(
            limitBytes: room.shares.processBytes, percent: progress.percent,
            neededBytes: max(MemoryShares.limitBytes(forData: dataBytes), room.shares.processBytes / 8 * 9))
    }

    private func makeRoom(_ room: inout Room, _ replayer: inout LogReplayer) {
        // A follower keeps expired keys, which its primary may still renew.
        let keepsExpired = room.hasFollowedRedis ?? hasFollowedRedis
        room.hasFollowedRedis = keepsExpired
        replayer.makeRoom(expiringUpTo: keepsExpired ? nil : room.unixMilliseconds)
    }

    private var hasFollowedRedis: Bool {
        var isFound = false
        try? snapshot?.forEachPiece(ofPartition: StoredSource.partition) {
            isFound = isFound || StoredSource.hasPosition(in: $0)
        }
        return isFound
            || log.segments.contains { segment in
                segment.end > start && segment.batches.contains { StoredSource.hasPosition(in: $0.content) }
            }
    }
}

/// Why a node cannot be recovered from its directory.
enum StoreFailure: Error, CustomStringConvertible {
    case storage(StorageError)
    case system(SystemError)
    case log(String, offset: Int, ReplayFailure)
    case snapshot(String, partition: Int, ReplayFailure)
    case otherNode(String)
    case tooLarge(limitBytes: Int, percent: Int, neededBytes: Int)
    /// The process is stopping.
    case stopped

    var description: String {
        switch self {
        case .storage(let error): error.description
        case .system(let error): error.description
        case .log(let path, _, .undecodable(let write, let key)):
            "\(path) contains \(ReplayFailure.undecodable(write, key: key)). To go on without that write, start each node "
                + "that fails with \(write.remedy) and its usual options; see a2 help crashes"
        case .log(let path, let offset, let failure):
            "\(path), byte \(offset): the log batch contains \(failure). Examine it with `a2 inspect log`. In a cluster, "
                + "move the data directory aside and start the node empty, to fetch the data from the peers"
        case .snapshot(let path, let partition, let failure):
            "\(path): partition \(partition) contains \(failure). Check the whole file with `a2 snapshot verify`"
        case .otherNode(let text): text
        case .tooLarge(let limitBytes, let percent, let neededBytes):
            "\(percent)% of the data fills the \(String(humanBytes: limitBytes)) that this process may use: give it "
                + "about \(neededBytes >> 20)mb, by memory-limit and in its container, or set tier-dir"
        case .stopped: "the server is shutting down"
        }
    }

    var exitStatus: Int32 {
        switch self {
        case .storage(let error): Self.exitStatus(error)
        case .system, .stopped: ExitStatus.negative
        case .log, .snapshot: ExitStatus.corruptData
        case .otherNode, .tooLarge: ExitStatus.configuration
        }
    }

    private static func exitStatus(_ error: StorageError) -> Int32 {
        if error.isCorruption { return ExitStatus.corruptData }
        // Only another binary helps, so a service manager must not start this one again.
        if case .unknownVersion = error.kind { return ExitStatus.configuration }
        // A missing or inaccessible directory is a configuration error.
        return switch error.errno.flatMap(PathProblem.init) {
        case .notDirectory, .accessDenied, .notPermitted, .readOnly, .missing, .exists: ExitStatus.configuration
        default: ExitStatus.negative
        }
    }
}
