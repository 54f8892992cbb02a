/// Joins a peer's partition state, which has the same effect as applying the missing frames.
///
/// Every key is joined under both causal contexts, including keys that the sender lacks. Only then does the local
/// version vector advance, because it must never be ahead of the applied data.
import A2Base
import A2CRDT

public enum StateJoinOutcome: Equatable, Sendable {
    case joined(keysChanged: Int)
    case malformed
    /// The format version is not supported by this build.
    case unknownVersion(UInt8)
    /// The state has stamps beyond the caller's limit; this is the latest. Nothing has changed.
    case ahead(Stamp)
}

extension StateContext {
    /// Whether every write of `other` has been applied here, by version vectors alone. Fences do not count, because a
    /// restored backup can hold a write that the whole cluster had lost, below a later fence. Joining its state makes
    /// the version vectors equal, which lets anti-entropy find and repair the keys that differ.
    func hasApplied(_ other: StateContext) -> Bool { versions.covers(other.versions) }
}

extension Partition {
    /// Joins a complete state from `StateExport`. A state with stamps beyond `limit` is rejected, because a clock that
    /// has observed a stamp never goes back.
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
