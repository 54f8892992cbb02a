/// Moves idle values to the `ColdStore`, and leaves a `Stub` for each.
///
/// A hand goes round the tables of a partition. Each step samples a few eligible keys and spills the coldest of them.
/// It also marks the slots of the stubs that it passes, so that later rounds skip them without a cache miss.
import A2Base
import A2CIntrinsics
import A2CRDT

struct SpillHand {
    fileprivate var position = TablePosition()
    /// The number of keys that the current round has found eligible for spilling. The next two fields total their
    /// bytes, and the bytes of values that wait to settle.
    fileprivate var eligibleCount = 0
    fileprivate var eligibleBytes = 0
    fileprivate var unsettledBytes = 0
    /// Pauses the hand until this time, or until the partition has grown noticeably beyond `usedBytes`. Set after a
    /// round that found nothing eligible, and nil once a step finds something.
    fileprivate var rest: (untilMilliseconds: Int64, usedBytes: Int)?
    /// The memory that the last round found it could not spill.
    fileprivate var ineligible = IneligibleMemory()
    fileprivate var reported = IneligibleMemory()
    /// When the last round ended, and the partition's memory then.
    fileprivate var measured = (milliseconds: Int64.min, usedBytes: 0)
}

/// The memory that spilling cannot free.
public struct IneligibleMemory {
    public var bytes = 0
    /// The part in strings that become eligible once every member has their latest writes.
    public var unsettledBytes = 0
}

/// Chooses and spills keys in any number of partitions. It belongs to one thread.
public struct SpillSampler {
    /// The recent mean of `AccessClock.coldness` for the coldest key of a sample, times `smoothing`. Keys less than
    /// half as cold as this mean are not spilled, which protects a partition that has only hot keys left.
    private var scaledColdness = 0
    private var candidates: [(position: SlotPosition, database: Int, coldness: Int)] = []

    /// The sizes of the values that may be spilled. A smaller value would save too little beside its stub, and a larger
    /// one would delay the command that loads it.
    public static var valueBytes: ClosedRange<Int> { 256...1 << 20 }
    private static var sampleCount: Int { 16 }
    private static var bucketsPerStep: Int { 64 }
    private static var smoothing: Int { 16 }
    /// The pause after a round that found nothing to spill. It is limited because keys also become eligible without any
    /// growth, when their histories settle.
    private static var restMilliseconds: Int64 { 5000 }
    /// The shorter pause while values are waiting to settle, because writers may be waiting for their memory.
    private static var restWhileSettlingMilliseconds: Int64 { 500 }

    public init() {}

    /// Spills a few keys of a locked partition. Returns false if the partition has nothing left to spill.
    public mutating func step(in partition: UnsafeMutablePointer<Partition>, _ context: borrowing ExecutionContext)
        -> Bool
    {
        guard let store = partition.pointee.pages.coldStore, partition.pointee.draftStamp.isZero else { return false }
        let now = context.wallMilliseconds
        if let rest = partition.pointee.cold.hand.rest, rest.untilMilliseconds > now,
            rest.untilMilliseconds <= now + Self.restMilliseconds,
            partition.pointee.usedBytes <= rest.usedBytes + rest.usedBytes / 64
        {
            return false
        }
        partition.pointee.settleTouched(.zero)
        sample(partition, rule: SpillRule(store, nowMilliseconds: now), context.access)
        defer { candidates.removeAll(keepingCapacity: true) }
        candidates.sort { $0.coldness > $1.coldness }
        guard let coldest = candidates.first else { return partition.pointee.cold.hand.rest == nil }
        partition.pointee.cold.hand.rest = nil
        scaledColdness += coldest.coldness - scaledColdness / Self.smoothing
        var record = ByteBuffer(capacity: 8192)
        for candidate in candidates.prefix((candidates.count + 3) / 4)
        where candidate.coldness * 2 >= scaledColdness / Self.smoothing {
            partition.pointee.spill(candidate.position, database: candidate.database, to: store, &record)
        }
        return true
    }

    /// One slice of a round that only measures. It keeps the count of ineligible memory current while nothing has to be
    /// spilled.
    public static func measure(_ partition: UnsafeMutablePointer<Partition>, _ context: borrowing ExecutionContext) {
        guard let store = partition.pointee.pages.coldStore, partition.pointee.draftStamp.isZero else { return }
        let hand = partition.pointee.cold.hand
        let usedBytes = partition.pointee.usedBytes
        let mayBeStale = hand.ineligible.unsettledBytes > 0 || abs(usedBytes - hand.measured.usedBytes) > usedBytes / 64
        guard mayBeStale, hand.measured.milliseconds + restMilliseconds < context.wallMilliseconds else { return }
        partition.pointee.settleTouched(.zero)
        var sampler = SpillSampler()
        for _ in 0..<4 where partition.pointee.cold.hand.measured.milliseconds == hand.measured.milliseconds {
            sampler.sample(partition, rule: SpillRule(store, nowMilliseconds: context.wallMilliseconds), context.access)
            sampler.candidates.removeAll(keepingCapacity: true)
        }
    }

    private mutating func sample(_ partition: UnsafeMutablePointer<Partition>, rule: SpillRule, _ access: AccessClock) {
        var hand = partition.pointee.cold.hand
        let databaseCount = min(partition.pointee.databaseCount, Limits.databasesMax)
        var buckets = 0
        while buckets < Self.bucketsPerStep, candidates.count < Self.sampleCount, hand.position.database < databaseCount
        {
            let database = hand.position.database
            let next = partition.pointee.tables[database].visit(hand.position.hash) { slot in
                if slot.isPassedOver { return }
                if slot.entry.isCold { return slot.passOver() }
                guard let bytes = rule.eligibleBytes(of: slot.entry, database: database, in: partition) else {
                    hand.unsettledBytes += rule.unsettledBytes(ofIneligible: slot.entry)
                    return
                }
                hand.eligibleCount += 1
                hand.eligibleBytes += bytes
                candidates.append((slot, database, access.coldness(slot.entry.access)))
            }
            hand.position = next.map { TablePosition(database: database, hash: $0) } ?? .init(database: database + 1)
            buckets += 1
        }
        if hand.position.database == databaseCount {
            let usedBytes = partition.pointee.usedBytes
            let isSettling = hand.unsettledBytes > usedBytes / 16
            let restMilliseconds = isSettling ? Self.restWhileSettlingMilliseconds : Self.restMilliseconds
            if hand.eligibleCount == 0 { hand.rest = (rule.nowMilliseconds + restMilliseconds, usedBytes) }
            hand.ineligible.bytes = max(usedBytes - hand.eligibleBytes, 0)
            hand.ineligible.unsettledBytes = exchange(&hand.unsettledBytes, with: 0)
            hand.measured = (rule.nowMilliseconds, usedBytes)
            hand.position = TablePosition()
            hand.eligibleCount = 0
            hand.eligibleBytes = 0
        }
        partition.pointee.cold.hand = hand
    }
}

/// Decides which keys may leave memory.
private struct SpillRule {
    let nowMilliseconds: Int64
    private let bytesMin: Int
    private let recordBytesMax: Int

    /// The most that an image adds to a packed cell: its header, the name of a list's element, and spelled digits.
    private static var imageOverheadBytes: Int { 80 }

    init(_ store: ColdStore, nowMilliseconds: Int64) {
        self.nowMilliseconds = nowMilliseconds
        bytesMin = store.spillsAll ? 0 : SpillSampler.valueBytes.lowerBound
        recordBytesMax = store.recordBytesMax
    }

    /// The memory of the entry's value if it may be spilled; nil if it has to stay in memory.
    func eligibleBytes(of entry: Entry, database: Int, in partition: UnsafeMutablePointer<Partition>) -> Int? {
        guard !entry.isGone, (entry.effectiveDeadline ?? .max) > max(nowMilliseconds, entry.stamp.unixMilliseconds),
            let (bytes, cellCount) = size(of: entry), bytesMin...SpillSampler.valueBytes.upperBound ~= bytes,
            bytes + entry.keyLength + cellCount * Self.imageOverheadBytes <= recordBytesMax,
            entry.kind != .collection || entry.isClosed || expiresWhole(entry.collection)
        else { return nil }
        guard partition.pointee.collections.mayBeContested else { return bytes }
        let values = partition.pointee.values(database, entry.key, partition.pointee.hash(of: entry.key))
        return values.first { $0.address != entry.address } == nil ? bytes : nil
    }

    /// The memory of a value that will become eligible once it has settled; zero if it would stay ineligible even then.
    func unsettledBytes(ofIneligible entry: Entry) -> Int {
        guard entry.kind == .general, !entry.isGone else { return 0 }
        let bytes = entry.general.takeUnretainedValue().state.cell.bases.first?.value.count ?? 0
        return SpillSampler.valueBytes ~= bytes ? bytes : 0
    }

    private func size(of entry: Entry) -> (bytes: Int, cellCount: Int)? {
        switch entry.kind {
        case .bytes, .marked: return (entry.storedValueLength, 1)
        case .shared: return (entry.block.count, 1)
        case .collection:
            let rules = entry.valueType.rules
            if rules.hasStreamCells || rules.limitsWrites { return nil }
            if entry.isClosed { return (entry.storedValueLength, 1) }
            let cellCount = entry.collection.pointee.storage.count
            return (entry.collection.footprintBytes(samplesMax: Table.samplesDefault), cellCount + 1)
        case .general:
            // A cell with increments, resets or an epoch stays in memory: SET and DEL replace a stub without reading
            // it, so they could neither name its increments nor keep an epoch.
            let general = entry.general.takeUnretainedValue()
            let cell = general.state.cell
            return cell.hasIncrements || !cell.resets.isEmpty || !cell.epoch.isZero ? nil : (general.stateBytes, 1)
        case .integer, .cold, .counter: return nil
        }
    }

    /// Whether the stub's deadline says when each cell of the collection is visible.
    private func expiresWhole(_ collection: UnsafeMutablePointer<Collection>) -> Bool {
        collection.count > 0 && !collection.pointee.isContested && collection.pointee.flaggedHorizon == 0
            && collection.pointee.storage.volatileCount == 0
    }
}

extension Partition {
    /// The change in the memory that cannot be spilled since the last call, to be added to the node's total. With
    /// `isEnding`, it withdraws all that the partition has reported.
    public mutating func takeUnreportedIneligible(isEnding: Bool = false) -> IneligibleMemory {
        let bytes = isEnding ? 0 : min(cold.hand.ineligible.bytes, usedBytes)
        let unsettledBytes = min(cold.hand.ineligible.unsettledBytes, bytes)
        let former = exchange(&cold.hand.reported, with: IneligibleMemory(bytes: bytes, unsettledBytes: unsettledBytes))
        return IneligibleMemory(bytes: bytes - former.bytes, unsettledBytes: unsettledBytes - former.unsettledBytes)
    }

    /// Moves the entry's value to the store and leaves a stub; does nothing if the store has no room. The entry must be
    /// eligible. `record` is a scratch buffer.
    fileprivate mutating func spill(
        _ position: SlotPosition, database: Int, to store: ColdStore, _ record: inout ByteBuffer
    ) {
        let old = position.entry
        record.removeAll()
        var stub = old.encodeRecord(database: database, fingerprintKey: store.fingerprintKey, into: &record)
        guard record.count <= store.recordBytesMax, let id = store.operations.append(record.view) else { return }
        stub.id = id
        stub.recordBytes = record.count
        cold.recordBytes += record.count
        ownedBytes += ColdKeys.addressBytes
        let entry: Entry
        if old.kind == .collection {
            entry = Entry.allocateOwner(
                key: old.key, valueLength: Stub.bytes, deadline: old.effectiveDeadline, stamp: old.stamp,
                access: old.access, &self)
            entry.isClosed = true
            collections.count += 1
        } else {
            entry = allocate(
                kind: .cold, key: old.key, valueLength: Stub.bytes, deadline: old.effectiveDeadline, stamp: old.stamp,
                access: old.access)
            entry.isRaw = old.isRaw
        }
        stub.write(to: entry)
        position.point(at: entry)
        position.passOver()
        free(old)
    }

    #if DEBUG
        /// Spills every eligible key, for tests. Does nothing unless the store `spillsAll`.
        public mutating func rehearseSpilling() {
            guard let store = pages.coldStore, store.spillsAll, draftStamp.isZero else { return }
            // The rehearsal's visits do not count, because tests bound the work that a release build does.
            let visits = a2_visits().pointee
            defer { a2_visits().pointee = visits }
            settleTouched(.zero)
            let rule = SpillRule(store, nowMilliseconds: .min)
            var record = ByteBuffer()
            for database in 0..<min(databaseCount, Limits.databasesMax) where tables[database].count > 0 {
                var slots: [SlotPosition] = []
                var position: UInt64? = 0
                while let at = position {
                    position = tables[database].visit(at) { if !$0.isPassedOver, !$0.entry.isCold { slots.append($0) } }
                }
                withUnsafeMutablePointer(to: &self) { partition in
                    for slot in slots where rule.eligibleBytes(of: slot.entry, database: database, in: partition) != nil
                    {
                        partition.pointee.spill(slot, database: database, to: store, &record)
                    }
                }
            }
        }

        /// Loads every cold value, and keeps it in memory.
        mutating func loadEverything() {
            for database in 0..<databaseCount where cold.recordBytes > 0 {
                var slots: [SlotPosition] = []
                var position: UInt64? = 0
                while let at = position {
                    position = tables[database].visit(at) { if $0.entry.isCold { slots.append($0) } }
                }
                for slot in slots {
                    if slot.entry.kind == .cold {
                        loadString(at: slot, database: database, hash: hash(of: slot.entry.key))
                    } else {
                        slot.entry.openCollection(database: database, &self).pointee.loan = .repeatedRead
                    }
                }
            }
            settleTouched(.zero)
        }
    #endif
}

extension Entry {
    /// Encodes the value into `record`. Returns its stub, in which the caller must set the record's number and length.
    fileprivate func encodeRecord(database: Int, fingerprintKey: (UInt64, UInt64), into record: inout ByteBuffer)
        -> Stub
    {
        var stub = Stub(flags: stubFlags)
        func summarize(_ place: CellPlace, _ cell: Entry) {
            stub.fingerprint &+= cell.fingerprint(place, at: .min, key: fingerprintKey) ?? 0
            stub.earliest = min(stub.earliest, cell.earliestStamp)
            if place.part == .element, !cell.isGone { stub.cellCount += 1 }
        }
        let isOpen = kind == .collection && !isClosed
        if !isOpen { appendImage(to: &record) }
        if kind == .collection {
            forEachCell(database: database) { place, cell in
                summarize(place, cell)
                if isOpen { cell.appendImage(isMarks: place.part == .deadline, to: &record) }
            }
        } else {
            summarize(CellPlace(database: database, key: key), self)
        }
        return stub
    }

    private var stubFlags: UInt8 {
        if kind == .collection { return ClosedCollection.flagsWithoutCells(of: self) }
        let hasRegisters = kind == .general ? general.takeUnretainedValue().state.cell.holdsHyperLogLog : isHyperLogLog
        return (isUnsettled ? Stub.flagUnsettled : 0) | (hasRegisters ? Stub.flagHyperLogLog : 0)
    }
}
