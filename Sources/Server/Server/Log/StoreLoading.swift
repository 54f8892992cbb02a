/// Loads a node's data at startup, on every core: the newest intact snapshot, then the log after it. Each thread
/// handles its share of the partitions, and reads the whole log.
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

struct StoreLoader {
    let node: Node
    let snapshot: SnapshotReader?
    let log: RecoveredLog
    /// The log position at which replay starts.
    let start: UInt64
    let origin: SnapshotOrigin?
    /// The node's replica according to its identity file.
    let replica: Replica
    let leaseMilliseconds: Int64

    func load(threads count: Int, nowMilliseconds now: Int64) throws(StoreFailure) -> StoreLoad {
        let started = SystemClock.monotonicMilliseconds
        let results = Guarded<[Result<StoreLoad, StoreFailure>]>([])
        var threads: [Thread] = []
        for share in 0..<count {
            let loader = self
            do throws(SystemError) {
                threads.append(
                    try Thread.start(name: "a2-load-\(share)") {
                        let result: Result<StoreLoad, StoreFailure>
                        do throws(StoreFailure) {
                            result = .success(try loader.loadShare(share, of: count, now))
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
        sum.milliseconds = SystemClock.monotonicMilliseconds - started
        return sum
    }

    private func loadShare(_ share: Int, of count: Int, _ now: Int64) throws(StoreFailure) -> StoreLoad {
        var replayer = LogReplayer<PartitionLocks>(
            node: node, share: share, of: count, countsOthers: origin?.countsOthers ?? false,
            nowMilliseconds: now)
        if let origin { replayer.hold(origin.holding) }
        if let snapshot { try reload(snapshot, replayer: &replayer, share: share, count: count) }
        for segment in log.segments where segment.end > start {
            for batch in segment.batches where batch.end > start {
                for entry in batch.entries {
                    do throws(ReplayFailure) {
                        try replayer.replay(kind: entry.kind, entry.content)
                    } catch {
                        throw .log(segment.segment.path, offset: batch.fileOffset, error)
                    }
                }
            }
        }
        // A replica id is in the identity before any write under it, so one that is only in the log was never used.
        replayer.finish(as: replica, leaseMilliseconds: leaseMilliseconds)
        return StoreLoad(framesReplayed: replayer.framesReplayed)
    }

    private func reload(
        _ snapshot: SnapshotReader, replayer: inout LogReplayer<PartitionLocks>, share: Int, count: Int
    ) throws(StoreFailure) {
        var state = ByteBuffer(capacity: 1 << 20)
        for partition in stride(from: share, to: Slots.partitionCount, by: count) {
            let isLarge = snapshot.pieceCount(ofPartition: partition) > workLimit(16, small: 2)
            if isLarge, replayer.reload(partition, inChunks: { read(partition, of: snapshot, into: &state, $0) }) {
                continue
            }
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

    /// The tools do not end their pieces with slices. Reading such a section whole also reports any damage.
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

/// Why a node cannot be recovered from its directory.
enum StoreFailure: Error, CustomStringConvertible {
    case storage(StorageError)
    case system(SystemError)
    case log(String, offset: Int, ReplayFailure)
    case snapshot(String, partition: Int, ReplayFailure)
    case otherNode(String)
    /// The process is stopping.
    case stopped

    var description: String {
        switch self {
        case .storage(let error): error.description
        case .system(let error): error.description
        case .log(let path, let offset, let failure):
            "\(path), byte \(offset): the log batch contains \(failure). Examine it with `a2 inspect log`. In a cluster, "
                + "move the data directory aside and start the node empty, to fetch the data from the peers"
        case .snapshot(let path, let partition, let failure):
            "\(path): partition \(partition) contains \(failure). Check the whole file with `a2 snapshot verify`"
        case .otherNode(let text): text
        case .stopped: "the server is shutting down"
        }
    }

    var exitStatus: Int32 {
        switch self {
        case .storage(let error): Self.exitStatus(error)
        case .system, .stopped: ExitStatus.negative
        case .log, .snapshot: ExitStatus.corruptData
        case .otherNode: ExitStatus.configuration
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
