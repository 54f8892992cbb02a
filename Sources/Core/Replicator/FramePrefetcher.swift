/// Prefetches the keys of a peer's next frames, so that their cache misses overlap as those of a client's pipeline do.
import Base
import CRDT
import Engine
import Replication

struct FramePrefetcher {
    /// The bytes of the stream that follow the frames prefetched so far.
    private var unseenByteCount = Int.max

    /// Call before each frame, with the stream from that frame on. Invalid input is left to the caller's own decoding.
    @inline(__always)
    mutating func prepare(_ frames: ByteView, _ partitions: PartitionArray, _ locking: some PartitionLocking) {
        if frames.count <= unseenByteCount { prefetch(frames, partitions, locking) }
    }

    private mutating func prefetch(_ frames: ByteView, _ partitions: PartitionArray, _ locking: some PartitionLocking) {
        var keys = InlineArray<16, (partition: Int, database: Int, hash: UInt64)>(repeating: (0, 0, 0))
        var (rest, count) = (frames, 0)
        while count < keys.count, let frame = try? FrameCodec.decode(rest) {
            rest = rest.dropFirst(frame.byteCount)
            // A single frame has no other to overlap with.
            if count == 0, rest.isEmpty { break }
            var reader = ByteReader(frame.records)
            let partition = partitions[frame.header.partition]
            guard let place = PlainRecord(&reader)?.place, place.database < partition.pointee.databaseCount else {
                continue
            }
            keys[count] = (frame.header.partition, place.database, partition.pointee.hash(of: place.key))
            partition.prefetchBucket(database: place.database, hash: keys[count].hash)
            count += 1
        }
        unseenByteCount = rest.count
        for index in 0..<count where locking.tryAcquire(keys[index].partition) {
            partitions[keys[index].partition].prefetchEntry(database: keys[index].database, hash: keys[index].hash)
            locking.release(keys[index].partition)
        }
    }
}
