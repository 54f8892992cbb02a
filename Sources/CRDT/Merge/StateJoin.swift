/// State as a join: two states of one key, each under what its replica knew, become what a replica that has
/// applied everything either has applied would hold.
///
/// Where neither has settled anything this is the observed-remove join: a part stays if both have it, or if one has it
/// and the other has never seen its dot. Settling takes names away, so for what was written up to the higher of the two
/// settle cuts, the past, another rule holds. Everything either side does not know of the other was written by a node
/// that had seen that past: that node left it as it was, or removed all of it. The side with the lower cut may lack
/// removes of single parts, the other lacks none. So the past is taken whole as the side with the higher cut has it, if
/// the other still has any of it.
///
/// That needs both to have applied the past. A node that was away does not know how far the others' cut has come
/// since, but whether it has all that went into what they have settled of this key. Where one has not (it lost its
/// memory, or they wrote before they met), settled parts go by the stamp they were settled under, as parts like any
/// other.
import Base

public struct StateJoin: Sendable {
    public let here: StateContext
    public let there: StateContext
    /// Everything applied here has been applied there, so their state is the join.
    public let isDominated: Bool
    /// Both have applied what either may have settled.
    let sharesPast: Bool

    public init(here: StateContext, there: StateContext) {
        self.here = here
        self.there = there
        isDominated = there.coversAll(of: here)
        sharesPast = here.coversSettled(of: there) && there.coversSettled(of: here)
    }

    /// `mine` becomes the join.
    public func join(_ mine: inout KeyState, _ theirs: KeyState, of key: DatabaseKey) {
        if isDominated {
            mine = theirs
            return
        }
        var theirs = theirs
        let epoch = max(mine.cell.epoch, theirs.cell.epoch)
        mine.cell.join(epoch: epoch, in: here)
        theirs.cell.join(epoch: epoch, in: there)
        let sides = Sides(self, mine, theirs, key)
        var joined = KeyState()
        joined.modified = max(mine.modified, theirs.modified)
        joined.cell = sides.joinedCell()
        joined.cell.epoch = epoch
        joined.lifetime = sides.joinedLifetime()
        mine = joined
    }
}

/// One key on two sides, the one that speaks for the past first.
private struct Sides {
    let key: DatabaseKey
    private(set) var high: KeyState
    let low: KeyState
    let highContext: StateContext
    let lowContext: StateContext
    /// What was written up to here by replicas that `high` knows is the past; zero where there is none in common.
    let past: Stamp

    init(_ join: StateJoin, _ mine: KeyState, _ theirs: KeyState, _ key: DatabaseKey) {
        self.key = key
        var mineUpTo = mine.namelessUpTo(join.here.settleCut)
        var theirsUpTo = theirs.namelessUpTo(join.there.settleCut)
        if join.sharesPast {
            mineUpTo = max(mineUpTo, join.here.settleCut)
            theirsUpTo = max(theirsUpTo, join.there.settleCut)
        } else if !join.here.hasPast(of: theirs, upTo: theirsUpTo, join.there)
            || !join.there.hasPast(of: mine, upTo: mineUpTo, join.here)
        {
            // Theirs are named by their stamps from here on: a node that has not seen them must not remove them.
            (high, low, highContext, lowContext) = (mine, theirs.named(), join.here, join.there)
            past = .zero
            return
        }
        past = max(mineUpTo, theirsUpTo)
        if theirsUpTo > mineUpTo {
            (high, low, highContext, lowContext) = (theirs, mine, join.there, join.here)
        } else {
            (high, low, highContext, lowContext) = (mine, theirs, join.here, join.there)
        }
        foldForPatches()
    }

    /// Nodes may settle one value under different stamps. A patch that names the other side's stamp needs that name
    /// here, as it does when it comes in a frame.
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

    /// Parts that both have, and those of one side that the other does not refuse.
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
            // Flattened into the value on the other side.
            if let index = cell.baseIndex(target: patch.target), patch.stamp <= cell.bases[index].rank { continue }
            cell.insert(patch)
        }
        // A run is judged by the resets, which say how much of it was seen; a clear that is on its way is not.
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
        // The result has the past as `high` has it, so it needs the marks that `low` has folded into its value.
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
    /// Whether this side has applied what went into the other's state. The write that names a settled value is enough:
    /// otherwise each side would take the other's form of that write for removed. A2.EXPEL with FORCE lets members settle
    /// while one still lacks writes of the expelled node.
    fileprivate func hasPast(of state: KeyState, upTo limit: Stamp, _ other: StateContext) -> Bool {
        coversAll(upTo: limit, of: other)
            || state.cell.bases.contains { $0.isSettled && $0.dot == limit && covers(limit) }
    }
}

extension CellBase {
    /// The stamp it goes by: patches without a base go by the last of them.
    fileprivate var name: Stamp { dot.isZero ? rank : dot }
}

extension Cell {
    /// The part of it that is named by stamps of a range, without the resets.
    fileprivate func keeping(_ isKept: (Stamp) -> Bool) -> Cell {
        var part = self
        part.bases.removeAll { !isKept($0.name) }
        part.patches.removeAll { !isKept($0.stamp) }
        part.runs.removeAll { !isKept($0.last) }
        part.resets = []
        return part
    }

    /// Sums of nodes that do not share a past cannot be told apart: joining a state twice must not add it twice.
    fileprivate static func larger(_ left: Amount?, _ right: Amount?) -> Amount? {
        guard let left, let right else { return left ?? right }
        return left.units >= right.units ? left : right
    }
}

extension KeyState {
    /// Up to where parts have lost their own names. `cut` is the settle cut: increments that were folded do not say
    /// which they were.
    fileprivate func namelessUpTo(_ cut: Stamp) -> Stamp {
        var latest = cell.settledSum == nil ? Stamp.zero : min(cut, modified)
        for base in cell.bases where base.isSettled || base.rank > base.dot { latest = max(latest, base.rank) }
        return latest
    }

    /// With every part under a stamp: what settled goes by the last that went into it.
    public func named() -> KeyState {
        var state = self
        for index in state.cell.bases.indices { state.cell.bases[index].isSettled = false }
        return state
    }
}

extension KeyState {
    /// Of the parts that go by stamps like these, the latest of each replica.
    public func latestParts(where matches: (Stamp) -> Bool) -> VersionVector {
        var latest = VersionVector()
        _ = hasPart { stamp in
            if matches(stamp) { latest.advance(to: stamp) }
            return false
        }
        return latest
    }

    /// Whether a part goes by a stamp like this.
    public func hasPart(_ matches: (Stamp) -> Bool) -> Bool {
        cell.bases.contains { matches($0.name) } || cell.patches.contains { matches($0.stamp) }
            || cell.runs.contains { matches($0.last) } || lifetime.contains { matches($0.dot) }
            || !cell.epoch.isZero && matches(cell.epoch)
    }
}
