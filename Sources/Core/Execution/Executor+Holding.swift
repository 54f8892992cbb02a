/// Running what may need more partitions than it names, and keeping out of those that another thread has reserved.
import Base
import Commands
import Engine
import NodeState
import RESP

/// Why nothing of a run is to stay.
enum Interruption {
    /// Another thread holds these.
    case missing(PartitionSet)
    case takesLong
    case failed(CommandError)
}

/// What is left to do in a partition once it is no longer reserved.
enum Errand {
    case unwatch(client: UInt64)
    case removeWaiter(WaitedKey)
}

extension Executor {
    /// Holds partitions while `body` writes into a draft, and commits that. Where `body` has asked for others that are taken,
    /// everything is taken back and it runs again with them. Returns nil, or what the script thread needs to run it instead.
    mutating func runHolding(
        _ named: PartitionSet, _ reply: UnsafeMutablePointer<ReplyWriter>, _ session: UnsafeMutablePointer<Session>,
        _ body: (inout Self) -> Void
    ) -> PartitionSet? {
        let (mark, database, version) = (reply.pointee.mark, session.pointee.database, reply.pointee.protocolVersion)
        // EXEC may have run an AUTH.
        let user = session.pointee.user
        held = named
        for round in 1... {
            if held.intersects(reserved) { return held }
            held.forEach { locking.acquire($0) }
            context.pointee.drafts = true
            rehearse(session, reply, body)
            guard let interruption = interruption.take() else { break }
            undo(held, reply, to: mark)
            session.pointee.database = database
            session.pointee.user = user
            reply.pointee.protocolVersion = version
            held.forEach { locking.release($0) }
            switch interruption {
            case .missing(let missing): held = round < Self.roundsMax ? held.union(missing) : .all
            case .takesLong: return held
            case .failed(let error):
                refuse(error, reply)
                return nil
            }
        }
        commitHeld()
        return nil
    }

    /// After so many times in vain it holds all partitions, and cannot miss one.
    private static var roundsMax: Int { 3 }

    /// Whether the partition is held now. Trying never waits, so the order does not matter.
    @inline(__always)
    mutating func tryToHold(_ partition: Int) -> Bool {
        if held.contains(partition) { return true }
        guard !reserved.contains(partition), locking.tryAcquire(partition) else { return false }
        held.insert(partition)
        return true
    }

    /// The same of several; where one is taken, the run is interrupted.
    mutating func take(_ named: PartitionSet) -> Bool {
        var holdsAll = true
        named.forEach { holdsAll = holdsAll && tryToHold($0) }
        if !holdsAll { interruption = .missing(named) }
        return holdsAll
    }

    /// A copy of so many takes about 20 ms.
    private static var copiedElementsMax: Int { 16_384 }

    /// Whether a command that `copiesElements` would hold this loop's other clients up. Its partitions are held.
    func takesTooLong(_ call: borrowing Invocation) -> Bool {
        longScripts == .handOver && StorePlan.elements(of: call) > Self.copiedElementsMax
    }

    // MARK: partitions of a long script

    /// From now on this executor locks none of these.
    public mutating func keepOut(of partitions: PartitionSet) {
        reserved = partitions
        for (partition, errand) in exchange(&errands, with: []) { run(errand, in: partition) }
    }

    mutating func run(_ errand: Errand, in partition: Int) {
        if reserved.contains(partition) { return errands.append((partition, errand)) }
        locking.acquire(partition)
        switch errand {
        case .unwatch(let client): partitions[partition].pointee.unwatch(client: client)
        case .removeWaiter(let key): node.listeners[partition].removeWaiter(from: key)
        }
        locking.release(partition)
    }
}
