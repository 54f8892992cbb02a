/// The one way to read keys out while clients write them: a walk over all of them, and then their changes.
///
/// Conversions, Redis replicas, the way back of a migration, restore and undo differ only in how they encode a `FedKey`.
/// The feed fetches cold values ahead, so that no partition is locked while the tier reads.
import A2Base
import A2Keyspace
import A2NodeState

/// A key in its current state, as the feed passes it to a `show` closure. Valid only during that call.
public struct FedKey {
    public let key: WaitedKey
    /// The key may not exist.
    public let handle: KeyHandle
    /// Set if only these elements of a collection, and perhaps its deadline, have changed since it was last shown.
    public let changedElements: [[UInt8]]?
    /// The key's partition, which is locked.
    public let visit: PartitionVisit

    public init(_ key: WaitedKey, _ handle: KeyHandle, in visit: PartitionVisit, changedElements: [[UInt8]]? = nil) {
        self.key = key
        self.handle = handle
        self.visit = visit
        self.changedElements = changedElements
    }
}

public final class KeyFeed {
    /// Runs the closure with a partition locked. The source for a strong keyspace ignores the partition number.
    public typealias Source = (_ partition: Int, (PartitionVisit) -> Void) -> Void

    /// The keys that have changed. The caller must route the source's writes to `changes`, whose filter also applies to
    /// the walk.
    public let changes: ChangeFeed
    public private(set) var walkedCount = 0
    /// The databases that remain to be walked in each partition, in reverse order: the walk is currently in the last
    /// one.
    private var unwalked: [(partition: Int, database: Int)]
    /// The scan position in the current database; nil once the scan has ended and only the `deferred` keys remain.
    private var position: UInt64? = 0
    private var deferred = DeferredColdKeys()
    /// The keys waiting to be shown: `found` by the walk, or `changed` by writes. Each list has keys of one partition,
    /// and is read from its end.
    private var found: [WaitedKey] = []
    private var changed: [WaitedKey] = []
    private var changedPartition = 0
    private var partitionsLeftCount = 0
    /// The deadlines of keys with a write that may outlive the deadline. No announcement reports that change, so these
    /// keys are shown again when the deadline passes.
    private var dueKeys: [WaitedKey: Int64] = [:]
    private var fetch: ColdFetch?

    /// The buckets that one step of the walk scans, which holds a partition for some microseconds.
    public static var bucketsPerStep: Int { workLimit(16, small: 1) }
    private static var fetchBytesMax: Int { workLimit(8 << 20, small: 4 << 10) }

    public init(_ changes: ChangeFeed = ChangeFeed(), partitions: some Sequence<Int>, databases: [Int]) {
        self.changes = changes
        unwalked = partitions.flatMap { partition in databases.map { (partition, $0) } }.reversed()
    }

    public var isWalked: Bool { unwalked.isEmpty && found.isEmpty }

    /// One step of the walk, which shows at most one key. Each key comes once, and its earlier changes are dropped.
    public func walk(_ source: Source, show: (FedKey) -> Void) {
        if let key = found.last {
            read(key, before: found, source) { handle, visit in
                _ = changes.take(key, in: key.partition)
                show(FedKey(key, handle, in: visit))
            }
            found.removeLast()
            walkedCount += 1
        } else if let (partition, database) = unwalked.last {
            source(partition) { findKeys(in: database, $0) }
            if position == nil, deferred.isEmpty {
                unwalked.removeLast()
                position = 0
            }
            found.removeAll { !changes.isWanted($0) }
        }
        if isWalked { fetch = nil }
    }

    private func findKeys(in database: Int, _ visit: PartitionVisit) {
        guard position != nil, !deferred.isDue else {
            let names = deferred.takeNames(countMax: 256, in: visit.partition)
            found = names.reversed().map { WaitedKey(database: database, name: $0) }
            return
        }
        for _ in 0..<Self.bucketsPerStep {
            guard let start = position else { return }
            position = visit.visitKeys(database, from: start) {
                if visit.defers($0.name, database: database, to: &deferred) { return }
                found.append(WaitedKey(database: database, name: $0.name.array))
            }
        }
    }

    /// Begins a round of `readChange`, which covers all that has been written so far.
    public func beginChanges(nowMilliseconds: Int64) {
        for (key, deadline) in dueKeys where deadline <= nowMilliseconds {
            dueKeys[key] = nil
            changes.note(key)
        }
        changed = []
        partitionsLeftCount = Slots.partitionCount
    }

    /// Shows at most one key. Returns false at the end of the round. A round that is left unfinished loses nothing, and
    /// the next one begins at the following partition.
    public func readChange(_ source: Source, show: (FedKey) -> Void) -> Bool {
        while changed.isEmpty, partitionsLeftCount > 0, changes.report.pendingKeys > 0 {
            partitionsLeftCount -= 1
            changed = changes.changedKeys(in: changedPartition).reversed()
            changedPartition = (changedPartition + 1) % Slots.partitionCount
        }
        guard let key = changed.last else {
            fetch = nil
            return false
        }
        read(key, before: changed, source) { handle, visit in
            guard let change = changes.take(key, in: key.partition) else { return }
            let elements = change.type == nil || change.type != handle.type ? nil : change.elements
            show(FedKey(key, handle, in: visit, changedElements: elements?.sorted { $0.lexicographicallyPrecedes($1) }))
        }
        changed.removeLast()
        return true
    }

    /// Shows a key once more, as for the next slice of a large collection. The key's pending changes are not consumed.
    public func readAgain(_ key: WaitedKey, _ source: Source, show: (FedKey) -> Void) {
        read(key, before: [key], source) { show(FedKey(key, $0, in: $1)) }
    }

    /// Calls `body` with the key's partition locked. A cold key is first fetched without the lock, together with the
    /// `upcoming` ones.
    private func read(
        _ key: WaitedKey, before upcoming: [WaitedKey], _ source: Source, _ body: (KeyHandle, PartitionVisit) -> Void
    ) {
        func show(in visit: PartitionVisit) {
            key.name.withView { name in
                let handle = visit.key(name, database: key.database)
                body(handle, visit)
                if let deadline = handle.deadlineWithSurvivors { dueKeys[key] = deadline }
            }
        }
        var wanted: (store: ColdStore, request: ColdRequest)?
        // Swift lets one closure that does not escape be passed to another only in this way.
        func lend(to body: (PartitionVisit) -> Void) { withoutActuallyEscaping(source) { $0(key.partition, body) } }
        lend { visit in
            guard let store = visit.storeForReadingAhead, case let own = Self.request(for: [key], in: visit),
                !own.isEmpty, fetch.map({ own.isCovered(by: $0.request) }) != true
            else { return show(in: visit) }
            wanted = (store, Self.request(for: upcoming.suffix(1024), in: visit))
        }
        guard let (store, request) = wanted else { return }
        probe("a feed of keys waits for the tier")
        fetch = store.fetch(request)
        lend(to: show)
    }

    private static func request(for keys: ArraySlice<WaitedKey>, in visit: PartitionVisit) -> ColdRequest {
        var request = ColdRequest(bytesMax: fetchBytesMax)
        for key in keys.reversed() where !request.isFull {
            key.name.withView { request.add($0, database: key.database, need: .whole, in: visit.partition) }
        }
        return request
    }
}
