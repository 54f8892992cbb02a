/// Running what may need more partitions than it names.
import Base
import Commands
import Engine
import RESP

extension Executor {
    /// Holds partitions while `body` writes into a draft, and commits that. Where `body` has asked for others that are taken,
    /// everything is taken back and it runs again with them. Returns false, and nothing has run, where it `isStale`.
    mutating func runHolding(
        _ named: PartitionSet, _ reply: UnsafeMutablePointer<ReplyWriter>, _ session: UnsafeMutablePointer<Session>,
        isStale: (inout Self) -> Bool = { _ in false }, _ body: (inout Self) -> Void
    ) -> Bool {
        let (mark, database) = (reply.pointee.mark, session.pointee.database)
        held = named
        for round in 1... {
            held.forEach { lending.acquire($0) }
            missing = PartitionSet()
            if isStale(&self) {
                held.forEach { lending.release($0) }
                return false
            }
            context.pointee.drafts = true
            rehearse(session, reply, body)
            if missing.isEmpty, failure == nil { break }
            undo(held, reply, to: mark)
            session.pointee.database = database
            held.forEach { lending.release($0) }
            if let failure = failure.take() {
                refuse(failure, reply)
                return true
            }
            held = round < Self.roundsMax ? held.union(missing) : .all
        }
        commit(held)
        held.forEach { lending.release($0) }
        return true
    }

    /// After so many times in vain it holds all partitions, and cannot miss one.
    private static var roundsMax: Int { 3 }

    /// Whether these partitions are held now. One that is free is taken: trying never waits, so the order does not matter.
    mutating func take(_ named: PartitionSet) -> Bool {
        if named == .all, held != .all {
            missing = .all
            return false
        }
        var (held, missing) = (held, missing)
        named.forEach { partition in
            if held.contains(partition) { return }
            if lending.tryAcquire(partition) { held.insert(partition) } else { missing.insert(partition) }
        }
        self.held = held
        self.missing = missing
        return missing.isEmpty
    }
}
