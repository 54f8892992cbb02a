/// Builds a delta from the commands of one frame.
///
/// Each operation is composed onto the frame's earlier changes to the cell, so a MULTI produces one record per cell:
/// its net effect. The caller validates arguments and types.
import A2Base

public enum KeyOperation: Equatable, Sendable {
    public enum Expiry: Equatable, Sendable {
        case none
        case keep
        /// Unix milliseconds.
        case at(Int64)
    }

    case set([UInt8], Expiry)
    /// ZADD with GT or LT, of a score that has passed the comparison.
    case setScore([UInt8], ScoreMark)
    /// DEL, and every command that leaves the key empty.
    case clear
    case increment(Int64)
    /// The exact sum of several increments.
    case count(Amount)
    /// Fails (see `compose`) if the sum is not finite or the value is not a number.
    case incrementFloat(LongDouble)
    /// Applied in order.
    case patches([PatchOperation])
    /// Unix milliseconds; nil for PERSIST.
    case setDeadline(Int64?)
    /// For an element: removes the writes stamped before the expiry horizon of its collection.
    case removeExpired
    /// For the cell with the lifetime marks of a collection that the frame wrote. `isBirth` is true if the frame
    /// created the collection. `deadline` is that of an EXPIRE, `Lifetime.never` for a PERSIST, or nil for neither.
    case markCollection(isBirth: Bool, deadline: Int64?)

    static func patch(_ operation: PatchOperation) -> KeyOperation { .patches([operation]) }
}

extension Delta {
    /// The properties of the frame that composition needs.
    public struct Author: Sendable {
        public var stamp: Stamp
        /// The author's wall clock, which deadlines are compared with. The stamp may be ahead of it.
        public var nowMilliseconds: Int64
        /// The stable cut this frame announces.
        public var announcedCut: Stamp
        /// Another member may have folded a run that ended at or before this stamp, so such a run cannot continue.
        public var foldedUpTo: Stamp
        /// The frame's dependencies if the key may hold writes that they do not cover, as after a state transfer;
        /// otherwise nil.
        public var dependencies: VersionVector?
        /// If true, a clear of a HyperLogLog begins no epoch.
        public var keepsEpoch = false
        /// The expiry horizon of the collection that contains the cell: writes stamped before this Unix millisecond
        /// have expired. Zero for none.
        public var horizon: Int64 = 0

        public init(
            stamp: Stamp, nowMilliseconds: Int64, announcedCut: Stamp, foldedUpTo: Stamp = .zero,
            dependencies: VersionVector? = nil
        ) {
            self.stamp = stamp
            self.nowMilliseconds = nowMilliseconds
            self.dependencies = dependencies
            self.announcedCut = announcedCut
            self.foldedUpTo = max(foldedUpTo, announcedCut)
        }
    }

    /// Adds one operation to the frame's effect on the key. Returns false, and changes nothing, if the operation is
    /// invalid for the current value.
    @discardableResult
    public mutating func compose(_ operation: KeyOperation, before: KeyState, author: Author) -> Bool {
        var composer = Composer(delta: self, before: before, author: author)
        guard composer.apply(operation) else { return false }
        self = composer.delta
        return true
    }
}

extension KeyState {
    /// The author's view of the key after `delta`. The author has applied all of the delta's dependencies.
    public func applying(_ delta: Delta, author: Delta.Author) -> KeyState {
        var state = self
        state.apply(delta, author: author)
        return state
    }

    public mutating func apply(_ delta: Delta, author: Delta.Author) {
        if delta.clears { clear { _ in true } }
        if delta.horizon > author.announcedCut.unixMilliseconds { self = hiding(before: delta.horizon) }
        var rest = delta
        rest.clears = false
        if delta.isBirth {
            rest.lifetime = delta.lifetime ?? LifetimeChange()
            rest.lifetime?.flags.insert(.birth)
        }
        let frame = FrameContext(
            stamp: author.stamp, dependencies: VersionVector(), prev: .zero, cut: author.announcedCut)
        var receiver = MergeContext()
        #if DEBUG
            receiver.faults = lifetime.faults.subtracting(.dropsOrphanDeadlines)
        #endif
        merge(rest, of: DatabaseKey(database: 0, key: []), in: frame, receiver: &receiver)
    }
}

private struct Composer {
    var delta: Delta
    let before: KeyState
    let author: Delta.Author
    let now: Int64

    init(delta: Delta, before: KeyState, author: Delta.Author) {
        self.delta = delta
        self.before = before
        self.author = author
        now = author.nowMilliseconds
    }

    /// The key with the frame's changes so far.
    var current: KeyState { delta.isEmpty ? before : before.applying(delta, author: author) }

    /// `current` without its expired parts.
    var living: KeyState { current.expiring(at: now, horizon: author.horizon).living }

    /// The state before the frame, without what the frame removes.
    var inherited: KeyState { delta.clears ? KeyState() : before.hiding(before: delta.horizon) }

    mutating func apply(_ operation: KeyOperation) -> Bool {
        switch operation {
        case .set(let value, let expiry): set(value, expiry)
        case .setScore(let score, let mark):
            set(score, .none)
            delta.base?.scoreMark = mark
        case .clear: clear()
        case .increment(let amount): return increment(Amount(amount))
        case .count(let amount): return increment(amount)
        case .incrementFloat(let amount): return increment(float: amount)
        case .patches(let operations): patch(operations)
        case .setDeadline(let deadline): setDeadline(deadline)
        case .removeExpired: removeExpired()
        case .markCollection(let isBirth, let deadline): markCollection(isBirth: isBirth, deadline: deadline)
        }
        return true
    }

    // MARK: clearing

    /// Discards the frame's changes so far and clears the key, so that the next write creates it.
    mutating func startOver() {
        let beginsEpoch = delta.beginsEpoch
        delta = Delta()
        delta.clears = true
        delta.beginsEpoch = beginsEpoch
        nameObserved(before.cell.observedIncrements)
    }

    mutating func nameObserved(_ resets: [Reset]) {
        if let dependencies = author.dependencies {
            delta.seenAhead = before.latestParts { $0 > author.announcedCut && !dependencies.covers($0) }
        }
        delta.resets = resets
    }

    mutating func clear() {
        startOver()
        delta.clears = !before.isBlank
        delta.beginsEpoch = !author.keepsEpoch && before.living(at: now).cell.holdsHyperLogLog
    }

    /// Precedes a write that builds on the current value: clears if it creates the key, else removes expired parts.
    mutating func prepare() {
        let state = current
        let (living, horizon) = state.expiring(at: now, horizon: author.horizon)
        if !living.cell.exists {
            // Clear even if nothing is left here. An EXPIRE that survived a DEL is dropped when the key settles, and a
            // node that has not settled it yet must not apply that deadline to the new key.
            return startOver()
        }
        // Below the cut, other nodes may have folded hidden values together with visible ones.
        if isOvertaken(living) || living.cell != state.cell && horizon <= author.announcedCut.unixMilliseconds {
            return rewrite(living)
        }
        if living != state { removeObserved(before: horizon) }
    }

    mutating func removeObserved(before horizon: Int64) {
        if before.lifetime.faults.contains(.keepsHiddenParts) { return }
        var hidden = before.cell
        hidden.runs.removeAll { $0.last.unixMilliseconds >= horizon }
        nameObserved(hidden.observedIncrements)
        delta.horizon = horizon
        delta.lifetime = delta.lifetime ?? LifetimeChange()
    }

    /// Whether the frame's stamp is past the deadline of a key that has not expired by the wall clock. The write would
    /// then outlive the key, and a node that has received an equally late fence may have dropped the key.
    func isOvertaken(_ living: KeyState) -> Bool {
        living.effectiveDeadline.map { $0 <= author.stamp.unixMilliseconds } ?? false
    }

    mutating func rewrite(_ living: KeyState) {
        startOver()
        delta.base = living.cell.visible.map { Delta.NewBase(value: $0, deadline: living.effectiveDeadline) }
    }

    /// Replaces the cell with a single base, for changes that increments and patches cannot express.
    mutating func rebase(_ value: [UInt8]) { set(value, .keep) }

    // MARK: strings and counters

    mutating func set(_ value: [UInt8], _ expiry: KeyOperation.Expiry) {
        let deadline: Int64? =
            switch expiry {
            case .none: nil
            case .keep: living.effectiveDeadline
            case .at(let milliseconds): milliseconds
            }
        startOver()
        delta.base = Delta.NewBase(value: value, deadline: deadline)
    }

    mutating func increment(_ amount: Amount) -> Bool {
        // An increment stays separate from a base that `prepare` writes, so it counts even if another base wins.
        let isSet = delta.base != nil
        prepare()
        let cell = current.cell
        let value = cell.visible ?? [48]
        guard let number = value.withView({ Amount(rounding: $0) }) else { return false }
        if isSet || delta.patches != nil || cell.isSaturated {
            rebase((number + amount).text)
            return true
        }
        if let increment = delta.increment {
            delta.increment = Delta.Increment(
                start: increment.start, sum: increment.sum + amount, amount: increment.amount + amount)
        } else if let run = inherited.cell.lastRun(of: author.stamp.replica), run.last > author.foldedUpTo,
            (before.cell.patches.last?.stamp ?? .zero) < run.start
        {
            delta.increment = Delta.Increment(start: run.start, sum: run.sum + amount, amount: amount)
        } else {
            delta.increment = Delta.Increment(start: nil, sum: amount, amount: amount)
        }
        markLifetime(setting: nil)
        return true
    }

    /// Computes the new value as Redis does, and replicates the exact difference from the old one.
    mutating func increment(float amount: LongDouble) -> Bool {
        let value = living.cell.visible ?? [48]
        guard let number = value.withView({ LongDouble(text: $0) }), let text = (number + amount).humanText
        else { return false }
        guard let old = value.withView({ Amount(rounding: $0) }), let new = text.withView({ Amount(decimal: $0) })
        else {
            rebase(text)
            return true
        }
        guard increment(new - old) else { return false }
        // If the sum has saturated, write it as a new value: stored as an increment, it would read as the Int64 limit.
        if current.cell.isSaturated { rebase(text) }
        return true
    }

    mutating func patch(_ operations: [PatchOperation]) {
        prepare()
        let cell = current.cell
        // Increments apply to whichever base wins, but patches only to their own, so the bases must first become one.
        if delta.base != nil || cell.hasIncrements && cell.bases.count > 1 {
            var value = cell.visible ?? []
            for operation in operations { operation.apply(to: &value) }
            rebase(value)
        } else if delta.patches != nil, !operations.replacesValue {
            delta.patches?.operations += operations
        } else {
            let target = inherited.cell.patchTarget
            delta.patches = Delta.NewPatches(target: target, operations: operations)
            if operations.areRaises { delta.patches?.epoch = cell.epoch }
            markLifetime(setting: nil)
        }
    }

    // MARK: expiry

    mutating func setDeadline(_ deadline: Int64?) {
        guard living.cell.exists else { return }
        prepare()
        if delta.base != nil {
            delta.base?.deadline = deadline
        } else {
            markLifetime(setting: deadline ?? Lifetime.never)
        }
    }

    mutating func removeExpired() {
        guard living.cell.exists else { return clear() }
        prepare()
        if !delta.isEmpty { markLifetime(setting: nil) }
    }

    mutating func markCollection(isBirth: Bool, deadline: Int64?) {
        if isBirth, !before.isBlank { startOver() }
        let horizon = isBirth ? 0 : before.lifetime.horizon(at: now)
        if horizon != 0 { removeObserved(before: horizon) }
        markLifetime(setting: deadline)
        guard isBirth else { return }
        delta.lifetime = delta.lifetime ?? LifetimeChange()
        delta.lifetime?.flags.insert(.birth)
    }

    /// Sets the delta's lifetime change: to the `deadline` of an EXPIRE or PERSIST, or for nil to the deadline that the
    /// write leaves in force. Does nothing if the delta has a base, because a base carries its own deadline.
    mutating func markLifetime(setting deadline: Int64?) {
        if delta.base != nil || deadline == nil && delta.lifetime?.flags.contains(.expire) == true { return }
        let seen = inherited
        var removed: [MarkRemoval] = []
        let change = seen.lifetime.change(
            setting: deadline, of: seen.winningSet, by: author.stamp.replica, cut: author.announcedCut
        ) { removed.append($0) }
        delta.lifetime = change ?? (delta.horizon == 0 ? nil : LifetimeChange())
        delta.removedMarks = removed
    }
}

extension Cell {
    /// Resets that remove all live increments.
    var observedIncrements: [Reset] {
        var latest: [Reset] = []
        for run in runs {
            latest.removeAll { $0.dot.replica == run.last.replica }
            latest.append(Reset(dot: run.last, sum: run.sum))
        }
        return latest
    }

    func lastRun(of replica: Replica) -> Run? { runs.last { $0.last.replica == replica } }

    var patchTarget: PatchTarget {
        guard let winner = winnerIndex(), !bases[winner].dot.isZero else { return .empty }
        return bases[winner].isSettled ? .settled(bases[winner].dot) : .base(bases[winner].dot)
    }
}
