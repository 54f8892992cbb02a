/// Reading into the query buffer. `LargeArguments` reads what has a block of its own.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import A2Uring

extension ClientSockets {
    /// The most input read from one connection per turn, so that a flooding client does not starve the others.
    private static var turnBytesMax: Int { 256 * 1024 }
    private static var firstReceiveBytesMin: Int { 1024 }

    /// Adds a read of the event's client socket to `transfers`. Returns false, and adds nothing, if the batch is full
    /// or the event needs more than a plain read into the query buffer.
    @inline(__always)
    func addReceive(for event: PollEvent, to transfers: TransferBatch) -> Bool {
        guard event.token < DirectLinkTable.firstToken, event.isReadable, !event.isClosed, !transfers.isFull,
            let slot = connections.slot(of: event.token), let connection = connections[slot],
            connection.pointee.hasPlainSocket, connection.pointee.blockBytesMissing == 0,
            !connection.pointee.isUploading,
            !connection.output.pointee.hasOutput, !leavesInput(of: connection)
        else { return false }
        let wanted = reserveQuery(connection)
        transfers.receive(
            from: connection.pointee.descriptor, into: connection.pointee.query.writable, count: wanted, tag: slot)
        return true
    }

    /// Whether the client's input is left unread in the socket for now, as backpressure on a client that waits.
    @inline(__always)
    private func leavesInput(of connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        connection.pointee.isAwaitingSync || connection.pointee.isPostponed || connection.pointee.hasYielded
            || connection.pointee.query.count >= connection.pointee.queryBytesMax
            || connection.pointee.isSuspended && connection.pointee.query.count > Self.turnBytesMax
                && !connection.pointee.isBackpressured
    }

    /// Reads until the socket is drained or the connection's share of the turn is used up. `firstResult` is the result
    /// of the first read, if a `TransferBatch` has already made it. Returns false at the end of the input.
    @inline(__always) @discardableResult
    func receive(_ connection: UnsafeMutablePointer<ClientConnection>, firstResult: Int? = nil) -> Bool {
        if connection.pointee.handshake != nil { return true }
        var firstResult = firstResult
        if firstResult == nil, leavesInput(of: connection) {
            connection.pointee.mayHaveInput = true
            return true
        }
        var total = 0
        var isOpen = true
        connection.pointee.mayHaveInput = false
        while true {
            if connection.pointee.isUploading, firstResult == nil, pausesUpload(of: connection, hasRead: total > 0) {
                break
            }
            let (got, wanted) =
                connection.pointee.blockBytesMissing > 0
                ? connection.pointee.receiveArgument(on: node)
                : receiveIntoQuery(connection, result: firstResult.take())
            if got <= 0 {
                isOpen = got == -11
                if !isOpen { end(connection, got) }
                break
            }
            total += got
            // Edge-triggered: a short read means drained, unless the end of the stream is still to come.
            if got < wanted, !connection.pointee.peerHasClosed { break }
            // The login pool is limited after each turn, so its members must not grow much within one.
            let hasUsedShare = total >= Self.turnBytesMax || connection.pointee.isInLoginPool
            if hasUsedShare || connection.pointee.query.count >= connection.pointee.queryBytesMax {
                connection.pointee.mayHaveInput = true
                scheduler.continueReading(connection)
                break
            }
        }
        if total > 0 {
            if connection.pointee.lastCommand == nil { refuseHandshake(connection) }
            connection.pointee.lastActive = monotonicTime
            LoopCounters.bump(counters.inputBytes, total)
            LoopCounters.bump(counters.reads, 1)
            scheduler.makeReady(connection)
        }
        return isOpen
    }

    @inline(__always)
    private func reserveQuery(_ connection: UnsafeMutablePointer<ClientConnection>) -> Int {
        // The buffer grows only for a client that fills it, because a pool has thousands that never do.
        connection.pointee.query.reserve(
            connection.pointee.query.isEmpty ? Self.firstReceiveBytesMin : ClientConnection.receiveBytesMin)
        return min(connection.pointee.query.writableCount, Self.turnBytesMax)
    }

    @inline(__always)
    private func receiveIntoQuery(_ connection: UnsafeMutablePointer<ClientConnection>, result: Int?) -> (
        got: Int, wanted: Int
    ) {
        let wanted = reserveQuery(connection)
        let got = result ?? connection.pointee.receive(into: connection.pointee.query.writable, count: wanted)
        if got > 0 { connection.pointee.query.commit(got) }
        return (got, wanted)
    }

    /// Handles the end of the client's input. If the client has closed its side, what it sent before is still executed.
    /// If the connection broke, it is aborted.
    private func end(_ connection: UnsafeMutablePointer<ClientConnection>, _ result: Int) {
        connection.pointee.hasEnded = true
        if case .peers = connection.pointee.suspension { connection.pointee.closesAfterReply = true }
        if result < 0 { connection.pointee.abort() }
        scheduler.makeReady(connection)
    }
}
