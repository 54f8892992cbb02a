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

    /// Stages the records of a link's current frame that have arrived. Nil if the frame replaces no collection.
    mutating func stage(
        _ records: ByteView, stamp: Stamp, partition: Int, link: Int,
        _ executor: borrowing Executor<some PartitionLocking>
    ) -> StagedFrame? {
        let records = records.withoutDeletions
        let known = frames.first { $0.link == link && $0.frame.stamp == stamp && $0.frame.partitionIndex == partition }
        guard
            let frame = known?.frame
                ?? StagedFrame(records, stamp: stamp, partition: partition, of: executor.partitions)
        else { return nil }
        if known == nil { frames.append((link, frame)) }
        executor.stage(frame, records: records)
        return frame
    }

    mutating func discard(
        _ executor: borrowing Executor<some PartitionLocking>, where isOver: (_ link: Int, _ partition: Int) -> Bool
    ) {
        for (index, (link, frame)) in frames.enumerated().reversed() {
            if let link, !isOver(link, frame.partitionIndex) { continue }
            frames[index].link = nil
            if executor.sliceUnlessParked(of: frame.partitionIndex, frame.discard) != nil { frames.remove(at: index) }
        }
    }
}
