/// The state-based join: merges two states of one cell, each with its causal context, into the state of a replica that
/// has applied the writes of both.
///
/// If neither side has settled (compacted causally stable history), this is the observed-remove join: a part survives
/// if both sides have it, or if one has it and the other has never seen its dot. Settling discards dots, so a different
/// rule applies to the `past`, the writes up to the higher settle cut. Any write that either side lacks came from a
/// node that had seen the whole past, and so left it intact or removed all of it. The side with the lower cut may lack
/// removes of single parts; the other lacks none. The past is therefore taken whole from the side with the higher cut,
/// provided that the other side still has any of it.
///
/// This requires both sides to have applied the past. A node that was disconnected does not know the others' current
/// cut, but can determine whether it has every write that they settled into this key. If one side has not (it lost its
/// data, or the two wrote before they met), settled parts join as ordinary parts under the stamp at which they settled.
import A2Base

public struct StateJoin: Sendable {
    public let here: StateContext
    public let there: StateContext
    /// Whether `there` includes every write applied in `here`, so that the peer's state already is the join.
    public let isDominated: Bool
    /// Each side has applied all writes that the other may have settled.
    let sharesPast: Bool

    public init(here: StateContext, there: StateContext) {
        self.here = here
        self.there = there
        isDominated = there.coversAll(of: here)
        sharesPast = here.coversSettled(of: there) && there.coversSettled(of: here)
    }

    /// Joins the peer's state `theirs` into the local state `mine`.
    public func join(_ mine: inout KeyState, _ theirs: KeyState, of key: DatabaseKey) {
        if isDominated {
            mine = theirs
            return
        }
        var theirs = theirs
        let epoch = max(mine.cell.epoch, theirs.cell.epoch)
        mine.cell.join(epoch: epoch, in: here)
        theirs.cell.join(epoch: epoch, in: there)
        let sides = Sides(self, mine: mine, theirs: theirs, key: key)
        var joined = KeyState()
        joined.modified = max(mine.modified, theirs.modified)
        joined.cell = sides.joinedCell()
        joined.cell.epoch = epoch
        joined.lifetime = sides.joinedLifetime()
        mine = joined
    }
}

/// The two states of one key. `high` is authoritative for the settled past.
private struct Sides {
    let key: DatabaseKey
    private(set) var high: KeyState
    let low: KeyState
    let highContext: StateContext
    let lowContext: StateContext
    /// Writes up to this stamp by replicas that `high` knows form the past. Zero if the sides share none.
    let past: Stamp

    init(_ join: StateJoin, mine: KeyState, theirs: KeyState, key: DatabaseKey) {
        self.key = key
        var mineUpTo = mine.namelessUpTo(join.here.settleCut)
        var theirsUpTo = theirs.namelessUpTo(join.there.settleCut)
        if join.sharesPast {
            mineUpTo = max(mineUpTo, join.here.settleCut)
            theirsUpTo = max(theirsUpTo, join.there.settleCut)
        } else if !join.here.hasPast(of: theirs, upTo: theirsUpTo, join.there)
            || !join.there.hasPast(of: mine, upTo: mineUpTo, join.here)
        {
            // One side lacks the other's settled writes. Treat the peer's settled parts as ordinary stamped parts: a
            // node that has not seen them must not remove them.
            high = mine
            low = theirs.named()
            highContext = join.here
            lowContext = join.there
            past = .zero
            return
        }
        past = max(mineUpTo, theirsUpTo)
        if theirsUpTo > mineUpTo {
            high = theirs
            low = mine
            highContext = join.there
            lowContext = join.here
        } else {
            high = mine
            low = theirs
            highContext = join.here
            lowContext = join.there
        }
        foldForPatches()
    }

    /// Nodes may settle one value under different stamps. A patch that targets the other side's stamp needs a base with
    /// that stamp here, just as when it arrives in a frame.
    private mutating func foldForPatches() {
        guard let settled = low.cell.bases.firstIndex(where: \.isSettled), isPast(low.cell.bases[settled].dot) else {
            return
        }
        let orphan = low.cell.patches.first { patch in
            !patch.target.isZero && low.cell.baseIndex(target: patch.target) == settled
                && high.cell.baseIndex(target: patch.target) == nil && !highContext.refuses(patch.stamp, of: key)
        }
        let stamp = low.cell.bases[settled].dot
        if orphan != nil { high.fold(upTo: stamp, unixMilliseconds: stamp.unixMilliseconds) }
    }

    private func isPast(_ stamp: Stamp) -> Bool { stamp <= past && highContext.knows(stamp.replica) }

    private func isRecent(_ stamp: Stamp) -> Bool { !isPast(stamp) }

    /// The parts that both sides have, plus those of one side that the other has not removed.
    private func joined<Part>(
        _ highs: [Part], _ lows: [Part], isSame: (Part, Part) -> Bool, refused: (Part, StateContext) -> Bool
    ) -> [Part] {
        var parts = highs.filter { part in lows.contains { isSame($0, part) } || !refused(part, lowContext) }
        for part in lows where !highs.contains(where: { isSame($0, part) }) && !refused(part, highContext) {
            parts.append(part)
        }
        return parts
    }

    private func hasPast(_ cell: Cell) -> Bool {
        if past.isZero { return false }
        return cell.settledSum != nil || cell.bases.contains { isPast($0.name) }
            || cell.patches.contains { isPast($0.stamp) } || cell.runs.contains { isPast($0.last) }
    }

    // MARK: the cell

    func joinedCell() -> Cell {
        var cell = Cell()
        if hasPast(high.cell), hasPast(low.cell) { cell = high.cell.keeping(isPast) }
        let highs = high.cell.keeping(isRecent)
        let lows = low.cell.keeping(isRecent)
        if past.isZero { cell.settledSum = Cell.larger(high.cell.settledSum, low.cell.settledSum) }
        for reset in high.cell.resets + low.cell.resets { cell.raise(reset) }
        joinBases(highs, lows, into: &cell)
        for patch in highs.patches.joined(
            with: lows.patches, refusedHere: { highContext.refuses($0, of: key) },
            refusedThere: { lowContext.refuses($0, of: key) })
        {
            // Skip a patch that one side has already folded into the base that it targets.
            if let index = cell.baseIndex(target: patch.target), patch.stamp <= cell.bases[index].rank { continue }
            cell.insert(patch)
        }
        // Pending clears do not apply to a run: their resets determine how much of it they removed.
        for run in joined(
            highs.runs, lows.runs, isSame: { $0.start == $1.start && $0.last.replica == $1.last.replica },
            refused: { $1.covers($0.last) })
        {
            cell.insert(run)
        }
        for run in lows.runs where highs.runs.contains(where: { $0.start == run.start }) { cell.insert(run) }
        return cell
    }

    private func joinBases(_ highs: Cell, _ lows: Cell, into cell: inout Cell) {
        for base in joined(
            highs.bases, lows.bases, isSame: { $0.dot == $1.dot },
            refused: { $1.refuses($0.name, of: key) })
        {
            var base = base
            if let other = lows.bases.first(where: { $0.dot == base.dot }), other.rank > base.rank {
                base.rank = other.rank
                base.value = other.value
            }
            cell.insert(base)
        }
    }

    // MARK: the lifetime

    /// The marks join as an observed-remove set, role by role.
    func joinedLifetime() -> Lifetime {
        var joined = high.lifetime
        joined.clear { _ in true }
        // The result takes the past from `high`, so it keeps those marks of `high` that `low` lacks only because it has
        // folded them into its value.
        let lowFolded = low.cell.bases.first { $0.isSettled && isPast($0.dot) }?.dot ?? .zero
        let isReplacedInLow = low.lifetime.contains { !$0.flags.isDisjoint(with: [.expire, .replacesSettled]) }
        func add(_ mark: LifetimeMark, without removed: LifetimeMark.Flags) {
            if let rest = mark.without(removed) { _ = joined.insert(rest) }
        }
        func removed(_ mark: LifetimeMark, by other: StateContext) -> LifetimeMark.Flags {
            other.refuses(mark.dot, of: key) ? .roles : other.deferred.roles(removedFrom: mark.dot, of: key)
        }
        for mark in high.lifetime.marks {
            if let other = low.lifetime.marks.first(where: { $0.dot == mark.dot }) {
                add(mark, without: LifetimeMark.Flags.roles.subtracting(other.flags))
            } else if mark.dot <= lowFolded {
                add(mark, without: isReplacedInLow ? .deadlines : [])
            } else {
                add(mark, without: removed(mark, by: lowContext))
            }
        }
        for mark in low.lifetime.marks where !high.lifetime.contains(where: { $0.dot == mark.dot }) {
            add(mark, without: removed(mark, by: highContext))
        }
        return joined
    }
}

extension StateContext {
    /// Whether this side has applied the writes settled into the other's state. The write whose stamp the settled value
    /// carries is enough; otherwise each side would treat the other's form of that write as removed. A2.EXPEL with
    /// FORCE lets members settle while one of them still lacks writes of the expelled node.
    fileprivate func hasPast(of state: KeyState, upTo limit: Stamp, _ other: StateContext) -> Bool {
        coversAll(upTo: limit, of: other)
            || state.cell.bases.contains { $0.isSettled && $0.dot == limit && covers(limit) }
    }
}

extension CellBase {
    /// The identifying stamp. A base made only of patches uses the last patch's.
    var name: Stamp { dot.isZero ? rank : dot }
}

extension Cell {
    /// The parts whose stamps satisfy `isKept`, without the resets.
    fileprivate func keeping(_ isKept: (Stamp) -> Bool) -> Cell {
        var part = self
        part.bases.removeAll { !isKept($0.name) }
        part.patches.removeAll { !isKept($0.stamp) }
        part.runs.removeAll { !isKept($0.last) }
        part.resets = []
        return part
    }

    /// Without a shared past the sums may overlap. Taking the larger one keeps the join idempotent.
    fileprivate static func larger(_ left: Amount?, _ right: Amount?) -> Amount? {
        guard let left, let right else { return left ?? right }
        return left.units >= right.units ? left : right
    }
}

extension KeyState {
    /// The stamp up to which parts have lost their dots. Folded increments keep no stamp, so the settle cut `cut`
    /// bounds them.
    fileprivate func namelessUpTo(_ cut: Stamp) -> Stamp {
        var latest = cell.settledSum == nil ? Stamp.zero : min(cut, modified)
        for base in cell.bases where base.isSettled || base.rank > base.dot { latest = max(latest, base.rank) }
        return latest
    }

    /// The state with settled bases turned into ordinary ones, identified by their last folded stamp.
    public func named() -> KeyState {
        var state = self
        for index in state.cell.bases.indices { state.cell.bases[index].isSettled = false }
        return state
    }
}

extension KeyState {
    /// For each replica, the latest stamp among the state's parts for which `matches` is true.
    public func latestParts(where matches: (Stamp) -> Bool) -> VersionVector {
        var latest = VersionVector()
        _ = hasPart { stamp in
            if matches(stamp) { latest.advance(to: stamp) }
            return false
        }
        return latest
    }

    /// Whether `matches` is true for the stamp of any base, patch, run, lifetime mark or epoch. Resets are not tested.
    public func hasPart(_ matches: (Stamp) -> Bool) -> Bool {
        cell.bases.contains { matches($0.name) } || cell.patches.contains { matches($0.stamp) }
            || cell.runs.contains { matches($0.last) } || lifetime.contains { matches($0.dot) }
            || !cell.epoch.isZero && matches(cell.epoch)
    }
}
