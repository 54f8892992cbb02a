/// Patch compaction: a replica replaces a range of its own patches with one equivalent patch.
///
/// While a member is unreachable no patch settles, and a busy key would grow with every write. A pack is replicated as
/// a record, so that all nodes keep the same patches. The packed patch takes the last stamp of its range:
///
/// - A clear that saw the last saw them all, and removes the packed patch.
/// - A clear that saw only earlier ones removes nothing of it, whether the clear or the pack arrives first.
/// - A patch that the author had not seen is ordered before or after it, never inside.
///
/// `PatchPacker` chooses ranges in which only an unreachable member can cause the last two cases.
import A2Base

public struct PatchPack: Equatable, Sendable {
    public var first: Stamp
    public var last: Stamp
    public var operations: [PatchOperation]

    public init(first: Stamp, last: Stamp, operations: [PatchOperation]) {
        self.first = first
        self.last = last
        self.operations = operations
    }
}

extension Cell {
    mutating func merge(_ packs: [PatchPack], faults: Faults) {
        for pack in packs {
            let index = patches.position(from: pack.last)
            if index == patches.count || patches[index].stamp != pack.last {
                // A clear has removed the range, or a wider pack contains it.
                guard faults.contains(.packsWithoutLast) else { continue }
                patches.insert(Patch(stamp: pack.last, target: .zero, operations: []), at: index)
            }
            guard pack.first < patches[index].first else { continue }
            patches[index].first = pack.first
            patches[index].operations = pack.operations
        }
        patches = patches.withoutPacked
    }

    /// Builds the packs that combine the patches of `author` with stamps above `floor` and up to `ceiling`. Packing
    /// does not change the visible value.
    public func packs(of author: Replica, above floor: Stamp, upTo ceiling: Stamp, faults: Faults = []) -> [PatchPack] {
        let runStarts = runs.map(\.start).sorted()
        var nextRun = 0
        var packs: [PatchPack] = []
        var range = PackRange()
        let valueBytes = visible?.count ?? 0
        for patch in patches where patch.stamp <= ceiling {
            // Increments and patches apply in stamp order, so no patch may move past the start of a run.
            let runsBefore = nextRun
            while nextRun < runStarts.count, runStarts[nextRun] <= patch.stamp { nextRun += 1 }
            let isOwn = patch.stamp.replica == author
            let isPackable = isOwn && patch.first > floor
            if nextRun > runsBefore || isOwn && !isPackable || !range.admits(patch, isOwn: isOwn, faults) {
                if let pack = range.pack(valueBytes: valueBytes) { packs.append(pack) }
                range = PackRange()
            }
            if isPackable { range.add(patch) } else if !faults.contains(.packsOverwritten) { range.pass(patch) }
        }
        if let pack = range.pack(valueBytes: valueBytes) { packs.append(pack) }
        return packs
    }
}

/// Consecutive patches of one author and one family that can be combined into one pack at the stamp of the last of
/// them.
private struct PackRange {
    private var first: Patch?
    private var family: PatchFamily?
    private var last = Stamp.zero
    private var writes = BitWrites()
    /// Appended bytes, or raised registers.
    private var bytes: [UInt8] = []
    /// Other replicas' overwrites after the last local patch. They matter only if another local patch follows.
    private var passed: [PatchOperation] = []

    func admits(_ patch: Patch, isOwn: Bool, _ faults: Faults) -> Bool {
        guard let first else { return true }
        guard family != nil, patch.operations.family == family, patch.target == first.target, patch.epoch == first.epoch
        else { return false }
        return isOwn || family != .appends || faults.contains(.packsAppendsAcross)
    }

    mutating func add(_ patch: Patch) {
        if first == nil {
            first = patch
            family = patch.operations.family
        }
        last = patch.stamp
        guard family != nil else { return }
        for operation in passed { writes.remove(operation) }
        passed = []
        for operation in patch.operations {
            switch operation {
            case .append(let more), .raise(let more): bytes += more
            case .overwrite, .setBit, .overwriteBits, .replace: writes.add(operation)
            }
        }
    }

    mutating func pass(_ patch: Patch) {
        if family == .overwrites { passed += patch.operations }
    }

    /// The pack that replaces the range; nil if the range has fewer than two patches, or no operation results.
    /// `valueBytes` is the length of the cell's visible value.
    func pack(valueBytes: Int) -> PatchPack? {
        guard let first, let family, first.stamp < last else { return nil }
        let operations: [PatchOperation] =
            switch family {
            case .overwrites: writes.operations
            case .raises: [.raise(HyperLogLog.highest(of: bytes))]
            // Near the size limit an APPEND may have had no effect.
            case .appends:
                Limits.admitsValue(bytes: valueBytes + bytes.count) ? [.append(bytes.withView { $0.array })] : []
            }
        return operations.isEmpty ? nil : PatchPack(first: first.first, last: last, operations: operations)
    }
}
