/// Merges a large batch of frames on several threads, each with its own partitions: its *lane*.
///
/// The peer thread waits meanwhile, so replication stays one state machine. A lane applies only valid frames that are
/// next in their partition and quick to merge. It leaves any other to the peer thread, together with the later frames of
/// that partition. That includes a transaction's removals, which must follow its writes, and frames that may wake a
/// client, who then reads other keys.
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

/// The frames that a lane may apply.
struct LaneRules {
    let origin: Replica
    let partitions: PartitionSet
    let latestStamp: Stamp
    let level: FormatLevel
    let bounds: ReplicationBounds
}

extension ReplicationBounds {
    /// The most work that this frame may take without `LongMerges`. A frame that may be staged always goes there.
    @inline(always)
    func workBytesMax(forFrame records: ByteView) -> Int {
        records.count < stagedFrameBytesMin || RecordCodec.beginsWithWrite(records) ? briefMergeBytesMax : 0
    }
}

/// Where a frame is in its batch.
private struct FramePlace {
    let offset: Int
    let byteCount: UInt32
    let partition: UInt16
}

private final class Lane {
    var executor: Executor
    private var places: [FramePlace] = []
    /// The byte ranges of the frames that this lane has left to the peer thread.
    private(set) var left: [Range<Int>] = []

    init(_ executor: consuming Executor) { self.executor = executor }

    func select(from all: [FramePlace], lane: Int, of count: Int) {
        places.removeAll(keepingCapacity: true)
        for place in all where Int(place.partition) * count / Slots.partitionCount == lane { places.append(place) }
    }

    func merge(_ batch: ByteView, _ rules: LaneRules) {
        left.removeAll(keepingCapacity: true)
        var open = rules.partitions
        var prefetchedCount = 0
        for (index, place) in places.enumerated() {
            if index == prefetchedCount {
                FramePrefetcher.prefetch(executor.partitions, executor.locking) {
                    guard prefetchedCount < places.count else { return nil }
                    prefetchedCount += 1
                    return FrameCodec.peek(batch.dropFirst(places[prefetchedCount - 1].offset))
                }
            }
            let bytes = batch.slice(place.offset, Int(place.byteCount))
            if let (header, records, _) = try? FrameCodec.decode(bytes, upTo: rules.level),
                open.contains(header.partition), header.origin == rules.origin, header.stamp <= rules.latestStamp,
                records.count <= MemoryGrant.ungrantedBytesMax,
                !header.isGrouped || !RecordCodec.containsRemoval(records),
                executor.receiveUnlessParked(
                    header, records: records, bytes: bytes, workBytesMax: rules.bounds.workBytesMax(forFrame: records),
                    avoidsWaiters: true) == .applied
            {
                continue
            }
            open.remove(Int(place.partition))
            left.append(place.offset..<place.offset + bytes.count)
        }
        executor.writeStreamReceipts()
    }
}

final class ParallelMerge {
    struct Outcome {
        /// The length of the whole frames at the start of the batch.
        let byteCount: Int
        let appliedCount: Int
        /// The byte ranges of the frames that the lanes have left to the peer thread, in order.
        let left: [Range<Int>]
    }

    private let threads: Lanes
    private let framesPerLaneMin: Int
    private var lanes: [Lane] = []
    private var places: [FramePlace] = []

    /// Checking and copying this many bytes takes about as long as merging one small frame.
    private static var bytesPerFrame: Int { 512 }

    init(_ threads: Lanes, framesPerLaneMin: Int) {
        self.threads = threads
        self.framesPerLaneMin = framesPerLaneMin
    }

    /// Merges the batch's whole frames in lanes. Returns nil, with nothing merged, if the batch has too little work or
    /// too few partitions for two lanes.
    func merge(_ batch: ByteView, beside main: inout Executor, rules: LaneRules) -> Outcome? {
        var partitions = PartitionSet()
        var end = 0
        places.removeAll(keepingCapacity: true)
        while let (partition, byteCount) = try? FrameCodec.place(of: batch.dropFirst(end)),
            let length = UInt32(exactly: byteCount)
        {
            partitions.insert(partition)
            places.append(FramePlace(offset: end, byteCount: length, partition: UInt16(partition)))
            end += byteCount
        }
        let count = min(threads.count, (places.count + end / Self.bytesPerFrame) / framesPerLaneMin, partitions.count)
        guard count > 1 else { return nil }
        while lanes.count < count { lanes.append(Lane(main.makeHelper(statistics: main.statistics))) }
        let lanes = lanes.prefix(count)
        for lane in lanes {
            lane.executor.takeTime(from: main)
            lane.executor.keepOut(of: main.reserved)
        }
        threads.forEach(count) { [places] index, _ in
            lanes[index].select(from: places, lane: index, of: count)
            lanes[index].merge(batch, rules)
        }
        for lane in lanes { main.takeCounts(from: &lane.executor) }
        let left = lanes.flatMap(\.left).sorted { $0.lowerBound < $1.lowerBound }
        return Outcome(byteCount: end, appliedCount: places.count - left.count, left: left)
    }

    /// Whether a batch of this size can have work for two lanes.
    func mayDivide(byteCount: Int) -> Bool { byteCount >= 2 * framesPerLaneMin * 24 }
}
