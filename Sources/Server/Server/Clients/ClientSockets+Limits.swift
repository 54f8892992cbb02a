/// Limits on a client that does not read its replies, or never finishes its request.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2Remote
import Synchronization

extension ClientSockets {
    /// With more pending output than this, a client's next requests wait.
    private static var replyBytesMax: Int { 1 << 20 }
    /// An unfinished request of this size is rejected if client memory is exhausted.
    private static var unfinishedBytesMin: Int { 1 << 20 }
    private static var longTurnMilliseconds: Int { 5 }

    // MARK: Requests

    /// Whether replies must be sent before the client's next requests run. A few kilobytes of requests can produce
    /// gigabytes, so the loop buffers whichever is smaller, the requests or the replies. It keeps reading meanwhile,
    /// because many clients send a whole pipeline before they read.
    @inline(__always)
    func mustSendFirst(_ connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        let waiting = connection.pointee.unsentBytes
        return waiting > Self.replyBytesMax && connection.pointee.query.count < waiting && !scheduler.isStopping
    }

    /// Whether the rest of a pipeline waits for the next turn, because this one has become long. Each turn runs at least
    /// as much of it as Redis reads at once, so a short pipeline is never interrupted.
    @inline(__always)
    func hasUsedTurn(executedBytes: Int) -> Bool {
        executedBytes >= workLimit(16 << 10, small: 64) && !scheduler.isStopping
            && Int(SystemClock.monotonicTime - monotonicTime) >= workLimit(Self.longTurnMilliseconds, small: 0)
    }

    /// Ends the client's backpressure if enough of its replies have been sent; its requests then resume in the next
    /// turn. Call after sending replies.
    @inline(__always)
    func endRest(_ connection: UnsafeMutablePointer<ClientConnection>) {
        guard connection.pointee.isBackpressured, !mustSendFirst(connection) else { return }
        if connection.pointee.clientProtocol != nil, connection.output.pointee.hasOutput { return }
        scheduler.endBackpressure(connection)
    }

    /// Checks an incomplete request against client-query-buffer-limit and the available memory. A client whose request
    /// exceeds either is closed, because the start of its next request is unknown.
    @inline(__always)
    func checkUnfinished(_ connection: UnsafeMutablePointer<ClientConnection>) {
        if connection.pointee.query.count >= Self.unfinishedBytesMin { checkLongUnfinished(connection) }
    }

    private func checkLongUnfinished(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let count = connection.pointee.query.count
        if count > limits.queryBufferBytesMax {
            warnings.noteClosed(connection, "its request is too large", bytes: count, limit: .clientQueryBufferLimit)
        } else if !node.memory.hasRoomForArguments {
            node.memory.countRefusedWrite()
            CommandError.outOfMemory.text.withView { connection.reply.pointee.error($0) }
        } else {
            return
        }
        connection.pointee.closesAfterReply = true
    }

    // MARK: Replies

    /// Enforces the hard output limit and the memory limit while a reply is being built.
    func limitReplies(of connection: UnsafeMutablePointer<ClientConnection>) {
        connection.reply.pointee.admits = { [unowned self] demand in
            if connection.pointee.hosted?.session.isRelayed == true,
                demand.outputBytes > HostedSession.relayedReplyBytesMax
            {
                return false
            }
            let hardBytes = connection.pointee.outputLimit(limits.output).hardBytes
            if hardBytes > 0, demand.outputBytes > hardBytes {
                warnings.noteClosed(
                    connection, "it does not read its replies", bytes: demand.outputBytes,
                    limit: .clientOutputBufferLimit)
                connection.pointee.closesAfterReply = true
                return false
            }
            if RequestMemory(node, countedBytes: connection.pointee.countedBytes).admits(demand) {
                // Count a large reply before it is allocated, or every loop could take the same spare memory.
                if demand.ownBytes > MemoryGrant.ungrantedBytesMax {
                    connection.pointee.countMemory(on: node, expectedBytes: demand.ownBytes)
                }
                return true
            }
            reportLargeReply(connection, bytes: demand.outputBytes)
            return false
        }
    }

    /// Appends a reply that another thread has built. `bytes` is nil if the reply overflowed on that thread.
    func deliver(reply bytes: [UInt8]?, to connection: UnsafeMutablePointer<ClientConnection>) {
        if let bytes { return bytes.withView { connection.reply.pointee.append(encoded: $0) } }
        connection.reply.pointee.markOverflowed()
        reportLargeReply(connection, bytes: RequestMemory(node).temporaryBytesMax)
    }

    private func reportLargeReply(_ connection: UnsafeMutablePointer<ClientConnection>, bytes: Int) {
        warnings.noteClosed(connection, "its replies need too much memory", bytes: bytes, limit: .maxmemory)
        connection.pointee.closesAfterReply = true
    }

    /// Push messages arrive whether or not the client reads, so enforce the hard limit before the next send.
    @inline(__always)
    func checkPushes(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let limit = connection.pointee.outputLimit(limits.output).hardBytes
        guard limit > 0, connection.pointee.unsentBytes + connection.pointee.deferredPushes.count > limit else {
            return
        }
        connection.pointee.closesAfterReply = true
        giveUp(connection)
    }

    /// Handles a full socket. A client over its limits is closed; otherwise epoll reports when it is writable again.
    func holdBack(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let pending = connection.pointee.unsentBytes
        connection.pointee.countMemory(on: node)
        if node.memory.areClientsOverLimit, connection.pointee.countedBytes > 0 { closeSlowestReader() }
        census.noteOutput(bytes: pending)
        if connection.pointee.unreadSince == .zero {
            connection.pointee.unreadSince = monotonicTime
        }
        let limit = connection.pointee.outputLimit(limits.output)
        if connection.pointee.floodsUnauthenticated || limit.hardBytes > 0 && pending > limit.hardBytes {
            return giveUp(connection)
        }
        if limit.softBytes == 0 || pending <= limit.softBytes {
            connection.pointee.overSoftLimitSince = .zero
        } else if connection.pointee.overSoftLimitSince == .zero {
            connection.pointee.overSoftLimitSince = monotonicTime
            hasClientOverSoftLimit = true
        }
    }

    /// Closes the client of this loop that holds the most memory among those with unsent replies, unless together they
    /// hold little, or no other client holds any. Each client may have one large reply, so their sum needs a limit.
    @inline(never)
    private func closeSlowestReader() {
        // Consider only clients with unsent replies, because the excess may instead come from unfinished requests, or
        // from another loop's clients. A buffer counts in full, although the kernel may have taken most of it.
        let readers = connections.slots.lazy.compactMap { $0 }.filter {
            $0.pointee.unsentBytes > 0 && !self.scheduler.isClosing($0)
        }
        guard readers.reduce(0, { $0 + $1.pointee.countedBytes }) > RequestMemory.bytesMin / shared.counters.count,
            let largest = readers.max(by: { $0.pointee.countedBytes < $1.pointee.countedBytes }),
            largest.pointee.countedBytes < node.memory.clientBytes.load(ordering: .relaxed)
        else { return }
        warnings.noteClosed(
            largest, "the unread replies of all clients need too much memory", bytes: largest.pointee.countedBytes,
            limit: .maxmemory)
        largest.pointee.closesAfterReply = true
        scheduler.closeLater(largest)
    }

    /// Closes the clients that have been over their soft output limit for too long. Called by the tick, because a
    /// client that neither reads nor sends causes no event.
    func closeUnread() {
        guard exchange(&hasClientOverSoftLimit, with: false) else { return }
        for case let connection? in connections.slots {
            guard connection.pointee.overSoftLimitSince != .zero else { continue }
            hasClientOverSoftLimit = true
            let elapsed = monotonicTime - connection.pointee.overSoftLimitSince
            if elapsed > Int64(connection.pointee.outputLimit(limits.output).softSeconds) * 1000 {
                giveUp(connection)
            }
        }
    }

    private func giveUp(_ connection: UnsafeMutablePointer<ClientConnection>) {
        warnings.noteUnread(connection)
        scheduler.closeLater(connection)
    }
}
