/// Commands off the short path, and what they leave to be done: pauses, monitors, walks, other loops.
import Base
import Commands
import Core
import Engine
import NodeState
import RESP
import Replication
import Synchronization

extension EventLoop {
    /// A client monitors, or some commands have to wait: every command takes the long way.
    @inline(__always)
    var isWatched: Bool {
        shared.monitorCount.load(ordering: .relaxed) > 0 || shared.pausedUntil.load(ordering: .relaxed) > 0
            || holdsWrites || !reservations.isEmpty
    }

    /// Runs one command the long way. False when it is held back instead.
    func runSlowPath(
        _ command: Command.Reference?, _ arguments: Arguments, _ slot: Int,
        _ connection: UnsafeMutablePointer<Connection>
    ) -> Bool {
        let session = connection.session
        var refusal = connection.pointee.refusal.take()
        if refusal != nil { node.countRefusedWrite() }
        var subscribes = false
        if let row = command.map({ CommandTable.shared.resolve($0, arguments) }) {
            var meetsScript = false
            if refusal == nil, !reservations.isEmpty {
                meetsScript = executor.needsReserved(row, arguments, session)
                // PING is how an operator's checks learn of a script that does not end.
                if meetsScript || row.pointee.name.isWord("ping") { refusal = busyRefusal }
                if meetsScript, row.pointee.flags.contains(.managesUsers),
                    session.pointee.access?.denial(row, arguments) == nil
                {
                    node.scripts.kill(ofUsers: arguments.words[2...])
                    refusal = nil
                }
            }
            if refusal == nil, meetsScript || isHeldBack(row, arguments, session) || brakes(row, arguments, connection)
            {
                hold(slot, connection, .paused)
                return false
            }
            connection.pointee.lastCommand = row
            connection.pointee.commandCount &+= 1
            subscribes = row.pointee.flags.contains(.subscribes)
        }
        // A listener hears of its own command behind the reply, and before the next.
        let listens = subscribes || session.pointee.isSubscribed || session.pointee.tracking != nil
        if listens { readLetters() }
        defer { if listens { readLetters() } else { followUsers() } }
        executor.monitoredCalls = shared.monitorCount.load(ordering: .relaxed) > 0 ? [] : nil
        // EXEC takes the queue away; monitors see its commands when they run, as in Redis.
        let transaction = session.pointee.transaction
        let mark = connection.reply.pointee.mark
        let modeBefore = session.pointee.replyMode
        let effect: Effect
        if let refusal {
            effect = executor.turnAway(refusal, of: command, reply: connection.reply, session: session)
        } else {
            effect = executor.dispatch(command, arguments, reply: connection.reply, session: session)
        }
        if let command, executor.hasAdmitted, shared.monitorCount.load(ordering: .relaxed) > 0 {
            feedMonitors(command, arguments, transaction, connection)
        }
        if let command {
            carryOut(effect, command, arguments, slot, connection)
        } else if case .close = effect {
            connection.reply.pointee.removeAll { ReplyWriter.release($0) }
            connection.pointee.closesAfterReply = true
        }
        if modeBefore != .on || session.pointee.replyMode != .on {
            suppressReply(since: subscribes ? connection.reply.pointee.mark : mark, modeBefore, connection)
        }
        return true
    }

    /// Writes wait for the disk. A full one is no reason to wait, but to be told so.
    private var waitsForDisk: Bool { holdsWrites && node.diskGate == nil }

    func isHeldBack(_ command: Command.Reference, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>)
        -> Bool
    {
        if command.pointee.flags.contains([.pubsub, .mayReplicate]), node.post.isCrowded { return true }
        let pause = shared.pause(steadyMilliseconds)
        guard pause.isActive || waitsForDisk, !command.pointee.flags.contains(.allowBusy) else { return false }
        // EXEC writes if anything in its queue does.
        let queued = command.pointee.name.isWord("exec") ? session.pointee.transaction : nil
        if waitsForDisk, command.pointee.flags.mayWrite || queued?.hasWrites == true { return true }
        if !pause.isActive { return false }
        if pause.writesOnly {
            var writes = executor.isPausedAsWrite(command, arguments)
            queued?.forEach { writes = writes || executor.isPausedAsWrite($0, $1) }
            return writes
        }
        // The client that paused must be able to take it back.
        return !(command.pointee.parent ?? command.pointee.name).isWord("client")
    }

    /// CLIENT REPLY OFF and SKIP: what the command wrote is taken back.
    private func suppressReply(
        since mark: ReplyWriter.Mark, _ before: Session.ReplyMode, _ connection: UnsafeMutablePointer<Connection>
    ) {
        let session = connection.session
        let after = session.pointee.replyMode
        if after == .on { return }
        connection.reply.pointee.truncate(to: mark)
        if connection.pointee.isHeld { connection.pointee.unwantedReplies = mark }
        if before == .skipNext, after == .skipNext {
            session.pointee.replyMode = .on
            session.pointee.refreshNeedsSlowPath()
        }
    }

    func carryOut(
        _ effect: Effect, _ command: Command.Reference, _ arguments: Arguments, _ slot: Int,
        _ connection: UnsafeMutablePointer<Connection>
    ) {
        switch effect {
        case .none, .exec, .watch, .unwatch: break
        case .close: connection.pointee.closesAfterReply = true
        case .walk(let walk): start(walk, command, arguments, slot, connection)
        case .host(let request): serve(request, slot, connection)
        case .block(let waiter): block(waiter, slot, connection)
        case .handOver(let partitions): handOver(Transaction(keeping: command, arguments), partitions, slot, connection)
        case .awaitTokens(let wait): awaitTokens(wait, Transaction(keeping: command, arguments), slot, connection)
        case .hostList(let requests):
            connection.pointee.owed = requests
            payOwed(slot, connection)
        }
    }

    // MARK: Holding

    func hold(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>, _ hold: Connection.Hold) {
        connection.pointee.hold = hold
        if connection.pointee.countsAsBlocked { counters.blockedClients.add(1, ordering: .relaxed) }
        // There may be ten thousand of them, so they stand in no list.
        if case .blocked = hold { return }
        if hold.awaitsPeers { counters.clientsWaiting.add(1, ordering: .sequentiallyConsistent) }
        if let deadline = hold.deadlineMilliseconds {
            nextDeadlineMilliseconds = min(nextDeadlineMilliseconds, deadline)
        }
        if case .walk = hold {
            walking.append(slot)
            walksWait = false
        } else {
            held.append(slot)
        }
    }

    /// Lets a connection go on with what it has already sent.
    func letGo(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        guard connection.pointee.isHeld else { return }
        forgetWaiting(connection)
        connection.pointee.hold = .none
        held.removeAll { $0 == slot }
        walking.removeAll { $0 == slot }
        payOwed(slot, connection)
        if let mark = connection.pointee.unwantedReplies {
            connection.reply.pointee.truncate(to: mark)
        }
        if connection.pointee.isHeld { return }
        connection.pointee.unwantedReplies = nil
        sendDeferredPushes(slot, connection)
        if connection.pointee.mayHaveInput { unread.append(slot) }
        makeReady(slot, connection)
        schedule(slot, connection)
    }

    /// Goes on with the answers that EXEC still owes, one after the other, up to one that has to wait.
    private func payOwed(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        while !connection.pointee.owed.isEmpty || !connection.pointee.owedBytes.isEmpty {
            deliver(reply: connection.pointee.owedBytes, to: connection)
            connection.pointee.owedBytes = []
            guard !connection.pointee.owed.isEmpty else { return }
            let next = connection.pointee.owed.removeFirst()
            connection.pointee.owedBytes = next.following
            serve(next.request, slot, connection)
            if connection.pointee.isHeld { return }
        }
    }

    // MARK: Walks

    /// Small walks finish at once; the others keep their arguments and go on between turns.
    private func start(
        _ walk: Walk, _ command: Command.Reference, _ arguments: Arguments, _ slot: Int,
        _ connection: UnsafeMutablePointer<Connection>
    ) {
        if advance(walk) {
            executor.finishWalk(
                walk, command, arguments, reply: connection.reply, session: connection.session)
            return
        }
        hold(slot, connection, .walk(walk, Transaction(keeping: command, arguments)))
    }

    /// One slice of at most a millisecond. Returns whether the walk is done.
    private func advance(_ walk: Walk) -> Bool {
        let deadline = monotonicMicroseconds + 800
        repeat {
            if executor.stepWalk(walk, bucketsMax: Executor<PartitionLocks>.walkBucketsMax) { return true }
        } while monotonicMicroseconds < deadline
        return false
    }

    func stepWalks() {
        walksWait = true
        for slot in walking {
            guard let connection = connections[slot], case .walk(let walk, let kept) = connection.pointee.hold
            else { continue }
            if waitsForDisk, kept.hasWrites { continue }
            if let next = walk.partition, executor.reserved.contains(next) { continue }
            walksWait = false
            guard advance(walk) else { continue }
            kept.forEach { command, arguments in
                executor.finishWalk(
                    walk, command, arguments, reply: connection.reply, session: connection.session)
            }
            // What it wrote in earlier turns, too, is to be on the disk before its reply, and what it has read; but on a
            // full disk readers are not to wait.
            if withholds, kept.hasWrites || node.diskGate == nil {
                connection.pointee.replyPosition = node.backlog.end
            }
            letGo(slot, connection)
        }
        // What they let go goes on in this turn.
        executeReady()
    }
}
