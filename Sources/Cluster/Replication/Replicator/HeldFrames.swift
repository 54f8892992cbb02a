/// The causal delivery buffer: frames that arrived before an earlier frame of their origin, or before a write that
/// their stable cut covers. They wait here, per origin in stamp order, until that arrives by frame or state transfer.
/// If an origin's first frame cannot be applied no later one can, so only the first is retried.
///
/// The frames of a transaction that spans partitions are also ordered. One that removes something waits for the held
/// frames of its own and earlier transactions, so a RENAME keeps its source while its destination's partition catches
/// up.
///
/// The buffer is bounded. A frame that does not fit is dropped, and its partition is fetched from its origin as a
/// state. Half of the room is reserved for partitions whose state has been requested: a frame dropped there requires
/// yet another state, so under steady writes a full buffer would keep them from ever catching up.
import A2Base
import A2CRDT
import A2PeerWire

struct HeldFrames {
    private struct Frame {
        let stamp: Stamp
        var bytes: [UInt8]

        var memoryBytes: Int { bytes.count + HeldFrames.overheadBytes }
    }

    private struct Queue {
        let origin: Replica
        /// Frames before `first` have been consumed.
        var frames: [Frame] = []
        var first = 0

        /// The index at which to insert a frame; nil if it is already held.
        func place(of stamp: Stamp) -> Int? {
            guard let last = frames.last, stamp <= last.stamp else { return frames.count }
            let index = frames[first...].firstIndex { $0.stamp >= stamp } ?? frames.count
            return index < frames.count && frames[index].stamp == stamp ? nil : index
        }

        mutating func removeFirst() -> Frame {
            let frame = frames[first]
            frames[first].bytes = []
            first += 1
            if first > 64, first > frames.count / 2 {
                frames.removeFirst(first)
                first = 0
            }
            return frame
        }
    }

    private var partitions: [[Queue]] = Array(repeating: [], count: Slots.partitionCount)
    /// The number of held frames per origin. There are few origins, so a list suffices.
    private var counts: [(replica: Replica, count: Int)] = []
    /// The held frames of transactions, by origin and in the order of arrival. The first of each is still held.
    private var grouped: [(origin: Replica, frames: ArraySlice<(partition: Int, stamp: Stamp)>)] = []
    private(set) var byteCount = 0

    /// The memory charged for each frame beyond its bytes: an array's header and its place in a queue, which exceed a
    /// small frame.
    static let overheadBytes = 64

    var isEmpty: Bool { byteCount == 0 }

    func isEmpty(partition: Int) -> Bool { partitions[partition].isEmpty }

    /// Partitions with frames, ascending.
    var occupied: [Int] { partitions.indices.filter { !partitions[$0].isEmpty } }

    func count(origin: Replica) -> Int { counts.first { $0.replica == origin }?.count ?? 0 }

    func count(origin: Replica, except ignored: PartitionSet) -> Int {
        var count = count(origin: origin)
        guard count > 0 else { return 0 }
        ignored.forEach { partition in
            for queue in partitions[partition] where queue.origin == origin {
                count -= queue.frames.count - queue.first
            }
        }
        return count
    }

    /// Holds a frame, unless it is held already. Returns false if there is no room: the limit is `bytesMax` if the
    /// partition `awaitsState`, and otherwise half of it.
    mutating func insert(_ bytes: ByteView, _ header: FrameHeader, bytesMax: Int, awaitsState: Bool) -> Bool {
        let stamp = header.stamp
        let origin = header.origin
        let partition = header.partition
        let known = partitions[partition].firstIndex { $0.origin == origin }
        let place = known.map { partitions[partition][$0].place(of: stamp) } ?? 0
        // After a reconnect the peer resends frames that are already held.
        guard let place else { return true }
        let memoryBytes = bytes.count + Self.overheadBytes
        guard byteCount + memoryBytes <= (awaitsState ? bytesMax : bytesMax / 2) else { return false }
        if known == nil { partitions[partition].append(Queue(origin: origin)) }
        let index = known ?? partitions[partition].count - 1
        partitions[partition][index].frames.insert(Frame(stamp: stamp, bytes: bytes.array), at: place)
        byteCount += memoryBytes
        change(origin, by: 1)
        guard header.isGrouped else { return true }
        if !hasGrouped(origin: origin) { grouped.append((origin, [])) }
        for index in grouped.indices where grouped[index].origin == origin {
            grouped[index].frames.append((partition, stamp))
        }
        return true
    }

    #if DEBUG
        func checkInvariants() {
            guard !isEmpty else { return }
            let queues = partitions.joined()
            invariant(queues.allSatisfy { $0.first < $0.frames.count }, "an empty queue of held frames is kept")
            invariant(
                queues.reduce(0) { $0 + $1.frames.count - $1.first } == counts.reduce(0) { $0 + $1.count },
                "the held frames and their counts disagree")
        }
    #endif

    // MARK: transactions

    func hasGrouped(origin: Replica) -> Bool { grouped.contains { $0.origin == origin } }

    /// The first held frame of each origin's transactions. Every later frame that removes something waits for it.
    struct Barriers {
        fileprivate var firsts: [(partition: Int, stamp: Stamp)]

        func stop(_ header: FrameHeader, records: ByteView) -> Bool {
            guard header.isGrouped, let first = firsts.first(where: { $0.stamp.replica == header.origin }) else {
                return false
            }
            // Only frames of different partitions need a barrier, because the chain of stamps orders those of one
            // partition.
            return first.partition != header.partition && RecordCodec.containsRemoval(records)
        }
    }

    var barriers: Barriers { Barriers(firsts: grouped.compactMap(\.frames.first)) }

    /// Whether an origin's first frame in a partition waits for a barrier. Nothing is missing there then, and the
    /// partition's state must not be fetched, because it would contain the removal.
    func isBehindBarrier(partition: Int, origin: Replica) -> Bool {
        guard hasGrouped(origin: origin), let queue = partitions[partition].first(where: { $0.origin == origin }) else {
            return false
        }
        return queue.frames[queue.first].bytes.withView { bytes in
            (try? FrameCodec.decode(bytes)).map { barriers.stop($0.header, records: $0.records) } ?? false
        }
    }

    /// Moves a barrier past the frames that are no longer held. Returns its new partition, whose frames should be
    /// retried; nil if no barrier moved.
    mutating func advanceBarrier() -> Int? {
        for index in grouped.indices.reversed() {
            let countBefore = grouped[index].frames.count
            while let first = grouped[index].frames.first, !isHeld(first.stamp, partition: first.partition) {
                grouped[index].frames.removeFirst()
            }
            guard let first = grouped[index].frames.first else {
                grouped.remove(at: index)
                continue
            }
            if grouped[index].frames.count < countBefore { return first.partition }
        }
        return nil
    }

    private func isHeld(_ stamp: Stamp, partition: Int) -> Bool {
        partitions[partition].contains { $0.origin == stamp.replica && $0.frames[$0.first].stamp <= stamp }
    }

    // MARK: applying

    /// Retries the first frame of each origin in a partition, and removes those for which `isDone` returns true, until
    /// no more progress is made.
    mutating func retry(partition: Int, _ isDone: (_ bytes: [UInt8]) -> Bool) {
        var moves = true
        while moves {
            moves = false
            for index in partitions[partition].indices.reversed() {
                while isDone(partitions[partition][index].frames[partitions[partition][index].first].bytes) {
                    moves = true
                    let frame = partitions[partition][index].removeFirst()
                    byteCount -= frame.memoryBytes
                    change(frame.stamp.replica, by: -1)
                    if partitions[partition][index].first == partitions[partition][index].frames.count { break }
                }
                if partitions[partition][index].first == partitions[partition][index].frames.count {
                    partitions[partition].remove(at: index)
                }
            }
        }
    }

    /// The first held frame of each origin in a partition.
    func heads(partition: Int) -> [(origin: Replica, bytes: [UInt8])] {
        partitions[partition].map { ($0.origin, $0.frames[$0.first].bytes) }
    }

    /// Drops the held frames of an origin that will no longer fill its gaps. Its writes that other peers have applied
    /// arrive by state transfer.
    mutating func removeAll(origin: Replica) {
        guard count(origin: origin) > 0 else { return }
        for partition in partitions.indices {
            guard let index = partitions[partition].firstIndex(where: { $0.origin == origin }) else { continue }
            let queue = partitions[partition].remove(at: index)
            for frame in queue.frames[queue.first...] { byteCount -= frame.memoryBytes }
        }
        counts.removeAll { $0.replica == origin }
        grouped.removeAll { $0.origin == origin }
    }

    /// Drops all held frames of the partition. Call `advanceBarrier` afterwards.
    mutating func removeAll(partition: Int) { retry(partition: partition) { _ in true } }

    private mutating func change(_ origin: Replica, by amount: Int) {
        if let index = counts.firstIndex(where: { $0.replica == origin }) {
            counts[index].count += amount
            invariant(counts[index].count >= 0, "more held frames are removed than were inserted")
            invariant(isEmpty == counts.allSatisfy { $0.count == 0 }, "the held frames and their bytes disagree")
        } else {
            counts.append((origin, amount))
        }
    }
}
