/// Rolls back the writes of a command or a transaction before they become visible.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

extension Executor {
    /// Rolls back the draft in these partitions, which must be locked, and truncates the reply to `mark`.
    mutating func undo(
        _ named: PartitionSet, _ reply: UnsafeMutablePointer<ReplyWriter>, to mark: ReplyWriter.Mark
    ) {
        named.forEach {
            partitions[$0].pointee.undoDraft(&context.pointee)
            partitions[$0].pointee.claims.dropDrafted()
        }
        context.pointee.quotas.undoDraft()
        context.pointee.endDraft()
        reply.pointee.truncate(to: mark)
        monitoredCalls?.removeAll()
        context.pointee.announcements.removeAll { !$0.outlastsUndo }
        notifyListeners()
        // This thread may have compiled a library or a user that was just rolled back.
        if named.contains(StoredCode.partition) { rereadSystemDatabases() }
    }

    #if DEBUG
        /// Runs `body`, which drafts in the locked partitions. With `rehearsesRollback`, every tenth run is rolled back
        /// and repeated as a test.
        mutating func rehearse(
            _ session: UnsafeMutablePointer<Session>, _ reply: UnsafeMutablePointer<ReplyWriter>,
            _ body: (inout Self) -> Void
        ) {
            draftsSeen += 1
            guard rehearsesRollback, draftsSeen % 10 == 0, context.pointee.preparedStore == nil else {
                return body(&self)
            }
            let mark = reply.pointee.mark
            let database = session.pointee.database
            let drafts = context.pointee.drafts
            let named = held
            let before = witnesses(named)
            context.pointee.drafts = drafts
            body(&self)
            if interruption != nil { return }
            undo(held, reply, to: mark)
            for (after, before) in zip(witnesses(named), before) where after != before {
                preconditionFailure(
                    "a rollback has left \(after.difference(from: before)) of \(before.difference(from: after))"
                )
            }
            session.pointee.database = database
            context.pointee.drafts = drafts
            body(&self)
        }

        private func witnesses(_ named: PartitionSet) -> [DraftWitness] {
            var witnesses: [DraftWitness] = []
            named.forEach { witnesses.append(DraftWitness(of: &partitions[$0].pointee, &context.pointee)) }
            return witnesses
        }
    #else
        @inline(__always)
        mutating func rehearse(
            _ session: UnsafeMutablePointer<Session>, _ reply: UnsafeMutablePointer<ReplyWriter>,
            _ body: (inout Self) -> Void
        ) { body(&self) }
    #endif
}
