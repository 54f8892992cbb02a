/// Holds a client with the consistency `quorum` or `reachable` twice: before a command until the node has caught up, and after a
/// write until a majority has it. `QuorumExchange` decides both on the peer thread.
///
/// A pipeline shares these waits. A catch-up also serves the commands that had arrived when it began, and their writes
/// wait for the copies together, after the last of them.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2RESP
import A2Remote
import A2Replication

final class QuorumClient {
    private struct Write {
        let partitions: PartitionSet
        /// False under CLIENT REPLY OFF and SKIP.
        let isAnswered: Bool
        /// The offset in `QuorumClient.reply` at which the write's reply begins.
        let start: Int
        var end = 0
    }

    private enum Stage {
        case idle
        /// A catch-up is about to be requested. The loop first adds the partitions of the following commands to
        /// `upcoming`.
        case aboutToAsk(QuorumScope, upcoming: PartitionSet)
        case catchingUp(QuorumScope)
        /// The command is about to be routed again.
        case admitted(QuorumScope), refused
        /// The command has begun, and is blocked or runs on another thread. The `Write` is nil for a read that follows
        /// writes.
        case running(Write?)
        case replicating
    }

    private let connection: UnsafeMutablePointer<ClientConnection>
    private let scheduler: Scheduler
    private let shared: ProcessState
    private var timeoutMilliseconds: Int64 = 0
    /// The consistency of the client's current command. A change discards the latest catch-up, which was made for the
    /// former consistency.
    var consistency = Consistency.quorum { didSet { if consistency != oldValue { lastCommand = 0 } } }
    private var stage = Stage.idle
    /// The outcome of the latest catch-up. `lastCommand` is the `ClientConnection.commandCount` after the last command
    /// that this catch-up serves; 0 if it serves none.
    private var caughtUp = QuorumOutcome(isReached: false)
    private var lastCommand = 0
    /// The writes that have run, and whose acknowledgements have not been requested from the other holders yet.
    private var writes: [Write] = []
    /// The replies since the first of `writes`, which the client must not see yet.
    private(set) var reply: [UInt8] = []
    /// Where the rest of these replies begins in the connection's writer. Nil while none is expected.
    var mark: ReplyWriter.Mark?
    /// The `outputBytes` of the connection's writer at `mark`. `commandStartBytes` is the same count before the latest
    /// command. Both are valid only until output is sent.
    private var markBytes = 0
    private var commandStartBytes = 0

    init(_ connection: UnsafeMutablePointer<ClientConnection>, scheduler: Scheduler, shared: ProcessState) {
        self.connection = connection
        self.scheduler = scheduler
        self.shared = shared
    }

    var isAboutToAsk: Bool { if case .aboutToAsk = stage { true } else { false } }

    // MARK: Before a command

    /// Applies the quorum's waits to a routed command. Returns the route to follow, or nil if the command has to wait
    /// and be routed again.
    @inline(never)
    func follow(
        _ route: Route, command: Command.Reference?, arguments: Arguments,
        timeoutMilliseconds: Int64
    ) -> Route? {
        self.timeoutMilliseconds = timeoutMilliseconds
        var scope: QuorumScope?
        switch (route, command) {
        case (.reject, _), (.queue, _): return route
        case (.run, let command?):
            if command.pointee.reach == .multi { return route }
            scope = QuorumScope(
                command, arguments, connection.session.pointee, isSpread: shared.node.cluster.holdings.isSpread)
        default: break
        }
        if !writes.isEmpty {
            guard let scope, let command, isServed(scope), mayFollowWrites(command, arguments)
            else {
                awaitCopies()
                return nil
            }
        }
        guard let scope else { return route }
        return admit(scope)
    }

    /// Whether the command may run while the replies to earlier writes are kept back. It may not if it can take long,
    /// or can be forwarded to a strong keyspace, because those replies would wait for it.
    private func mayFollowWrites(_ command: Command.Reference, _ arguments: Arguments) -> Bool {
        let flags = command.pointee.flags
        if flags.contains(.walks) || command.pointee.reach == .migrate { return false }
        if CommandReach.mayBlock(command, arguments) { return false }
        return flags.isDisjoint(with: [.runsScript, .runsTransaction]) || shared.node.cluster.keyspaces.generation == 0
    }

    private func isServed(_ scope: QuorumScope) -> Bool {
        connection.pointee.commandCount < lastCommand && caughtUp.covers(scope)
    }

    private func admit(_ scope: QuorumScope) -> Route? {
        switch stage {
        case .refused: return .reject(.noQuorumOfCopies(awaiting: caughtUp.awaited))
        case .admitted(scope): break
        case _ where isServed(scope): stage = .admitted(scope)
        default:
            stage = .aboutToAsk(scope, upcoming: PartitionSet())
            lastCommand = connection.pointee.commandCount + 1
            scheduler.suspend(connection, for: .quorum(hasWritten: false))
            return nil
        }
        commandStartBytes = connection.reply.pointee.outputBytes
        return .run
    }

    /// Extends the coming catch-up to one more command, which uses `partitions`. While `isAboutToAsk`, call it for each
    /// further command that has arrived, in order.
    func expectCommand(in partitions: PartitionSet) {
        guard case .aboutToAsk(let scope, let upcoming) = stage else { return }
        stage = .aboutToAsk(scope, upcoming: upcoming.union(partitions))
        lastCommand += 1
    }

    // MARK: After a command

    /// Call after every command of the client. `start` is where its reply begins.
    func finishCommand(_ route: Route, since start: ReplyWriter.Mark, isAnswered: Bool) {
        // Discard the catch-up if the client waits, because its next commands must see the writes made during the wait.
        if connection.pointee.isSuspended { lastCommand = 0 }
        var write: Write?
        // `openBatch` is set if a script without KEYS has touched a strong key, and is being forwarded to that
        // keyspace. It was rolled back here, so there is no write to wait for.
        if case .admitted(let scope) = stage, case .run = route, scope.writes,
            connection.session.pointee.openBatch == nil
        {
            if writes.isEmpty {
                mark = start
                markBytes = commandStartBytes
            }
            write = Write(partitions: scope.partitions, isAnswered: isAnswered, start: commandStartBytes - markBytes)
        }
        stage = write == nil && writes.isEmpty ? .idle : .running(write)
        resume()
        // A blocked client gets its push messages meanwhile, and has written only if it is served.
        if case .keys = connection.pointee.suspension { mark = nil }
    }

    /// Call whenever a suspension of the client has ended. This may suspend the client again.
    func resume() {
        guard case .running(let write) = stage else { return }
        let isLast = connection.pointee.commandCount >= lastCommand
        if isLast, !keepReplies() || connection.pointee.isSuspended { return }
        stage = .idle
        if var write {
            write.end = reply.count + connection.reply.pointee.outputBytes - markBytes
            writes.append(write)
        }
        if isLast { awaitCopies() }
    }

    /// Call before the reply of a blocked command is written.
    func expectReply(in writer: UnsafeMutablePointer<ReplyWriter>) {
        if case .running = stage { mark = writer.pointee.mark }
    }

    /// Sends the pending request to the peer thread: a catch-up, or a wait for copies of the writes. Call when the loop
    /// turns to another client, before any output is sent.
    func endRun() {
        switch stage {
        case .aboutToAsk(let scope, let upcoming):
            stage = .catchingUp(scope)
            submit(.catchUp(upcoming: upcoming), scope)
        case .idle where !writes.isEmpty: awaitCopies()
        default: break
        }
    }

    /// Moves the replies after `mark` from the client's output to `reply`. Returns false, and forgets the pending
    /// writes, if there is no mark or the client is being disconnected.
    private func keepReplies() -> Bool {
        let writer = connection.reply
        guard let start = mark.take(), !writer.pointee.hasOverflowed else {
            stage = .idle
            writes = []
            reply = []
            return false
        }
        reply += writer.pointee.take(from: start)
        if writer.pointee.hasOverflowed { return keepReplies() }
        mark = writer.pointee.mark
        markBytes = writer.pointee.outputBytes
        if connection.pointee.unwantedReplies != nil { connection.pointee.unwantedReplies = mark }
        return true
    }

    private func awaitCopies() {
        guard keepReplies() else { return connection.pointee.abort() }
        // The only other wait allowed here is for the tier, which reads the values of the next command meanwhile.
        assert(
            !connection.pointee.isSuspended || connection.pointee.coldReads.wanted != nil,
            "a client waits for its writes and for something else")
        stage = .replicating
        mark = nil
        connection.pointee.unwantedReplies = nil
        scheduler.suspend(connection, for: .quorum(hasWritten: true))
        let written = writes.reduce(PartitionSet()) { $0.union($1.partitions) }
        submit(.replicate(position: shared.node.backlog.end), QuorumScope(written, writes: true))
    }

    // MARK: The peer thread

    private func submit(_ goal: QuorumRequest.Goal, _ scope: QuorumScope) {
        var request = QuorumRequest(goal, scope, timeoutMilliseconds: timeoutMilliseconds)
        request.consistency = consistency
        shared.peers.mailbox.post(.quorum(request, connection.session.pointee.place))
    }

    /// Applies the peer thread's answer: it admits or refuses the command after a catch-up, and releases the kept
    /// replies after writes. The caller must then resume the client.
    func take(_ outcome: QuorumOutcome) {
        if case .catchingUp(let scope) = stage {
            stage = outcome.isReached ? .admitted(scope) : .refused
            caughtUp = outcome
        } else {
            releaseReplies(after: outcome)
            stage = .idle
            writes = []
            reply = []
        }
    }

    private func releaseReplies(after outcome: QuorumOutcome) {
        guard !reply.isEmpty else { return }
        let writer = connection.reply
        reply.withView { kept in
            var next = 0
            for write in writes
            where !outcome.isReached && write.isAnswered && !write.partitions.isSubset(of: outcome.writable) {
                writer.pointee.append(encoded: kept.slice(next, write.start - next))
                let formerEnd = writer.pointee.outputBytes + write.end - write.start
                CommandError.unconfirmedByCopies.text.withView { writer.pointee.error($0) }
                connection.pointee.hosted?.session.noteReplacedReply(endingAt: formerEnd)
                next = write.end
            }
            writer.pointee.append(encoded: kept.dropFirst(next))
        }
    }
}

extension CommandError {
    fileprivate static func noQuorumOfCopies(awaiting members: [String]) -> CommandError {
        let advice =
            members.isEmpty
            ? "See A2.PEERS and A2.PLACEMENT"
            : "Check \(members.joined(separator: ", ")); for a lost node, run a2 cluster replace or a2 cluster remove"
        return .built("NOQUORUM Too few copies of the key answered in time; nothing was changed. " + advice)
    }

    fileprivate static let unconfirmedByCopies = CommandError.fixed(
        "UNCERTAIN The write ran, but too few copies acknowledged it in time; it may or may not last")
}
