/// A counted B+tree (order-statistic tree) over a collection's loose cells; see `ElementOrder`.
///
/// The tree finds an element by position, or the position of an element, in logarithmic time. Items compare by `rank`,
/// then by name. The tree points at the entries of the collection's table and does not own them.
import A2Base
import A2CIntrinsics

struct OrderedItem {
    let rank: UInt64
    let entry: Entry

    @inline(__always)
    static func < (left: OrderedItem, right: OrderedItem) -> Bool {
        left.rank == right.rank ? left.entry.key < right.entry.key : left.rank < right.rank
    }
}

struct OrderedTree: ~Copyable {
    private var root: TreeNode?
    private(set) var count = 0
    /// The total size of all nodes.
    private(set) var footprintBytes = 0

    deinit { if let root { Self.deallocate(root) } }

    private static func deallocate(_ node: TreeNode) {
        if !node.isLeaf { for index in 0..<node.count { deallocate(node.branches[index].node) } }
        node.address.deallocate()
    }

    private mutating func makeNode(isLeaf: Bool, capacity: Int) -> TreeNode {
        let node = TreeNode(isLeaf: isLeaf, capacity: capacity)
        footprintBytes += node.bytes
        return node
    }

    private mutating func free(_ node: TreeNode) {
        footprintBytes -= node.bytes
        node.address.deallocate()
    }

    // MARK: changing

    /// The item must not be in the tree yet.
    mutating func insert(_ item: OrderedItem) {
        count += 1
        guard let root = roomyRoot() else {
            let leaf = makeNode(isLeaf: true, capacity: TreeNode.leafCapacityMin)
            _ = insert(item, at: 0, of: leaf)
            self.root = leaf
            return
        }
        guard let sibling = insert(item, below: root, isLast: true) else { return }
        let top = makeNode(isLeaf: false, capacity: TreeNode.branchCapacity)
        _ = insert(Branch(root), at: 0, of: top)
        _ = insert(Branch(sibling), at: 1, of: top)
        self.root = top
    }

    /// Returns the root, after doubling its capacity if it is a full leaf below the normal size; nil for an empty tree.
    /// A small collection thus has one leaf that grows with it.
    private mutating func roomyRoot() -> TreeNode? {
        guard let root, root.isLeaf, root.count == root.capacity, root.capacity < TreeNode.leafCapacity else {
            return root
        }
        let larger = makeNode(isLeaf: true, capacity: root.capacity * 2)
        larger.items.update(from: root.items, count: root.count)
        larger.count = root.count
        free(root)
        self.root = larger
        return larger
    }

    /// Returns the new right sibling if the node was split. `isLast`: the node is the last on its level.
    private mutating func insert(_ item: OrderedItem, below node: TreeNode, isLast: Bool) -> TreeNode? {
        if node.isLeaf {
            return insert(item, at: node.items.countBefore(node.count) { $0 < item }, of: node, isLast: isLast)
        }
        let index = node.branchIndex { $0 < item }
        let branch = node.branches + index
        let sibling = insert(item, below: branch.pointee.node, isLast: isLast && index == node.count - 1)
        branch.pointee.first = branch.pointee.node.first
        branch.pointee.total += 1
        guard let sibling else { return nil }
        let added = Branch(sibling)
        branch.pointee.total -= added.total
        return insert(added, at: index + 1, of: node, isLast: isLast)
    }

    private mutating func insert<Element>(_ element: Element, at index: Int, of node: TreeNode, isLast: Bool = false)
        -> TreeNode?
    {
        let elements = node.elements(as: Element.self)
        let count = node.count
        if count < node.capacity {
            a2_memory_move(elements + index + 1, elements + index, (count - index) * MemoryLayout<Element>.stride)
            elements[index] = element
            node.count = count + 1
            return nil
        }
        let sibling = makeNode(isLeaf: node.isLeaf, capacity: node.capacity)
        // A split at either end keeps all items together, so that sequential inserts produce full nodes.
        let kept = isLast && index == count ? count : index == 0 ? 0 : count / 2
        a2_memory_copy(
            sibling.elements(as: Element.self), elements + kept, (count - kept) * MemoryLayout<Element>.stride)
        sibling.count = count - kept
        node.count = kept
        if index > kept || kept == count {
            _ = insert(element, at: index - kept, of: sibling)
        } else {
            _ = insert(element, at: index, of: node)
        }
        return sibling
    }

    /// The tree's first item if it belongs to `entry`, otherwise nil. A pop then need not compute the rank.
    func firstItem(ifOf entry: Entry) -> OrderedItem? {
        guard let first = root?.first else { return nil }
        return first.entry.address == entry.address ? first : nil
    }

    /// Returns whether the item was there.
    mutating func remove(_ item: OrderedItem) -> Bool {
        guard let root, remove(item, below: root) else { return false }
        count -= 1
        while let top = self.root, top.count < 2, !top.isLeaf {
            self.root = top.branches[0].node
            free(top)
        }
        if count == 0, let last = self.root {
            free(last)
            self.root = nil
        }
        return true
    }

    private mutating func remove(_ item: OrderedItem, below node: TreeNode) -> Bool {
        // A pop of the lowest item needs no search.
        let isFirst = node.first.entry.address == item.entry.address
        if node.isLeaf {
            let index = isFirst ? 0 : node.items.countBefore(node.count) { $0 < item }
            guard index < node.count, node.items[index].entry.address == item.entry.address else { return false }
            node.removeElement(at: index, as: OrderedItem.self)
            return true
        }
        let index = isFirst ? 0 : node.branchIndex { !(item < $0) }
        let branch = node.branches + index
        let child = branch.pointee.node
        guard remove(item, below: child) else { return false }
        branch.pointee.total -= 1
        if child.count == 0 {
            free(child)
            node.removeElement(at: index, as: Branch.self)
        } else {
            branch.pointee.first = child.first
            if child.count < child.capacity / 4 { uniteNeighbours(near: index, of: node) }
        }
        return true
    }

    /// Merges two siblings if they fit comfortably in one node.
    private mutating func uniteNeighbours(near index: Int, of node: TreeNode) {
        let left = index + 1 < node.count ? index : index - 1
        guard left >= 0 else { return }
        let one = node.branches[left]
        let other = node.branches[left + 1]
        guard one.node.count + other.node.count <= one.node.capacity * 3 / 4 else { return }
        if one.node.isLeaf {
            one.node.append(other.node, as: OrderedItem.self)
        } else {
            one.node.append(other.node, as: Branch.self)
        }
        node.branches[left].total += other.total
        free(other.node)
        node.removeElement(at: left + 1, as: Branch.self)
    }

    /// Points an item at a copy of its entry.
    func replace(_ item: OrderedItem, withCopy copy: Entry) {
        guard var node = root else { preconditionFailure("an item of an empty tree") }
        let moved = OrderedItem(rank: item.rank, entry: copy)
        while !node.isLeaf {
            let branch = node.branches + node.branchIndex { !(item < $0) }
            if branch.pointee.first.entry.address == item.entry.address { branch.pointee.first = moved }
            node = branch.pointee.node
        }
        let index = node.items.countBefore(node.count) { $0 < item }
        precondition(
            index < node.count && node.items[index].entry.address == item.entry.address, "an item that is out of order")
        node.items[index] = moved
    }

    // MARK: reading

    /// The number of leading items that satisfy `isBefore`.
    func countBefore(_ isBefore: (OrderedItem) -> Bool) -> Int {
        guard var node = root else { return 0 }
        var before = 0
        while !node.isLeaf {
            let index = node.branchIndex(isBefore)
            for passed in 0..<index { before += node.branches[passed].total }
            node = node.branches[index].node
        }
        return before + node.items.countBefore(node.count, isBefore)
    }

    subscript(index: Int) -> OrderedItem {
        guard index >= 0, index < count, var node = root else { preconditionFailure("item \(index) of \(count)") }
        if index >= count - 2, index > 0 {
            var leaf = node
            while !leaf.isLeaf { leaf = leaf.branches[leaf.count - 1].node }
            if count - index <= leaf.count { return leaf.items[leaf.count - (count - index)] }
        }
        var left = index
        while !node.isLeaf {
            var branch = node.branches
            while left >= branch.pointee.total {
                left -= branch.pointee.total
                branch += 1
            }
            node = branch.pointee.node
        }
        return node.items[left]
    }

    /// Visits the items at these positions, optionally in reverse, until `body` returns false.
    func visit(_ places: Range<Int>, reversed: Bool = false, _ body: (OrderedItem) -> Bool) {
        precondition(places.lowerBound >= 0 && places.upperBound <= count, "places \(places) of \(count)")
        if let root, !places.isEmpty {
            _ = Self.visit(root, total: count, places: places, reversed: reversed, body: body)
        }
    }

    private static func visit(
        _ node: TreeNode, total: Int, places: Range<Int>, reversed: Bool, body: (OrderedItem) -> Bool
    ) -> Bool {
        if node.isLeaf {
            for step in 0..<places.count {
                let index = reversed ? places.upperBound - 1 - step : places.lowerBound + step
                if !body(node.items[index]) { return false }
            }
            return true
        }
        // Counts from the end at which the visit begins.
        var skipped = reversed ? total - places.upperBound : places.lowerBound
        var left = places.count
        var branch = reversed ? node.branches + (node.count - 1) : node.branches
        while left > 0 {
            let below = branch.pointee.total
            if skipped < below {
                let taken = min(left, below - skipped)
                let first = reversed ? below - skipped - taken : skipped
                if !visit(
                    branch.pointee.node, total: below, places: first..<first + taken, reversed: reversed, body: body)
                {
                    return false
                }
                left -= taken
            }
            skipped = max(skipped &- below, 0)
            branch += reversed ? -1 : 1
        }
        return true
    }
}

/// A leaf holds items, and an inner node holds branches:
///
///     count u32, capacity u32, is a leaf u64, then the elements
private struct TreeNode {
    let address: UnsafeMutableRawPointer

    static let leafCapacityMin = 4
    static let leafCapacity = 64
    static let branchCapacity = 32
    private static let headBytes = 16

    init(isLeaf: Bool, capacity: Int) {
        let elementBytes = isLeaf ? MemoryLayout<OrderedItem>.stride : MemoryLayout<Branch>.stride
        address = .allocate(byteCount: Self.headBytes + capacity * elementBytes, alignment: 16)
        address.storeBytes(of: 0, as: UInt32.self)
        address.storeBytes(of: UInt32(truncatingIfNeeded: capacity), toByteOffset: 4, as: UInt32.self)
        address.storeBytes(of: isLeaf ? 1 : 0, toByteOffset: 8, as: UInt64.self)
    }

    var count: Int {
        get { Int(address.load(as: UInt32.self)) }
        nonmutating set { address.storeBytes(of: UInt32(truncatingIfNeeded: newValue), as: UInt32.self) }
    }

    var capacity: Int { Int(address.load(fromByteOffset: 4, as: UInt32.self)) }
    var isLeaf: Bool { address.load(fromByteOffset: 8, as: UInt64.self) == 1 }

    var bytes: Int {
        Self.headBytes + capacity * (isLeaf ? MemoryLayout<OrderedItem>.stride : MemoryLayout<Branch>.stride)
    }

    @inline(__always)
    func elements<Element>(as type: Element.Type) -> UnsafeMutablePointer<Element> {
        (address + Self.headBytes).assumingMemoryBound(to: type)
    }

    var items: UnsafeMutablePointer<OrderedItem> { elements(as: OrderedItem.self) }
    var branches: UnsafeMutablePointer<Branch> { elements(as: Branch.self) }

    var first: OrderedItem { isLeaf ? items[0] : branches[0].first }

    /// The index of the last branch whose first item satisfies `isBefore`, or 0.
    @inline(__always)
    func branchIndex(_ isBefore: (OrderedItem) -> Bool) -> Int {
        var low = 0
        var high = count
        while low < high {
            let middle = (low + high) / 2
            if isBefore(branches[middle].first) { low = middle + 1 } else { high = middle }
        }
        return max(low - 1, 0)
    }

    func removeElement<Element>(at index: Int, as type: Element.Type) {
        let place = elements(as: type) + index
        a2_memory_move(place, place + 1, (count - index - 1) * MemoryLayout<Element>.stride)
        count -= 1
    }

    func append<Element>(_ other: TreeNode, as type: Element.Type) {
        a2_memory_copy(
            elements(as: type) + count, other.elements(as: type), other.count * MemoryLayout<Element>.stride)
        count += other.count
    }
}

/// An inner node's reference to a child.
private struct Branch {
    var first: OrderedItem
    /// The number of items in the subtree.
    var total: Int
    let node: TreeNode

    init(_ node: TreeNode) {
        first = node.first
        total = node.isLeaf ? node.count : node.branches.total(node.count)
        self.node = node
    }
}

extension UnsafeMutablePointer<Branch> {
    fileprivate func total(_ count: Int) -> Int {
        var sum = 0
        for index in 0..<count { sum += self[index].total }
        return sum
    }
}

extension UnsafeMutablePointer<OrderedItem> {
    @inline(__always)
    fileprivate func countBefore(_ count: Int, _ isBefore: (OrderedItem) -> Bool) -> Int {
        var low = 0
        var high = count
        while low < high {
            let middle = (low + high) / 2
            if isBefore(self[middle]) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
