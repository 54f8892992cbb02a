/// A key whose history has not settled, as its entry holds it.
///
/// What it takes counts as the partition's memory: while a member is away, histories may be most of the data.
import Base
import CRDT

final class GeneralState {
    private(set) var state: KeyState
    private(set) var stateBytes: Int
    /// The value last shown, kept so that a view of it can be lent.
    private var shown = ByteBuffer(capacity: 16)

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
    var shownBytes: Int { shown.capacity }

    var footprintBytes: Int { stateBytes + shownBytes }

    /// The string a reader sees at a time. Valid until the next call or write.
    fileprivate func text(at unixMilliseconds: Int64) -> ByteView? {
        if unixMilliseconds < shownUntilMilliseconds { return shown.view }
        guard let value = unhidden.visible(at: unixMilliseconds) else { return nil }
        let deadline = unhidden.effectiveDeadline ?? .max
        shownUntilMilliseconds = unixMilliseconds < deadline ? deadline : .min
        shown.removeAll()
        shown.append(value)
        return shown.view
    }

    func length(at unixMilliseconds: Int64) -> Int {
        unixMilliseconds < shownUntilMilliseconds ? shown.count : unhidden.visible(at: unixMilliseconds)?.count ?? 0
    }

    fileprivate func mergeRaise(_ delta: Delta, stamp: Stamp) -> Bool {
        guard let patch = state.mergeRaise(delta, stamp: stamp) else { return false }
        stateBytes += MemoryLayout<Patch>.stride + patch.ownedBytes
        guard shownUntilMilliseconds != .min, state.modified == stamp else {
            shownUntilMilliseconds = .min
            return true
        }
        var value = shown.array
        patch.operations[0].apply(to: &value)
        shown.removeAll()
        shown.append(value)
        return true
    }
}

extension KeyHandle {
    /// A busy HyperLogLog has thousands of patches that wait to settle: one more goes in without a copy of them. False,
    /// and nothing changed, where the general rules are needed.
    func raiseInPlace(_ delta: Delta, stamp: Stamp) -> Bool {
        guard delta.patches != nil, !partition.pointee.isSole, let entry = slot?.entry, entry.kind == .general,
            !entry.isGone,
            min(entry.stamp, stamp) > partition.pointee.settleCut, partition.pointee.receiver.pendingClears.isEmpty
        else { return false }
        let general = entry.general.takeUnretainedValue()
        let before = (state: general.stateBytes, shown: general.shownBytes)
        guard general.mergeRaise(delta, stamp: stamp) else { return false }
        partition.pointee.ownedBytes += general.stateBytes - before.state
        partition.pointee.shownBytes += general.shownBytes - before.shown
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
