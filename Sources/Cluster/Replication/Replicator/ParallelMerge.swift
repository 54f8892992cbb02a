/// Merges a large batch of frames on several threads, each with its own partitions: its *lane*.
///
/// The peer thread waits meanwhile, so replication stays one state machine. A lane applies only small, valid frames
/// that are next in their partition. It leaves any other to the peer thread, together with the later frames of that
/// partition. That includes a transaction's removals, which must follow its writes, and frames that may wake a client,
/// who then reads other keys. It also includes flushes, which the peer thread spreads over its turns.
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2NodeState
import A2PeerWire

/// The merge threads, which the server provides.
public struct MergeThreads {
    let count: Int
    /// Calls `body` for each lane below `lanes` concurrently, and returns when all have finished.
    let run: (_ lanes: Int, _ body: (Int) -> Void) -> Void

    public init(count: Int, run: @escaping (_ lanes: Int, _ body: (Int) -> Void) -> Void) {
        self.count = count
        self.run = run
    }
}

/// The frames that a lane may apply.
struct LaneRules {
    let origin: Replica
    let partitions: PartitionSet
    let latestStamp: Stamp
    let level: FormatLevel
    let frameBytesMax: Int
}

private final class Lane<Locking: PartitionLocking> {
    var executor: Executor<Locking>
    private var frames = ByteBuffer()
    /// The byte ranges in the batch of this lane's frames. `left` has those of the frames that it has left to the peer
    /// thread.
    private var places: [Range<Int>] = []
    private(set) var left: [Range<Int>] = []

    init(_ executor: consuming Executor<Locking>) {
        executor.context.pointee.streamReceipts = StreamReceipts()
        self.executor = executor
    }

    func select(from batch: ByteView, lane: Int, of count: Int) {
        frames.removeAll()
        places.removeAll(keepingCapacity: true)
        var offset = 0
        while let (partition, byteCount) = try? FrameCodec.place(of: batch.dropFirst(offset)) {
            if partition * count / Slots.partitionCount == lane {
                frames.append(batch.slice(offset, byteCount))
                places.append(offset..<offset + byteCount)
            }
            offset += byteCount
        }
    }

    func merge(_ rules: LaneRules) {
        left.removeAll(keepingCapacity: true)
        var open = rules.partitions
        var prefetcher = FramePrefetcher()
        var rest = frames.view
        for place in places {
            prefetcher.prepare(rest, executor.partitions, executor.locking)
            let bytes = rest.slice(0, place.count)
            rest = rest.dropFirst(place.count)
            if let (header, records, _) = try? FrameCodec.decode(bytes, upTo: rules.level),
                open.contains(header.partition), header.origin == rules.origin, header.stamp <= rules.latestStamp,
                bytes.count < rules.frameBytesMax, !header.isGrouped || !RecordCodec.containsRemoval(records),
                !RecordCodec.beginsWithFlush(records),
                executor.receiveUnlessParked(header, records: records, bytes: bytes, avoidsWaiters: true) == .applied
            {
                continue
            }
            open.remove(FrameCodec.partition(ofOwn: bytes))
            left.append(place)
        }
        executor.writeStreamReceipts()
    }
}

final class ParallelMerge<Locking: PartitionLocking> {
    struct Outcome {
        /// The length of the whole frames at the start of the batch.
        let byteCount: Int
        let appliedCount: Int
        /// The byte ranges of the frames that the lanes have left to the peer thread, in order.
        let left: [Range<Int>]
    }

    private let threads: MergeThreads
    private let framesPerLaneMin: Int
    private var lanes: [Lane<Locking>] = []

    /// A longer batch is not merged in parallel: it contains a large frame, which is not worth copying.
    private static var batchBytesMax: Int { 2 << 20 }

    init(_ threads: MergeThreads, framesPerLaneMin: Int) {
        self.threads = threads
        self.framesPerLaneMin = framesPerLaneMin
    }

    /// Merges the batch's whole frames in lanes. Returns nil, with nothing merged, if the batch is too long or has too
    /// few frames or partitions for two lanes.
    func merge(_ batch: ByteView, beside main: borrowing Executor<Locking>, rules: () -> LaneRules) -> Outcome? {
        var partitions = PartitionSet()
        var frameCount = 0
        var end = 0
        while let (partition, byteCount) = try? FrameCodec.place(of: batch.dropFirst(end)) {
            partitions.insert(partition)
            frameCount += 1
            end += byteCount
        }
        let count = min(threads.count, frameCount / framesPerLaneMin, partitions.count)
        guard count > 1, end <= Self.batchBytesMax else { return nil }
        while lanes.count < count {
            let random = SeededRandom(seed: main.context.pointee.random.next())
            lanes.append(
                Lane(Executor(node: main.node, locking: main.locking, statistics: main.statistics, random: random)))
        }
        let lanes = lanes.prefix(count)
        for lane in lanes {
            lane.executor.context.pointee.nowMilliseconds = main.context.pointee.nowMilliseconds
            lane.executor.context.pointee.access = main.context.pointee.access
        }
        let rules = rules()
        threads.run(count) { index in
            lanes[index].select(from: batch, lane: index, of: count)
            lanes[index].merge(rules)
        }
        for lane in lanes {
            let context = lane.executor.context
            main.context.pointee.logEntriesWritten &+= exchange(&context.pointee.logEntriesWritten, with: 0)
            main.context.pointee.framesWritten &+= exchange(&context.pointee.framesWritten, with: 0)
            main.context.pointee.frameBytes &+= exchange(&context.pointee.frameBytes, with: 0)
        }
        let left = lanes.flatMap(\.left).sorted { $0.lowerBound < $1.lowerBound }
        return Outcome(byteCount: end, appliedCount: frameCount - left.count, left: left)
    }
}
