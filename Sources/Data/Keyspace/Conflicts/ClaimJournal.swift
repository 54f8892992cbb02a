/// The recent writes of a partition whose clients believe that they were the only ones: locks, pops and conditional writes.
///
/// A released lock or a popped job leaves no cell, so the data cannot show a conflict. But a peer's write that arrives
/// after a claim and has a lower stamp was concurrent with it. Only the author of the later write sees that, so a
/// conflict is counted on one node.
import A2Base
import A2CRDT

public struct ClaimJournal: ~Copyable {
    struct Claim {
        let keyHash: UInt64
        /// Zero for any cell of the key.
        let elementHash: UInt64
        /// The write that has put the taken element there.
        let dot: Stamp
        let client: UInt64
        /// Nil once it has been counted, or if its frame has not written the cell.
        var kind: Conflict.Kind?
        /// A script has read the cell, which matters only if it also sets it.
        var needsValue = false
        var stamp = Stamp.zero

        func concerns(keyHash: UInt64, elementHash: UInt64) -> Bool {
            self.keyHash == keyHash && (self.elementHash == elementHash || self.elementHash == 0 || elementHash == 0)
        }

        /// A delivery to a consumer group writes a cell instead of removing one.
        func isOfSameKind(as record: RecordSummary) -> Bool {
            kind == .taken && record.place.type != .stream ? record.removes : record.writesValue
        }
    }

    /// The claims of the frame that is being drafted, which follow the others in the ring.
    private(set) var draftedCount = 0
    private(set) var latestStamp = Stamp.zero
    private var latestLostStamp = Stamp.zero
    /// Claims that were dropped before all their rivals could have arrived.
    public var uncheckedCount = 0
    private var ring = UnsafeMutableBufferPointer<Claim>(start: nil, count: 0)
    private var start = 0
    private var end = 0

    /// 12 MB for all partitions.
    private static let countMax = 1024
    private static let draftedMax = 128

    deinit { ring.deallocate() }

    @inline(__always)
    private subscript(index: Int) -> Claim {
        get { ring[index & (ring.count &- 1)] }
        nonmutating set { ring[index & (ring.count &- 1)] = newValue }
    }

    @inline(__always)
    mutating func add(_ claim: Claim) {
        guard draftedCount < Self.draftedMax else { return uncheckedCount &+= claim.needsValue ? 0 : 1 }
        if end &+ draftedCount &- start == ring.count {
            if ring.count < Self.countMax {
                grow()
            } else {
                start &+= 1
                uncheckedCount &+= 1
            }
        }
        self[end &+ draftedCount] = claim
        draftedCount &+= 1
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
    public mutating func dropDrafted() { draftedCount = 0 }

    /// No rival of a claim at or before the stable cut can still arrive.
    mutating func trim(upTo cut: Stamp) {
        while start < end, self[start].stamp <= cut { start += 1 }
        guard start == end, draftedCount == 0, ring.count > 8 else { return }
        exchange(&ring, with: UnsafeMutableBufferPointer(start: nil, count: 0)).deallocate()
    }

    /// A state has brought writes whose frames this node will not examine.
    public mutating func noteStateTransfer() { uncheckedCount += end - start }

    @inline(__always)
    static func hash(ofKey hash: UInt64, database: Int) -> UInt64 { hash &+ UInt64(truncatingIfNeeded: database) }

    @inline(__always)
    static func hash(ofElement name: ByteView) -> UInt64 { keyHash(name, seed: 0) | 1 }

    private static func hashes(of place: CellPlace, seed: UInt64) -> (key: UInt64, element: UInt64) {
        (
            hash(ofKey: keyHash(place.key, seed: seed), database: place.database),
            place.isInCollection && place.part == .element ? hash(ofElement: place.element) : 0
        )
    }

    // MARK: Own frames

    /// Keeps the drafted claims whose cells the frame has written, and marks the records of grants and takes.
    @inline(never)
    mutating func commit(_ stamp: Stamp, records: inout ByteBuffer, isSingleWrite: Bool, seed: UInt64) {
        let drafted = end..<end &+ exchange(&draftedCount, with: 0)
        if isSingleWrite, drafted.count == 1, !records.isEmpty {
            self[end].stamp = stamp
            if self[end].kind != .lost { RecordSummary.mark(at: 0, in: &records) }
        } else {
            match(drafted, stamp: stamp, records: &records, seed: seed)
        }
        for index in drafted where self[index].stamp == stamp {
            if self[index].kind == .lost { latestLostStamp = stamp }
            latestStamp = stamp
            if index != end { self[end] = self[index] }
            end &+= 1
        }
    }

    @inline(never)
    private mutating func match(_ drafted: Range<Int>, stamp: Stamp, records: inout ByteBuffer, seed: UInt64) {
        RecordSummary.forEach(in: records.view) { record, _ in
            let hashes = Self.hashes(of: record.place, seed: seed)
            for index in drafted where self[index].concerns(keyHash: hashes.key, elementHash: hashes.element) {
                let claim = self[index]
                guard claim.kind == .lost ? record.setsValue || !claim.needsValue : claim.isOfSameKind(as: record)
                else { continue }
                self[index].stamp = stamp
                if claim.kind != .lost { RecordSummary.mark(at: record.offset, in: &records) }
            }
        }
    }

    // MARK: Frames of peers

    /// Removes and returns the claims that a record contradicts: the earliest, or for a pop of all elements each of them.
    mutating func takeClaims(against record: RecordSummary, in frame: FrameContext, seed: UInt64, faults: Faults)
        -> [Claim]
    {
        let isMarked = record.isMarked || faults.contains(.ignoresClaimMarks)
        guard isMarked || record.writesValue && frame.stamp < latestLostStamp else { return [] }
        let hashes = Self.hashes(of: record.place, seed: seed)
        var found: [Int] = []
        for index in (start..<end).reversed() {
            let claim = self[index]
            guard claim.stamp > frame.stamp || faults.contains(.countsConflictsOnBothSides) else { break }
            guard claim.concerns(keyHash: hashes.key, elementHash: hashes.element), claim.kind != nil,
                claim.isOfSameKind(as: record), isMarked || claim.kind == .lost,
                frame.covers(claim.dot) || faults.contains(.ignoresTakenDots)
            else { continue }
            found.append(index)
        }
        guard let earliest = found.last else { return [] }
        let isWhole = record.place.part == .whole
        if !isWhole { found = found.filter { self[$0].stamp == self[earliest].stamp } }
        let claims = found.map { self[$0] }.sorted { ($0.kind?.rawValue ?? 0) < ($1.kind?.rawValue ?? 0) }
        for index in found { self[index].kind = nil }
        return isWhole ? claims : [claims[0]]
    }
}

extension Partition {
    /// Call once the frame's records are complete.
    @inline(__always)
    public mutating func commitClaims(_ context: inout ExecutionContext) {
        guard claims.draftedCount > 0 else { return }
        claims.commit(draftStamp, records: &context.records, isSingleWrite: !context.drafts, seed: hashSeed)
    }

    /// Call when the client's transaction starts to run.
    public mutating func claimWatchedKeys(client: UInt64, database: Int) {
        for hash in isStandalone ? [] : watches.hashes(of: client) {
            let keyHash = ClaimJournal.hash(ofKey: hash, database: database)
            claims.add(.init(keyHash: keyHash, elementHash: 0, dot: .zero, client: client, kind: .lost))
        }
    }
}

extension KeyHandle {
    /// Claims the key or one of its elements, if the current frame writes it.
    @inline(__always)
    public func claim(
        _ kind: Conflict.Kind, element: ByteView? = nil, dot: Stamp = .zero, needsValue: Bool = false, by client: UInt64
    ) {
        if isStandalone { return }
        partition.pointee.claims.add(
            .init(
                keyHash: ClaimJournal.hash(ofKey: hash, database: database),
                elementHash: element.map(ClaimJournal.hash(ofElement:)) ?? 0, dot: dot, client: client, kind: kind,
                needsValue: needsValue))
    }
}

extension CollectionHandle {
    /// Call before the element is removed. No peer can have one that the current frame has added.
    @inline(__always)
    public func claim(_ element: CollectionElement, by client: UInt64) {
        if let dot = element.stamp { key.claim(.taken, element: element.name, dot: dot, by: client) }
    }

    public func claim(named name: ByteView, by client: UInt64) {
        if !key.isStandalone { visit(named: name) { claim($0, by: client) } }
    }

    public func claim(_ places: Range<Int>, by client: UInt64) {
        if key.isStandalone { return }
        visit(places) {
            claim($0, by: client)
            return true
        }
    }
}
