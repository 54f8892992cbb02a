/// The large frames that are being staged, one for each link at most; see `StagedFrame`.
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace

struct StagedFrames {
    /// The frames with their link numbers. An abandoned frame has no link, and stays here while its partition is
    /// parked.
    private var frames: [(link: Int?, frame: StagedFrame)] = []

    var isEmpty: Bool { frames.isEmpty }

    /// Stages the records of a link's current frame that have arrived, if it replaces a collection.
    mutating func stage(
        _ records: ByteView, stamp: Stamp, partition: Int, link: Int,
        _ executor: borrowing Executor
    ) {
        guard let frame = take(records, stamp: stamp, partition: partition, link: link, executor) else { return }
        frames.append((link, frame))
        executor.stage(frame, records: records)
    }

    /// Removes a link's current frame, or begins one if nothing has been staged. Nil if it replaces no collection. The
    /// caller has to discard it.
    mutating func take(
        _ records: ByteView, stamp: Stamp, partition: Int, link: Int,
        _ executor: borrowing Executor
    ) -> StagedFrame? {
        let index = frames.firstIndex {
            $0.link == link && $0.frame.stamp == stamp && $0.frame.partitionIndex == partition
        }
        return index.map { frames.remove(at: $0).frame }
            ?? StagedFrame(records.withoutDeletions, stamp: stamp, partition: partition, of: executor.partitions)
    }

    mutating func discard(
        _ executor: borrowing Executor, where isOver: (_ link: Int, _ partition: Int) -> Bool
    ) {
        for (index, (link, frame)) in frames.enumerated().reversed() {
            if let link, !isOver(link, frame.partitionIndex) { continue }
            frames[index].link = nil
            if executor.sliceUnlessParked(of: frame.partitionIndex, frame.discard) != nil { frames.remove(at: index) }
        }
    }
}
