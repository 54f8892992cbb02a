/// The heap object that holds a cell's unsettled history.
///
/// The state's size counts as the partition's memory: while a member is unreachable, histories may be most of the data.
import A2Base
import A2CRDT

final class GeneralState {
    private(set) var state: KeyState
    private(set) var stateBytes: Int
    /// Caches `KeyState.takesAdditions`.
    private var takesAdditions: Bool
    /// Caches the visible value, so that callers can borrow a view of it.
    private var shown: [UInt8]?
    private var late = LatePatches()

    /// A copy of a large `shown`, left by the last transaction so that the next one need not copy the value again.
    fileprivate var draftBlock: CountedBlock?

    /// `shown` is valid before this time.
    private var shownUntilMilliseconds = Int64.min
    /// Nil until `PatchPacker` has counted the patches.
    var packing: PackingProgress?

    /// For an element: the flagged horizon of its collection (see `CollectionLifetime`).
    fileprivate(set) var horizon: Int64 = 0 { didSet { shownUntilMilliseconds = .min } }

    /// The state without the parts stamped before `horizon`.
    var unhidden: KeyState { state.hiding(before: horizon) }

    init(_ state: KeyState) {
        self.state = state
        stateBytes = 48 + state.footprintBytes
        takesAdditions = state.takesAdditions
    }

    func exists(at unixMilliseconds: Int64) -> Bool {
        takesAdditions && horizon == 0 || unhidden.exists(at: unixMilliseconds)
    }

    /// Merges the addition that `make` returns for a cell's state. Returns false, and changes nothing, if the general
    /// path is needed.
    static func add(to key: KeyHandle, stamp: Stamp, _ make: (inout KeyState) -> Addition?) -> Bool {
        let partition = key.partition
        guard !key.isStandalone, partition.pointee.faults.isEmpty, let entry = key.slot?.entry, entry.kind == .general,
            !entry.isGone, min(entry.stamp, stamp) > partition.pointee.settleCut, !key.hasRival,
            key.collection.map({ $0.pointee.type == .hash && $0.pointee.flaggedHorizon == 0 }) ?? true,
            case let general = entry.general.takeUnretainedValue(), general.takesAdditions, general.horizon == 0,
            let addition = make(&general.state), case let shownBefore = general.shownBytes,
            let grownBytes = general.state.merge(addition, stamp: stamp, shown: &general.shown, late: &general.late)
        else { return false }
        general.draftBlock.take()?.release()
        if general.shown == nil { general.shownUntilMilliseconds = .min }
        general.stateBytes += grownBytes
        partition.pointee.ownedBytes += grownBytes
        partition.pointee.shownBytes += general.shownBytes - shownBefore
        entry.stamp = max(entry.stamp, stamp)
        if stamp.replica == partition.pointee.replica, key.collection == nil, case .patches(let patches) = addition {
            PatchPacker.note(patches.stamped(stamp), of: key, general)
        }
        key.noteAccess(entry)
        key.announceChange()
        return true
    }

    deinit { draftBlock?.release() }

    /// The memory of the cached visible value and of `draftBlock`. It can grow on a read, which fills the cache.
    var shownBytes: Int { (shown?.capacity ?? 0) + late.footprintBytes + (draftBlock?.footprintBytes ?? 0) }

    fileprivate func keepForNextDraft(_ block: CountedBlock) {
        guard draftBlock == nil, shown?.count == block.count else { return }
        assert(shown?.withView { $0 == block.view } == true, "a draft differs from the value that it commits")
        block.retain()
        draftBlock = block
    }

    var footprintBytes: Int { stateBytes + shownBytes }

    /// The string a reader sees at a time. Valid until the next call or write.
    fileprivate func text(at unixMilliseconds: Int64) -> ByteView? {
        if unixMilliseconds >= shownUntilMilliseconds {
            draftBlock.take()?.release()
            shown = takesAdditions && horizon == 0 ? state.cell.visible : unhidden.visible(at: unixMilliseconds)
            noteShown(at: unixMilliseconds)
        }
        return shown?.withView { $0 }
    }

    private func noteShown(at unixMilliseconds: Int64) {
        let deadline = takesAdditions ? .max : unhidden.effectiveDeadline ?? .max
        shownUntilMilliseconds = shown != nil && unixMilliseconds < deadline ? deadline : .min
    }

    /// The length of a value to which peers append at earlier places, and which is therefore costly to read.
    var lengthUnderLateAppends: Int? { horizon == 0 ? late.length : nil }

    func length(at unixMilliseconds: Int64) -> Int {
        lengthUnderLateAppends
            ?? (unixMilliseconds < shownUntilMilliseconds ? shown : unhidden.visible(at: unixMilliseconds))?.count ?? 0
    }

    fileprivate func mergeInPlace(stamp: Stamp, at unixMilliseconds: Int64, _ merge: (inout KeyState) -> Void) -> Patch?
    {
        if unixMilliseconds >= shownUntilMilliseconds { shown = nil }
        late.discard()
        draftBlock.take()?.release()
        stateBytes -= state.footprintBytesWithoutOperations
        let patch = state.mergeInPlace(stamp: stamp, shown: &shown, merge)
        stateBytes += state.footprintBytesWithoutOperations + (patch?.ownedBytes ?? 0)
        takesAdditions = state.takesAdditions
        noteShown(at: unixMilliseconds)
        return patch
    }

    /// Applies `merge`, which merges a record with packs, to the state. Returns whether the visible value has changed.
    fileprivate func repack(_ merge: (inout KeyState) -> Void) -> Bool {
        let before = state.cell.visible
        late.discard()
        stateBytes -= state.footprintBytes
        merge(&state)
        takesAdditions = state.takesAdditions
        stateBytes += state.footprintBytes
        if state.cell.visible == before { return false }
        shown = nil
        shownUntilMilliseconds = .min
        return true
    }
}

extension Entry {
    func setHorizon(_ horizon: Int64) { general.takeUnretainedValue().horizon = horizon }
}

/// A string in general form that has not settled and that readers see whole. Its state can change without being stored anew.
struct InPlaceString {
    private let key: KeyHandle
    private let entry: Entry
    let general: GeneralState

    init?(_ key: KeyHandle) {
        guard key.collection == nil, !key.isStandalone, let entry = key.slot?.entry, entry.kind == .general,
            !entry.isGone, entry.stamp > key.partition.pointee.settleCut, !key.hasRival
        else { return nil }
        self.key = key
        self.entry = entry
        general = entry.general.takeUnretainedValue()
        guard general.state.isWhole(at: key.nowMilliseconds) else { return nil }
    }

    /// Merges a patch or an EXPIRE into a patched string without copying the patches or the value. `merge` applies the
    /// record to a state. Returns false, and changes nothing, if the state must be stored again.
    func merge(_ delta: Delta, stamp: Stamp, _ merge: (inout KeyState) -> Void) -> Bool {
        guard stamp > key.partition.pointee.settleCut,
            general.state.mergesInPlace(delta)
        else { return false }
        let now = key.nowMilliseconds
        let before = (state: general.stateBytes, shown: general.shownBytes)
        if let patch = general.mergeInPlace(stamp: stamp, at: now, merge),
            stamp.replica == key.partition.pointee.replica
        {
            PatchPacker.note(patch, of: key, general)
        }
        key.partition.pointee.ownedBytes += general.stateBytes - before.state
        key.partition.pointee.shownBytes += general.shownBytes - before.shown
        let deadline = general.state.effectiveDeadline
        guard general.state.isWhole(at: now), entry.hasDeadline == (deadline != nil) else {
            key.become(general.state)
            return true
        }
        if let deadline { key.setDeadline(entry, deadline) }
        entry.stamp = general.state.modified
        key.noteAccess(entry)
        key.announceChange()
        return true
    }

    /// Retains `block`, so that the next transaction need not copy the value. The block must hold the current visible
    /// value.
    func keepForNextDraft(_ block: CountedBlock) {
        let before = general.shownBytes
        general.keepForNextDraft(block)
        key.partition.pointee.shownBytes += general.shownBytes - before
    }

    /// Takes the block that `keepForNextDraft` has kept, if any; its reference passes to the caller. Read the value
    /// first: a read drops the block if an expiry has made it outdated.
    func takeDraftBlock() -> CountedBlock? {
        key.partition.pointee.shownBytes -= general.draftBlock?.footprintBytes ?? 0
        return general.draftBlock.take()
    }

    /// Applies `merge`, which merges a record with packs, to the state in place. This does not count as a use of the
    /// key, and notifies watchers only if the visible value changes.
    func repack(_ merge: (inout KeyState) -> Void) {
        let before = (state: general.stateBytes, shown: general.shownBytes)
        let isChange = general.repack(merge)
        key.partition.pointee.ownedBytes += general.stateBytes - before.state
        key.partition.pointee.shownBytes += general.shownBytes - before.shown
        entry.stamp = general.state.modified
        if isChange { key.announceChange() }
    }
}

extension Partition {
    /// Attaches a state to an entry in general form.
    mutating func give(_ state: KeyState, to entry: Entry) {
        let general = GeneralState(state)
        ownedBytes += general.stateBytes
        shownBytes += general.shownBytes
        entry.setGeneral(.passRetained(general))
    }

    mutating func take(_ general: Unmanaged<GeneralState>) {
        ownedBytes -= general.takeUnretainedValue().stateBytes
        shownBytes -= general.takeUnretainedValue().shownBytes
        general.release()
    }

    mutating func stringValue(of general: GeneralState, at unixMilliseconds: Int64) -> StringValue {
        let before = general.shownBytes
        defer { shownBytes += general.shownBytes - before }
        return general.text(at: unixMilliseconds).map { .bytes($0) } ?? .missing
    }
}
