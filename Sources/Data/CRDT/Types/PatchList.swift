/// A cell's patches, in stamp order. None settles while a member is unreachable, so an insert must not scan them all.
import A2Base

/// Tracks the latest patches of a cell that are known to commute, that is, to give the same value in any order.
///
/// A peer's patch sorts before all patches that were written while it was in flight, thousands on a busy key. If they
/// commute, a merge can skip them. This state is derived from the patches, and so takes no part in equality.
struct CommutingPatches: Equatable, Sendable {
    /// The patches from this stamp on commute with each other.
    var first = Stamp.distantFuture

    static func == (_: Self, _: Self) -> Bool { true }
}

extension Cell {
    mutating func insert(_ patch: Patch) {
        let index = patches.position(from: patch.stamp)
        let commutes = commutesWithLater(patch, at: index)
        // A snapshot or a peer's state may have delivered the patch, possibly inside a pack, ahead of its frame. A pack
        // never commutes, so if the later patches commute, only the one at `index` can be a duplicate.
        let next = (index..<(commutes ? min(index + 1, patches.count) : patches.count)).first {
            countVisit()
            return patches[$0].stamp.replica == patch.stamp.replica
        }
        if let next, patches[next].first <= patch.stamp { return }
        // Check only the neighbours, so that a debug build has the complexity of a release build.
        assert(index == 0 || patches[index - 1].stamp < patch.stamp, "patches out of order")
        assert(index == patches.count || patch.stamp <= patches[index].stamp, "patches out of order")
        let first = commuting.first
        patches.insert(patch, at: index)
        if commutes || patch.stamp < first { commuting.first = commutes ? min(first, patch.stamp) : first }
        guard patch.needsBase else { return }
        // An LSET permanently hides its author's earlier ones: any clear that removes it has seen them too.
        patches.removeAll {
            $0.stamp < patch.stamp && $0.stamp.replica == patch.stamp.replica && $0.target == patch.target
        }
    }

    /// Whether the patch commutes with all patches from `index` on. The result is cached in `commuting`, so each patch
    /// is examined only once until the list is rewritten.
    private mutating func commutesWithLater(_ patch: Patch, at index: Int) -> Bool {
        guard let kind = patch.commutingKind, patches.isEmpty || patches[patches.count - 1].commutingKind == kind else {
            return false
        }
        if commuting.first <= patch.stamp { return true }
        var start = patches.position(from: commuting.first)
        while start > index, patches[start - 1].commutingKind == kind {
            countVisit()
            start -= 1
            commuting.first = patches[start].stamp
        }
        return start <= index
    }
}

extension Patch {
    /// Patches with the same kind commute: they only set bits, or only raise registers. Nil for all others.
    fileprivate var commutingKind: PatchKind? {
        guard first == stamp, operations.count == 1 else { return nil }
        switch operations[0] {
        case .setBit(_, true): return .setBit
        case .raise: return .raise
        default: return nil
        }
    }
}

extension PatchBlocks {
    /// Joins two lists in one pass. A patch in only one list survives unless the other side removed it. Of two versions
    /// of a patch, the wider pack wins.
    func joined(with others: Self, refusedHere: (Stamp) -> Bool, refusedThere: (Stamp) -> Bool) -> Self {
        var joined: [Patch] = []
        var rest = others[...]
        for patch in self {
            while let other = rest.first, other.stamp < patch.stamp {
                if !refusedHere(other.stamp) { joined.append(other) }
                rest.removeFirst()
            }
            if let other = rest.first, other.stamp == patch.stamp {
                rest.removeFirst()
                joined.append(other.first < patch.first ? other : patch)
            } else if !refusedThere(patch.stamp) {
                joined.append(patch)
            }
        }
        return PatchBlocks(joined + rest.filter { !refusedHere($0.stamp) }).withoutPacked
    }

    /// Without the patches that a later one of the list has packed.
    var withoutPacked: Self {
        guard contains(where: { $0.first != $0.stamp }) else { return self }
        var packedFrom: [Replica: Stamp] = [:]
        var kept: [Patch] = []
        for patch in reversed() where patch.stamp < (packedFrom[patch.stamp.replica] ?? .distantFuture) {
            packedFrom[patch.stamp.replica] = patch.first
            kept.append(patch)
        }
        return PatchBlocks(kept.reversed())
    }
}
