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
                connection.pointee.isWithheld = true
                withheld.append(slot)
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
        return connection.pointee.replyPosition > durable && (withholds || exceedsLogSpace)
    }

    /// Syncs the log for the withheld replies, or leaves that to the log thread if it would block this loop for long.
    func seeToWithheld() {
        // From here on, the thread that syncs the log notifies this loop.
        counters.repliesWithheld.store(withheld.count, ordering: .sequentiallyConsistent)
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        let end = node.backlog.end
        if !withholds {
            // Only some replies wait under this policy, and the loop's other clients must not wait with them.
            if node.diskGate == nil { shared.log?.mailbox.post(.sync) }
        } else if let pump, pump.isDiskQuick.load(ordering: .relaxed), node.diskGate == nil {
            counters.isAtDisk.store(true, ordering: .relaxed)
            pump.commit(for: index)
        } else {
            shared.log?.ringIfAsleep(node.backlog)
        }
        sendWithheld()
        // Another thread's sync covered the withheld replies, but not this turn's writes that have no reply.
        if withheld.isEmpty, let log = shared.log, log.buffer.durablePosition < end { log.ringIfAsleep(node.backlog) }
    }

    /// Sends the withheld replies whose writes are now durable.
    func sendWithheld() {
        var waiting = 0
        for position in withheld.indices {
            let slot = withheld[position]
            guard let connection = connections[slot] else { continue }
            if awaitsDisk(connection) {
                withheld[waiting] = slot
                waiting += 1
                continue
            }
            connection.pointee.isWithheld = false
            connection.pointee.isScheduled = false
            let doomedBefore = doomed.count
            flush(slot, connection)
            if doomed.count > doomedBefore { continue }
            sendDeferredPushes(slot, connection)
            if connection.pointee.mayHaveInput { unread.append(slot) }
            if connection.pointee.runsOnceSent {
                connection.pointee.runsOnceSent = false
                makeReady(slot, connection)
            }
        }
        withheld.removeLast(withheld.count - waiting)
        counters.repliesWithheld.store(withheld.count, ordering: .sequentiallyConsistent)
    }

    @inline(__always)
    private func flush(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        send(slot, connection)
        endRest(slot, connection)
    }

    @inline(__always)
    private func send(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        let output = connection.output
        if connection.reply.pointee.hasOverflowed { return doom(slot) }
        var total = 0
        while output.pointee.hasOutput {
            let sent = connection.pointee.send()
            guard sent > 0 else {
                if sent == -11 { return holdBack(slot, connection) }
                return doom(slot)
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
        if connection.pointee.closesAfterReply || connection.pointee.hasEnded, isFinished(connection) { doom(slot) }
    }

    /// Whether a connection that is ending, and has sent its output, is owed nothing more.
    private func isFinished(_ connection: UnsafeMutablePointer<Connection>) -> Bool {
        if case .strong(isBlocked: false) = connection.pointee.hold { return false }
        if case .forwarded(isBlocked: false) = connection.pointee.hold { return false }
        if connection.pointee.quorum?.isReplicating == true { return false }
        if connection.pointee.closesAfterReply { return true }
        return !connection.pointee.isHeld && !connection.pointee.isResting && !connection.pointee.runsOnceSent
    }

    /// Continues sending replies that exceeded their share of an earlier turn.
    func scheduleUnsent() {
        for slot in unsent {
            if let connection = connections[slot] { schedule(slot, connection) }
        }
        unsent.removeAll(keepingCapacity: true)
    }

    /// Defers a close, because closing edits the list being iterated.
    func doom(_ slot: Int) {
        guard let connection = connections[slot] else { return }
        // Marked as scheduled so that the loop does not schedule it again; `close` takes it out of every list.
        connection.pointee.isScheduled = true
        doomed.append(slot)
    }

    /// Closes the connections that were marked for it in this turn.
    func closeDoomed() {
        let slots = doomed
        doomed.removeAll(keepingCapacity: true)
        for slot in slots { close(slot) }
    }
}
