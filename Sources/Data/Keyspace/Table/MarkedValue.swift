/// A string with an unsettled EXPIRE, or a collection's lifetime marks, stored inside an entry without a heap
/// allocation.
///
/// A marked value is equivalent to a `KeyState` whose cell is one SET or empty. The entry's own deadline is the one in
/// force.
///
///     value = flags(1) where the text begins(1) [the SET's dot(8) [its deadline(8)]] marks text     marks: `CompactLifetime`
import A2Base
import A2CIntrinsics
import A2CRDT

struct MarkedValue {
    var modified = Stamp.zero
    /// Nil for the marks of a collection.
    private(set) var winner: WinningSet?
    private(set) var isSetSettled = false
    /// Points into the entry or state that this was read from.
    private(set) var text = ByteView.empty
    var marks = CompactLifetime()

    private static let flagSet: UInt8 = 1
    private static let flagSetDeadline: UInt8 = 2
    private static let flagSetSettled: UInt8 = 4

    init() {}

    /// The entry must be of kind `.bytes`.
    init(plain entry: Entry, isSettled: Bool) {
        modified = entry.stamp
        winner = WinningSet(dot: entry.stamp, deadline: entry.hasDeadline ? entry.deadlineMilliseconds : nil)
        isSetSettled = isSettled
        text = entry.inlineBytes
    }

    /// The entry must be of kind `.marked`.
    init(_ entry: Entry) {
        modified = entry.stamp
        text = entry.markedText
        let flags = entry.valueAddress.load(as: UInt8.self)
        var at = entry.valueAddress + 2
        if flags & Self.flagSet != 0 {
            winner = WinningSet(dot: Stamp(rawValue: at.loadUnaligned(as: UInt64.self)), deadline: nil)
            isSetSettled = flags & Self.flagSetSettled != 0
            at += 8
        }
        if flags & Self.flagSetDeadline != 0 {
            winner?.deadline = at.loadUnaligned(as: Int64.self)
            at += 8
        }
        marks.read(from: at)
    }

    /// Calls `body` if the state has this form.
    static func with(_ state: KeyState, _ body: (MarkedValue) -> Void) -> Bool {
        guard let marks = CompactLifetime(state.lifetime), !marks.isBlank else { return false }
        var value = MarkedValue()
        value.modified = state.modified
        value.marks = marks
        if state.cell.isBlank {
            body(value)
            return true
        }
        guard let base = state.cell.bases.first, base.value.count < Limits.sharedValueBytesMin,
            KeyState(modified: base.dot, cell: state.cell, lifetime: Lifetime()).compact != nil
        else { return false }
        value.winner = WinningSet(dot: base.dot, deadline: base.deadline)
        value.isSetSettled = base.isSettled
        guard value.winner != nil, value.isWhole else { return false }
        base.value.withView {
            value.text = $0
            body(value)
        }
        return true
    }

    var state: KeyState {
        let base = winner.map {
            CellBase(dot: $0.dot, value: text.array, deadline: $0.deadline, isSettled: isSetSettled)
        }
        return KeyState(modified: modified, base: base, lifetime: Lifetime(marks))
    }

    /// The deadline of the entry. A collection has its deadline in the entry of its key.
    var deadline: Int64? { winner == nil ? nil : marks.firstEnd(of: winner) }

    /// Whether the string expires as a plain one does, all at once.
    var isWhole: Bool { deadline != Lifetime.longAgo }

    /// Whether a clear removes all of it.
    func isRemoved(by covers: (Stamp) -> Bool) -> Bool {
        (winner.map { isSetSettled || covers($0.dot) } ?? true) && !marks.contains { !covers($0.dot) }
    }

    /// Stores this as a cell's state. `text` may point into the entry at `position`.
    func store(at position: SlotPosition?, for handle: KeyHandle) {
        let partition = handle.partition
        if winner == nil, marks.isBlank {
            if let position { partition.pointee.discard(position, handle.table, handle.hash) }
            return
        }
        let deadline = deadline
        let headBytes = 2 + (winner == nil ? 0 : winner?.deadline == nil ? 8 : 16) + marks.storedBytes
        var entry: Entry
        if let present = position?.entry, present.kind == .marked,
            present.markedText.start == text.start || winner == nil,
            present.storedValueLength == headBytes + text.count, present.hasDeadline == (deadline != nil)
        {
            entry = present
            entry.stamp = modified
            if let deadline { handle.setDeadline(entry, deadline) }
            handle.table.pointee.setGone(entry, false)
            handle.noteAccess(entry)
        } else {
            entry = handle.move(text, to: .marked, after: headBytes, position, deadline: deadline, stamp: modified)
        }
        writeHead(to: entry.valueAddress, bytes: headBytes)
        if !entry.waits, !partition.pointee.isStandalone, modified > partition.pointee.settleCut {
            entry.waits = true
            partition.pointee.waitingCounters.append(WaitingCounters.Place(handle, tick: modified.tick))
        }
    }

    func writeHead(to start: UnsafeMutableRawPointer, bytes: Int) {
        let flags =
            (winner == nil ? 0 : Self.flagSet) | (winner?.deadline == nil ? 0 : Self.flagSetDeadline)
            | (isSetSettled ? Self.flagSetSettled : 0)
        start.storeBytes(of: flags, as: UInt8.self)
        start.storeBytes(of: UInt8(bytes), toByteOffset: 1, as: UInt8.self)
        if let winner { start.storeBytes(of: winner.dot.rawValue, toByteOffset: 2, as: UInt64.self) }
        if let deadline = winner?.deadline { start.storeBytes(of: deadline, toByteOffset: 10, as: Int64.self) }
        marks.write(to: start + bytes - marks.storedBytes)
    }

    /// Stores it as `KeyState.settle` or `settleMarks` would leave it. Returns false, and changes nothing, if the
    /// general path is needed.
    mutating func settleAndStore(at position: SlotPosition?, for handle: KeyHandle) -> Bool {
        let isStandalone = handle.partition.pointee.isStandalone
        let cut = isStandalone ? modified : handle.partition.pointee.settleCut
        guard winner != nil else {
            if modified <= cut { marks.keepDecidingMark(at: isStandalone ? .min : cut.unixMilliseconds) }
            store(at: position, for: handle)
            return true
        }
        let deadline = deadline
        guard !isStandalone, (deadline ?? .max) > cut.unixMilliseconds, !handle.isKeptUnsettled else { return false }
        if modified <= cut || marks.isBlank && winner?.dot == modified {
            _ = handle.move(text, to: .bytes, after: 0, position, deadline: deadline, stamp: modified)
            return true
        }
        if marks.isBlank { return false }
        store(at: position, for: handle)
        return true
    }
}

extension Entry {
    /// Valid only for kind `.marked`.
    @inline(__always)
    var markedText: ByteView { inlineBytes.dropFirst(Int(valueAddress.load(fromByteOffset: 1, as: UInt8.self))) }
}
