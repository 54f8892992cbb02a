/// The same content under a new name.
///
/// For a node that wrote before it met a peer and now meets a cluster whose cut has moved past its writes: a cut says
/// that everything up to it is known, and of these no member has heard. So they may be renamed, and once the cluster's
/// state has come, they are written over it.
import Base

extension KeyState {
    /// What is visible at a time, as if it had been written under `stamp`; nil for nothing.
    public func restamped(_ stamp: Stamp, at unixMilliseconds: Int64) -> KeyState? {
        let seen = living(at: unixMilliseconds)
        guard let value = seen.cell.visible else { return nil }
        let expiry = seen.effectiveDeadline
        guard let count = seen.cell.count else {
            return KeyState(value: value, stamp: stamp, deadline: expiry, isSettled: false)
        }
        var state = KeyState()
        state.modified = stamp
        state.cell.runs = [Run(start: stamp, last: stamp, sum: count)]
        if let expiry { state.deadline.insert(DeadlineRegister.Entry(dot: stamp, deadline: expiry)) }
        return state
    }
}

extension KeyState {
    /// What a node that holds `theirs` has to write over it, so that the key shows there what it shows here.
    public func rewriting(_ theirs: KeyState, by author: Delta.Author) -> Delta {
        let seen = living(at: author.nowMilliseconds)
        let expiry = seen.effectiveDeadline
        var delta = Delta()
        guard let value = seen.cell.visible else { return delta }
        func compose(_ operation: KeyOperation) -> Bool { delta.compose(operation, before: theirs, author: author) }
        if let count = seen.cell.count, compose(.count(count)) {
            if let expiry { _ = compose(.setDeadline(expiry)) }
        } else {
            _ = compose(.set(value, expiry.map { .at($0) } ?? .none))
        }
        return delta
    }
}
