/// MULTI, WATCH and EXEC.
///
/// EXEC locks every partition that the queued commands name or the client watches, so it is atomic for this node's
/// clients. Each written partition gets one frame, and the frames form a group.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

extension Executor {
    mutating func runTransaction(
        _ exec: Command.Reference, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        guard let transaction = session.pointee.endTransaction() else { return .none }
        if transaction.isBroken {
            unwatch(session)
            refuse(.transactionAborted, reply, of: .init(exec, session))
            statistics.countFailure(exec.pointee.index)
            return .none
        }
        var named = transaction.partitions
        named.formUnion(session.pointee.watchedPartitions)
        var effects: [PlacedRequest] = []
        let isOneCommand =
            transaction.queue.count == 1 && transaction.hasOnlySingleKeys && session.pointee.watchedPartitions.isEmpty
            && transaction.flags.isDisjoint(with: [.runsScript, .walks])
        let needed = runHolding(named, isOneCommand: isOneCommand, reply: reply, session: session) { executor in
            if executor.hasFailedWatch(session) { return reply.pointee.nullArray() }
            session.pointee.watchedPartitions.forEach {
                executor.partitions[$0].pointee.claimWatchedKeys(
                    client: session.pointee.id, database: session.pointee.database)
            }
            effects.removeAll()
            executor.growth = DraftGrowth(requestBytes: transaction.queuedBytes)
            defer { if executor.interruption != nil { effects.removeAll() } }
            reply.pointee.array(transaction.queue.count)
            transaction.forEach { command, arguments in
                if case .reject(let refusal) = executor.route(command, arguments, session, from: .exec) {
                    return executor.refuse(refusal, reply)
                }
                assert(
                    !executor.keyspaces.writesHiddenKey(command, arguments, database: session.pointee.database),
                    "a transaction writes the CRDT copy of a strong key")
                // After a reply overflow the client will be disconnected. All its writes take effect, as in Redis, but
                // reads are skipped.
                if reply.pointee.hasOverflowed, command.pointee.flags.contains(.readOnly) { return }
                guard executor.interruption == nil,
                    let request = executor.call(command, arguments, reply: reply, session: session)
                else { return }
                effects.append(PlacedRequest(request: request, place: reply.pointee.mark))
            }
        }
        if let needed {
            session.pointee.transaction = transaction
            session.pointee.refreshNeedsSlowPath()
            return .handOver(needed)
        }
        unwatch(session)
        return effects.isEmpty ? .none : .hostList(ordered(effects, reply))
    }

    /// Runs a command inside a transaction or script, which holds its keys' partitions and the draft. A scan of all
    /// partitions runs to completion, unless it is a read in a script that is interrupted. Returns the command's
    /// request to the server, if it makes one. `scriptTicksAtStart` is nil unless a script calls the command.
    mutating func call(
        _ command: Command.Reference, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>, scriptTicksAtStart: UInt64? = nil
    ) -> HostRequest? {
        var partition = -1
        var hash: UInt64 = 0
        if command.pointee.hasSingleKey {
            partition = partitions.index(of: arguments[command.pointee.firstKey])
            hash = partitions[partition].pointee.hash(of: arguments[command.pointee.firstKey])
        }
        var call = Invocation(
            arguments: arguments, command: command, reply: reply, session: session, context: context,
            partitions: partitions, node: node, firstKeyHash: hash, firstKeyPartition: partition)
        call.isInTransaction = true
        if command.pointee.flags.contains(.copiesElements), context.pointee.drafts, takesTooLong(call) {
            interruption = .takesLong
            return nil
        }
        if !command.pointee.flags.contains(.runsScript) { noteKeys(of: call) }
        // The loop records a client's own commands, but does not see those of its scripts.
        if scriptTicksAtStart != nil, command.pointee.flags.contains(.audited) {
            node.users.audit.add(
                command, arguments, session.pointee, outcome: .accepted, nowMilliseconds: call.nowMilliseconds)
        }
        if command.pointee.flags.contains(.runsScript) {
            evaluate(&call)
            return nil
        }
        if command.pointee.flags.contains(.managesScripts) {
            manageScripts(&call)
            return nil
        }
        if DraftGrowth.counts(command.pointee.flags) || node.memory.hasTier && command.pointee.hasKeys {
            var measured = growth
            do {
                let named = partition < 0 ? partitions(of: command, arguments) : PartitionSet(partition)
                try measured.measure(&call, in: named) { invokeObserved(&$0) }
            } catch { interruption = .failed(error) }
            growth = measured
        } else {
            invokeObserved(&call)
        }
        switch call.effect {
        case .walk(let walk):
            // A script's time limit also applies inside KEYS. Only a read-only scan can be aborted.
            let start = command.pointee.flags.contains(.readOnly) ? scriptTicksAtStart : nil
            walk.partitionCount = partitions.count
            while let at = walk.partition {
                var visit = PartitionVisit(
                    partition: partitions[at], context: context, bucketsMax: start == nil ? .max : Self.walkBucketsMax)
                walk.visit(&visit)
                if let start, let reason = longScripts.interruption(afterTicks: locking.ticks() &- start, on: node) {
                    interruption = reason
                    return nil
                }
            }
            finish(walk, &call)
            return nil
        case .host(let request): return request
        case .rollBack(let error) where scriptTicksAtStart == nil || requestsRoom(after: error):
            interruption = .failed(error)
            return nil
        default: return nil
        }
    }

    /// A request in a transaction, and the position of its answer in the reply.
    private struct PlacedRequest {
        let request: HostRequest
        let place: ReplyWriter.Mark
    }

    /// Cuts the reply at each place where the server's answer to a request belongs, and pairs each request with the
    /// bytes that follow it. `reply` keeps only what precedes the first request.
    private func ordered(
        _ placed: [PlacedRequest], _ reply: UnsafeMutablePointer<ReplyWriter>
    ) -> [OrderedRequest] {
        placed.reversed().map { item in
            let following = reply.pointee.take(from: item.place)
            return OrderedRequest(item.request, following: following)
        }.reversed()
    }

    // MARK: WATCH

    mutating func watch(
        _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>, session: UnsafeMutablePointer<Session>
    ) -> Effect {
        for index in 1..<arguments.count {
            let key = arguments[index]
            let partition = partitions.index(of: key)
            locking.acquire(partition)
            partitions[partition].pointee.watch(
                client: session.pointee.id, database: session.pointee.database, key: key, &context.pointee)
            locking.release(partition)
            session.pointee.watchedPartitions.insert(partition)
            session.pointee.watchedBytes += key.count + Session.registrationBytes
        }
        session.pointee.noteWatch(at: .thisNode(epoch: keyspaces.epoch))
        reply.pointee.ok()
        return .none
    }

    /// UNWATCH; also used by DISCARD, EXEC, RESET and when a connection closes.
    public mutating func unwatch(_ session: UnsafeMutablePointer<Session>) {
        if session.pointee.watch.take() == .source { session.pointee.refreshNeedsSlowPath() }
        session.pointee.watchedBytes = 0
        guard !session.pointee.watchedPartitions.isEmpty else { return }
        session.pointee.watchedPartitions.forEach { run(.unwatch(client: session.pointee.id), in: $0) }
        session.pointee.watchedPartitions = PartitionSet()
    }

    /// Whether a key that the client watches has been written since its WATCH, or may have moved. The partitions must
    /// be locked.
    private func hasFailedWatch(_ session: UnsafeMutablePointer<Session>) -> Bool {
        var hasFailed = keyspaces.hasLostWatch(session)
        session.pointee.watchedPartitions.forEach {
            if partitions[$0].pointee.watchFailed(client: session.pointee.id, &context.pointee) { hasFailed = true }
        }
        return hasFailed
    }
}
