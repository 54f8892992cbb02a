/// The CRDT for strings and counters: a multi-value register of bases, patches on those, and increments per replica.
///
/// The visible value depends only on the live parts: the base with the highest rank, then its patches and all live
/// increments in stamp order (`ShownText`). Losing bases remain until the key settles (its history is compacted once
/// causally stable), because a remove of the winner may not have observed them.
import A2Base

/// The value of one SET.
public struct CellBase: Equatable, Sendable {
    /// The SET's stamp. Zero for folded patches without a base. A settled base has the key's last stamp at the time it
    /// settled.
    public var dot: Stamp
    /// The last stamp that is part of `value`.
    public var rank: Stamp
    public var value: [UInt8]
    /// The SET's own expiry, Unix milliseconds.
    public var deadline: Int64?
    /// The base is causally stable: every remove still in flight has observed it, so any arriving clear removes it.
    public var isSettled: Bool
    /// Restored by an undo. It loses to any concurrent client write.
    public var yields = false
    public var scoreMark: ScoreMark?

    /// Whether the base has the undo flag or a score mark. The compact forms have no room for either.
    public var isMarked: Bool { yields || scoreMark != nil }

    public init(dot: Stamp, value: [UInt8], deadline: Int64? = nil, isSettled: Bool = false) {
        self.dot = dot
        rank = dot
        self.value = value
        self.deadline = deadline
        self.isSettled = isSettled
    }
}

/// Increments of one replica, from `start` to `last`. A replica's increments form a chain, so observing `last`
/// is observing all of them, and resetting a prefix resets exactly those.
public struct Run: Equatable, Sendable {
    public var start: Stamp
    public var last: Stamp
    public var sum: Amount

    public init(start: Stamp, last: Stamp, sum: Amount) {
        self.start = start
        self.last = last
        self.sum = sum
    }
}

/// Removes all increments of the dot's replica up to `dot`: earlier runs entirely, and `sum` from the run that contains
/// `dot`.
public struct Reset: Equatable, Sendable {
    public var dot: Stamp
    public var sum: Amount

    public init(dot: Stamp, sum: Amount) {
        self.dot = dot
        self.sum = sum
    }
}

public struct Cell: Equatable, Sendable {
    /// In dot order.
    public internal(set) var bases: [CellBase] = []
    /// In stamp order.
    public internal(set) var patches = PatchBlocks() { didSet { patchFacts = PatchFacts() } }
    var patchFacts = PatchFacts()
    /// Live runs, ordered by `last`.
    public internal(set) var runs: [Run] = []
    /// The latest reset of each replica's increments, in dot order.
    public internal(set) var resets: [Reset] = []
    /// The sum of the settled runs of increments, kept while the key itself is too busy to settle; nil if there are
    /// none.
    public internal(set) var settledSum: Amount?
    /// The stamp of the latest DEL of a HyperLogLog in this cell, until it settles; otherwise zero. That DEL wins over
    /// concurrent PFADDs.
    public internal(set) var epoch = Stamp.zero

    public init() {}

    public var isBlank: Bool {
        bases.isEmpty && patches.isEmpty && runs.isEmpty && resets.isEmpty && settledSum == nil && epoch.isZero
    }

    public var exists: Bool { !bases.isEmpty || hasIncrements || patches.contains { !$0.needsBase } }

    public var hasIncrements: Bool { !runs.isEmpty || settledSum != nil }

    /// The latest live write.
    public var written: Stamp {
        var latest = max(patches.last?.stamp ?? .zero, runs.last?.last ?? .zero)
        for base in bases { latest = max(latest, base.rank) }
        return latest
    }

    /// The latest live write, ignoring values restored by an undo.
    public var writtenByClient: Stamp {
        bases.reduce(max(patches.last?.stamp ?? .zero, runs.last?.last ?? .zero)) { latest, base in
            base.yields && base.rank == base.dot ? latest : max(latest, base.rank)
        }
    }

    /// The stamp of a live write that `accepts`; nil if there is none. A run counts as its last increment.
    public func write(where accepts: (Stamp) -> Bool) -> Stamp? {
        bases.lazy.map { $0.dot.isZero ? $0.rank : $0.dot }.first(where: accepts)
            ?? patches.first { accepts($0.stamp) }?.stamp ?? runs.first { accepts($0.last) }?.last
    }

    /// The stamp of the SET on which the visible value is built. If only patches on a removed SET are left, it is that of
    /// the last one. Nil if the value goes back to no SET.
    public var visibleSet: Stamp? {
        if let index = winnerIndex() { return bases[index].dot.isZero ? nil : bases[index].dot }
        return hasIncrements || patches.contains { $0.target.isZero } ? nil : patches.last?.stamp
    }

    // MARK: choosing the base

    /// The index of the base to which a patch with this `target` now applies: the base with that dot, or else a settled
    /// base that includes it. Nil if there is none.
    func baseIndex(target: Stamp) -> Int? {
        if let exact = bases.firstIndex(where: { $0.dot == target }) { return exact }
        return bases.firstIndex { $0.isSettled && target <= $0.dot }
    }

    /// The index of the visible base, or nil if there is none. The highest rank wins, and a base made only of patches
    /// wins only if there is no other. A base that yields loses to all of these, and to patches without a base.
    func winnerIndex() -> Int? {
        if bases.isEmpty { return nil }
        let allYield = bases.allSatisfy { $0.yields }
        if allYield, patches.contains(where: { $0.target.isZero }) { return nil }
        if bases.count == 1 { return 0 }
        func competes(_ index: Int) -> Bool { allYield || !bases[index].yields }
        func rank(_ index: Int) -> Stamp { bases[index].dot.isZero ? .zero : bases[index].rank }
        guard let latest = bases.indices.filter(competes).max(by: { rank($0) < rank($1) }) else { return nil }
        // A patch raises the rank of its base, so the base of the latest patch wins if that patch is later than every
        // base.
        for patch in patches.reversed() {
            countVisit()
            if patch.stamp <= rank(latest) { break }
            if let index = baseIndex(target: patch.target), !bases[index].dot.isZero, competes(index) { return index }
        }
        return applyingScoreMark(ofLatest: latest)
    }

    // MARK: merging

    func reset(of replica: Replica) -> Reset? { resets.first { $0.dot.replica == replica } }

    mutating func raise(_ reset: Reset) {
        if let index = resets.firstIndex(where: { $0.dot.replica == reset.dot.replica }) {
            guard reset.dot > resets[index].dot else { return }
            resets.remove(at: index)
        }
        resets.insert(reset, at: resets.firstIndex { $0.dot > reset.dot } ?? resets.count)
        runs.removeAll { $0.last.replica == reset.dot.replica && $0.last <= reset.dot }
        assert(resets.isAscending(by: \.dot), "resets out of order")
    }

    /// Removes the writes that a clear's author had observed: those for which `covers` is true, and all settled parts.
    /// Runs that the author had not folded also arrive as resets.
    mutating func clear(_ covers: (Stamp) -> Bool) {
        bases.removeAll { $0.isSettled || ($0.dot.isZero ? covers($0.rank) : covers($0.dot)) }
        patches.removeAll { covers($0.stamp) }
        runs.removeAll { covers($0.last) }
        settledSum = nil
    }

    mutating func insert(_ base: CellBase) {
        guard !bases.contains(where: { $0.dot == base.dot }) else { return }
        bases.insert(base, at: bases.firstIndex { $0.dot > base.dot } ?? bases.count)
        assert(bases.isAscending(by: \.dot), "bases out of order")
    }

    /// Merges a run's latest state. It replaces an earlier state of the run with the same start.
    mutating func insert(_ run: Run) {
        let replica = run.last.replica
        if let old = runs.firstIndex(where: { $0.last.replica == replica && $0.start == run.start }) {
            guard run.last > runs[old].last else { return }
            runs.remove(at: old)
        }
        if let reset = reset(of: replica), run.last <= reset.dot { return }
        runs.insert(run, at: runs.firstIndex { $0.last > run.last } ?? runs.count)
        assert(runs.isAscending(by: \.last), "runs out of order")
    }

    // MARK: expiry and settling

    /// Drops the parts stamped before an expiry horizon. The settled sum goes too, because a horizon never falls among
    /// folded increments.
    mutating func hide(before milliseconds: Int64) {
        bases.removeAll { ($0.dot.isZero ? $0.rank : $0.dot).unixMilliseconds < milliseconds }
        patches.removeAll { $0.stamp.unixMilliseconds < milliseconds }
        runs.removeAll { $0.last.unixMilliseconds < milliseconds }
        settledSum = nil
    }

    /// The parts written up to `cut`. A base counts by its dot, even if partial settling folded later patches in.
    func restricted(to cut: Stamp) -> Cell {
        var part = self
        part.bases.removeAll { $0.dot > cut && !$0.isSettled }
        part.patches.removeAll { $0.stamp > cut }
        part.runs.removeAll { $0.last > cut }
        return part
    }

    /// Removes the parts written up to `cut`.
    mutating func removeAll(upTo cut: Stamp) {
        bases.removeAll { $0.isSettled || $0.dot <= cut }
        patches.removeAll { $0.stamp <= cut }
        runs.removeAll { $0.last <= cut }
        settledSum = nil
    }
}
