/// An array without a header or a reference count. A query reads a dozen tables in each of 256 parts, and the header of
/// each would cost a cache miss and two atomic operations.
import A2Base
import A2CIntrinsics

struct FlatArray<Element: BitwiseCopyable>: ~Copyable {
    /// Points to a placeholder while nothing is allocated, because a `ByteView` needs a pointer that is not nil. The
    /// placeholder is never read.
    private var start = UnsafeMutableRawPointer(mutating: ByteView.empty.start).assumingMemoryBound(to: Element.self)
    private(set) var count = 0
    private var capacity = 0

    deinit {
        if capacity > 0 { start.deallocate() }
    }

    var footprintBytes: Int { capacity * MemoryLayout<Element>.stride }

    subscript(index: Int) -> Element {
        @inline(always) get {
            precondition(UInt(bitPattern: index) < UInt(bitPattern: count), "an index beyond a table")
            return start[index]
        }
        @inline(always) set {
            precondition(UInt(bitPattern: index) < UInt(bitPattern: count), "an index beyond a table")
            start[index] = newValue
        }
    }

    @inline(always)
    func prefetch(_ index: Int) { a2_prefetch_read(start + index) }

    /// Grows by a quarter, because the tables of an index are large and live long.
    @inline(always)
    private mutating func makeRoom(for added: Int) {
        if count + added > capacity { reserve(count + added + count / 4 + 8) }
    }

    @inline(never)
    mutating func reserve(_ wanted: Int) {
        guard wanted > capacity else { return }
        let former = exchange(&start, with: .allocate(capacity: wanted))
        guard exchange(&capacity, with: wanted) > 0 else { return }
        start.moveInitialize(from: former, count: count)
        former.deallocate()
    }

    @inline(always)
    mutating func append(_ element: Element) {
        makeRoom(for: 1)
        (start + count).initialize(to: element)
        count += 1
    }

    /// Adds copies of an element until there are at least this many.
    mutating func extend(to newCount: Int, with element: Element) {
        guard newCount > count else { return }
        reserve(newCount)
        (start + count).initialize(repeating: element, count: newCount - count)
        count = newCount
    }

    /// Keeps the memory.
    mutating func removeAll() { count = 0 }
}

extension FlatArray where Element == UInt8 {
    /// Valid until the array grows.
    @inline(always) var view: ByteView { ByteView(start: start, count: count) }

    mutating func append(contentsOf bytes: ByteView) {
        makeRoom(for: bytes.count)
        a2_memory_copy(start + count, bytes.start, bytes.count)
        count += bytes.count
    }
}
