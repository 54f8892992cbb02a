/// Writing: one send per connection and turn; what the socket does not take waits for it to become writable.
import Base
import Commands
import Core
import Engine
import NodeState
import OS
import RESP
import Replication
import Synchronization
import TLS

#if canImport(Glibc)
    import Glibc
#endif

extension EventLoop {
    private static var bufferBytesKept: Int { 64 * 1024 }
    /// What one connection may take in one turn.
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

    private func awaitsDisk(_ connection: UnsafeMutablePointer<Connection>) -> Bool {
        let position = max(withholds ? connection.pointee.replyPosition : 0, connection.pointee.spendingPosition)
        return position > 0 && position > node.backlog.log?.durablePosition ?? .max
    }

    /// Goes to the disk for what they wait for, or has the log thread go where that would keep this loop away for long.
    func seeToWithheld() {
        // From here on the thread that syncs the log tells this loop.
        counters.repliesWithheld.store(withheld.count, ordering: .sequentiallyConsistent)
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        let end = node.backlog.end
        if !withholds {
            // Only replies of quotas wait, and the loop's other clients are not to wait with them.
            if node.diskGate == nil { shared.log?.post(.sync) }
        } else if let pump, pump.isDiskQuick.load(ordering: .relaxed), node.diskGate == nil {
            counters.isAtDisk.store(true, ordering: .relaxed)
            pump.commit(for: index)
        } else {
            shared.log?.ringIfAsleep(node.backlog)
        }
        sendWithheld()
        // Another was at the disk, and brought there what was waited for, but not what this turn wrote without a reply.
        if withheld.isEmpty, let log = shared.log, log.buffer.durablePosition < end { log.ringIfAsleep(node.backlog) }
    }

    /// What waited for no more than the disk has now.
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
        let reply = connection.reply
        if reply.pointee.hasOverflowed { return doom(slot) }
        var total = 0
        while reply.pointee.hasOutput {
            let sent =
                reply.pointee.isContiguous
                ? connection.pointee.send(reply.pointee.buffer.view) : sendPieces(connection, reply)
            guard sent > 0 else {
                if sent == -11 { return holdBack(slot, connection) }
                return doom(slot)
            }
            LoopCounters.bump(counters.outputBytes, sent)
            total += sent
            connection.pointee.lastActiveMilliseconds = steadyMilliseconds
            LoopCounters.bump(counters.writes, 1)
            reply.pointee.consume(sent) { ReplyWriter.release($0) }
            // A fast reader of a large reply leaves room for the others; the socket will not report again.
            if total >= Self.turnBytesMax, reply.pointee.hasOutput {
                unsent.append(slot)
                return
            }
        }
        connection.pointee.overSoftLimitSinceMilliseconds = 0
        if reply.pointee.buffer.capacity > Self.bufferBytesKept { reply.pointee.buffer.shrink(to: 4096) }
        if connection.pointee.countedBytes > 0 { countMemory(connection) }
        if connection.pointee.http?.wantsReading == true {
            connection.pointee.mayHaveInput = true
            unread.append(slot)
        }
        let waits = connection.pointee.isHeld || connection.pointee.isResting
        if connection.pointee.closesAfterReply || connection.pointee.hasEnded && !waits { doom(slot) }
    }

    /// Goes on with replies that had more than their share of an earlier turn.
    func scheduleUnsent() {
        for slot in unsent {
            if let connection = connections[slot] { schedule(slot, connection) }
        }
        unsent.removeAll(keepingCapacity: true)
    }

    /// Closing edits the list being walked, so it waits until the walk is over.
    func doom(_ slot: Int) {
        guard let connection = connections[slot] else { return }
        // Marked as scheduled so that the loop does not schedule it again; `close` takes it out of every list.
        connection.pointee.isScheduled = true
        doomed.append(slot)
    }

    private func sendPieces(_ connection: UnsafeMutablePointer<Connection>, _ reply: UnsafeMutablePointer<ReplyWriter>)
        -> Int
    {
        withUnsafeTemporaryAllocation(of: OutputPiece.self, capacity: 4) { pieces in
            let count = reply.pointee.gather(into: pieces)
            guard let start = pieces.baseAddress else { return 0 }
            if connection.pointee.tls != nil || connection.pointee.http != nil, let bytes = start.pointee.start {
                return connection.pointee.send(
                    ByteView(start: bytes.assumingMemoryBound(to: UInt8.self), count: start.pointee.count))
            }
            // An output piece is laid out as an iovec.
            return start.withMemoryRebound(to: iovec.self, capacity: count) {
                Socket.send(connection.pointee.descriptor, parts: UnsafePointer($0), count: count)
            }
        }
    }

    /// Closes what this turn has given up.
    func closeDoomed() {
        let slots = doomed
        doomed.removeAll(keepingCapacity: true)
        for slot in slots { close(slot) }
    }
}
