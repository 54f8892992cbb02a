/// Sends replies and push messages, and holds back those that must wait for the disk or for room in the socket.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2Membership
import A2NodeState
import A2OS
import A2RESP
import A2Uring
import Synchronization

extension ClientSockets {
    private static var batchedBytesMax: Int { 64 * 1024 }
    /// A burst of messages to many subscribers is sent whenever this many bytes have collected, for all of them
    /// together.
    private static var pushedBytesMax: Int { workLimit(2 << 20, small: 256) }
    /// The most output sent to one connection per turn.
    private static var turnBytesMax: Int { 256 * 1024 }

    @inline(__always)
    func flushScheduled() {
        if scheduler.scheduled.count > 1, let transfers { beginSending(in: transfers) }
        scheduler.takeScheduled { slot in
            guard let connection = connections[slot] else { return }
            if awaitsDisk(connection) { return scheduler.awaitSync(connection) }
            connection.pointee.isScheduled = false
            flush(connection)
        }
    }

    /// Sends the short replies of the scheduled connections in one `TransferBatch`. `flush` then finds the output
    /// empty, or deals with the rest and with errors.
    private func beginSending(in transfers: TransferBatch) {
        for slot in scheduler.scheduled {
            guard let connection = connections[slot], connection.pointee.hasPlainSocket,
                !connection.pointee.isInSendBatch,
                case let output = connection.output, output.pointee.hasOutput, output.pointee.isContiguous,
                output.pointee.outputBytes <= Self.batchedBytesMax, !connection.reply.pointee.hasOverflowed,
                !awaitsDisk(connection)
            else { continue }
            connection.pointee.isInSendBatch = true
            transfers.send(output.pointee.buffer.view, to: connection.pointee.descriptor, tag: slot)
            if transfers.isFull { finishSends(transfers) }
        }
        finishSends(transfers)
    }

    private func finishSends(_ transfers: TransferBatch) {
        transfers.run { slot, result in
            guard let connection = connections[slot] else { return }
            connection.pointee.isInSendBatch = false
            if result > 0 { noteSent(bytes: result, to: connection) }
        }
    }

    @inline(__always)
    private func noteSent(bytes: Int, to connection: UnsafeMutablePointer<ClientConnection>) {
        LoopCounters.bump(counters.outputBytes, bytes)
        LoopCounters.bump(counters.writes, 1)
        connection.pointee.lastActive = monotonicTime
        connection.pointee.unreadSince = .zero
        connection.output.pointee.consume(bytes) { ReplyWriter.release($0) }
    }

    // MARK: Replies that wait for the disk

    /// Whether a full disk could lose the latest writes. Their replies then wait under every fsync policy.
    var exceedsLogSpace: Bool { shared.log?.buffer.hasReservedSpace(upTo: node.backlog.end) == false }

    private func awaitsDisk(_ connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        guard let durable = shared.log?.buffer.durablePosition else { return false }
        if connection.pointee.spendingPosition > durable { return true }
        return connection.pointee.replyPosition > durable && (syncsBeforeReply || exceedsLogSpace)
    }

    /// Whether a reply that only reads has to wait until all that it may have seen is durable.
    @inline(__always)
    func readsAwaitDisk(_ connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        // On a full disk there are no local writes, and readers must not wait for peers' frames to become durable.
        guard syncsBeforeReply, node.diskGate == nil else { return false }
        // While the disk is slow or stuck, a client that has used no keys does not wait, so that a health probe gets
        // its answer.
        return connection.pointee.hasUsedData
            || !node.persistence.withLock { $0.diskIsSlow }
                && node.cluster.withLock { $0.stall?.isOfDisk != true }
    }

    /// Syncs the log for the replies awaiting sync, or leaves that to the log thread if it would block this loop for
    /// long.
    func syncForReplies() {
        scheduler.announceAwaitingSync()
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        let end = node.backlog.end
        if !syncsBeforeReply {
            // Without `fsync always` only some replies wait. The log thread syncs, so that the loop's other clients are
            // not delayed.
            if node.diskGate == nil { shared.log?.mailbox.post(.sync) }
        } else if let pump, pump.isDiskQuick.load(ordering: .relaxed), node.diskGate == nil {
            counters.isAtDisk.store(true, ordering: .relaxed)
            pump.commit(for: index)
        } else {
            shared.log?.notifyIfAsleep(node.backlog)
        }
        sendSyncedReplies()
        // Another thread's sync covered the replies awaiting sync, but not this turn's writes that have no reply.
        if scheduler.awaitingSync.isEmpty, let log = shared.log, log.buffer.durablePosition < end {
            log.notifyIfAsleep(node.backlog)
        }
    }

    /// Sends the waiting replies whose writes are now durable.
    func sendSyncedReplies() {
        scheduler.takeSynced { slot in
            guard let connection = connections[slot] else { return true }
            if awaitsDisk(connection) { return false }
            connection.pointee.isAwaitingSync = false
            connection.pointee.isScheduled = false
            let closingBefore = scheduler.closing.count
            flush(connection)
            // The flush may also have closed another client.
            if scheduler.closing[closingBefore...].contains(slot) { return true }
            sendDeferredPushes(connection)
            scheduler.continueReading(connection)
            if connection.pointee.runsOnceSent {
                connection.pointee.runsOnceSent = false
                scheduler.makeReady(connection)
            }
            return true
        }
    }

    @inline(__always)
    private func flush(_ connection: UnsafeMutablePointer<ClientConnection>) {
        scheduler.waits.noteReplies(to: connection)
        send(connection)
        endRest(connection)
    }

    @inline(__always)
    private func send(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let output = connection.output
        if connection.reply.pointee.hasOverflowed { return scheduler.closeLater(connection) }
        var total = 0
        while output.pointee.hasOutput {
            let sent = connection.pointee.send()
            guard sent > 0 else {
                if sent == -11 { return holdBack(connection) }
                return scheduler.closeLater(connection)
            }
            noteSent(bytes: sent, to: connection)
            total += sent
            // Make a fast reader of a large reply yield to others, and queue it, as the poller will not report its
            // socket again. While client memory is over its limit, send more first, to learn sooner whether the client
            // reads at all.
            if total >= Self.turnBytesMax, output.pointee.hasOutput,
                total >= 32 * Self.turnBytesMax || !node.memory.areClientsOverLimit
            {
                scheduler.continueSending(connection)
                return
            }
        }
        connection.pointee.overSoftLimitSince = .zero
        if output.pointee.buffer.capacity > keptBytesMax { output.pointee.buffer.shrink(to: 4096) }
        if connection.pointee.countedBytes > 0 { connection.pointee.countMemory(on: node) }
        if connection.pointee.closesAfterReply || connection.pointee.hasEnded, isFinished(connection) {
            scheduler.closeLater(connection)
        }
    }

    /// Whether a connection that is ending, and has sent its output, expects no more replies.
    private func isFinished(_ connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        if connection.pointee.waitTraits.delaysClose { return false }
        if connection.pointee.closesAfterReply { return true }
        return !connection.pointee.isSuspended && !connection.pointee.isBackpressured
            && !connection.pointee.runsOnceSent && !connection.pointee.isReady && !connection.pointee.hasYielded
    }

    // MARK: Pushes

    @inline(__always)
    func push(to slot: Int, _ write: (inout ReplyWriter) -> Void) {
        guard let connection = connections[slot], !connection.pointee.closesAfterReply else { return }
        if connection.pointee.defersPushes {
            var aside = ReplyWriter(capacity: 128)
            aside.protocolVersion = connection.reply.pointee.protocolVersion
            write(&aside)
            connection.pointee.deferredPushes += aside.takeAll()
        } else {
            write(&connection.reply.pointee)
            if syncsBeforeReply, node.diskGate == nil { connection.pointee.replyPosition = node.backlog.end }
            scheduler.notePush(to: connection)
        }
        checkPushes(connection)
    }

    /// Sends the deferred push messages. Call when the reply that delayed them is complete or sent.
    func sendDeferredPushes(_ connection: UnsafeMutablePointer<ClientConnection>) {
        guard !connection.pointee.deferredPushes.isEmpty, !connection.pointee.defersPushes else { return }
        let bytes = exchange(&connection.pointee.deferredPushes, with: [])
        push(to: connection.slot) { $0.buffer.append(bytes) }
    }

    /// Sends the push messages collected so far once they exceed `pushedBytesMax`, so that the buffers of all
    /// subscribers need not hold a whole burst at once. The output of `running`, whose commands the loop is executing,
    /// is not ready yet.
    func sendPushedIfDue(except running: UnsafeMutablePointer<ClientConnection>?) {
        guard pushedBytes > Self.pushedBytesMax else { return }
        pushedBytes = 0
        for slot in scheduler.pushed {
            guard let connection = connections[slot], connection != running, !connection.pointee.closesAfterReply,
                connection.pointee.clientProtocol == nil, connection.pointee.hasSocket, !connection.pointee.isScheduled
            else { continue }
            if !connection.pointee.defersPushes, !awaitsDisk(connection) { send(connection) }
            connection.pointee.countMemory(on: node)
        }
    }

    func schedulePushed() {
        pushedBytes = 0
        scheduler.takePushed { slot in
            guard let connection = connections[slot] else { return }
            connection.pointee.hasPushes = false
            connection.pointee.countMemory(on: node)
            scheduler.schedule(connection)
        }
    }
}
