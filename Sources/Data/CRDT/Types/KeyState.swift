/// The general state of one cell, a string or a collection element: its value with history, and its expiry.
///
/// Plain settled values use a compact form instead. A deleted key leaves no tombstone.
import A2Base

public struct KeyState: Equatable, Sendable {
    /// At least the stamp of the last record applied to the key. A node that has applied all writes up to this stamp
    /// has the key's current state.
    public internal(set) var modified: Stamp
    public internal(set) var cell = Cell()
    public internal(set) var lifetime = Lifetime()

    /// An absent key.
    public init() { modified = .zero }

    /// Builds the state of a plain value from the keyspace's compact form. `isSettled` says that `stamp` is at or below
    /// this node's settle cut.
    public init(value: [UInt8], stamp: Stamp, deadline: Int64?, isSettled: Bool) {
        modified = stamp
        cell.bases = [CellBase(dot: stamp, value: value, deadline: deadline, isSettled: isSettled)]
    }

    /// A plain string at the settled stamp `dot`.
    public init(settledValue: [UInt8], dot: Stamp, deadline: Int64?) {
        self.init(value: settledValue, stamp: dot, deadline: deadline, isSettled: true)
    }

    /// The plain form, if it is lossless: a single base whose dot is also the key's last stamp.
    public var compact: (value: [UInt8], dot: Stamp, deadline: Int64?)? {
        guard cell.bases.count == 1, cell.patches.isEmpty, !cell.hasIncrements, cell.resets.isEmpty,
            cell.epoch.isZero, lifetime.isBlank
        else { return nil }
        let base = cell.bases[0]
        guard base.dot == modified, base.rank == base.dot, !base.isMarked else { return nil }
        return (value: base.value, dot: base.dot, deadline: base.deadline)
    }

    /// Whether the state has only unsettled values of concurrent SETs, with no deadline or mark. Such a state settles
    /// all at once or not at all, and a SET that has observed the values replaces it entirely.
    public var hasOnlyPlainValues: Bool {
        cell.bases.count > 1 && cell.patches.isEmpty && !cell.hasIncrements && cell.resets.isEmpty
            && cell.epoch.isZero && lifetime.isBlank
            && cell.bases.allSatisfy {
                !$0.dot.isZero && $0.rank == $0.dot && !$0.isSettled && $0.deadline == nil && !$0.isMarked
            }
    }

    /// Notes a later record that left no visible effect.
    public mutating func raiseModified(to stamp: Stamp) { modified = max(modified, stamp) }

    /// This state with `modified` lowered to the dot of its base, which undoes `raiseModified`. Nil if `modified` is
    /// not above that dot, or if the result would have no `compact` form.
    public var unraised: KeyState? {
        guard let dot = cell.bases.first?.dot, !dot.isZero, dot < modified else { return nil }
        var state = self
        state.modified = dot
        return state.compact == nil ? nil : state
    }

    /// No state is left, so the key can be dropped.
    public var isBlank: Bool { cell.isBlank && lifetime.isBlank }

    // MARK: reading

    /// The earliest time at which any part of the key expires, in Unix milliseconds; nil for never, or if there is no
    /// key.
    public var effectiveDeadline: Int64? { cell.exists ? lifetime.firstEnd(of: winningSet) : nil }

    var winningSet: WinningSet? {
        cell.winnerIndex().flatMap { WinningSet(dot: cell.bases[$0].dot, deadline: cell.bases[$0].deadline) }
    }

    /// The state without the parts expired at the given time. A write stamped at or after the deadline survives if its
    /// author had not seen the deadline.
    public func living(at unixMilliseconds: Int64) -> KeyState { expiring(at: unixMilliseconds).living }

    /// Like `living`, but also returns the expiry horizon: writes stamped before it have expired, and it is zero if
    /// none has. For an element, pass the horizon of its collection as `horizon`.
    public func expiring(at unixMilliseconds: Int64, horizon: Int64 = 0) -> (living: KeyState, horizon: Int64) {
        var state = hiding(before: horizon)
        var horizon = horizon
        while let next = state.lifetime.nextHorizon(of: state.winningSet, at: unixMilliseconds) {
            state = state.hiding(before: next)
            horizon = max(horizon, next)
        }
        return (state, horizon)
    }

    /// The state without the parts stamped before a horizon.
    public func hiding(before horizon: Int64) -> KeyState {
        if horizon == 0 { return self }
        var state = self
        state.cell.hide(before: horizon)
        state.lifetime.hide(before: horizon)
        return state
    }

    /// The state without the SETs before `stamp` and the patches on them; nil if no SET would be left.
    public func keepingSets(from stamp: Stamp) -> KeyState? {
        var state = self
        state.cell.bases.removeAll { $0.dot < stamp }
        state.cell.patches.removeAll { $0.target < stamp }
        return state.cell.bases.isEmpty ? nil : state
    }

    public func exists(at unixMilliseconds: Int64) -> Bool { living(at: unixMilliseconds).cell.exists }

    public func visible(at unixMilliseconds: Int64) -> [UInt8]? { living(at: unixMilliseconds).cell.visible }

    /// The deadline a TTL command reports at a time.
    public func deadline(at unixMilliseconds: Int64) -> Int64? { living(at: unixMilliseconds).effectiveDeadline }

    /// The value that digests and tools compare. For a collection's lifetime marks it is the earliest expiry, as text.
    public func visible(_ place: CellPlace, at unixMilliseconds: Int64) -> [UInt8]? {
        guard place.part == .deadline else { return visible(at: unixMilliseconds) }
        return lifetime.firstEnd(of: nil).map { Array(String($0).utf8) }
    }

    /// The oldest write that is still part of the state. A run counts from its start. Zero where settling has left no stamp,
    /// and `distantFuture` where only resets are left.
    public var earliestStamp: Stamp {
        if cell.settledSum != nil { return .zero }
        var earliest = cell.runs.reduce(Stamp.distantFuture) { min($0, $1.start) }
        _ = hasPart { stamp in
            earliest = min(earliest, stamp)
            return false
        }
        return earliest
    }

    // MARK: settling

    /// The dots of resets whose runs have no live part left.
    public var spentResets: [Stamp] {
        cell.resets.map(\.dot).filter { dot in
            !cell.runs.contains { $0.last.replica == dot.replica && $0.start <= dot }
        }
    }

    /// Drops a spent reset whose run cannot continue.
    public mutating func dropReset(_ dot: Stamp) { cell.resets.removeAll { $0.dot == dot } }

    /// Compacts causally stable history. `cut` is the settle cut, the lowest stable cut that any member has announced,
    /// so the author of any later frame has seen everything up to it.
    ///
    /// Also drops the parts that expired by the time of the cut, which all members' clocks have passed. A standalone
    /// node has no such cut, and passes `.min` as `expiredBy` to keep them.
    public mutating func settle(_ cut: Stamp, expiredBy unixMilliseconds: Int64? = nil) {
        if cell.epoch <= cut { cell.epoch = .zero }
        let time = unixMilliseconds ?? cut.unixMilliseconds
        let seen = living(at: time)
        // Only some parts survived a deadline. No node may drop any until the next write has replicated which ones
        // expired.
        if seen.cell.exists, seen.cell != cell { return }
        if modified <= cut {
            if seen.cell.exists, cell.isSaturated {
                cell.settlePartly(cut)
            } else {
                fold(upTo: modified, unixMilliseconds: time)
            }
            cell.resets = []
        } else if seen == self {
            // Lifetime marks stay until all of them are stable. If a birth were dropped first, a later EXPIRE that had
            // not seen it would come into force.
            if lifetime.faults.contains(.settlesBirthsEarly) {
                for mark in lifetime.marks where mark.dot <= cut {
                    lifetime.remove(MarkRemoval(dot: mark.dot, roles: .birth))
                }
            }
            cell.settlePartly(cut)
        }
    }

    /// Like `settle`, for the cell that holds a collection's lifetime marks.
    public mutating func settleMarks(_ cut: Stamp, expiredBy unixMilliseconds: Int64? = nil) {
        if modified <= cut { lifetime.keepDecidingMark(at: unixMilliseconds ?? cut.unixMilliseconds) }
    }

    /// Turns everything up to `stamp` into one settled base: the visible value.
    mutating func fold(upTo stamp: Stamp, unixMilliseconds: Int64) {
        var old = self
        old.cell = cell.restricted(to: stamp)
        old.lifetime.clear { $0 > stamp }
        old = old.living(at: unixMilliseconds)
        cell.removeAll(upTo: stamp)
        lifetime.clear { $0 <= stamp }
        guard let value = old.cell.visible else { return }
        var base = CellBase(dot: stamp, value: value, deadline: old.effectiveDeadline, isSettled: true)
        base.rank = max(stamp, old.cell.written)
        cell.insert(base)
    }
}
