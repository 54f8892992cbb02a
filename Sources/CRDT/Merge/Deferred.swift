/// What a partition remembers of removes that arrived before what they remove.
///
/// Frames of different origins come in any order, so a remove can name a write that is still on its way.
/// `Deferred` holds the stamps of single EXPIREs, `PendingClears` what whole clears cover; both empty themselves as the
/// versions catch up.
import Base

/// EXPIREs that have been replaced and are not here yet.
public struct Deferred: Sendable {
    private var dots: [DatabaseKey: [Stamp]] = [:]

    public init() {}

    public var isEmpty: Bool { dots.isEmpty }

    public mutating func insert(_ dot: Stamp, of key: DatabaseKey) {
        if dots[key]?.contains(dot) != true { dots[key, default: []].append(dot) }
    }

    public func contains(_ dot: Stamp, of key: DatabaseKey) -> Bool {
        dots.isEmpty ? false : dots[key]?.contains(dot) == true
    }

    /// Forgets the dots that `versions` cover: they have come and were refused, or never will.
    public mutating func purge(_ versions: Versions) {
        if dots.isEmpty { return }
        dots = dots.compactMapValues { dots in
            let left = dots.filter { !versions.covers($0) }
            return left.isEmpty ? nil : left
        }
    }

    /// Everything, in key order: what a snapshot's section stores.
    public var sorted: [(key: DatabaseKey, dots: [Stamp])] {
        dots.sorted { $0.key < $1.key }.map { (key: $0.key, dots: $0.value) }
    }
}

/// Clears whose context the receiver has not yet applied: what they cover is refused when it arrives.
public struct PendingClears: Sendable {
    private var keys: [DatabaseKey: [FrameContext]] = [:]
    private var databases: [(database: Int, clear: FrameContext)] = []

    public init() {}

    public var isEmpty: Bool { keys.isEmpty && databases.isEmpty }

    /// Of all of a collection it covers every element.
    public mutating func insert(_ clear: FrameContext, of key: DatabaseKey) { keys[key, default: []].append(clear) }

    /// A FLUSHDB: covers every key of the database.
    public mutating func insert(_ clear: FrameContext, ofDatabase database: Int) {
        databases.append((database: database, clear: clear))
    }

    /// Whether a clear may cover any cell under this name.
    public func concern(_ key: DatabaseKey) -> Bool {
        !databases.isEmpty || keys.keys.contains { $0.database == key.database && $0.key == key.key }
    }

    public func covers(_ dot: Stamp, of key: DatabaseKey) -> Bool {
        if isEmpty { return false }
        func hit(_ clear: FrameContext) -> Bool { clear.covers(dot) }
        return keys[key]?.contains(where: hit) == true
            || key.collection.flatMap { keys[$0] }?.contains(where: hit) == true
            || databases.contains { $0.database == key.database && hit($0.clear) }
    }

    public mutating func purge(_ versions: Versions) {
        if isEmpty { return }
        keys = keys.compactMapValues { clears in
            let left = clears.filter { !$0.isCovered(by: versions) }
            return left.isEmpty ? nil : left
        }
        databases.removeAll { $0.clear.isCovered(by: versions) }
    }

    /// Everything, in key order: what a snapshot's section stores.
    public var sortedKeys: [(key: DatabaseKey, clears: [FrameContext])] {
        keys.sorted { $0.key < $1.key }.map { (key: $0.key, clears: $0.value) }
    }

    public var databaseClears: [(database: Int, clear: FrameContext)] { databases }
}
