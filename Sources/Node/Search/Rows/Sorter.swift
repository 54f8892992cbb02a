/// Keeps the first `countMax` rows in sort order, out of any number of rows that are added.
import A2Base

struct SortKey {
    let slot: Int
    let isDescending: Bool

    /// Negative if the left value comes first. Numbers precede texts, and rows without a value are last in both directions.
    func compare(_ left: Value?, _ right: Value?) -> Int {
        let sign = isDescending ? -1 : 1
        switch (left, right) {
        case (.number(let left), .number(let right)) where !left.isNaN && !right.isNaN: return compare(left, right)
        case (.text(let left), .text(let right)): return left == right ? 0 : left.precedes(right) ? -sign : sign
        default: return Self.rank(of: left) - Self.rank(of: right)
        }
    }

    /// Negative if the left number comes first. Neither number may be NaN.
    @inline(always)
    func compare(_ left: Double, _ right: Double) -> Int { left == right ? 0 : (left < right) == isDescending ? 1 : -1 }

    private static func rank(of value: Value?) -> Int {
        switch value {
        case .number(let number) where !number.isNaN: 0
        case .text: 1
        default: 2
        }
    }
}

final class Sorter {
    let keys: [SortKey]
    let countMax: Int
    /// A binary heap with the last row on top.
    private var heap: [Row] = []
    /// The rows that `sortOne` has taken from the heap, last row first.
    private var sorted: [Row] = []
    private(set) var footprintBytes = 0

    /// `keys` must not be empty.
    init(keys: [SortKey], countMax: Int) {
        self.keys = keys
        self.countMax = countMax
    }

    /// The row that a new one has to precede; nil while there is room.
    var last: Row? { heap.count < countMax ? nil : heap.first }

    private func precedes(_ left: Row, _ right: Row) -> Bool {
        for key in keys {
            let order = key.compare(left.values[key.slot], right.values[key.slot])
            if order != 0 { return order < 0 }
        }
        return left.key.precedes(right.key)
    }

    func add(_ row: Row) {
        if heap.count < countMax {
            heap.append(row)
            var child = heap.count - 1
            while child > 0, precedes(heap[(child - 1) / 2], heap[child]) {
                heap.swapAt(child, (child - 1) / 2)
                child = (child - 1) / 2
            }
        } else {
            guard let last = heap.first, precedes(row, last) else { return }
            footprintBytes -= last.footprintBytes
            heap[0] = row
            siftDown()
        }
        footprintBytes += row.footprintBytes
    }

    private func siftDown() {
        var parent = 0
        while case var child = 2 * parent + 1, child < heap.count {
            if child + 1 < heap.count, precedes(heap[child], heap[child + 1]) { child += 1 }
            guard precedes(heap[parent], heap[child]) else { break }
            heap.swapAt(parent, child)
            parent = child
        }
    }

    /// One step of a heapsort, after the last `add`. Returns false once the rows are sorted.
    func sortOne() -> Bool {
        if heap.isEmpty { return false }
        sorted.reserveCapacity(heap.count)
        heap.swapAt(0, heap.count - 1)
        sorted.append(heap.removeLast())
        siftDown()
        return true
    }

    /// The first of the sorted rows that are left.
    func takeRow() -> Row? { sorted.popLast() }
}
