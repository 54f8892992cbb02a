/// Decides when this node packs its patches of a key, and which ones. `PatchPack` has the merge rule.
///
/// A key is due when its local patches have doubled since the last packing and take more memory than the value. A key's
/// memory thus stays proportional to its value, and packing has constant amortized cost per write.
///
/// Patches are packed only if no member can have removed some of them or written between them. Packing matters while a
/// member is unreachable. That member has not seen the patches, because they are more than ten seconds above the stable
/// cut. Every connected member has them, and this node has all of those members' concurrent writes. In a healthy
/// cluster nothing is that far above the cut.
import A2Base
import A2CRDT

/// Tracks the local patches of one key.
struct PackingProgress {
    /// The size of the patches left by the last packing.
    fileprivate var keptBytes = 0
    /// The size of the patches added since.
    fileprivate var addedBytes = 0
    /// Packing of the key waits until the connected members have the patch with this stamp; zero while the key is not
    /// due.
    fileprivate var dueStamp = Stamp.zero
}

public struct PatchPacker {
    private var due = WaitingKeys()

    private static let youngMilliseconds: Int64 = 10_000
    /// The fewest bytes of new patches for which packing is worth a frame.
    private static let addedBytesMin = 4096

    var footprintBytes: Int { due.footprintBytes }

    /// Counts a patch that this node has written.
    static func note(_ patch: Patch, of key: KeyHandle, _ general: GeneralState) {
        guard patch.stamp > floor(in: key.partition) else { return }
        guard general.packing != nil else { return recount(key, general) { $0.first != $0.stamp } }
        general.packing?.addedBytes += patch.footprintBytes
        enqueueIfDue(key, general, latest: patch.stamp)
    }

    private static func enqueueIfDue(_ key: KeyHandle, _ general: GeneralState, latest: Stamp) {
        let faults = key.partition.pointee.faults
        guard let progress = general.packing, progress.dueStamp.isZero, progress.addedBytes > 0,
            !faults.contains(.neverPacks)
        else { return }
        if !faults.contains(.packsEagerly) {
            guard progress.addedBytes >= max(addedBytesMin, progress.keptBytes),
                progress.addedBytes >= general.length(at: key.context.pointee.nowMilliseconds)
            else { return }
        }
        general.packing?.dueStamp = latest
        key.partition.pointee.packer.due.insert(DatabaseKey(key.place))
    }

    /// Patches up to this stamp are not packed. It is never below a cut that this replica may have announced: a peer
    /// that has settled part of a range would apply that part twice.
    private static func floor(in partition: UnsafeMutablePointer<Partition>) -> Stamp {
        let announced = partition.pointee.causal.foldedUpTo
        let faults = partition.pointee.faults
        guard faults.isDisjoint(with: [.packsEagerly, .packsOldPatches]) else { return announced }
        let tick = partition.pointee.announcedCut.tick + UInt64(youngMilliseconds) << Stamp.counterBits
        return max(announced, Stamp(tick: min(tick, Stamp.tickMax), replica: partition.pointee.replica).asCut)
    }

    /// Removes and returns the keys that are due for `pack`. `shared` is the stamp up to which this node and each
    /// connected member have all of each other's writes.
    public static func takeDueKeys(in partition: UnsafeMutablePointer<Partition>, shared: Stamp) -> [DatabaseKey] {
        guard !partition.pointee.packer.due.isEmpty, shared > partition.pointee.packer.due.cut else { return [] }
        return partition.pointee.packer.due.take(at: shared)
    }

    /// Writes the record that packs a key's local patches, if there are any to pack. The caller commits the frame.
    public static func pack(
        _ key: DatabaseKey, in partition: UnsafeMutablePointer<Partition>, shared: Stamp,
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) {
        let faults = partition.pointee.faults
        let ceiling = faults.contains(.packsUnshared) ? .distantFuture : shared
        key.withPlace { place in
            let handle = partition.handle(place, context)
            guard let string = InPlaceString(handle) else {
                // The key is removed or hidden. If it reappears, its next patch restarts the count.
                if let entry = handle.slot?.entry, entry.kind == .general {
                    entry.general.takeUnretainedValue().packing = nil
                }
                return
            }
            let general = string.general
            guard (general.packing?.dueStamp ?? .zero) <= ceiling else {
                return partition.pointee.packer.due.insert(key)
            }
            var delta = Delta()
            delta.packs = general.state.cell.packs(
                of: partition.pointee.replica, above: floor(in: partition), upTo: ceiling, faults: faults)
            if !delta.isEmpty {
                let author = partition.pointee.causal.author(at: context.pointee.nowMilliseconds)
                string.repack { $0.apply(delta, author: author) }
                RecordCodec.append(delta, place, to: &context.pointee.records)
            }
            recount(handle, general) { $0.stamp <= ceiling }
        }
    }

    private static func recount(_ key: KeyHandle, _ general: GeneralState, isKept: (Patch) -> Bool) {
        let replica = key.partition.pointee.replica
        let floor = floor(in: key.partition)
        var progress = PackingProgress()
        var latest = Stamp.zero
        for patch in general.state.cell.patches where patch.stamp.replica == replica && patch.first > floor {
            if isKept(patch) {
                progress.keptBytes += patch.footprintBytes
            } else {
                progress.addedBytes += patch.footprintBytes
            }
            latest = patch.stamp
        }
        general.packing = progress
        enqueueIfDue(key, general, latest: latest)
    }
}
