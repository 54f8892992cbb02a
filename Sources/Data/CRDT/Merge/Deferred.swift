/// Removes that arrived before the writes they remove.
///
/// Frames of different origins arrive in any order, so a remove can refer to a write that is still in flight.
/// `Deferred` holds the stamps of single lifetime marks, and `PendingClears` the contexts of clears. On a node with one
/// slow link both hold an entry for most frames from the faster links, so the merge path must never scan all entries.
import A2Base

/// Lifetime marks that were replaced before they arrived.
public struct Deferred: Sendable {
    private var dots: [DatabaseKey: [Stamp: LifetimeMark.Flags]] = [:]
    private var queue = StampQueue<DatabaseKey>()
    private var names = SharedKeyNames()

    public init() {}

    public var isEmpty: Bool { dots.isEmpty }

    public var keyCount: Int { dots.count }

    public mutating func insert(_ removal: MarkRemoval, of key: DatabaseKey) {
        let key = names.share(key)
        let before = roles(removedFrom: removal.dot, of: key)
        dots[key, default: [:]][removal.dot] = before.union(removal.roles)
        if before.isEmpty { queue.insert(key, awaiting: removal.dot) }
    }

    public func roles(removedFrom dot: Stamp, of key: DatabaseKey) -> LifetimeMark.Flags {
        dots.isEmpty ? [] : dots[key]?[dot] ?? []
    }

    /// Drops the dots that `versions` covers: they have arrived and been rejected, or never will arrive.
    public mutating func purge(_ versions: VersionVector) {
        if dots.isEmpty { return }
        while let (dot, key) = queue.pop(where: { versions.covers($0) }) {
            countVisit()
            dots[key]?[dot] = nil
            if dots[key]?.isEmpty == true { dots[key] = nil }
        }
        if dots.isEmpty { names = SharedKeyNames() }
    }

    /// All entries in key order, for a snapshot section.
    public var sorted: [(key: DatabaseKey, removals: [MarkRemoval])] {
        dots.sorted { $0.key < $1.key }.map { key, roles in
            (key, roles.map { MarkRemoval(dot: $0.key, roles: $0.value) }.sorted { $0.dot < $1.dot })
        }
    }
}

/// Clears whose causal context the receiver has not yet fully applied. Writes that they cover are rejected on arrival.
public struct PendingClears: Sendable {
    private struct Clear {
        var context: FrameContext
        /// The missing stamp under which this clear's key is queued; zero until the first purge.
        var awaited = Stamp.zero
    }

    /// A later clear replaces one that it includes, so a key usually has one for each origin.
    private var keys: [DatabaseKey: [Clear]] = [:]
    private var queue = StampQueue<DatabaseKey>()
    private var names = SharedKeyNames()
    private var databases: [(database: Int, clear: FrameContext)] = []
    /// How many entries of `keys` are for whole collections. If there are none, testing an element needs only one
    /// lookup.
    private var collectionCount = 0

    public init() {}

    public var isEmpty: Bool { keys.isEmpty && databases.isEmpty }

    /// The number of cells and collections that have a pending clear, plus the number of pending FLUSHDBs.
    public var count: Int { keys.count + databases.count }

    /// An estimate. A node that is minutes behind one of its peers can have a million entries.
    @inline(__always)
    public var footprintBytes: Int { 352 &* keys.count }

    /// Remembers a pending clear of `key`. If `key` names a whole collection, the clear covers every element.
    public mutating func insert(_ clear: FrameContext, of key: DatabaseKey) {
        let key = names.share(key)
        let countBefore = keys.count
        if Self.add(clear, to: &keys[key, default: []]) { queue.insert(key, awaiting: .zero) }
        if key.part == .whole { collectionCount += keys.count - countBefore }
    }

    /// Adds the clear to the clears of one key. Returns true if it needs a new queue entry, and false if it replaced a
    /// clear that it includes and took over the entry of that one.
    private static func add(_ clear: FrameContext, to clears: inout [Clear]) -> Bool {
        if let index = clears.firstIndex(where: { clear.includes($0.context) }) {
            clears[index].context = clear
            return false
        }
        clears.append(Clear(context: clear))
        return true
    }

    /// A FLUSHDB: covers every key of the database.
    public mutating func insert(_ clear: FrameContext, ofDatabase database: Int) {
        databases.removeAll { $0.database == database && clear.includes($0.clear) }
        databases.append((database: database, clear: clear))
    }

    /// Whether a pending clear might affect this key or any of its elements, of any type. True whenever a FLUSHDB is
    /// pending, in any database.
    public func concern(_ key: DatabaseKey) -> Bool {
        !databases.isEmpty || keys.keys.contains { $0.database == key.database && $0.key == key.key }
    }

    public func covers(_ dot: Stamp, of key: DatabaseKey) -> Bool {
        if isEmpty { return false }
        func hit(_ clear: Clear) -> Bool {
            countVisit()
            return clear.context.covers(dot)
        }
        return collectionCount > 0 && key.collection.flatMap { keys[$0] }?.contains(where: hit) == true
            || keys[key]?.contains(where: hit) == true
            || databases.contains { $0.database == key.database && $0.clear.covers(dot) }
    }

    /// Drops the clears whose whole context `versions` covers.
    public mutating func purge(_ versions: VersionVector) {
        if isEmpty { return }
        while let (arrived, key) = queue.pop(where: { versions.covers($0) }) { review(key, arrived, versions) }
        if !databases.isEmpty { databases.removeAll { $0.clear.isCovered(by: versions) } }
    }

    /// Drops one clear that waited for `arrived`, or queues it under the next stamp that it lacks.
    private mutating func review(_ key: DatabaseKey, _ arrived: Stamp, _ versions: VersionVector) {
        countVisit()
        guard let slot = keys.index(forKey: key),
            let index = keys.values[slot].firstIndex(where: { $0.awaited == arrived })
        else { preconditionFailure("a queued key has no pending clear that waits for \(arrived)") }
        if let missing = keys.values[slot][index].context.firstDependency(missingFrom: versions) {
            keys.values[slot][index].awaited = missing
            queue.insert(key, awaiting: missing)
        } else if keys.values[slot].count > 1 {
            keys.values[slot].remove(at: index)
        } else {
            keys.remove(at: slot)
            if key.part == .whole { collectionCount -= 1 }
            if keys.isEmpty { names = SharedKeyNames() }
            // A dictionary never shrinks by itself, and a catch-up may have filled it with millions.
            if keys.isEmpty, keys.capacity > 1024 { keys = [:] }
        }
    }

    /// All entries in key order, for a snapshot section.
    public var sortedKeys: [(key: DatabaseKey, clears: [FrameContext])] {
        keys.sorted { $0.key < $1.key }.map { (key: $0.key, clears: $0.value.map(\.context)) }
    }

    public var databaseClears: [(database: Int, clear: FrameContext)] { databases }
}
