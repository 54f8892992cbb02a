/// A key whose history has not settled, as its entry holds it.
///
/// What it takes counts as the partition's memory: while a member is away, histories may be most of the data.
import Base
import CRDT

final class GeneralState {
    private(set) var state: KeyState
    private(set) var stateBytes: Int
    /// The value last shown, kept so that a view of it can be lent.
    private var shown: [UInt8]?

    /// `shown` is the value at any time before this.
    private var shownUntilMilliseconds = Int64.min
    /// Nil until `PatchPacker` has counted the patches.
    var packing: PackingProgress?

    /// Of an element: the flagged horizon of its collection (see `CollectionLifetime`).
    fileprivate(set) var horizon: Int64 = 0 { didSet { shownUntilMilliseconds = .min } }

    /// The state without what that horizon hides.
    var unhidden: KeyState { state.hiding(before: horizon) }

    init(_ state: KeyState) {
        self.state = state
        stateBytes = 48 + state.footprintBytes
    }

    /// Grows when the value is read.
    var shownBytes: Int { shown?.capacity ?? 0 }

    var footprintBytes: Int { stateBytes + shownBytes }

    /// The string a reader sees at a time. Valid until the next call or write.
    fileprivate func text(at unixMilliseconds: Int64) -> ByteView? {
        if unixMilliseconds >= shownUntilMilliseconds {
            shown = unhidden.visible(at: unixMilliseconds)
            noteShown(at: unixMilliseconds)
        }
        return shown?.withView { $0 }
    }

    private func noteShown(at unixMilliseconds: Int64) {
        let deadline = unhidden.effectiveDeadline ?? .max
        shownUntilMilliseconds = shown != nil && unixMilliseconds < deadline ? deadline : .min
    }

    func length(at unixMilliseconds: Int64) -> Int {
        (unixMilliseconds < shownUntilMilliseconds ? shown : unhidden.visible(at: unixMilliseconds))?.count ?? 0
    }

    fileprivate func mergeInPlace(stamp: Stamp, at unixMilliseconds: Int64, _ merge: (inout KeyState) -> Void) -> Patch?
    {
        if unixMilliseconds >= shownUntilMilliseconds { shown = nil }
        stateBytes -= state.footprintBytesWithoutOperations
        let patch = state.mergeInPlace(stamp: stamp, shown: &shown, merge)
        stateBytes += state.footprintBytesWithoutOperations + (patch?.ownedBytes ?? 0)
        noteShown(at: unixMilliseconds)
        return patch
    }

    /// Returns whether the visible value has changed.
    fileprivate func repack(_ merge: (inout KeyState) -> Void) -> Bool {
        let before = state.cell.visible
        stateBytes -= state.footprintBytes
        merge(&state)
        stateBytes += state.footprintBytes
        if state.cell.visible == before { return false }
        shownUntilMilliseconds = .min
        return true
    }
}

extension KeyHandle {
    /// Merges a patch or an EXPIRE into a string with patches, without a copy of these or of the value. `merge` applies the
    /// record to a state. False, and nothing changed, where the state has to be stored anew.
    func mergeInPlace(_ delta: Delta, stamp: Stamp, _ merge: (inout KeyState) -> Void) -> Bool {
        guard let (entry, general) = stateChangeableInPlace, stamp > partition.pointee.settleCut,
            general.state.mergesInPlace(delta)
        else { return false }
        let now = context.pointee.nowMilliseconds
        let before = (state: general.stateBytes, shown: general.shownBytes)
        if let patch = general.mergeInPlace(stamp: stamp, at: now, merge), stamp.replica == partition.pointee.replica {
            PatchPacker.note(patch, of: self, general)
        }
        partition.pointee.ownedBytes += general.stateBytes - before.state
        partition.pointee.shownBytes += general.shownBytes - before.shown
        let deadline = general.state.effectiveDeadline
        guard general.state.isWhole(at: now), entry.hasDeadline == (deadline != nil) else {
            become(general.state)
            return true
        }
        if let deadline { setDeadline(entry, deadline) }
        entry.stamp = general.state.modified
        noteAccess(entry)
        announceChange()
        return true
    }

    /// The same for a record with packs. It is no use of the key, and watchers hear of it only if the value has changed.
    func repack(_ merge: (inout KeyState) -> Void) -> Bool {
        guard let (entry, general) = stateChangeableInPlace else { return false }
        let before = general.stateBytes
        let isChange = general.repack(merge)
        partition.pointee.ownedBytes += general.stateBytes - before
        entry.stamp = general.state.modified
        if isChange { announceChange() }
        return true
    }

    /// A string in general form that waits to settle and that readers see whole.
    var stateChangeableInPlace: (entry: Entry, general: GeneralState)? {
        guard collection == nil, !partition.pointee.isStandalone, let entry = slot?.entry, entry.kind == .general,
            !entry.isGone, entry.stamp > partition.pointee.settleCut, !hasRival
        else { return nil }
        let general = entry.general.takeUnretainedValue()
        return general.state.isWhole(at: context.pointee.nowMilliseconds) ? (entry, general) : nil
    }
}

extension Partition {
    /// Gives an entry of the general form its state.
    mutating func give(_ state: KeyState, to entry: Entry) {
        let general = GeneralState(state)
        ownedBytes += general.stateBytes
        shownBytes += general.shownBytes
        entry.setGeneral(.passRetained(general))
    }

    func setHorizon(_ horizon: Int64, of entry: Entry) { entry.general.takeUnretainedValue().horizon = horizon }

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
