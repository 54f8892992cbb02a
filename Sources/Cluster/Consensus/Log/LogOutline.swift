/// The part of a log that is kept in memory: every entry's ballot, the configurations, and the most recent entries.
///
/// Only committed entries are evicted. They never change, so they can be read from the disk at any later time.
import A2Base

public struct LogOutline: Sendable {
    public private(set) var snapshot: SnapshotMark?
    public private(set) var last: LogPosition
    /// The bytes of the entries since the snapshot, including replaced ones.
    public private(set) var byteCount = 0
    /// The index of the first entry in memory.
    private(set) var cacheStart: Int
    /// The first known position of each ballot, ascending.
    private var runs: [LogPosition]
    private var configurations: [(index: Int, value: Configuration)] = []
    /// The entries in memory. `start` is the sum of the sizes of all earlier entries.
    private var cache = Fifo<(item: LogItem, start: Int)>()
    private var cacheEnd = 0

    /// An empty log that follows a snapshot, or starts at the beginning.
    public init(after snapshot: SnapshotMark?) {
        self.snapshot = snapshot
        last = snapshot?.first ?? .start
        cacheStart = last.index + 1
        runs = [last]
        if let snapshot { configurations = [(last.index, snapshot.configuration)] }
    }

    public var snapshotIndex: Int { snapshot?.first.index ?? 0 }

    /// The index of the oldest entry that can be read. Earlier entries are neither in memory nor on the disk.
    var firstAvailable: Int { min(cacheStart, snapshotIndex + 1) }

    public func position(at index: Int) -> LogPosition? {
        guard index <= last.index, let run = runs.last(where: { $0.index <= index }) else { return nil }
        return LogPosition(index: index, ballot: run.ballot)
    }

    func contains(_ position: LogPosition) -> Bool { self.position(at: position.index) == position }

    /// The configuration in effect at `index`, and the index of its entry. Nil while the keyspace's first configuration
    /// applies.
    func configuration(at index: Int) -> (index: Int, value: Configuration)? {
        configurations.last { $0.index <= index }
    }

    /// The entries in memory from `first` to `through`, ending with the one that reaches `bytesMax`. Returns at least
    /// one if `first` is in memory and not after `through`.
    func cached(from first: Int, through: Int, bytesMax: Int) -> [LogItem] {
        var items: [LogItem] = []
        var bytes = 0
        while first + items.count <= through, bytes < bytesMax, let slot = cache[first + items.count - cacheStart] {
            items.append(slot.item)
            bytes += slot.item.byteCount
        }
        return items
    }

    func cachedBytes(after index: Int) -> Int { cache[max(index + 1 - cacheStart, 0)].map { cacheEnd - $0.start } ?? 0 }

    /// Whether `put` accepts this index.
    public func admits(_ index: Int) -> Bool { index >= cacheStart && index <= last.index + 1 }

    /// Appends an entry. If the log already has one at `index`, that entry and all later ones are dropped first.
    public mutating func put(_ item: LogItem, at index: Int) {
        precondition(admits(index), "entry \(index) in a log of \(cacheStart) to \(last.index)")
        if let replaced = cache[index - cacheStart] {
            cacheEnd = replaced.start
            cache.keepFirst(index - cacheStart)
            runs.removeAll { $0.index >= index }
            configurations.removeAll { $0.index >= index }
        }
        last = LogPosition(index: index, ballot: item.ballot)
        if runs.last?.ballot != item.ballot { runs.append(last) }
        if case .configuration(let value) = item.content { configurations.append((index, value)) }
        cache.append((item, cacheEnd))
        cacheEnd += item.byteCount
        byteCount += item.byteCount
    }

    public mutating func evict(through index: Int, keepingBytes: Int) {
        while cacheStart <= index, let oldest = cache.first, cacheEnd - oldest.start > keepingBytes {
            cache.removeFirst()
            cacheStart += 1
        }
    }

    /// Records a snapshot of this log, which began when `byteCount` was `bytesBefore`.
    mutating func adopt(_ mark: SnapshotMark, bytesBefore: Int) {
        snapshot = mark
        byteCount -= bytesBefore
    }
}
