/// The prefixes of `deletion-wins`, and the memory budget for remembered deletions. All partitions of a node share one
/// policy, and any thread may use it.
import A2Base
import Synchronization

public final class DeletionPolicy: Sendable {
    private let prefixes = Guarded<[[UInt8]]>([])
    /// Grows with each change of the prefixes, so that a partition can keep a copy and need no lock.
    private let prefixVersion = Atomic(0)
    private let bytesMax = Atomic(0)
    private let reservedBytes = Atomic(0)
    private let forgotten = Atomic<UInt64>(0)
    private let latestForgotten = Atomic<Int64>(0)
    private let overruled = Atomic<UInt64>(0)

    /// Every partition may have this much, so that it still remembers its latest deletions while others hold the share.
    private static let guaranteedBytes = 4096

    public init() {}

    public var usedBytes: Int { reservedBytes.load(ordering: .relaxed) }
    /// The deletions that were dropped for lack of memory, although a member might still send a write that they overrule.
    public var forgottenCount: UInt64 { forgotten.load(ordering: .relaxed) }
    /// The time of the latest of those; zero if there is none.
    public var forgottenUnixMilliseconds: Int64 { latestForgotten.load(ordering: .relaxed) }
    /// The values that this node has removed because a deletion overruled them.
    public var overruledCount: UInt64 { overruled.load(ordering: .relaxed) }

    func noteForgotten(_ count: Int, upTo stamp: Stamp) {
        if count == 0 { return }
        forgotten.add(UInt64(count), ordering: .relaxed)
        latestForgotten.max(stamp.unixMilliseconds, ordering: .relaxed)
    }

    func noteOverruled() { overruled.add(1, ordering: .relaxed) }

    public func adopt(prefixes new: [[UInt8]], bytesMax: Int) {
        self.bytesMax.store(bytesMax, ordering: .relaxed)
        prefixes.withLock { prefixes in
            if exchange(&prefixes, with: new) != new { prefixVersion.add(1, ordering: .relaxed) }
        }
    }

    @inline(__always)
    func refresh(_ copy: inout [[UInt8]], version: inout Int) {
        guard prefixVersion.load(ordering: .relaxed) != version else { return }
        prefixes.withLock {
            copy = $0
            version = prefixVersion.load(ordering: .relaxed)
        }
    }

    /// Changes the memory of one partition. Returns false, and changes nothing, if that exceeds the share. One partition
    /// gets at most a sixteenth of it, because its deletions travel in the head of each of its states.
    func resize(fromBytes old: Int, toBytes new: Int) -> Bool {
        let total = reservedBytes.add(new - old, ordering: .relaxed).newValue
        let limit = bytesMax.load(ordering: .relaxed)
        if new <= max(old, Self.guaranteedBytes) || total <= limit && new <= limit / 16 { return true }
        reservedBytes.subtract(new - old, ordering: .relaxed)
        return false
    }
}
