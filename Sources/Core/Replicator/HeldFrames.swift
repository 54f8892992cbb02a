/// Frames that came before what they build on: an earlier frame of their origin is missing, or something their
/// cut promises. They wait here, each origin's in order of stamp, until it has arrived or been repaired: while the first
/// of an origin cannot be applied, none behind it can, so only that one is looked at.
///
/// The frames of a transaction that spans partitions are ordered too. One that removes something waits for the held frames
/// of earlier transactions and of its own, so a RENAME keeps its source while its destination's partition is being repaired.
///
/// Bounded: what does not fit is let go, and its partition is repaired from its origin's state instead.
import Base
import CRDT
import Replication

struct HeldFrames {
    private struct Frame {
        let stamp: Stamp
        let bytes: [UInt8]
    }

    private struct Queue {
        let origin: Replica
        /// Those before `first` are done with.
        var frames: [Frame] = []
        var first = 0

        /// Where a frame belongs; nil where it is held already.
        func place(of stamp: Stamp) -> Int? {
            guard let last = frames.last, stamp <= last.stamp else { return frames.count }
            let index = frames[first...].firstIndex { $0.stamp >= stamp } ?? frames.count
            return index < frames.count && frames[index].stamp == stamp ? nil : index
        }

        mutating func removeFirst() -> Frame {
            let frame = frames[first]
            first += 1
            if first > 64, first > frames.count / 2 {
                frames.removeFirst(first)
                first = 0
            }
            return frame
        }
    }

    private var partitions: [[Queue]] = Array(repeating: [], count: Slots.partitionCount)
    /// Frames held of each origin; few origins, so a list.
    private var counts: [(replica: Replica, count: Int)] = []
    /// The held frames of transactions, by origin and in the order of arrival. The first of each is still held.
    private var grouped: [(origin: Replica, frames: ArraySlice<(partition: Int, stamp: Stamp)>)] = []
    private(set) var byteCount = 0
    private let bytesMax: Int

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    var isEmpty: Bool { byteCount == 0 }

    func isEmpty(partition: Int) -> Bool { partitions[partition].isEmpty }

    /// Partitions with frames, ascending.
    var occupied: [Int] { partitions.indices.filter { !partitions[$0].isEmpty } }

    func count(origin: Replica) -> Int { counts.first { $0.replica == origin }?.count ?? 0 }

    /// False where there is no room.
    mutating func insert(_ bytes: ByteView, _ header: FrameHeader) -> Bool {
        let (stamp, origin, partition) = (header.stamp, header.origin, header.partition)
        let known = partitions[partition].firstIndex { $0.origin == origin }
        let place = known.map { partitions[partition][$0].place(of: stamp) } ?? 0
        // A link that broke sends again what has been held since.
        guard let place else { return true }
        guard byteCount + bytes.count <= bytesMax else { return false }
        if known == nil { partitions[partition].append(Queue(origin: origin)) }
        let index = known ?? partitions[partition].count - 1
        partitions[partition][index].frames.insert(Frame(stamp: stamp, bytes: bytes.array), at: place)
        byteCount += bytes.count
        change(origin, by: 1)
        guard header.isGrouped else { return true }
        if !hasGrouped(origin: origin) { grouped.append((origin, [])) }
        for index in grouped.indices where grouped[index].origin == origin {
            grouped[index].frames.append((partition, stamp))
        }
        return true
    }

    // MARK: transactions

    func hasGrouped(origin: Replica) -> Bool { grouped.contains { $0.origin == origin } }

    /// The first held frame of each origin's transactions. Every later frame that removes something waits for it.
    struct Barriers {
        fileprivate var firsts: [(partition: Int, stamp: Stamp)]

        func stop(_ header: FrameHeader, records: ByteView) -> Bool {
            guard header.isGrouped, let first = firsts.first(where: { $0.stamp.replica == header.origin }) else {
                return false
            }
            // Within a partition the chain of stamps keeps the order.
            return first.partition != header.partition && RecordCodec.containsRemoval(records)
        }
    }

    var barriers: Barriers { Barriers(firsts: grouped.compactMap(\.frames.first)) }

    /// Whether an origin's first frame in a partition waits behind a barrier. Nothing is missing there then, and the partition's
    /// state must not be fetched: it would contain the removal.
    func isBehindBarrier(partition: Int, origin: Replica) -> Bool {
        guard hasGrouped(origin: origin), let queue = partitions[partition].first(where: { $0.origin == origin }) else {
            return false
        }
        return queue.frames[queue.first].bytes.withView { bytes in
            (try? FrameCodec.decode(bytes)).map { barriers.stop($0.header, records: $0.records) } ?? false
        }
    }

    /// Moves a barrier past the frames that are no longer held. Returns the partition where it is then, whose frames are
    /// to be offered; nil if none has moved.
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

    /// Offers the first frame of each origin in a partition; those that `isDone` settles go and make room for the next
    /// one, until nothing moves any more.
    mutating func offer(partition: Int, _ isDone: (_ bytes: [UInt8]) -> Bool) {
        var moves = true
        while moves {
            moves = false
            for index in partitions[partition].indices.reversed() {
                while isDone(partitions[partition][index].frames[partitions[partition][index].first].bytes) {
                    moves = true
                    let frame = partitions[partition][index].removeFirst()
                    byteCount -= frame.bytes.count
                    change(frame.stamp.replica, by: -1)
                    if partitions[partition][index].first == partitions[partition][index].frames.count { break }
                }
                if partitions[partition][index].first == partitions[partition][index].frames.count {
                    partitions[partition].remove(at: index)
                }
            }
        }
    }

    /// The first frame of each origin that a partition waits with.
    func heads(partition: Int) -> [(origin: Replica, bytes: [UInt8])] {
        partitions[partition].map { ($0.origin, $0.frames[$0.first].bytes) }
    }

    /// Lets go whatever is held of an origin that will not fill its holes any more: what other peers have applied of it
    /// comes as state.
    mutating func removeAll(origin: Replica) {
        guard count(origin: origin) > 0 else { return }
        for partition in partitions.indices {
            guard let index = partitions[partition].firstIndex(where: { $0.origin == origin }) else { continue }
            let queue = partitions[partition].remove(at: index)
            for frame in queue.frames[queue.first...] { byteCount -= frame.bytes.count }
        }
        counts.removeAll { $0.replica == origin }
        grouped.removeAll { $0.origin == origin }
    }

    private mutating func change(_ origin: Replica, by amount: Int) {
        if let index = counts.firstIndex(where: { $0.replica == origin }) {
            counts[index].count += amount
        } else {
            counts.append((origin, amount))
        }
    }
}
