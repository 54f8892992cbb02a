/// The memory of one partition's entries, overflow buckets and packed cells. Guarded by the partition's lock.
///
/// A block has no header, so an entry of 52 bytes costs 56, and whoever frees a block states its size.
import A2Base
import A2CIntrinsics

public struct Arena: ~Copyable {
    /// The allocator is in the heap, because collections keep its address while partitions exchange their arenas.
    let allocator = UnsafeMutablePointer<SpanAllocator>.allocate(capacity: 1)
    /// Bytes that `allocate` has given out, rounded up to their size classes. Users of `blocks` count their own.
    public private(set) var liveBytes = 0
    private let pages: PageSource

    /// Larger blocks come from the heap one by one.
    @inline(always) static var blockBytesMax: Int { SizeClass.bytesMax }

    init(pages: PageSource) {
        self.pages = pages
        allocator.initialize(to: SpanAllocator(pages: pages))
    }

    deinit {
        allocator.deinitialize(count: 1)
        allocator.deallocate()
    }

    @inline(always) var blocks: BlockMemory { BlockMemory(allocator: allocator) }
    /// Bytes taken from the page source.
    public var spanBytes: Int { allocator.pointee.spanBytes }

    @inline(always)
    static func roundedUp(_ bytes: Int) -> Int { SizeClass.roundedUp(bytes) }

    @inline(__always)
    mutating func allocate(_ bytes: Int) -> UnsafeMutableRawPointer {
        liveBytes &+= Self.roundedUp(bytes)
        return blocks.allocate(bytes)
    }

    @inline(__always)
    mutating func free(_ block: UnsafeMutableRawPointer, _ bytes: Int) {
        liveBytes &-= Self.roundedUp(bytes)
        blocks.free(block, bytes)
    }

    /// Releases all spans at once. Blocks above `blockBytesMax` must have been freed already.
    mutating func removeAll() {
        liveBytes = 0
        allocator.pointee = SpanAllocator(pages: pages)
    }
}

/// A reference to the memory of an arena, for collections.
struct BlockMemory {
    fileprivate let allocator: UnsafeMutablePointer<SpanAllocator>?

    /// Memory from the heap instead of an arena, for cells that belong to no partition.
    static var heap: BlockMemory { BlockMemory(allocator: nil) }

    /// Allocates a block of `Arena.roundedUp(bytes)` bytes, so its contents may grow up to that size.
    @inline(always)
    func allocate(_ bytes: Int) -> UnsafeMutableRawPointer {
        guard bytes <= Arena.blockBytesMax, let allocator else {
            return .allocate(byteCount: Arena.roundedUp(bytes), alignment: 16)
        }
        return allocator.pointee.allocate(Arena.roundedUp(bytes))
    }

    @inline(always)
    func free(_ block: UnsafeMutableRawPointer, _ bytes: Int) {
        if Self.movesAlways { a2_memory_zero(block, bytes) }
        guard bytes <= Arena.blockBytesMax, let allocator else { return block.deallocate() }
        allocator.pointee.free(block, bytes: Arena.roundedUp(bytes))
    }

    /// A debug build erases every freed block, and moves packed cells at every write, so that tests notice a stale view.
    @inline(always)
    static var movesAlways: Bool {
        #if DEBUG
            true
        #else
            false
        #endif
    }
}

/// Moves blocks during one slice of a compaction, and counts the work.
struct BlockRelocator {
    enum Scope {
        case evacuatingSpans
        /// Moves every block, for tests.
        case everything
    }

    private let memory: BlockMemory
    private let scope: Scope
    /// The work left for this slice. A step takes about as long as a few cache misses.
    private(set) var stepsLeft: Int
    private(set) var movedCount = 0

    init(_ memory: BlockMemory, scope: Scope, stepsMax: Int) {
        precondition(memory.allocator != nil || scope == .everything, "the heap has no spans")
        self.memory = memory
        self.scope = scope
        stepsLeft = stepsMax
    }

    mutating func count(steps: Int) { stepsLeft -= steps }

    /// If the block has to move, copies it, lets `repoint` update the references while both copies are valid, and frees it.
    mutating func move(_ block: UnsafeMutableRawPointer, bytes: Int, repoint: (UnsafeMutableRawPointer) -> Void) {
        guard scope == .everything || bytes <= Arena.blockBytesMax && ArenaSpan(containing: block).isEvacuating else {
            return
        }
        let copy = memory.allocate(bytes)
        a2_memory_copy(copy, block, bytes)
        repoint(copy)
        memory.free(block, bytes)
        stepsLeft -= 1 + bytes / 1024
        movedCount += 1
    }
}
