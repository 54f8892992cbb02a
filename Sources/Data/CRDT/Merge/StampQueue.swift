/// Items that each wait for a version vector to cover one stamp.
///
/// Each replica has a binary min-heap, so finding the items that are due does not depend on how many others wait.
import A2Base

public struct StampQueue<Item: Sendable>: Sendable {
    private struct Heap {
        let replica: Replica
        var items: [(stamp: Stamp, item: Item)] = []

        mutating func insert(_ item: Item, _ stamp: Stamp) {
            var place = items.count
            items.append((stamp, item))
            while place > 0, items[(place - 1) / 2].stamp > stamp {
                items.swapAt(place, (place - 1) / 2)
                place = (place - 1) / 2
            }
        }

        mutating func removeFirst() -> (stamp: Stamp, item: Item) {
            items.swapAt(0, items.count - 1)
            let first = items.removeLast()
            var place = 0
            while 2 * place + 1 < items.count {
                var child = 2 * place + 1
                if child + 1 < items.count, items[child + 1].stamp < items[child].stamp { child += 1 }
                if items[child].stamp >= items[place].stamp { break }
                items.swapAt(place, child)
                place = child
            }
            return first
        }
    }

    /// One heap for each replica that has waiting items. An empty heap is removed.
    private var heaps: [Heap] = []
    public private(set) var count = 0

    public init() {}

    /// The lowest stamp that any item waits for; nil if the queue is empty.
    public var earliest: Stamp? { heaps.lazy.map { $0.items[0].stamp }.min() }

    public mutating func insert(_ item: Item, awaiting stamp: Stamp) {
        let index = heaps.firstIndex { $0.replica == stamp.replica } ?? heaps.count
        if index == heaps.count { heaps.append(Heap(replica: stamp.replica)) }
        heaps[index].insert(item, stamp)
        count += 1
    }

    /// Removes one item with a covered stamp. If `covers` accepts a stamp, it must accept its replica's earlier ones.
    public mutating func pop(where covers: (Stamp) -> Bool) -> (stamp: Stamp, item: Item)? {
        heaps.firstIndex { covers($0.items[0].stamp) }.map { removeFirst(ofHeap: $0) }
    }

    /// Removes one item that satisfies `isDue`. Only the item with the lowest stamp of each replica is considered.
    public mutating func pop(whereItem isDue: (Item) -> Bool) -> (stamp: Stamp, item: Item)? {
        heaps.firstIndex { isDue($0.items[0].item) }.map { removeFirst(ofHeap: $0) }
    }

    private mutating func removeFirst(ofHeap index: Int) -> (stamp: Stamp, item: Item) {
        let first = heaps[index].removeFirst()
        if heaps[index].items.isEmpty { heaps.remove(at: index) }
        count -= 1
        return first
    }
}
