/// Writes replies: one send per connection and turn. The remainder waits until the socket is writable.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import Synchronization

extension EventLoop {
    private static var bufferBytesKept: Int { 64 * 1024 }
    /// The most output sent to one connection per turn.
    private static var turnBytesMax: Int { 256 * 1024 }

    @inline(__always)
    func flushScheduled() {
        var position = 0
        while position < scheduled.count {
            let slot = scheduled[position]
            position += 1
            guard let connection = connections[slot] else { continue }
            if awaitsDisk(connection) {
                connection.pointee.isAwaitingSync = true
                awaitingSync.append(slot)
                continue
            }
            connection.pointee.isScheduled = false
            flush(slot, connection)
        }
        scheduled.removeAll(keepingCapacity: true)
    }

    // MARK: Replies that wait for the disk

    /// Whether a full disk could lose the latest writes. Their replies then wait under every fsync policy.
    var exceedsLogSpace: Bool { shared.log?.buffer.hasReservedSpace(upTo: node.backlog.end) == false }

    private func awaitsDisk(_ connection: UnsafeMutablePointer<Connection>) -> Bool {
        guard let durable = shared.log?.buffer.durablePosition else { return false }
        if connection.pointee.spendingPosition > durable { return true }
        return connection.pointee.replyPosition > durable && (syncsBeforeReply || exceedsLogSpace)
    }

    /// Syncs the log for the replies awaiting sync, or leaves that to the log thread if it would block this loop for
    /// long.
    func syncForReplies() {
        // From here on, the thread that syncs the log notifies this loop.
        counters.repliesAwaitingSync.store(awaitingSync.count, ordering: .sequentiallyConsistent)
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        let end = node.backlog.end
        if !syncsBeforeReply {
            // Only some replies wait under this policy, and the loop's other clients must not wait with them.
            if node.diskGate == nil { shared.log?.mailbox.post(.sync) }
        } else if let pump, pump.isDiskQuick.load(ordering: .relaxed), node.diskGate == nil {
            counters.isAtDisk.store(true, ordering: .relaxed)
            pump.commit(for: index)
        } else {
            shared.log?.notifyIfAsleep(node.backlog)
        }
        sendSyncedReplies()
        // Another thread's sync covered the replies awaiting sync, but not this turn's writes that have no reply.
        if awaitingSync.isEmpty, let log = shared.log, log.buffer.durablePosition < end {
            log.notifyIfAsleep(node.backlog)
        }
    }

    /// Sends the waiting replies whose writes are now durable.
    func sendSyncedReplies() {
        var waiting = 0
        for position in awaitingSync.indices {
            let slot = awaitingSync[position]
            guard let connection = connections[slot] else { continue }
            if awaitsDisk(connection) {
                awaitingSync[waiting] = slot
                waiting += 1
                continue
            }
            connection.pointee.isAwaitingSync = false
            connection.pointee.isScheduled = false
            let closingBefore = closing.count
            flush(slot, connection)
            if closing.count > closingBefore { continue }
            sendDeferredPushes(slot, connection)
            if connection.pointee.mayHaveInput { unread.append(slot) }
            if connection.pointee.runsOnceSent {
                connection.pointee.runsOnceSent = false
                makeReady(slot, connection)
            }
        }
        awaitingSync.removeLast(awaitingSync.count - waiting)
        counters.repliesAwaitingSync.store(awaitingSync.count, ordering: .sequentiallyConsistent)
    }

    @inline(__always)
    private func flush(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        send(slot, connection)
        endRest(slot, connection)
    }

    @inline(__always)
    private func send(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        let output = connection.output
        if connection.reply.pointee.hasOverflowed { return closeLater(slot) }
        var total = 0
        while output.pointee.hasOutput {
            let sent = connection.pointee.send()
            guard sent > 0 else {
                if sent == -11 { return holdBack(slot, connection) }
                return closeLater(slot)
            }
            LoopCounters.bump(counters.outputBytes, sent)
            total += sent
            connection.pointee.lastActiveMilliseconds = steadyMilliseconds
            LoopCounters.bump(counters.writes, 1)
            output.pointee.consume(sent) { ReplyWriter.release($0) }
            // Make a fast reader of a large reply yield to others. Remember it, as the socket will not report again.
            if total >= Self.turnBytesMax, output.pointee.hasOutput {
                unsent.append(slot)
                return
            }
        }
        connection.pointee.overSoftLimitSinceMilliseconds = 0
        if output.pointee.buffer.capacity > Self.bufferBytesKept { output.pointee.buffer.shrink(to: 4096) }
        if connection.pointee.countedBytes > 0 { connection.pointee.countMemory(on: node) }
        if connection.pointee.closesAfterReply || connection.pointee.hasEnded, isFinished(connection) {
            closeLater(slot)
        }
    }

    /// Whether a connection that is ending, and has sent its output, expects no more replies.
    private func isFinished(_ connection: UnsafeMutablePointer<Connection>) -> Bool {
        if case .strong(isBlocked: false) = connection.pointee.suspension { return false }
        if case .forwarded(isBlocked: false) = connection.pointee.suspension { return false }
        if connection.pointee.quorum?.isReplicating == true { return false }
        if connection.pointee.closesAfterReply { return true }
        return !connection.pointee.isSuspended && !connection.pointee.isBackpressured
            && !connection.pointee.runsOnceSent
    }

    /// Continues sending replies that exceeded their share of an earlier turn.
    func scheduleUnsent() {
        for slot in unsent {
            if let connection = connections[slot] { schedule(slot, connection) }
        }
        unsent.removeAll(keepingCapacity: true)
    }

    /// Defers a close, because closing edits the list being iterated.
    func closeLater(_ slot: Int) {
        guard let connection = connections[slot] else { return }
        // Marked as scheduled so that the loop does not schedule it again; `close` takes it out of every list.
        connection.pointee.isScheduled = true
        closing.append(slot)
    }

    /// Closes the connections that were marked for it in this turn.
    func finishClosing() {
        let slots = closing
        closing.removeAll(keepingCapacity: true)
        for slot in slots { close(slot) }
    }
}
