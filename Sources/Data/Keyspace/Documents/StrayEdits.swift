/// Removes the edits of a document that belong to no visible value, as after DEL and a concurrent edit.
///
/// A local write removes the edits of whatever it replaces, so only a peer's frame or a state can leave such cells. They are
/// removed by a frame, and only once they have settled. Before that an edit may be waiting for its value, and a value that
/// has lost may show again, because a remove of the winner need not have observed it.
import A2Base
import A2CRDT

/// The documents of a partition that may have stray edits.
struct StrayEdits {
    /// When to search each document for stray edits: once the settle cut has reached this time, in Unix milliseconds.
    private var dueMilliseconds: [DatabaseKey: Int64] = [:]
    private(set) var earliestMilliseconds = Int64.max

    private static var documentsPerStepMax: Int { 64 }

    mutating func noteFrame(in document: UnsafeMutablePointer<Collection>, isOwn: Bool) {
        if !document.hasEdits { return forget(document) }
        if !isOwn { schedule(document, after: document.pointee.latest.unixMilliseconds) }
    }

    mutating func forget(_ document: UnsafeMutablePointer<Collection>) {
        if !dueMilliseconds.isEmpty { dueMilliseconds[Self.key(of: document)] = nil }
    }

    /// Schedules a search of the document, unless one is scheduled. A search visits every cell, so it is delayed by a
    /// millisecond per cell, and a large document that is written all the time is searched less often.
    fileprivate mutating func schedule(_ document: UnsafeMutablePointer<Collection>, after milliseconds: Int64) {
        let key = Self.key(of: document)
        guard dueMilliseconds[key] == nil else { return }
        let due = milliseconds + Int64(document.cellCount)
        dueMilliseconds[key] = due
        earliestMilliseconds = min(earliestMilliseconds, due)
    }

    fileprivate mutating func takeDue(at milliseconds: Int64) -> [DatabaseKey] {
        let keys = dueMilliseconds.filter { $0.value <= milliseconds }.keys.sorted().prefix(Self.documentsPerStepMax)
        for key in keys { dueMilliseconds[key] = nil }
        earliestMilliseconds = dueMilliseconds.values.min() ?? .max
        if dueMilliseconds.isEmpty { dueMilliseconds = [:] }
        return Array(keys)
    }

    private static func key(of document: UnsafeMutablePointer<Collection>) -> DatabaseKey {
        DatabaseKey(database: document.pointee.database, key: document.pointee.owner.key.array)
    }
}

extension Partition {
    private func settledMilliseconds(_ context: borrowing ExecutionContext) -> Int64 {
        isStandalone ? context.nowMilliseconds : settleCut.unixMilliseconds
    }

    public func hasStrayEditsDue(_ context: borrowing ExecutionContext) -> Bool {
        collections.strayEdits.earliestMilliseconds <= settledMilliseconds(context)
    }

    /// Drafts the removal of stray edits. `find` returns their numbers in the document's `OrderedCells`.
    public mutating func removeStrayEdits(_ context: inout ExecutionContext, find: (CollectionHandle) -> [Int]) {
        let settled = settledMilliseconds(context)
        for key in collections.strayEdits.takeDue(at: settled) {
            withHandle(key, &context) { key in
                guard let cells = key.values.collection(.json) else { return }
                if CollectionHandle(key: key, collection: cells).removeStrayEdits(find) { return }
                key.partition.pointee.collections.strayEdits.schedule(cells, after: settled + 1000)
            }
        }
    }
}

extension CollectionHandle {
    /// Drafts the removal of the settled stray edits that `find` lists. Returns false if stray edits may be left, so
    /// that the document must be searched again.
    fileprivate func removeStrayEdits(_ find: (CollectionHandle) -> [Int]) -> Bool {
        // Wait while a part has expired, since expiry removes it first. Wait during a type conflict too: without its
        // latest edit, the document could lose against the other type.
        guard collection.pointee.flaggedHorizon == 0, collection.horizon(at: key.nowMilliseconds) == 0,
            !isContested || !collection.holdsRoot
        else { return false }
        let cells = OrderedCells(self)
        let stray = find(self)
        let names = stray.compactMap { cells.withCell($0) { key.isSettled(stamp(of: $0)) ? $0.name.array : nil } }
        if !names.isEmpty {
            key.openDraft()
            key.partition.pointee.touch(collection)
        }
        for name in names { name.withView { _ = remove($0) } }
        return names.count == stray.count
    }
}
