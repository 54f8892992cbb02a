/// Taking in a partition's state from a peer: what frames would have brought, all at once.
///
/// Every key is joined under what both sides know, those the sender does not have included, and only then do the
/// versions here rise: not one of them may ever be ahead of what has been applied.
import Base
import CRDT

public enum StateJoinOutcome: Equatable, Sendable {
    case joined(keysChanged: Int)
    case malformed
    /// Written by a version that this build does not speak.
    case unknownVersion(UInt8)
    /// There are stamps in it later than the caller accepts, this the latest of them; nothing has changed.
    case ahead(Stamp)
}

extension StateContext {
    /// Fences do not count here. A restored backup can hold a write that the whole cluster had lost, below a later fence.
    /// Joining its state makes the version vectors equal, which lets anti-entropy find and repair the keys that differ.
    func hasApplied(_ other: StateContext) -> Bool { versions.covers(other.versions) }
}

extension Partition {
    /// Joins a state that `StateExport` wrote, head and all slices.
    /// `limit`: stamps beyond it are not followed, because a clock that has seen one never goes back.
    public mutating func joinState(
        _ bytes: ByteView, limit: Stamp = .distantFuture, _ context: inout ExecutionContext
    ) -> StateJoinOutcome {
        let document: StateDocument
        do throws(StateFailure) {
            document = try StateDocument(bytes, databases: databaseCount)
        } catch {
            if case .version(let version) = error { return .unknownVersion(version) }
            return .malformed
        }
        return withUnsafeMutablePointer(to: &self) { partition in
            withUnsafeMutablePointer(to: &context) { context in
                StateJoiner.join(document, limit: limit, keepsNames: partition.pointee.keyCount > 0, partition, context)
                {
                    for slice in document.slices { $0.join(slice) }
                    $0.joinAbsent()
                }
            }
        }
    }
}
