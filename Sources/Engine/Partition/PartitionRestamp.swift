/// Renaming everything a partition holds, for a node that has met no peer yet; see CRDT/Restamping.
import Base
import CRDT

extension Partition {
    /// Everything here is written anew under one stamp above `floor`. No peer may have seen any of it.
    public mutating func restamp(above floor: Stamp, _ context: inout ExecutionContext) {
        precondition(draftStamp.isZero, "restamped in the middle of a frame")
        clock.observe(floor)
        guard !versions.stamps.isEmpty else { return }
        let stamp = stampForWrite(&context)
        let now = context.nowMilliseconds
        for database in 0..<databaseCount {
            // Under the new stamp a hidden or expired value might win its key.
            for (key, isShown) in cells(of: database).map({ ($0, showsValue(of: $0, at: now)) }) {
                withHandle(key, &context) { handle in
                    let state = isShown ? handle.partition.pointee.state(of: handle).restamped(stamp, at: now) : nil
                    handle.partition.pointee.store(state ?? KeyState(), for: handle)
                }
            }
        }
        draftStamp = .zero
        latestOwnStamp = stamp
        settleTouched(stamp)
        receiver.versions.advance(to: stamp)
        dependencyChain.startOver()
    }

    private func showsValue(of cell: DatabaseKey, at unixMilliseconds: Int64) -> Bool {
        cell.key.withView { shownValue(cell.database, $0, hash(of: $0), at: unixMilliseconds) }?.valueType == cell.type
    }
}
