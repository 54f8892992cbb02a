/// Everything a partition knows of one value that is not plain and settled: the value with its history, and when it ends.
///
/// The value is that of a string, or of a cell in a collection. Nothing is remembered of one that is gone: a deleted key
/// needs no tombstone.
import Base

public struct KeyState: Equatable, Sendable {
    /// The stamp of the last record applied to the key, or a later one: a node that has applied all up to it knows the
    /// key.
    public internal(set) var modified: Stamp
    public internal(set) var cell = Cell()
    public internal(set) var lifetime = Lifetime()

    /// A key never heard of.
    public init() { modified = .zero }

    /// From the Engine's compact form. `isSettled`: the stamp is not above the receiver's settle cut.
    public init(value: [UInt8], stamp: Stamp, deadline: Int64?, isSettled: Bool) {
        modified = stamp
        cell.bases = [CellBase(dot: stamp, value: value, deadline: deadline, isSettled: isSettled)]
    }

    /// A plain string at the settled stamp `dot`.
    public init(settledValue: [UInt8], dot: Stamp, deadline: Int64?) {
        self.init(value: settledValue, stamp: dot, deadline: deadline, isSettled: true)
    }

    /// The plain form, when it says everything: one base whose dot is also the key's last stamp.
    public var compact: (value: [UInt8], dot: Stamp, deadline: Int64?)? {
        guard cell.bases.count == 1, cell.patches.isEmpty, !cell.hasIncrements, cell.resets.isEmpty,
            cell.epoch.isZero, lifetime.isBlank
        else { return nil }
        let base = cell.bases[0]
        guard base.dot == modified, base.rank == base.dot, !base.isMarked else { return nil }
        return (value: base.value, dot: base.dot, deadline: base.deadline)
    }

    /// A later record was applied, though nothing of it is to be seen.
    public mutating func raiseModified(to stamp: Stamp) { modified = max(modified, stamp) }

    /// Nothing is left to remember: the key can go.
    public var isBlank: Bool { cell.isBlank && lifetime.isBlank }

    // MARK: reading

    /// The first time at which readers no longer see all of the key, in Unix milliseconds; nil for never, or when there is
    /// no key.
    public var effectiveDeadline: Int64? { cell.exists ? lifetime.firstEnd(of: winningSet) : nil }

    var winningSet: WinningSet? {
        cell.winnerIndex().flatMap { WinningSet(dot: cell.bases[$0].dot, deadline: cell.bases[$0].deadline) }
    }

    /// The state without what has expired at a time. A write stamped at or after the deadline survives it, if its author
    /// had not seen the deadline.
    public func living(at unixMilliseconds: Int64) -> KeyState { expiring(at: unixMilliseconds).living }

    /// The same with the horizon, which is zero while nothing has expired. An element starts from its collection's `horizon`.
    public func expiring(at unixMilliseconds: Int64, horizon: Int64 = 0) -> (living: KeyState, horizon: Int64) {
        var (state, horizon) = (hiding(before: horizon), horizon)
        while let next = state.lifetime.nextHorizon(of: state.winningSet, at: unixMilliseconds) {
            state = state.hiding(before: next)
            horizon = max(horizon, next)
        }
        return (state, horizon)
    }

    /// The state without what was stamped before a horizon.
    public func hiding(before horizon: Int64) -> KeyState {
        if horizon == 0 { return self }
        var state = self
        state.cell.hide(before: horizon)
        state.lifetime.hide(before: horizon)
        return state
    }

    public func exists(at unixMilliseconds: Int64) -> Bool { living(at: unixMilliseconds).cell.exists }

    public func visible(at unixMilliseconds: Int64) -> [UInt8]? { living(at: unixMilliseconds).cell.visible }

    /// The deadline a TTL command reports at a time.
    public func deadline(at unixMilliseconds: Int64) -> Int64? { living(at: unixMilliseconds).effectiveDeadline }

    /// What digests and tools compare of the cell at this place. For the marks of a collection it is the first end, as text.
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

    /// The dots of the resets of whose runs no part is live.
    public var spentResets: [Stamp] {
        cell.resets.map(\.dot).filter { dot in
            !cell.runs.contains { $0.last.replica == dot.replica && $0.start <= dot }
        }
    }

    /// For a spent reset whose run will not go on.
    public mutating func dropReset(_ dot: Stamp) { cell.resets.removeAll { $0.dot == dot } }

    /// Drops what no frame still in flight can ask for. `cut` is the settle cut: the lowest stable cut any member has
    /// announced, so that the author of any later frame had seen everything up to it.
    ///
    /// What had expired by the time of the cut goes too: the clocks of all members have passed it. A node that counts
    /// only itself has no such cut, and says `.min`.
    public mutating func settle(_ cut: Stamp, expiredBy unixMilliseconds: Int64? = nil) {
        if cell.epoch <= cut { cell.epoch = .zero }
        let time = unixMilliseconds ?? cut.unixMilliseconds
        let seen = living(at: time)
        // Content that outlived a deadline stands beside what the deadline hides. The next write tells all nodes which
        // is which; until then no node may forget either.
        if seen.cell.exists, seen.cell != cell { return }
        if modified <= cut {
            if seen.cell.exists, cell.isSaturated {
                cell.settlePartly(cut)
            } else {
                fold(upTo: modified, unixMilliseconds: time)
            }
            cell.resets = []
        } else if seen == self {
            if lifetime.faults.contains(.settlesBirthsEarly) {
                for mark in lifetime.marks where mark.dot <= cut {
                    lifetime.remove(MarkRemoval(dot: mark.dot, roles: .birth))
                }
            }
            cell.settlePartly(cut)
        }
    }

    /// The same for the cell that holds the marks of a collection.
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
