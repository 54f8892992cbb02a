/// A cell's patches, in stamp order. None settles while a member is unreachable, so an insert must not scan them all.
import A2Base

/// A cache of properties of a cell's latest patches: they commute, and they include no pack.
///
/// A peer's patch sorts before all patches that were written while it was in flight, thousands on a busy key. These
/// stamps let a merge skip them. They are derived from the patches, and so take no part in equality.
struct PatchFacts: Equatable, Sendable {
    /// The patches from this stamp on commute, that is, give the same value in any order.
    var firstCommuting = Stamp.distantFuture
    /// No patch from this stamp on is a pack.
    var firstUnpacked = Stamp.distantFuture
    /// The replica of each of these stamps has no pack after it. After a network partition, all patches of a peer sort
    /// before this node's packs.
    var packless: [Stamp] = []

    static func == (_: Self, _: Self) -> Bool { true }
}

extension Cell {
    mutating func insert(_ patch: Patch) {
        let index = patches.position(from: patch.stamp)
        let commutes = commutesWithLater(patch, at: index)
        if index < patches.count, contains(patch.stamp, from: index) { return }
        // Check only the neighbours, so that a debug build has the complexity of a release build.
        assert(index == 0 || patches[index - 1].stamp < patch.stamp, "patches out of order")
        assert(index == patches.count || patch.stamp <= patches[index].stamp, "patches out of order")
        let known = patchFacts
        patches.insert(patch, at: index)
        if commutes || patch.stamp < known.firstCommuting {
            patchFacts.firstCommuting = commutes ? min(known.firstCommuting, patch.stamp) : known.firstCommuting
        }
        if patch.first == patch.stamp {
            patchFacts.firstUnpacked = known.firstUnpacked
            patchFacts.packless = known.packless
        }
        guard patch.needsBase else { return }
        // An LSET permanently hides its author's earlier ones: any clear that removes it has seen them too.
        patches.removeAll {
            $0.stamp < patch.stamp && $0.stamp.replica == patch.stamp.replica && $0.target == patch.target
        }
    }

    /// Whether a snapshot or a peer's state has delivered the patch with this stamp ahead of its frame. It is then at
    /// `index`, or inside a later pack.
    private mutating func contains(_ stamp: Stamp, from index: Int) -> Bool {
        if patches[index].stamp == stamp { return true }
        if patchFacts.packless.contains(where: { $0.replica == stamp.replica && $0 <= stamp }) { return false }
        let candidates = index..<endOfPacks(after: index)
        let next = candidates.first {
            countVisit()
            return patches[$0].stamp.replica == stamp.replica
        }
        if let next { return patches[next].first <= stamp }
        if candidates.count > 1 {
            patchFacts.packless = patchFacts.packless.filter { $0.replica != stamp.replica } + [stamp]
        }
        return false
    }

    /// The position that follows the patch at `index`, if there is one, and all later packs.
    private mutating func endOfPacks(after index: Int) -> Int {
        guard index + 1 < patches.count else { return patches.count }
        var end = patches.position(from: patchFacts.firstUnpacked)
        while end > index + 1, patches[end - 1].first == patches[end - 1].stamp {
            countVisit()
            end -= 1
            patchFacts.firstUnpacked = patches[end].stamp
        }
        return max(end, index + 1)
    }

    /// Whether the patch commutes with all patches from `index` on. The result is cached in `patchFacts`, so each patch
    /// is examined only once until the list is rewritten.
    private mutating func commutesWithLater(_ patch: Patch, at index: Int) -> Bool {
        guard let kind = patch.commutingKind, patches.isEmpty || patches[patches.count - 1].commutingKind == kind else {
            return false
        }
        if patchFacts.firstCommuting <= patch.stamp { return true }
        var start = patches.position(from: patchFacts.firstCommuting)
        while start > index, patches[start - 1].commutingKind == kind {
            countVisit()
            start -= 1
            patchFacts.firstCommuting = patches[start].stamp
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
