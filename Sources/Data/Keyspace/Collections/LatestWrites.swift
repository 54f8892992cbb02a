/// Orders a collection's elements by their latest write, to resolve a conflict between two types under one key.
///
/// The first conflict scans the collection once. After that a write costs one insert, even if it removes the latest
/// element.
import A2Base
import A2CRDT

/// A binary heap of write stamps. A stamp may be too high, so the reader checks the top one against its cell.
struct LatestWrites {
    typealias Write = (stamp: Stamp, hash: UInt64)

    private var heap: [Write] = []

    var count: Int { heap.count }

    mutating func insert(_ write: Write) {
        var place = heap.count
        heap.append(write)
        while place > 0, heap[(place - 1) / 2].stamp < write.stamp {
            heap.swapAt(place, (place - 1) / 2)
            place = (place - 1) / 2
        }
    }

    mutating func removeLatest() -> Write? {
        guard let last = heap.popLast() else { return nil }
        guard let latest = heap.first else { return last }
        heap[0] = last
        var place = 0
        while 2 * place + 1 < heap.count {
            var child = 2 * place + 1
            if child + 1 < heap.count, heap[child + 1].stamp > heap[child].stamp { child += 1 }
            if heap[child].stamp <= last.stamp { break }
            heap.swapAt(place, child)
            place = child
        }
        return latest
    }
}

extension UnsafeMutablePointer<Collection> {
    /// Call before writing the element with this hash.
    @inline(__always)
    func noteWritten(_ hash: UInt64) {
        if pointee.latestWrites != nil { addToLatestWrites(hash) }
        if pointee.clearIndex != nil { addToClearIndex(hash) }
    }

    @inline(never)
    private func addToLatestWrites(_ hash: UInt64) {
        guard let writes = pointee.latestWrites else { return }
        // After this many writes, scanning the collection again costs less than keeping the index.
        if writes.pointee.count > 2 * pointee.storage.count { return forgetLatestWrites() }
        writes.pointee.insert((.distantFuture, hash))
    }

    func forgetLatestWrites() {
        pointee.latestWrites?.deinitialize(count: 1)
        pointee.latestWrites?.deallocate()
        pointee.latestWrites = nil
    }

    /// The stamp of the latest write to any element, including expired fields.
    var latestWrite: Stamp { Swift.max(latestLooseWrite, pointee.storage.packed.latestStamp()) }

    private var latestLooseWrite: Stamp {
        let writes = indexLatestWrites()
        while let write = writes.pointee.removeLatest() {
            let cell = pointee.storage.find(write.hash) { pointee.storage.hash(of: $0.key) == write.hash }
            guard let entry = cell?.entry, entry.holdsValue else { continue }
            writes.pointee.insert((entry.written, write.hash))
            if entry.written == write.stamp { return write.stamp }
        }
        return .zero
    }

    private func indexLatestWrites() -> UnsafeMutablePointer<LatestWrites> {
        if let writes = pointee.latestWrites { return writes }
        let writes = UnsafeMutablePointer<LatestWrites>.allocate(capacity: 1)
        writes.initialize(to: LatestWrites())
        forEachLooseCell { place, slot in
            if place.part == .element {
                writes.pointee.insert((slot.entry.written, pointee.storage.hash(of: place.element)))
            }
        }
        pointee.latestWrites = writes
        return writes
    }
}
