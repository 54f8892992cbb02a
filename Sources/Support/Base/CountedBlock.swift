/// A large value in a reference-counted block, so that a reply can send it without a copy while the key changes.
///
/// Layout: reference count, length, capacity, then the bytes. The entry holds one reference, and each unsent reply
/// another. The bytes are changed only while there is one reference.
import A2CIntrinsics
import Synchronization

public struct CountedBlock {
    public let address: UnsafeMutableRawPointer

    private static let headerBytes = 32

    public init(address: UnsafeMutableRawPointer) { self.address = address }

    public static func allocate(capacity: Int) -> CountedBlock {
        guard let block = allocateIfPossible(capacity: capacity) else {
            fatalError("the system has no memory for \(capacity) bytes")
        }
        return block
    }

    /// Nil if the system is out of memory.
    public static func allocateIfPossible(capacity: Int) -> CountedBlock? {
        guard let address = a2_memory_allocate(headerBytes + capacity) else { return nil }
        address.bindMemory(to: Atomic<Int>.self, capacity: 1).initialize(to: Atomic(1))
        address.storeBytes(of: 0, toByteOffset: 8, as: Int.self)
        address.storeBytes(of: capacity, toByteOffset: 16, as: Int.self)
        return CountedBlock(address: address)
    }

    public static func copying(_ bytes: ByteView, capacity: Int? = nil) -> CountedBlock {
        let block = allocate(capacity: max(capacity ?? bytes.count, bytes.count))
        UnsafeMutableRawPointer(block.bytes).copyMemory(from: bytes.start, byteCount: bytes.count)
        block.count = bytes.count
        return block
    }

    /// Reallocates the block, which invalidates this reference. Returns nil, and leaves the block valid, if the system
    /// is out of memory. The caller must be the only owner.
    public func resized(to capacity: Int) -> CountedBlock? {
        assert(isUnique && capacity >= count, "resizing a shared block, or below its \(count) bytes")
        guard let address = a2_memory_resize(address, Self.headerBytes + capacity) else { return nil }
        address.storeBytes(of: capacity, toByteOffset: 16, as: Int.self)
        return CountedBlock(address: address)
    }

    private var references: UnsafeMutablePointer<Atomic<Int>> {
        address.assumingMemoryBound(to: Atomic<Int>.self)
    }

    public var referenceCount: Int { references.pointee.load(ordering: .acquiring) }

    public var isUnique: Bool { referenceCount == 1 }

    public func retain() {
        references.pointee.add(1, ordering: .relaxed)
    }

    public func release() {
        if references.pointee.subtract(1, ordering: .acquiringAndReleasing).newValue == 0 { a2_memory_free(address) }
    }

    public var count: Int {
        get { address.load(fromByteOffset: 8, as: Int.self) }
        nonmutating set { address.storeBytes(of: newValue, toByteOffset: 8, as: Int.self) }
    }

    public var capacity: Int { address.load(fromByteOffset: 16, as: Int.self) }

    public var bytes: UnsafeMutablePointer<UInt8> {
        (address + Self.headerBytes).assumingMemoryBound(to: UInt8.self)
    }

    public var view: ByteView { ByteView(start: UnsafePointer(bytes), count: count) }

    public var footprintBytes: Int { Self.headerBytes + capacity }
}
