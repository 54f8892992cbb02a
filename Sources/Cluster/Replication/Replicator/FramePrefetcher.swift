/// Prefetches the keys of a peer's next frames, so that their cache misses overlap as those of a client's pipeline do.
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2PeerWire

struct FramePrefetcher {
    /// The number of bytes at the end of the input whose frames have not been prefetched yet.
    private var unseenByteCount = Int.max

    /// Call before each frame, with the stream from that frame on. Invalid input is left to the caller's own decoding.
    @inline(__always)
    mutating func prepare(_ frames: ByteView, _ partitions: PartitionArray, _ locking: PartitionLocks) {
        if frames.count <= unseenByteCount { prefetch(frames, partitions, locking) }
    }

    private mutating func prefetch(_ frames: ByteView, _ partitions: PartitionArray, _ locking: PartitionLocks) {
        var rest = frames
        Self.prefetch(partitions, locking) {
            guard let frame = FrameCodec.peek(rest) else { return nil }
            rest = rest.dropFirst(frame.byteCount)
            // A single frame has no other to overlap with.
            return frame.byteCount == frames.count ? nil : frame
        }
        unseenByteCount = rest.count
    }

    /// Prefetches the keys of as many frames as can overlap, which it takes from `next`.
    @inline(__always)
    static func prefetch(
        _ partitions: PartitionArray, _ locking: PartitionLocks,
        next: () -> (partition: Int, records: ByteView, byteCount: Int)?
    ) {
        var keys = InlineArray<16, (partition: Int, database: Int, hash: UInt64)>(repeating: (0, 0, 0))
        var count = 0
        while count < keys.count, let frame = next() {
            partitions[frame.partition].prefetchState()
            // Reading partition 0 is enough: all partitions of a server have the same hash seed and number of
            // databases.
            guard let place = PlainRecord.firstPlace(in: frame.records),
                place.database < partitions[0].pointee.databaseCount
            else { continue }
            keys[count] = (frame.partition, place.database, partitions[0].pointee.hash(of: place.key))
            count += 1
        }
        for index in 0..<count {
            partitions[keys[index].partition].prefetchBucket(database: keys[index].database, hash: keys[index].hash)
        }
        for index in 0..<count where locking.tryAcquire(keys[index].partition) {
            partitions[keys[index].partition].prefetchEntry(database: keys[index].database, hash: keys[index].hash)
            locking.release(keys[index].partition)
        }
    }
}
