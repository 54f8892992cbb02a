/// A record that only adds patches or an increment: what SETBIT, PFADD, APPEND and INCRBYFLOAT write to a busy key.
///
/// If the key has no deadline and no conflict, composing and merging such a record comes down to one insert. This file
/// takes that step alone, without copying the state. Debug builds compare the result with that of the general rules.
import A2Base

public enum Addition {
    case patches(Delta.NewPatches)
    case increment(Delta.Increment)

    public var delta: Delta {
        var delta = Delta()
        switch self {
        case .patches(let patches): delta.patches = patches
        case .increment(let increment): delta.increment = increment
        }
        return delta
    }
}

// Even methods that only read are `mutating` here, because the compiler would otherwise copy a state that is stored in
// an object.
extension KeyState {
    /// Whether the fast path applies: the key never expires, and has either patches or increments on at most one base.
    /// Merging an addition keeps this true.
    public var takesAdditions: Bool {
        cell.patches.isEmpty == cell.hasIncrements && cell.bases.count < 2 && cell.resets.isEmpty && cell.epoch.isZero
            && cell.bases.allSatisfy { $0.deadline == nil && !$0.isMarked } && !lifetime.hasDeadlines
            && cell.patches.first?.needsBase != true && lifetime.nextHorizon(of: winningSet, at: .max - 1) == nil
    }

    /// The addition that performs `operation`; nil if it needs the general rules. Requires `takesAdditions`.
    public mutating func addition(of operation: KeyOperation, by author: Delta.Author) -> Addition? {
        let addition: Addition
        switch operation {
        case .patches(let operations) where !cell.patches.isEmpty:
            addition = .patches(Delta.NewPatches(target: cell.patchTarget, operations: operations))
        case .count(let amount) where cell.patches.isEmpty && cell.isCountable:
            let run = cell.lastRun(of: author.stamp.replica).flatMap { $0.last > author.foldedUpTo ? $0 : nil }
            addition = .increment(Delta.Increment(start: run?.start, sum: (run?.sum ?? .zero) + amount, amount: amount))
        default: return nil
        }
        #if DEBUG
            var composed = Delta()
            composed.compose(operation, before: self, author: author)
            assert(composed == addition.delta, "an addition differs from the composed record")
        #endif
        return addition
    }

    /// Merges the addition. Requires `takesAdditions`, and that no clear is pending. `shown` is the cached visible
    /// value, as in `mergeInPlace`, and `late` belongs to it. Returns the growth of the footprint in bytes; nil, with nothing changed, if the
    /// record needs the general rules.
    public mutating func merge(_ addition: Addition, stamp: Stamp, shown: inout [UInt8]?, late: inout LatePatches)
        -> Int?
    {
        let settled = cell.bases.isEmpty || !cell.bases[0].isSettled ? nil : cell.bases[0].dot
        guard stamp > (settled ?? .zero) else { return nil }
        #if DEBUG
            let author = Delta.Author(stamp: stamp, nowMilliseconds: 0, announcedCut: .zero)
            let expected = cell.patches.count < 8 ? applying(addition.delta, author: author) : nil
        #endif
        var bytes = -cell.patches.storageBytes - cell.runs.storageBytes
        switch addition {
        case .increment(let increment):
            guard cell.patches.isEmpty else { return nil }
            cell.insert(Run(start: increment.start ?? stamp, last: stamp, sum: increment.sum))
            shown = nil
        case .patches(let patches):
            if case .settled(let target) = patches.target, settled.map({ $0 < target }) ?? true { return nil }
            guard case let count = cell.patches.count, count > 0, !patches.operations.replacesValue else { return nil }
            let patch = patches.stamped(stamp)
            cell.insert(patch)
            guard cell.patches.count > count else { break }
            bytes += patch.ownedBytes
            late.apply(patchAt: cell.patches.position(from: stamp), of: cell, to: &shown)
        }
        modified = max(modified, stamp)
        #if DEBUG
            assert((expected ?? self) == self, "an addition differs from the general merge")
        #endif
        return bytes + cell.patches.storageBytes + cell.runs.storageBytes
    }
}
