/// Detects conflicts of a partition's recent writes whose clients assume that no other write was concurrent: locks,
/// pops and conditional writes.
///
/// The executor states an `Intent` before a command runs. The cells under it that the frame then writes or removes are
/// *claimed*, and their records are marked. Two concurrent claims of a cell are a conflict.
///
/// A released lock or a popped job leaves no cell, so the data cannot show a conflict. But a peer's write that arrives
/// after a claim and has a lower stamp was concurrent with it. Only the author of the later write sees that, so a
/// conflict is counted on one node.
import A2Base
import A2CRDT

public struct ClaimJournal: ~Copyable {
    public struct Intent: Equatable {
        /// Which writes of the frame become claims. Removals of cells become claims in every scope.
        public enum Scope {
            case removals
            case cells
            /// A write of any cell claims all cells.
            case key
        }

        let keyHash: UInt64
        /// The hash of the one element that the intent covers; zero if it covers every cell of the key.
        let elementHash: UInt64
        let client: UInt64
        let kind: Conflict.Kind
        let scope: Scope
        /// A script or transaction has only read the cells so far.
        var awaitsWrite: Bool
        /// The frame's write may depend on another key that was read, but not on this one.
        var isFallback = false

        func concerns(_ cell: CellHashes) -> Bool {
            !awaitsWrite && keyHash == cell.key && (elementHash == 0 || elementHash == cell.element)
        }
    }

    struct CellHashes {
        let key: UInt64
        /// The hash of the element's name. Zero for a string, and to denote all elements of a collection.
        var element: UInt64

        func overlaps(_ other: CellHashes) -> Bool {
            key == other.key && (element == other.element || element == 0 || other.element == 0)
        }
    }

    struct Claim {
        enum Form {
            case removal
            case write
            /// The new value depends on the one that it replaces, so even a concurrent write without a claim is a
            /// conflict.
            case overwrite
            /// An increment has created the key. The claim conflicts with every concurrent write except increments of
            /// the same cell.
            case firstIncrement
        }

        let cell: CellHashes
        /// For a removal, the stamp of the write that had created the removed cell.
        var dot = Stamp.zero
        let client: UInt64
        let kind: Conflict.Kind
        let form: Form
        var isOpen = true
        var stamp = Stamp.zero

        func isContradicted(by record: RecordSummary, of rival: CellHashes) -> Bool {
            switch form {
            case .removal: record.isMarked && record.removes && cell.overlaps(rival)
            case .write: record.isMarked && record.writesValue && cell.overlaps(rival)
            case .overwrite: (record.isMarked ? record.writesValue : record.setsValue) && cell.overlaps(rival)
            case .firstIncrement:
                record.isMarked && record.writesValue && cell.key == rival.key
                    && (record.setsValue || cell.element != rival.element)
            }
        }
    }

    /// Whether the frame that is being drafted has intents.
    private(set) var isDrafting = false
    private var intents: [Intent] = []
    private var hasDroppedIntents = false
    /// The claims of the frame that is being drafted, which follow the others in the ring.
    private var draftedCount = 0
    private(set) var latestStamp = Stamp.zero
    private var latestOverwriteStamp = Stamp.zero
    /// Own writes up to this stamp may have had claims that are not in the ring.
    private var forgottenStamp = Stamp.zero
    /// The number of claims, of this node or of a peer, that could not be compared with all concurrent writes.
    public var uncheckedCount = 0
    private var ring = UnsafeMutableBufferPointer<Claim>(start: nil, count: 0)
    private var start = 0
    private var end = 0

    /// The most claims that one partition keeps. All partitions together then use 12 MB.
    private static let countMax = 1024
    private static let draftedMax = 128
    /// The number of latest claims that `withdrawGrant` searches.
    private static let recentCount = 64

    deinit { ring.deallocate() }

    @inline(__always)
    private subscript(index: Int) -> Claim {
        get { ring[index & (ring.count &- 1)] }
        nonmutating set { ring[index & (ring.count &- 1)] = newValue }
    }

    /// Drops the claims at or before the stable cut, because no concurrent write can still arrive for them.
    mutating func trim(upTo cut: Stamp) {
        while start < end, self[start].stamp <= cut { start += 1 }
        guard start == end, draftedCount == 0, ring.count > 8 else { return }
        exchange(&ring, with: UnsafeMutableBufferPointer(start: nil, count: 0)).deallocate()
    }

    /// Call when a state transfer has brought writes: this node will never check their frames for conflicts.
    public mutating func noteStateTransfer() {
        for index in start..<end where self[index].isOpen {
            uncheckedCount += 1
            self[index].isOpen = false
        }
    }

    fileprivate mutating func forget(upTo stamp: Stamp) {
        forgottenStamp = max(forgottenStamp, stamp)
        latestStamp = max(latestStamp, stamp)
    }

    @inline(__always)
    fileprivate static func hash(ofKey hash: UInt64, database: Int) -> UInt64 {
        hash &+ UInt64(truncatingIfNeeded: database)
    }

    @inline(__always)
    fileprivate static func hash(ofElement name: ByteView) -> UInt64 { keyHash(name, seed: 0) | 1 }

    fileprivate static func hashes(of place: CellPlace, seed: UInt64) -> CellHashes {
        CellHashes(
            key: hash(ofKey: keyHash(place.key, seed: seed), database: place.database),
            element: place.isInCollection && place.part == .element ? hash(ofElement: place.element) : 0)
    }

    // MARK: Own frames

    fileprivate mutating func add(_ intent: Intent) {
        isDrafting = true
        // Drop the oldest intents: a script that reads many keys mostly writes the last ones.
        if intents.count == Self.draftedMax {
            if intents.prefix(Self.draftedMax / 2).contains(where: { !$0.isFallback }) { hasDroppedIntents = true }
            intents.removeFirst(Self.draftedMax / 2)
        }
        if intents.last != intent { intents.append(intent) }
    }

    /// Adds an intent that applies only if no other does. It goes to the front, because later intents prevail.
    fileprivate mutating func addFallback(_ intent: Intent) {
        isDrafting = true
        if intents.count < Self.draftedMax, intents.first != intent { intents.insert(intent, at: 0) }
    }

    fileprivate mutating func noteWrite(ofKey hash: UInt64) {
        for index in intents.indices where intents[index].keyHash == hash { intents[index].awaitsWrite = false }
    }

    fileprivate func mayHaveRead(key hash: UInt64) -> Bool {
        hasDroppedIntents || intents.contains { $0.keyHash == hash && !$0.isFallback }
    }

    fileprivate func intent(for cell: CellHashes) -> Intent? {
        intents.last { $0.concerns(cell) || cell.element == 0 && !$0.awaitsWrite && $0.keyHash == cell.key }
    }

    /// Returns false, and adds nothing, if the frame has too many claims. One conflict per frame is enough to report
    /// it.
    @discardableResult @inline(__always)
    fileprivate mutating func add(_ claim: Claim) -> Bool {
        guard draftedCount < Self.draftedMax else { return false }
        if end &+ draftedCount &- start == ring.count {
            if ring.count < Self.countMax {
                grow()
            } else {
                forgottenStamp = self[start].stamp
                start &+= 1
            }
        }
        self[end &+ draftedCount] = claim
        draftedCount &+= 1
        return true
    }

    @inline(never)
    private mutating func grow() {
        let larger = UnsafeMutableBufferPointer<Claim>.allocate(capacity: max(ring.count * 2, 8))
        for index in start..<end + draftedCount {
            larger.initializeElement(at: index & (larger.count - 1), to: self[index])
        }
        exchange(&ring, with: larger).deallocate()
    }

    @inline(__always)
    public mutating func dropDrafted() { if isDrafting { endDraft() } }

    @inline(never)
    private mutating func endDraft() {
        isDrafting = false
        intents.removeAll(keepingCapacity: true)
        hasDroppedIntents = false
        draftedCount = 0
    }

    /// Withdraws the client's claim to have created the key. Returns true if that claim was already closed, normally
    /// because it has been counted as a conflict.
    fileprivate mutating func withdrawGrant(ofKey hash: UInt64, by client: UInt64) -> Bool {
        if isDrafting { intents.removeAll { $0.keyHash == hash && $0.kind == .granted } }
        for index in (max(start, end - Self.recentCount)..<end).reversed()
        where self[index].cell.key == hash && self[index].client == client && self[index].kind == .granted {
            // The compiler crashes on an inout access of this field under ThreadSanitizer.
            var entry = self[index]
            let wasOpen = exchange(&entry.isOpen, with: false)
            self[index] = entry
            return !wasOpen
        }
        return false
    }

    /// Keeps the claims of the cells that the frame has written or removed, and marks their records.
    @inline(never)
    fileprivate mutating func commit(_ stamp: Stamp, records: inout ByteBuffer, isSingleWrite: Bool, seed: UInt64) {
        if isSingleWrite, draftedCount == 1, self[end].form == .removal, !records.isEmpty {
            self[end].stamp = stamp
            RecordSummary.mark(at: 0, in: &records)
        } else if draftedCount > 0 || intents.contains(where: { !$0.awaitsWrite }) {
            match(stamp, records: &records, seed: seed)
        }
        for index in end..<end &+ draftedCount where self[index].stamp == stamp {
            if self[index].form == .overwrite { latestOverwriteStamp = stamp }
            latestStamp = stamp
            if index != end { self[end] = self[index] }
            end &+= 1
        }
        endDraft()
    }

    @inline(never)
    private mutating func match(_ stamp: Stamp, records: inout ByteBuffer, seed: UInt64) {
        let takes = end..<end &+ draftedCount
        RecordSummary.forEach(in: records.view) { record, _ in
            let cell = Self.hashes(of: record.place, seed: seed)
            var isClaimed = false
            // A delivery that needs no acknowledgement changes only the progress of its group.
            let isProgress = record.place.streamName == .progress
            for index in takes
            where isProgress
                ? self[index].cell.key == cell.key && self[index].form == .write
                : record.removes && self[index].cell.overlaps(cell)
            {
                self[index].stamp = stamp
                isClaimed = true
            }
            if record.writesValue, var claim = claim(of: record, cell) {
                claim.stamp = stamp
                add(claim)
                isClaimed = true
            }
            if isClaimed { RecordSummary.mark(at: record.offset, in: &records) }
        }
    }

    private func claim(of record: RecordSummary, _ cell: CellHashes) -> Claim? {
        let type = record.place.type
        if record.place.streamName == .pending || record.place.streamName == .reclaimed {
            return intent(for: cell).map { Claim(cell: cell, client: $0.client, kind: .taken, form: .write) }
        }
        guard let intent = intents.last(where: { $0.scope != .removals && $0.concerns(cell) }),
            type != .stream || intent.scope == .key
        else { return nil }
        if intent.scope == .key, intent.kind == .granted, !record.setsValue {
            return Claim(cell: cell, client: intent.client, kind: .granted, form: .firstIncrement)
        }
        let isOverwrite = intent.kind == .lost && record.setsValue && type != .set && type != .stream
        return Claim(
            cell: CellHashes(key: cell.key, element: intent.scope == .key ? 0 : cell.element), client: intent.client,
            kind: intent.kind, form: isOverwrite ? .overwrite : .write)
    }

    // MARK: Frames of peers

    /// Closes and returns the claims that a peer's record contradicts: only the earliest, or all of them if the record
    /// clears a whole collection. `place` is the record's place, or that of a cell that the record stands for.
    mutating func takeClaims(
        against record: RecordSummary, at place: CellPlace, in frame: FrameContext, seed: UInt64, faults: Faults
    ) -> [Claim] {
        var record = record
        if faults.contains(.ignoresClaimMarks) { record.isMarked = true }
        guard record.isMarked || record.setsValue && frame.stamp < latestOverwriteStamp else { return [] }
        let cell = Self.hashes(of: place, seed: seed)
        var found: [Int] = []
        for index in (start..<end).reversed() {
            let claim = self[index]
            guard claim.stamp > frame.stamp || faults.contains(.countsConflictsOnBothSides) else { break }
            guard claim.isOpen, claim.isContradicted(by: record, of: cell),
                frame.covers(claim.dot) || faults.contains(.ignoresTakenDots)
            else { continue }
            found.append(index)
        }
        guard let earliest = found.last.map({ self[$0] }) else {
            if record.isMarked, frame.stamp < forgottenStamp { uncheckedCount += 1 }
            return []
        }
        if place.part != .whole { found = [found[found.count - 1]] }
        let claims = found.map { self[$0] }
        for index in found { self[index].isOpen = false }
        // One lock or update may have written several cells of the key. Close its other claims too, so that it counts
        // as one conflict.
        for index in start..<end where earliest.kind != .taken && self[index].stamp == earliest.stamp {
            if self[index].cell.key == cell.key, self[index].kind != .taken { self[index].isOpen = false }
        }
        return claims
    }
}

extension CellPlace {
    var streamName: StreamName? {
        type == .stream && part == .element && !element.isEmpty ? StreamName(rawValue: element[0]) : nil
    }
}

extension Partition {
    /// Keeps the claims of the current frame, and marks their records. Call once the frame's records are complete.
    @inline(__always)
    public mutating func commitClaims(_ context: inout ExecutionContext) {
        guard claims.isDrafting else { return }
        claims.commit(draftStamp, records: &context.records, isSingleWrite: !context.drafts, seed: hashSeed)
    }

    /// Notes that the claims of all earlier local writes are unknown. Call after a restart, because neither the log nor
    /// a snapshot has claims.
    public mutating func forgetEarlierClaims() { claims.forget(upTo: latestOwnStamp) }

    /// Makes the frame's writes to the keys that the client watches into claims. Call when the client's transaction
    /// starts to run.
    public mutating func claimWatchedKeys(client: UInt64, database: Int) {
        for hash in isStandalone ? [] : watches.hashes(of: client) {
            claims.add(
                .init(
                    keyHash: ClaimJournal.hash(ofKey: hash, database: database), elementHash: 0, client: client,
                    kind: .lost, scope: .key, awaitsWrite: false))
        }
    }
}

extension KeyHandle {
    private var claimHash: UInt64 { ClaimJournal.hash(ofKey: hash, database: database) }

    /// Whether a write of this key may be a claim. True whenever the current frame has an intent on any key of the
    /// partition.
    @inline(__always)
    var mayBeClaimed: Bool { partition.pointee.claims.isDrafting }

    /// Whether the current script or transaction has read or watched this key. True also if it has read too many keys
    /// to tell.
    @inline(__always)
    var wasReadInFrame: Bool { mayBeClaimed && partition.pointee.claims.mayHaveRead(key: claimHash) }

    /// Claims those cells of the key, or the one element, that the current frame writes. With `awaitsWrite`, that
    /// happens only after `claimWhatWasRead`.
    public func claim(
        _ scope: ClaimJournal.Intent.Scope, as kind: Conflict.Kind, element: ByteView? = nil, awaitsWrite: Bool = false,
        by client: UInt64
    ) {
        partition.pointee.claims.add(
            .init(
                keyHash: claimHash, elementHash: element.map(ClaimJournal.hash(ofElement:)) ?? 0, client: client,
                kind: kind, scope: scope, awaitsWrite: awaitsWrite))
    }

    /// Claims the cells that the current frame writes, unless a read of this key gives them a more exact claim.
    public func claimDependentWrite(as kind: Conflict.Kind, by client: UInt64) {
        partition.pointee.claims.addFallback(
            .init(
                keyHash: claimHash, elementHash: 0, client: client, kind: kind, scope: .cells, awaitsWrite: false,
                isFallback: true))
    }

    /// Call when an increment has to replicate as a new value, because no `Amount` holds its result. It then depends on
    /// the value that it has read, and a concurrent one is a conflict.
    public func claimOverwrite() {
        guard mayHaveConcurrentWrites else { return }
        let cell = ClaimJournal.hashes(of: place, seed: partition.pointee.hashSeed)
        partition.pointee.claims.add(
            .init(
                keyHash: cell.key, elementHash: cell.element, client: 0, kind: .lost, scope: .cells, awaitsWrite: false)
        )
    }

    public func claimWhatWasRead() { if mayBeClaimed { partition.pointee.claims.noteWrite(ofKey: claimHash) } }

    /// Withdraws the client's claim to have created the key, when the key turns out to be a counter, not a lock.
    /// Returns whether a conflict was already counted for that claim.
    public func withdrawGrant(by client: UInt64) -> Bool {
        partition.pointee.claims.withdrawGrant(ofKey: claimHash, by: client)
    }

    /// Claims the removal of an element, or of the key for nil, if an intent covers it. Returns false if the frame has
    /// no room for more claims.
    @discardableResult
    func noteTake(of element: ByteView?, _ form: ClaimJournal.Claim.Form = .removal, dot: Stamp) -> Bool {
        let cell = ClaimJournal.CellHashes(key: claimHash, element: element.map(ClaimJournal.hash(ofElement:)) ?? 0)
        guard let intent = partition.pointee.claims.intent(for: cell) else { return true }
        return partition.pointee.claims.add(
            .init(cell: cell, dot: dot, client: intent.client, kind: .taken, form: form))
    }

    /// Claims the removal of the key's string or elements, if an intent covers the key. Call before DEL.
    @inline(never)
    func noteTakeOfKey() {
        guard collection == nil, partition.pointee.claims.intent(for: .init(key: claimHash, element: 0)) != nil else {
            return
        }
        guard let whole = peekCollection(), whole.type != .stream else {
            if let dot = describe()?.stamp { noteTake(of: nil, dot: dot) }
            return
        }
        var position: UInt64? = 0
        var hasRoom = true
        for _ in 0..<Self.takenBucketsMax where hasRoom {
            position = position.flatMap { whole.visit(from: $0) { hasRoom = whole.noteTake(of: $0) && hasRoom } }
        }
    }

    private static let takenBucketsMax = 32
}

extension CollectionHandle {
    /// Claims the element's removal; call before removing it. An element that the current frame has added needs no
    /// claim, since no peer can have it.
    @discardableResult
    func noteTake(of element: CollectionElement) -> Bool {
        element.stamp.map { key.noteTake(of: element.name, dot: $0) } ?? true
    }

    @inline(never)
    func noteTake(named name: ByteView) { if type != .stream { visit(named: name) { noteTake(of: $0) } } }

    @inline(never)
    func noteTake(of places: Range<Int>) { if type != .stream { visit(places) { noteTake(of: $0) } } }
}
