/// The locks of the partitions, as one thread uses them. Execution acquires those that it needs in ascending order.
///
/// A free lock needs no system call, and `LockSystem` does the rest, so this module does not depend on threads. It is no
/// protocol, because all code that has an executor would then be generic, and most of that could not be specialized.
import A2Base
import A2Keyspace
import A2NodeState

/// The part of locking that needs the operating system. The defaults suit a single thread. Its methods belong to the class, so
/// calling them counts no references.
open class LockSystem {
    open class func lock(_ lock: borrowing Lock) { preconditionFailure("a single thread waits for a lock") }
    open class func lock(_ lock: borrowing Lock, unless givesUp: () -> Bool) -> Bool { false }
    open class func wakeOne(_ lock: borrowing Lock) {}
    open class func handOver(_ lock: borrowing Lock) { _ = lock.release() }
    open class func ticks() -> UInt64 { 0 }
}

public struct PartitionLocks: @unchecked Sendable {
    @usableFromInline var first: UnsafeMutableRawPointer?
    @usableFromInline var strideBytes = 0
    /// The partitions below this number belong to this thread alone, and have no lock.
    @usableFromInline var unsharedCount = Int.max
    private var system = LockSystem.self
    #if DEBUG
        /// Replaces the system's ticks in tests.
        public var readTicks: (@Sendable () -> UInt64)?
    #endif

    /// For partitions that only one thread uses.
    public static var unshared: PartitionLocks { PartitionLocks() }

    private init() {}

    /// Each partition has an initialized `Lock`, at `strideBytes` from that of the previous one.
    public init(first: UnsafeMutableRawPointer, strideBytes: Int, system: LockSystem.Type) {
        self.first = first
        self.strideBytes = strideBytes
        self.system = system
        unsharedCount = 0
    }

    /// The runner of a strong keyspace owns its partition, which has the number 0. It shares only that of the stored
    /// scripts.
    public var ofKeyspaceRunner: PartitionLocks {
        precondition(StoredCode.partition != 0, "the stored scripts are in the place of a keyspace")
        var locks = self
        locks.first = first?.advanced(by: StoredCode.partition * strideBytes)
        locks.strideBytes = 0
        locks.unsharedCount = max(unsharedCount, 1)
        return locks
    }

    @inlinable @inline(__always)
    func lock(_ partition: Int) -> UnsafeMutablePointer<Lock> {
        (first.unsafelyUnwrapped + partition &* strideBytes).assumingMemoryBound(to: Lock.self)
    }

    @inlinable @inline(__always)
    public func acquire(_ partition: Int) {
        if partition >= unsharedCount, !lock(partition).pointee.tryLock(mayWait: true) { wait(for: partition) }
    }

    /// Returns whether it was acquired. Any order is safe: only a thread that has at most one lock ever waits here.
    @inlinable @inline(__always)
    public func tryAcquire(_ partition: Int) -> Bool {
        if unsharedCount == 0 { return lock(partition).pointee.tryLock() }
        acquire(partition)
        return true
    }

    /// Waits only while `givesUp` returns false. Returns whether it was acquired.
    @inline(__always)
    public func acquire(_ partition: Int, unless givesUp: () -> Bool) -> Bool {
        guard unsharedCount == 0 else { return !givesUp() && tryAcquire(partition) }
        return tryAcquire(partition) || system.lock(lock(partition).pointee, unless: givesUp)
    }

    @inlinable @inline(__always)
    public func release(_ partition: Int) {
        if partition >= unsharedCount, lock(partition).pointee.release() { wakeWaiter(of: partition) }
    }

    /// Releases between two slices, and lets a waiting thread acquire the partition before the caller does again.
    public func handOver(_ partition: Int) {
        if partition >= unsharedCount { system.handOver(lock(partition).pointee) }
    }

    /// A monotonic counter for timing commands. The server determines its rate.
    @inline(__always)
    public func ticks() -> UInt64 {
        #if DEBUG
            if let readTicks { return readTicks() }
        #endif
        return system.ticks()
    }

    @usableFromInline @inline(never)
    func wait(for partition: Int) { system.lock(lock(partition).pointee) }

    @usableFromInline @inline(never)
    func wakeWaiter(of partition: Int) { system.wakeOne(lock(partition).pointee) }
}
