/// A counter with unsettled increments, stored inside its entry without a heap allocation.
///
/// A compact counter is equivalent to a `KeyState` whose cell holds at most one integer base and the integer increments
/// of a few replicas; `state` and `init(_: KeyState)` convert losslessly. Other values, patches, many lifetime marks
/// and sums beyond Int64 need the general form.
///
///     value    shown(8) flags(1) parts(1), parts of 24 bytes, [base's dot(8) base(8)] [settled sum(8)]
///     part     start(8, all ones for a reset) last(8) sum(8)
///     then, where there are lifetime marks: [the base's deadline(8)] marks (see `CompactLifetime`)
import A2Base
import A2CRDT

struct CompactCounter {
    struct Part {
        /// The run's first stamp, or `Part.reset` if this part is a reset.
        var start: Stamp
        var last: Stamp
        var sum: Int64

        static let reset = Stamp.distantFuture
        var isReset: Bool { start == Self.reset }
    }

    static let partsMax = 8
    static let headBytes = 10
    static let partBytes = 24

    var modified = Stamp.zero
    /// The stamp of the SET that wrote the base; zero without a base.
    var baseDot = Stamp.zero
    var base: Int64 = 0
    var isBaseSettled = false
    var baseDeadline: Int64?
    var marks = CompactLifetime()
    var settledSum: Int64?
    private(set) var count = 0
    private var parts = InlineArray<8, Part>(repeating: Part(start: .zero, last: .zero, sum: 0))

    init() {}

    subscript(index: Int) -> Part { parts[index] }

    var hasRuns: Bool {
        for index in 0..<count where !parts[index].isReset { return true }
        return false
    }

    var exists: Bool { !baseDot.isZero || settledSum != nil || hasRuns }
    var isBlank: Bool { baseDot.isZero && settledSum == nil && count == 0 && marks.isBlank }

    var winner: WinningSet? { WinningSet(dot: baseDot, deadline: baseDeadline) }

    /// The counter's deadline, by the rule of `KeyState.effectiveDeadline`.
    var deadline: Int64? { baseDeadline == nil && !marks.hasDeadlines || !exists ? nil : marks.firstEnd(of: winner) }

    /// There is only a base, so this is a plain integer.
    var isPlain: Bool { count == 0 && settledSum == nil && !baseDot.isZero && baseDot == modified && marks.isBlank }

    /// The visible value; nil if it or an intermediate sum overflows Int64.
    var shown: Int64? {
        var total = baseDot.isZero ? 0 : base
        var failed = false
        func add(_ amount: Int64?) {
            guard let amount else {
                failed = true
                return
            }
            let (sum, overflow) = total.addingReportingOverflow(amount)
            total = sum
            if overflow { failed = true }
        }
        if let settledSum { add(settledSum) }
        for index in 0..<count where !parts[index].isReset { add(remainder(of: parts[index])) }
        return failed ? nil : total
    }

    private func remainder(of run: Part) -> Int64? {
        guard let at = reset(of: run.last.replica), parts[at].last >= run.start else { return run.sum }
        let (sum, overflow) = run.sum.subtractingReportingOverflow(parts[at].sum)
        return overflow ? nil : sum
    }

    private func reset(of replica: Replica) -> Int? {
        for index in 0..<count where parts[index].isReset && parts[index].last.replica == replica { return index }
        return nil
    }

    /// The latest live run of a replica.
    func lastRun(of replica: Replica) -> Part? {
        var latest: Part?
        for index in 0..<count where !parts[index].isReset && parts[index].last.replica == replica {
            if parts[index].last > (latest?.last ?? .zero) { latest = parts[index] }
        }
        return latest
    }

    // MARK: changing, by the rules of `Cell`

    private mutating func remove(_ index: Int) {
        count -= 1
        parts[index] = parts[count]
    }

    private mutating func append(_ part: Part) -> Bool {
        guard count < Self.partsMax else { return false }
        parts[count] = part
        count += 1
        return true
    }

    private mutating func removeRuns(_ isRemoved: (Stamp) -> Bool) {
        var index = 0
        while index < count {
            if !parts[index].isReset, isRemoved(parts[index].last) { remove(index) } else { index += 1 }
        }
    }

    /// Removes the writes that a clear's author had observed: those for which `covers` is true, and all settled parts.
    mutating func clear(_ covers: (Stamp) -> Bool) {
        if !baseDot.isZero, isBaseSettled || covers(baseDot) { removeBase() }
        removeRuns(covers)
        marks.clear(covers)
        settledSum = nil
    }

    private mutating func removeBase() {
        baseDot = .zero
        base = 0
        baseDeadline = nil
        isBaseSettled = false
    }

    mutating func setBase(_ value: Int64, dot: Stamp, deadline: Int64?) {
        baseDot = dot
        base = value
        baseDeadline = deadline
        isBaseSettled = false
    }

    /// Applies a reset of the dot's replica, unless a later one is present. `raise` and `insert` return false if the
    /// counter would need more than `partsMax` parts, and then leave it unusable.
    mutating func raise(_ dot: Stamp, sum: Int64) -> Bool {
        if let present = reset(of: dot.replica) {
            guard dot > parts[present].last else { return true }
            remove(present)
        }
        removeRuns { $0.replica == dot.replica && $0 <= dot }
        return append(Part(start: Part.reset, last: dot, sum: sum))
    }

    /// Merges a run's latest state. It replaces an earlier state of the run with the same start.
    mutating func insert(start: Stamp, last: Stamp, sum: Int64) -> Bool {
        let replica = last.replica
        for index in 0..<count where !parts[index].isReset && parts[index].start == start {
            guard parts[index].last.replica == replica else { continue }
            guard last > parts[index].last else { return true }
            remove(index)
            break
        }
        if let reset = reset(of: replica), last <= parts[reset].last { return true }
        return append(Part(start: start, last: last, sum: sum))
    }

    var hasResets: Bool {
        for index in 0..<count where parts[index].isReset { return true }
        return false
    }

    /// As `KeyState.spentResets`.
    var spentResets: [Stamp] {
        var spent: [Stamp] = []
        for index in 0..<count where parts[index].isReset {
            let dot = parts[index].last
            let isInUse = (0..<count).contains { parts[$0].last.replica == dot.replica && parts[$0].start <= dot }
            if !isInUse { spent.append(dot) }
        }
        return spent
    }

    mutating func dropReset(_ dot: Stamp) {
        if let index = reset(of: dot.replica), parts[index].last == dot { remove(index) }
    }

    /// Folds the history up to `cut`, which must be causally stable. Returns false if the general form is needed, as
    /// when the cut has passed the deadline or the sum overflows.
    mutating func settle(_ cut: Stamp) -> Bool {
        let deadline = deadline
        if let deadline, deadline <= cut.unixMilliseconds { return false }
        guard modified <= cut else { return settlePartly(cut) }
        guard let total = shown else { return false }
        let remains = exists
        count = 0
        settledSum = nil
        marks.removeAll()
        guard remains else { return true }
        baseDeadline = deadline
        baseDot = modified
        base = total
        isBaseSettled = true
        return true
    }

    private mutating func settlePartly(_ cut: Stamp) -> Bool {
        for index in 0..<count where !parts[index].isReset && parts[index].last <= cut {
            guard let amount = remainder(of: parts[index]) else { return false }
            let (sum, overflow) = (settledSum ?? 0).addingReportingOverflow(amount)
            guard !overflow else { return false }
            settledSum = sum
        }
        removeRuns { $0 <= cut }
        return true
    }
}

// MARK: the general form

extension CompactCounter {
    init?(_ state: KeyState) {
        guard let marks = CompactLifetime(state.lifetime), state.cell.patches.isEmpty, state.cell.epoch.isZero,
            state.cell.bases.count <= 1, state.cell.runs.count + state.cell.resets.count <= Self.partsMax
        else { return nil }
        modified = state.modified
        self.marks = marks
        if let only = state.cell.bases.first {
            guard !only.dot.isZero, only.rank == only.dot, !only.isMarked,
                let value = only.value.withView({ $0.canonicalInteger })
            else { return nil }
            setBase(value, dot: only.dot, deadline: only.deadline)
            isBaseSettled = only.isSettled
        }
        if let sum = state.cell.settledSum {
            guard let integer = sum.integer else { return nil }
            settledSum = integer
        }
        for run in state.cell.runs {
            guard let sum = run.sum.integer, append(Part(start: run.start, last: run.last, sum: sum)) else {
                return nil
            }
        }
        for reset in state.cell.resets {
            guard let sum = reset.sum.integer, append(Part(start: Part.reset, last: reset.dot, sum: sum)) else {
                return nil
            }
        }
        if shown == nil || deadline == Lifetime.longAgo { return nil }
    }

    var state: KeyState {
        var runs: [Run] = []
        var resets: [Reset] = []
        for index in 0..<count {
            let sum = Amount(parts[index].sum)
            if parts[index].isReset {
                resets.append(Reset(dot: parts[index].last, sum: sum))
            } else {
                runs.append(Run(start: parts[index].start, last: parts[index].last, sum: sum))
            }
        }
        var only: CellBase?
        if !baseDot.isZero {
            only = CellBase(
                dot: baseDot, value: Array(String(base).utf8), deadline: baseDeadline, isSettled: isBaseSettled)
        }
        return KeyState(
            modified: modified, base: only, runs: runs, resets: resets, settledSum: settledSum.map { Amount($0) },
            lifetime: Lifetime(marks))
    }
}

// MARK: in its entry

extension CompactCounter {
    private static let flagBaseSettled: UInt8 = 1
    private static let flagSettledSum: UInt8 = 2
    fileprivate static let flagExists: UInt8 = 4
    private static let flagMarks: UInt8 = 8
    private static let flagBaseDeadline: UInt8 = 16
    fileprivate static let flagDeadlineMarks: UInt8 = 32
    private static let flagBase: UInt8 = 64

    init(_ entry: Entry) { take(entry) }

    /// Loads the entry's counter into this one, which must be blank. The struct is large, so loading in place saves
    /// copies.
    mutating func take(_ entry: Entry) {
        modified = entry.stamp
        count = entry.counterPartCount
        for index in 0..<count { parts[index] = entry.counterPart(index) }
        let flags = entry.counterFlags
        var tail = entry.valueAddress + Self.headBytes + count * Self.partBytes
        func word() -> Int64 {
            defer { tail += 8 }
            return tail.loadUnaligned(as: Int64.self)
        }
        if flags & Self.flagBase != 0 {
            baseDot = Stamp(rawValue: UInt64(bitPattern: word()))
            base = word()
        }
        isBaseSettled = flags & Self.flagBaseSettled != 0
        if flags & Self.flagSettledSum != 0 { settledSum = word() }
        guard flags & Self.flagMarks != 0 else {
            if entry.hasDeadline { baseDeadline = entry.deadlineMilliseconds }
            return
        }
        if flags & Self.flagBaseDeadline != 0 { baseDeadline = word() }
        marks.read(from: tail)
    }

    var bytesNeeded: Int {
        let valueBytes = count * Self.partBytes + (baseDot.isZero ? 0 : 16) + (settledSum == nil ? 0 : 8)
        return Self.headBytes + valueBytes + (marks.isBlank ? 0 : marks.storedBytes + (baseDeadline == nil ? 0 : 8))
    }

    /// Writes everything but the stamp and the deadline, which are in the entry's header.
    func write(to entry: Entry, shown: Int64) {
        let place = entry.valueAddress
        var tail = place + Self.headBytes
        func append<Word: BitwiseCopyable>(_ word: Word) {
            tail.storeBytes(of: word, as: Word.self)
            tail += 8
        }
        for index in 0..<count {
            append(parts[index].start.rawValue)
            append(parts[index].last.rawValue)
            append(parts[index].sum)
        }
        var flags = (isBaseSettled ? Self.flagBaseSettled : 0) | (exists ? Self.flagExists : 0)
        if !baseDot.isZero {
            flags |= Self.flagBase
            append(baseDot.rawValue)
            append(base)
        }
        if let settledSum {
            flags |= Self.flagSettledSum
            append(settledSum)
        }
        if !marks.isBlank {
            flags |= Self.flagMarks | (marks.hasDeadlines ? Self.flagDeadlineMarks : 0)
            if let baseDeadline {
                flags |= Self.flagBaseDeadline
                append(baseDeadline)
            }
            marks.write(to: tail)
        }
        place.storeBytes(of: shown, as: Int64.self)
        place.storeBytes(of: flags, toByteOffset: 8, as: UInt8.self)
        place.storeBytes(of: UInt8(truncatingIfNeeded: count), toByteOffset: 9, as: UInt8.self)
    }
}

extension Entry {
    /// The full state of an unsettled entry of any form; nil for a plain value.
    var unsettledState: KeyState? {
        switch kind {
        case .general: general.takeUnretainedValue().state
        case .counter: CompactCounter(self).state
        case .marked: MarkedValue(self).state
        case .bytes, .shared, .integer, .collection, .cold: nil
        }
    }
}

/// Valid only for kind `.counter`.
extension Entry {
    /// The visible value.
    @inline(__always)
    var counterShown: Int64 {
        get { valueAddress.loadUnaligned(as: Int64.self) }
        nonmutating set { valueAddress.storeBytes(of: newValue, as: Int64.self) }
    }

    @inline(__always)
    fileprivate var counterFlags: UInt8 { valueAddress.load(fromByteOffset: 8, as: UInt8.self) }

    /// False for a deleted counter, of which only resets are left.
    @inline(__always)
    var counterExists: Bool { counterFlags & CompactCounter.flagExists != 0 }

    /// Whether the counter has EXPIREs or kept deadlines, in force or not.
    @inline(__always)
    var counterHasDeadlineMarks: Bool { counterFlags & CompactCounter.flagDeadlineMarks != 0 }

    @inline(__always)
    var counterPartCount: Int { Int(valueAddress.load(fromByteOffset: 9, as: UInt8.self)) }

    @inline(__always)
    private func partAddress(_ index: Int) -> UnsafeMutableRawPointer {
        valueAddress + CompactCounter.headBytes + index * CompactCounter.partBytes
    }

    @inline(__always)
    func counterPart(_ index: Int) -> CompactCounter.Part {
        let at = partAddress(index)
        return CompactCounter.Part(
            start: Stamp(rawValue: at.loadUnaligned(as: UInt64.self)),
            last: Stamp(rawValue: at.loadUnaligned(fromByteOffset: 8, as: UInt64.self)),
            sum: at.loadUnaligned(fromByteOffset: 16, as: Int64.self))
    }

    @inline(__always)
    func extendCounterRun(_ index: Int, last: Stamp, sum: Int64) {
        let at = partAddress(index)
        at.storeBytes(of: last.rawValue, toByteOffset: 8, as: UInt64.self)
        at.storeBytes(of: sum, toByteOffset: 16, as: Int64.self)
    }
}
