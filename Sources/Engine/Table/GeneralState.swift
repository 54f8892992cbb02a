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

    fileprivate func mergeInPlace(stamp: Stamp, at unixMilliseconds: Int64, _ merge: (inout KeyState) -> Void) {
        if unixMilliseconds >= shownUntilMilliseconds { shown = nil }
        stateBytes -= state.footprintBytesWithoutOperations
        let patch = state.mergeInPlace(stamp: stamp, shown: &shown, merge)
        stateBytes += state.footprintBytesWithoutOperations + (patch?.ownedBytes ?? 0)
        noteShown(at: unixMilliseconds)
    }
}

extension KeyHandle {
    /// Merges a patch or an EXPIRE into a string with patches, without a copy of these or of the value. `merge` applies the
    /// record to a state. False, and nothing changed, where the state has to be stored anew.
    func mergeInPlace(_ delta: Delta, stamp: Stamp, _ merge: (inout KeyState) -> Void) -> Bool {
        guard collection == nil, !partition.pointee.isSole, let entry = slot?.entry, entry.kind == .general,
            !entry.isGone, min(entry.stamp, stamp) > partition.pointee.settleCut, !hasRival
        else { return false }
        let general = entry.general.takeUnretainedValue()
        let now = context.pointee.nowMilliseconds
        guard general.state.mergesInPlace(delta), general.state.isWhole(at: now) else { return false }
        let before = (state: general.stateBytes, shown: general.shownBytes)
        general.mergeInPlace(stamp: stamp, at: now, merge)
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
