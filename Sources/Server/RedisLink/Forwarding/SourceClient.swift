/// Runs one client's forwarded commands at the source, a round at a time. A write that may have arrived is never sent
/// again.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2RESP
import A2RESPClient
import A2Remote

final class SourceClient {
    private enum Stage {
        case idle
        /// No command of the round has been sent: the migration holds clients, or the sessions are not ready.
        case waiting
        /// The source is asked for the last id of each stream that a blocking XREAD reads from `$`. The ids replace
        /// `$`, so that the command misses no entry if it is interrupted and sent again.
        case findingStreamEnds(SourceCall)
        /// The round has been sent. `places` has, for each shard of a call, the positions of the call's replies on that
        /// shard's link.
        case sent([(call: SourceCall, places: [ClosedRange<Int>])])
    }

    let remote: RemoteClient
    var reports: [RemoteDestination.Report] = []
    private let node: Node
    private let unblocker: Unblocker
    private var stage = Stage.idle
    /// The client's session with each shard, by the index of the shard's primary.
    private var sessions: [Int: ShardSession] = [:]
    private var usualShard = 0
    /// The session in which all of the client's watched keys are watched; nil if there is no watch, or it is lost.
    private var watch: ShardSession?
    private var unblocking: Unblocker.Attempt?
    /// The start of the time within which the round must find a working link, and the time of its next attempt.
    private var patienceStart: MonotonicTime = .zero
    private var nextRetry: MonotonicTime = .zero
    /// The time at which the links that still owe replies are given up.
    private(set) var deadline = MonotonicTime.distantFuture
    private var observer = WorkloadObserver()
    private var reader = BodyReader()
    private var random: SeededRandom

    private static let retryPauseMilliseconds: Int64 = 50
    private static let unblockMillisecondsMax: Int64 = 2000

    init(_ remote: RemoteClient, unblocker: Unblocker, on node: Node) {
        self.remote = remote
        self.unblocker = unblocker
        self.node = node
        random = SeededRandom(seed: remote.id)
    }

    var isIdle: Bool { if case .idle = stage { true } else { false } }
    /// Whether a round has been sent, so that the source may still be running one of this client's commands.
    var isAtSource: Bool { if case .sent = stage { true } else { false } }
    /// Whether ticks have to advance this client, because no socket event may come. In particular, a link that has
    /// failed while sending reports no further event.
    var needsTicks: Bool {
        if case .waiting = stage { return true }
        return unblocking != nil || !isIdle && !sessions.values.contains(where: \.link.isAwaitingReplies)
    }

    func beginRound(now: MonotonicTime) {
        invariant(isIdle, "a client's commands would overtake those that the source still has")
        stage = .waiting
        patienceStart = now
    }

    func transfer(_ poller: borrowing Poller, token: UInt64) {
        for shard in sessions.keys.sorted() { sessions[shard]?.link.transfer(poller, token: token, on: node) }
    }

    func closeLinks(except primaries: [SourcePrimary]) {
        for (shard, session) in sessions.sorted(by: { $0.key < $1.key }) {
            let own = session.link.primary
            if shard < primaries.count, primaries[shard].host == own.host, primaries[shard].port == own.port {
                continue
            }
            session.link.close(because: "\(session.link.endpoint) is no longer the source's primary")
        }
    }

    func advance(in migration: MigrationView, primaries: [SourcePrimary], now: MonotonicTime) {
        guard !isIdle, let batch = remote.batch else {
            sessions = sessions.filter { $0.value.link.failure == nil }
            return
        }
        if now >= deadline {
            probe("the source misses the deadline of a command")
            for session in sessions.values where session.link.isAwaitingReplies {
                session.link.close(because: "\(session.link.endpoint) does not answer")
            }
            deadline = .distantFuture
        }
        if case .sent(let calls) = stage {
            let mustEnd = batch.mayBlock && (batch.interruption != nil || migration.stance != .forwards)
            guard haveRepliesArrived(unblocks: mustEnd, of: batch, now: now) else { return }
            takeReplies(to: calls, of: batch, now: now)
        } else if case .findingStreamEnds(let call) = stage {
            guard takeStreamEnds(of: call, batch) else { return }
        }
        stage = .waiting
        deadline = .distantFuture
        if batch.firstPending != nil, batch.interruption == nil {
            if !migration.diverts(batch.context.database) {
                batch.routeAgain(batch.pendingPieces)
            } else if migration.stance == .holds {
                patienceStart = now
                guard migration.isOverdue else { return }
                for piece in batch.pendingPieces { batch.fail(piece, with: .switchIsStuck) }
            } else {
                if now >= nextRetry {
                    start(batch, databases: migration.databases, primaries: primaries, now: now)
                }
                guard batch.firstPending == nil else { return }
            }
        }
        stage = .idle
        deadline = .distantFuture
        reports.append(.roundEnded)
    }

    // MARK: Sending

    private func start(_ batch: RemoteBatch, databases: DatabaseMap, primaries: [SourcePrimary], now: MonotonicTime) {
        guard !primaries.isEmpty else { return retry(batch, because: "this node has not found its primary", now: now) }
        let calls = batch.pendingPieces.map {
            SourceCall(piece: $0, of: batch, primaries: primaries, usualShard: usualShard, reader: &reader)
        }
        if !databases.isWhole, case let refused = calls.filter({ $0.leavesDatabase(in: batch) }), !refused.isEmpty {
            return refused.forEach { batch.fail($0.piece, with: .crossesMigration) }
        }
        let database = databases.source(of: batch.context.database) ?? 0
        var isReady = true
        for shard in primaries.indices where calls.contains(where: { $0.shards.contains(shard) }) {
            let session = sessions[shard] ?? ShardSession(SourceLink(to: primaries[shard], on: node))
            sessions[shard] = session
            switch session.prepare(for: batch, database: database) {
            case .ready: break
            case .pending:
                isReady = false
                if !hasPatience(now: now) { session.link.close(because: "\(session.link.endpoint) does not answer") }
            case .failed(let reason, let isFinal):
                sessions[shard] = nil
                guard isFinal else { return retry(batch, because: reason, now: now) }
                return calls.forEach { batch.fail($0.piece, with: .built("NOPERM " + reason)) }
            }
        }
        guard isReady else { return }
        if let link = sessions[calls[0].shards[0]]?.link, !calls[0].streamEnds.isEmpty {
            for end in calls[0].streamEnds {
                link.append(
                    [Array("XREVRANGE".utf8), calls[0].commands[0][end.key]] + [[UInt8]](words: "+", "-", "COUNT", "1"))
            }
            stage = .findingStreamEnds(calls[0])
            deadline = now + node.remoteReplyMillisecondsMax
        } else {
            send(calls, of: batch)
            let wait = batch.mayBlock ? min(calls[0].timeoutMilliseconds, 1 << 60) : 0
            deadline = batch.mayBlock && wait == 0 ? .distantFuture : now + wait + node.remoteReplyMillisecondsMax
        }
        for shard in primaries.indices { sessions[shard]?.link.flush() }
    }

    private func hasPatience(now: MonotonicTime) -> Bool {
        now - patienceStart < node.cluster.keyspaces.timeoutMilliseconds
    }

    private func retry(_ batch: RemoteBatch, because reason: String, now: MonotonicTime) {
        nextRetry = now + Self.retryPauseMilliseconds
        if hasPatience(now: now) { return }
        let error = CommandError.built("TRYAGAIN The Redis server that is being moved is unavailable: \(reason)")
        for piece in batch.pendingPieces { batch.fail(piece, with: error) }
    }

    private func send(_ calls: [SourceCall], of batch: RemoteBatch) {
        var sent: [(call: SourceCall, places: [ClosedRange<Int>])] = []
        for call in calls {
            let own = call.shards.compactMap { sessions[$0] }
            guard followWatch(batch.pieces[call.piece].watchRole, of: call, in: own[0]) else {
                batch.answerWithoutWatch(call.piece)
                continue
            }
            let commands =
                call.isTransaction
                ? [.init(words: "MULTI")] + call.commands + [.init(words: "EXEC")]
                : own[0].canBeUnblocked ? call.commands : call.commandsWithShortWait
            let places = own.map { session in
                let all = commands.map(session.link.append)
                return all[0]...all[all.count - 1]
            }
            sent.append((call, places))
            usualShard = call.shards[0]
            let uses = observer.uses(
                of: call.commands, isTransaction: call.isTransaction, database: batch.context.database
            ) { SourceCall.scriptText(for: $0, in: batch) }
            for use in uses { node.cluster.source.workload.withLock { $0.add(use) } }
            guard batch.mayBlock else { continue }
            if own[0].canBeUnblocked { unblocker.connect(to: own[0].link.primary) }
            // The source itself times out the first wait. When the command is sent again, the source would grant the
            // whole timeout again, so this node has to time it out.
            let endsAtSource = !exchange(&batch.hasWaited, with: true) && own[0].canBeUnblocked
            reports.append(.blocked(timeoutMilliseconds: endsAtSource ? 0 : call.timeoutMilliseconds))
        }
        stage = .sent(sent)
    }

    /// Updates `watch` for a WATCH or a transaction that is about to be sent in this session. Returns false if the call
    /// depends on a watch that the session does not have.
    private func followWatch(_ role: RemoteBatch.WatchRole, of call: SourceCall, in session: ShardSession) -> Bool {
        guard role != .none || call.isTransaction else { return true }
        if role == .furtherWatch || role == .guardedTransaction {
            guard watch.take() === session else { return false }
        } else if session.isWatching {
            // Clear the session's old watch. The client's own UNWATCH or DISCARD ran on this node, and never reached
            // the source.
            session.link.append(.init(words: "UNWATCH"))
        }
        session.isWatching = !call.isTransaction
        watch = call.isTransaction ? nil : session
        return true
    }

    // MARK: Receiving

    /// Whether all replies of the round have arrived. With `unblocks` it also makes the source end a blocking command.
    /// A round does not end before its CLIENT UNBLOCK is answered, because a late one could unblock the next command.
    private func haveRepliesArrived(unblocks: Bool, of batch: RemoteBatch, now: MonotonicTime) -> Bool {
        if let attempt = unblocking, now - attempt.firstTry > Self.unblockMillisecondsMax,
            batch.interruption != nil || attempt.isUnderWay
        {
            sessions[usualShard]?.link.close(because: "the source does not end a blocking command")
        } else if unblocking?.isUnderWay == true {
            return false
        }
        // The client has disconnected. Close its link, or the blocking command could still pop an element that would be
        // lost.
        if unblocks, remote.address == nil, let session = sessions[usualShard], !session.canBeUnblocked {
            session.link.close(because: "its client has gone")
        }
        guard sessions.values.contains(where: \.link.isAwaitingReplies) else {
            unblocking = nil
            return true
        }
        let session = sessions[usualShard].flatMap { unblocks && $0.canBeUnblocked ? $0 : nil }
        unblocking = session.map { unblocker.unblock($0, after: unblocking, now: now) }
        return false
    }

    private func takeReplies(
        to calls: [(call: SourceCall, places: [ClosedRange<Int>])], of batch: RemoteBatch, now: MonotonicTime
    ) {
        defer { sessions = sessions.filter { $0.value.link.failure == nil } }
        if sessions.values.contains(where: \.link.hasOverflowed) { return batch.noteOverflow(of: batch.pendingPieces) }
        var arrived: [Int: [[UInt8]]] = [:]
        var obstacle: String?
        // Only unanswered reads after the round's last write are sent again. A repeated earlier read could see the
        // effect of a write that the client sent after it.
        let lastWrite = calls.last { batch.pieces[$0.call.piece].mayWrite }?.call.piece ?? -1
        for (call, places) in calls {
            let piece = batch.pieces[call.piece]
            var parts: [ArraySlice<[UInt8]>] = []
            for (shard, range) in zip(call.shards, places) {
                let replies = arrived[shard] ?? sessions[shard]?.link.takeReplies() ?? []
                arrived[shard] = replies
                if range.upperBound < replies.count { parts.append(replies[range]) }
            }
            if parts.count < places.count {
                obstacle = "the connection has broken"
                if call.piece <= lastWrite { batch.fail(call.piece, with: piece.mayWrite ? .brokenWrite : .brokenRead) }
            } else if parts[0].contains(where: { $0.starts(with: "-MOVED ".utf8) || $0.starts(with: "-ASK ".utf8) }) {
                obstacle = "the key's slot has moved"
            } else if !batch.mayBlock || !isWaitCutShort(parts[0].last ?? [], in: sessions[call.shards[0]]) {
                answer(
                    call, of: batch, with: call.reply(from: parts.compactMap(\.last), mayWrite: piece.mayWrite, &random)
                )
            }
        }
        if batch.mayBlock { patienceStart = now }
        if let obstacle { retry(batch, because: obstacle, now: now) }
    }

    /// Whether the reply only means that this node ended the wait early: nothing was popped, and the client still
    /// waits.
    private func isWaitCutShort(_ reply: [UInt8], in session: ShardSession?) -> Bool {
        session?.canBeUnblocked == false
            ? reply.parsedReply?.isNull == true : reply.starts(with: "-UNBLOCKED client unblocked".utf8)
    }

    private func answer(_ call: SourceCall, of batch: RemoteBatch, with reply: [UInt8]) {
        let session = sessions[call.shards[0]]
        // The source's scripts were flushed, so forget which ones were loaded there. The client will load its script
        // again, but that reaches only this cluster.
        if !batch.scripts.isEmpty,
            reply.starts(with: "-NOSCRIPT".utf8) || call.isTransaction && reply.contains("-NOSCRIPT".utf8)
        {
            session?.loadedScripts = []
        }
        if reply.isErrorReply, batch.pieces[call.piece].watchRole != .none { watch = nil }
        if let database = call.selectedDatabase {
            // The transaction had a SELECT, which only a move of all databases allows. Mark the session's database as
            // unknown, so that the next round selects one again.
            session?.database = -1
            if reply.first == UInt8(ascii: "*"), !reply.starts(with: "*-1".utf8) { batch.database = database }
        }
        guard reply.isErrorReply else { return batch.answer(call.piece, with: reply) }
        batch.fail(call.piece, with: .bytes(Array(reply.dropFirst().dropLast(2))))
    }

    /// Replaces each `$` of a blocking XREAD with the last id that the source has reported for that stream. Returns
    /// false while those replies have not arrived.
    private func takeStreamEnds(of call: SourceCall, _ batch: RemoteBatch) -> Bool {
        guard let link = sessions[call.shards[0]]?.link, link.failure == nil else { return true }
        if link.isAwaitingReplies { return false }
        var words = call.commands[0]
        for (end, reply) in zip(call.streamEnds, link.takeReplies()) {
            guard !reply.isErrorReply else {
                answer(call, of: batch, with: reply)
                return true
            }
            words[end.id] = reply.parsedReply?.elements?.first?.elements?.first?.bytes ?? Array("0-0".utf8)
        }
        var body = ByteBuffer()
        body.appendPlainItemFlags()
        body.append(words: words)
        batch.replaceCommand(with: body.array)
        return true
    }
}

extension CommandError {
    fileprivate static let brokenWrite = CommandError.fixed(
        "UNCERTAIN The connection to the Redis server that is being moved has broken or timed out; the write may or may not take effect"
    )
    fileprivate static let brokenRead = CommandError.fixed(
        "TRYAGAIN The connection to the Redis server that is being moved has broken or timed out")
}
