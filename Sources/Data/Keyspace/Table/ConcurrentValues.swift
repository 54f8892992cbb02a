/// The values of concurrent SETs of one string, field or member, without a heap allocation.
///
/// They are equivalent to a `KeyState` that has only these bases: no deadline, mark, patch or increment. That is the usual
/// conflict where several regions write the same keys. They are stored as a `MarkedValue` whose text is the latest value.
/// The others remain until the cell settles, because a removal of the latest may not have observed them.
///
///     losers = (dot(8) length(2) value)…      in the order of their dots
import A2Base
import A2CIntrinsics
import A2CRDT

struct ConcurrentValues {
    private struct Value {
        let dot: Stamp
        let text: ByteView
    }

    private static let countMax = 6
    private static let loserHeadBytes = 10

    private var modified = Stamp.zero
    private var count = 0
    /// In the order of their dots. The texts point into an entry, a record or a state.
    private var values = InlineArray<6, Value>(repeating: Value(dot: .zero, text: .empty))

    @inline(__always)
    static func forEach(among losers: ByteView, _ body: (_ dot: Stamp, _ text: ByteView) -> Void) {
        var offset = 0
        while offset < losers.count {
            let length = Int(UnsafeRawPointer(losers.start + offset + 8).loadUnaligned(as: UInt16.self))
            body(Stamp(rawValue: losers.word64(at: offset)), losers.slice(offset + loserHeadBytes, length))
            offset += loserHeadBytes + length
        }
    }

    /// Merges a peer's SET that has not observed all values of the cell. `willStore` is called before the change. Returns
    /// false, and changes nothing, if the general path is needed.
    static func merge(_ record: PlainRecord, of frame: FrameContext, into key: KeyHandle, willStore: () -> Void) -> Bool
    {
        guard record.isSetOrDelete, record.clears, record.setsBase, record.deadline == nil, admits(key),
            let position = key.slot, case let entry = position.entry, !entry.hasDeadline, !entry.isGone,
            entry.stamp > key.partition.pointee.settleCut, !key.isKeptUnsettled
        else { return false }
        var merged = ConcurrentValues()
        merged.modified = max(entry.stamp, frame.stamp)
        var fits = merged.insert(frame.stamp, record.value)
        func keepUnobserved(_ dot: Stamp, _ text: ByteView) {
            if !frame.covers(dot), !merged.insert(dot, text) { fits = false }
        }
        switch entry.kind {
        case .bytes: keepUnobserved(entry.stamp, entry.inlineBytes)
        case .marked:
            let present = MarkedValue(entry)
            guard let winner = present.winner, !present.losers.isEmpty else { return false }
            forEach(among: present.losers, keepUnobserved)
            keepUnobserved(winner.dot, present.text)
        case .integer, .shared, .collection, .cold, .general, .counter: return false
        }
        guard fits, merged.fitsEntry else { return false }
        willStore()
        merged.store(at: position, for: key)
        return true
    }

    /// Stores the state if it has this form. Returns false, and changes nothing, otherwise.
    static func store(_ state: KeyState, at position: SlotPosition?, for key: KeyHandle) -> Bool {
        guard state.hasOnlyPlainValues, admits(key) else { return false }
        var stored = ConcurrentValues()
        stored.modified = state.modified
        return withExtendedLifetime(state) {
            guard state.cell.bases.allSatisfy({ stored.insert($0.dot, $0.value.withView { $0 }) }), stored.fitsEntry
            else { return false }
            stored.store(at: position, for: key)
            return true
        }
    }

    /// The cells of lists, streams, documents and quotas depend on each other, so they take the general path.
    private static func admits(_ key: KeyHandle) -> Bool {
        if key.partition.pointee.faults.contains(.composesAll) { return false }
        guard let type = key.collection?.pointee.type else { return true }
        return type == .hash || type == .set || type == .sortedSet
    }

    /// Returns false if there is no room, or the dot is there already.
    private mutating func insert(_ dot: Stamp, _ text: ByteView) -> Bool {
        guard count < Self.countMax else { return false }
        var place = count
        while place > 0, values[place - 1].dot > dot {
            values[place] = values[place - 1]
            place -= 1
        }
        values[place] = Value(dot: dot, text: text)
        count += 1
        return place == 0 || values[place - 1].dot != dot
    }

    private var loserBytes: Int { (0..<count - 1).reduce(0) { $0 + Self.loserHeadBytes + values[$1].text.count } }

    /// Whether there are several values, and they can be stored in one entry. No loser may be a HyperLogLog: a DEL
    /// looks only at the latest value, so it would begin no epoch.
    private var fitsEntry: Bool {
        count > 1 && loserBytes <= MarkedValue.loserBytesMax
            && values[count - 1].text.count < Limits.sharedValueBytesMin
            && (0..<count - 1).allSatisfy { HyperLogLog.form(of: values[$0].text) == nil }
    }

    /// Stores the values as the key's `MarkedValue`. The losers are copied first, because storing frees the entry that
    /// they may point into.
    private func store(at position: SlotPosition?, for key: KeyHandle) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: loserBytes) { buffer in
            guard let start = buffer.baseAddress else { preconditionFailure("concurrent values without a loser") }
            var out = UnsafeMutableRawPointer(start)
            for index in 0..<count - 1 {
                let text = values[index].text
                out.storeBytes(of: values[index].dot.rawValue, as: UInt64.self)
                out.storeBytes(of: UInt16(text.count), toByteOffset: 8, as: UInt16.self)
                a2_memory_copy(out + Self.loserHeadBytes, text.start, text.count)
                out += Self.loserHeadBytes + text.count
            }
            let latest = values[count - 1]
            let losers = ByteView(start: start, count: buffer.count)
            var value = MarkedValue(latest.text, dot: latest.dot, losers: losers)
            value.modified = modified
            value.store(at: position, for: key)
            key.slotOrStub?.entry.isRaw = false
        }
    }
}
