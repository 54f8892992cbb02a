/// Joining a cluster that has never heard of this replica, with what was written here meanwhile.
///
/// What the cluster has settled has lost its name, and its cuts promise that every writer has seen it. That is not true
/// of what was written alone: beside such a write, an increment that has settled at one member and not at another is a
/// value here and an increment there. So the cluster's state is taken as by a node that has nothing, and what was here
/// is written over it, as now, by a writer that sees it. Until then no peer may have seen anything of this partition.
import Base
import CRDT

extension Partition {
    /// Takes over a state as the first that this partition gets of a cluster.
    public mutating func adoptState(
        _ bytes: ByteView, limit: Stamp = .distantFuture, _ context: inout ExecutionContext
    ) -> StateJoinOutcome {
        precondition(draftStamp.isZero, "a state arrived while a frame is being drafted")
        // Something has come already, so what is here has been written beside it.
        let isMine = versions.stamps.allSatisfy { $0.replica == replica }
        guard isMine, !versions.stamps.isEmpty else { return joinState(bytes, limit: limit, &context) }
        if let failure = failure(of: bytes, limit: limit) { return failure }
        let own = takeEverything(&context)
        let outcome = joinState(bytes, limit: limit, &context)
        writeAnew(own, &context)
        return outcome
    }

    /// What would become of joining it, where that is not a join.
    private func failure(of bytes: ByteView, limit: Stamp) -> StateJoinOutcome? {
        do throws(StateFailure) {
            let latest = try StateDocument(bytes, databases: databaseCount).latestStamp
            return latest > limit ? .ahead(latest) : nil
        } catch {
            if case .version(let version) = error { return .unknownVersion(version) }
            return .malformed
        }
    }

    /// Leaves nothing here, as if nothing had ever been.
    private mutating func takeEverything(
        _ context: inout ExecutionContext
    ) -> [(key: DatabaseKey, state: KeyState)] {
        var own: [(key: DatabaseKey, state: KeyState)] = []
        for database in 0..<databaseCount {
            for key in cells(of: database) {
                withHandle(key, &context) { handle in
                    own.append((key, handle.partition.pointee.state(of: handle)))
                    if let position = handle.slot {
                        handle.partition.pointee.forget(position, handle.table, handle.hash)
                    }
                }
            }
        }
        settleTouched(.zero)
        receiver.versions = Versions()
        receiver.deferred = Deferred()
        receiver.pendingClears = PendingClears()
        ahead = Versions()
        latestOwnStamp = .zero
        dependencyChain.startOver()
        digestCache.invalidate()
        return own
    }

    private mutating func writeAnew(
        _ own: [(key: DatabaseKey, state: KeyState)], _ context: inout ExecutionContext
    ) {
        let author = author(&context)
        for (key, state) in own {
            withHandle(key, &context) { handle in
                let theirs = handle.partition.pointee.state(of: handle)
                let delta = state.rewriting(theirs, by: author)
                if delta.isEmpty { return }
                handle.partition.pointee.rememberUnseen(delta, of: key, by: author)
                handle.become(theirs.applying(delta, author: author))
            }
        }
        receiver.versions.advance(to: author.stamp)
        closeDraft(at: context.nowMilliseconds)
        dependencyChain.startOver()
    }
}
