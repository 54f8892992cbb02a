/// A string with an unsettled EXPIRE or with `ConcurrentValues`, or a collection's lifetime marks, stored inside an entry
/// without a heap allocation.
///
/// A marked value is equivalent to a `KeyState` whose cell is empty or has only SETs. It has either marks or losers. The
/// entry's own deadline is the one in force.
///
///     value = head text
///     head  = flags(4 bits) length of the head(12 bits) [the SET's dot(8) [its deadline(8)]] marks losers
///
/// `CompactLifetime` encodes the marks. Those of a collection have no text. Until they settle they may have unused bytes
/// in its place, because a busy key gains and loses a mark with each request, and would otherwise move each time.
import A2Base
import A2CIntrinsics
import A2CRDT

struct MarkedValue {
    var modified = Stamp.zero
    /// The SET whose value is visible; nil for the marks of a collection.
    private(set) var winner: WinningSet?
    private(set) var isSetSettled = false
    /// Points into the entry or state that this was read from.
    private(set) var text = ByteView.empty
    /// The concurrent SETs before the winner, as `ConcurrentValues` encodes them.
    private(set) var losers = ByteView.empty
    var marks = CompactLifetime()

    /// The most bytes of `losers`: the longest head, minus 11 bytes for the flags, the dot and a mark count of zero.
    static let loserBytesMax = 4095 - 11

    private static let flagSet: UInt8 = 1
    private static let flagSetDeadline: UInt8 = 2
    private static let flagSetSettled: UInt8 = 4

    init() {}

    init(_ text: ByteView, dot: Stamp, losers: ByteView) {
        winner = WinningSet(dot: dot, deadline: nil)
        self.text = text
        self.losers = losers
    }

    /// The marks of a closed collection.
    @inline(__always)
    init(closed: (stamp: Stamp, value: ByteView)?) {
        guard let closed else { return }
        modified = closed.stamp
        marks.read(from: closed.value.start + 2)
    }

    @inline(__always)
    static func headBytes(at start: UnsafeRawPointer) -> Int { Int(start.loadUnaligned(as: UInt16.self) >> 4) }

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
        let flags = UInt8(truncatingIfNeeded: entry.valueAddress.loadUnaligned(as: UInt16.self))
        var at = entry.valueAddress + 2
        if flags & Self.flagSet != 0 {
            winner = WinningSet(dot: Stamp(rawValue: at.loadUnaligned(as: UInt64.self)), deadline: nil)
            isSetSettled = flags & Self.flagSetSettled != 0
            text = entry.markedText
            at += 8
        }
        if flags & Self.flagSetDeadline != 0 {
            winner?.deadline = at.loadUnaligned(as: Int64.self)
            at += 8
        }
        marks.read(from: at)
        if marks.isBlank { losers = entry.markedHead.dropFirst(at + 1 - entry.valueAddress) }
    }

    /// Calls `body` with the state as a marked value. Returns false, without calling it, if the state does not have
    /// this form.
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
        var bases: [CellBase] = []
        ConcurrentValues.forEach(among: losers) { bases.append(CellBase(dot: $0, value: $1.array)) }
        if let winner {
            bases.append(
                CellBase(dot: winner.dot, value: text.array, deadline: winner.deadline, isSettled: isSetSettled))
        }
        let cell = Cell(bases: bases, patches: [], runs: [], resets: [], settledSum: nil)
        return KeyState(modified: modified, cell: cell, lifetime: Lifetime(marks))
    }

    /// The deadline of the entry. A collection has its deadline in the entry of its key.
    var deadline: Int64? { winner == nil ? nil : marks.firstEnd(of: winner) }

    /// Whether the string expires as a plain one does, all at once.
    var isWhole: Bool { deadline != Lifetime.longAgo }

    /// Whether a clear removes the value, the losers and all marks. `covers` says which writes the clear's author had
    /// observed.
    func isRemoved(by covers: (Stamp) -> Bool) -> Bool {
        var isRemoved = (winner.map { isSetSettled || covers($0.dot) } ?? true) && !marks.contains { !covers($0.dot) }
        ConcurrentValues.forEach(among: losers) { dot, _ in isRemoved = isRemoved && covers(dot) }
        return isRemoved
    }

    /// Stores this as a cell's state. `text` may point into the entry at `position`, but `losers` may not.
    func store(at position: SlotPosition?, for handle: KeyHandle) {
        let partition = handle.partition
        if winner == nil, marks.isBlank {
            if let position { partition.pointee.discard(position, handle.table, handle.hash) }
            return
        }
        let deadline = deadline
        let headBytes = headBytes
        let waits = !partition.pointee.isStandalone && modified > partition.pointee.settleCut
        var entry: Entry
        if let present = position?.entry, present.kind == .marked,
            present.markedText.start == text.start || winner == nil,
            case let unusedBytes = present.storedValueLength - headBytes - text.count,
            unusedBytes == 0 || unusedBytes > 0 && winner == nil && waits, present.hasDeadline == (deadline != nil)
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
        if waits, !entry.waits {
            entry.waits = true
            partition.pointee.waitingCounters.append(WaitingCounters.Place(handle, tick: modified.tick))
        }
    }

    private var marksOffset: Int { 2 + (winner == nil ? 0 : winner?.deadline == nil ? 8 : 16) }

    var headBytes: Int { marksOffset + marks.storedBytes + losers.count }

    /// `bytes` is `headBytes`, which the caller has computed already.
    func writeHead(to start: UnsafeMutableRawPointer, bytes: Int) {
        assert(losers.isEmpty || marks.isBlank, "concurrent values with marks")
        let flags =
            (winner == nil ? 0 : Self.flagSet) | (winner?.deadline == nil ? 0 : Self.flagSetDeadline)
            | (isSetSettled ? Self.flagSetSettled : 0)
        start.storeBytes(of: UInt16(bytes << 4) | UInt16(flags), as: UInt16.self)
        if let winner { start.storeBytes(of: winner.dot.rawValue, toByteOffset: 2, as: UInt64.self) }
        if let deadline = winner?.deadline { start.storeBytes(of: deadline, toByteOffset: 10, as: Int64.self) }
        marks.write(to: start + marksOffset)
        if !losers.isEmpty { a2_memory_copy(start + bytes - losers.count, losers.start, losers.count) }
    }

    /// Settles the value up to the settle cut, with the same result as `KeyState.settle` or `settleMarks`, and stores
    /// it. Returns false, and changes nothing, if the general path is needed.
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
        if modified <= cut || marks.isBlank && losers.isEmpty && winner?.dot == modified {
            _ = handle.move(text, to: .bytes, after: 0, position, deadline: deadline, stamp: modified)
            return true
        }
        if marks.isBlank { return false }
        store(at: position, for: handle)
        return true
    }
}

extension Entry {
    /// The string value of an entry, which must be of kind `.marked`.
    @inline(__always)
    var markedText: ByteView { inlineBytes.dropFirst(MarkedValue.headBytes(at: valueAddress)) }

    /// The encoded head, which precedes `markedText`, of an entry that must be of kind `.marked`.
    @inline(__always)
    var markedHead: ByteView { inlineBytes.slice(0, MarkedValue.headBytes(at: valueAddress)) }
}
