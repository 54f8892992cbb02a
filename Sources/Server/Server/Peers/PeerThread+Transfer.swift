/// Moves bytes in both directions, and closes links.
///
/// A peer that does not read is no longer read once its pending output exceeds the limit, so it cannot request more.
import A2Base
import A2Membership
import A2OS
import A2TLS
import Synchronization

extension PeerThread where Machine: ~Copyable {
    /// The most bytes that one link may receive, and send, in one turn.
    private static var turnBytesMax: Int { 1 << 20 }
    private static var receiveBytesMin: Int { 64 * 1024 }
    /// A link that has sent this much at once may have more to send.
    private static var bulkBytesMin: Int { 64 * 1024 }
    private static var outputBytesKept: Int { 256 * 1024 }
    private static var closeMillisecondsMax: Int64 { 1000 }

    // MARK: Receiving

    func receiveAll() {
        for socket in Array(sockets.values) {
            switch socket.state {
            case .dialling: continue
            case .open: receive(socket)
            case .closing: continue
            case .lingering: if socket.mayHaveInput { discardInput(socket) }
            }
        }
    }

    private func receive(_ socket: PeerSocket) {
        updatePause(socket)
        if socket.handshake != nil, socket.mayHaveInput {
            shakeHands(socket)
            socket.mayHaveInput = socket.handshake == nil
        }
        let delay = Int64(machine.deliveryDelayMilliseconds(link: socket.link))
        if socket.mayHaveInput, !socket.isPaused {
            socket.mayHaveInput = false
            // Read directly into the input buffer only if nothing is delayed.
            if delay == 0, socket.delayed.isEmpty {
                let before = socket.input.count
                read(socket, into: &socket.input)
                if socket.input.count > before { deliver(socket) }
            } else {
                var bytes = ByteBuffer(capacity: Self.receiveBytesMin)
                read(socket, into: &bytes)
                if !bytes.isEmpty {
                    socket.delayed.append(bytes.view, dueMilliseconds: now.monotonicMilliseconds + delay)
                }
            }
        }
        if socket.delayed.take(into: &socket.input, nowMilliseconds: now.monotonicMilliseconds) { deliver(socket) }
        if let reason = socket.endReason, socket.delayed.isEmpty, socket.isOpen { finish(socket, reason) }
    }

    private func deliver(_ socket: PeerSocket) {
        machine.receive(link: socket.link, &socket.input, now)
        if socket.isUnauthenticated, machine.isProved(link: socket.link) {
            socket.isUnauthenticated = false
            unauthenticated.remove(socket.link, from: socket.address)
        }
        socket.input.shrink(to: PeerSocket.inputBytesKept)
        needsTurn = true
    }

    private func read(_ socket: PeerSocket, into buffer: inout ByteBuffer) {
        var total = 0
        while total < Self.turnBytesMax {
            buffer.reserve(Self.receiveBytesMin)
            let wanted = min(buffer.writableCount, Self.turnBytesMax - total)
            let got =
                socket.tls?.receive(into: buffer.writable, count: wanted)
                ?? Socket.receive(socket.descriptor, into: buffer.writable, count: wanted)
            if got <= 0 {
                if got != Errno.wouldBlock { socket.endReason = socket.tls?.failure ?? Self.reason(got, "receive") }
                break
            }
            buffer.commit(got)
            total += got
        }
        if total >= Self.turnBytesMax { socket.mayHaveInput = true }
        control.inputBytes.add(UInt64(total), ordering: .relaxed)
    }

    private static func reason(_ result: Int, _ operation: String) -> String {
        result == 0 ? "closed by the peer" : SystemError(operation: operation, errno: Int32(-result)).reason
    }

    private func updatePause(_ socket: PeerSocket) {
        let waiting = machine.waitingByteCount(link: socket.link)
        let bound = socket.isPaused ? options.bufferBytes / 2 : options.bufferBytes
        let isLogBehind = shared.isLogBehind
        socket.isPaused = waiting > bound || socket.delayed.count > bound || isLogBehind
        if isLogBehind { machine.notePausedForLog(link: socket.link) }
    }

    /// Drops what arrives until the other end has closed too.
    private func discardInput(_ socket: PeerSocket) {
        socket.mayHaveInput = false
        var buffer = ByteBuffer(capacity: Self.receiveBytesMin)
        read(socket, into: &buffer)
        if socket.endReason != nil { forget(socket) }
    }

    // MARK: Sending

    func flushAll() {
        for socket in Array(sockets.values) where socket.isLink {
            flush(socket)
            if case .closing(_, let reason) = socket.state,
                machine.output(link: socket.link)?.pointee.isEmpty ?? true
            {
                finish(socket, reason)
            } else {
                updatePause(socket)
            }
        }
    }

    private func flush(_ socket: PeerSocket) {
        guard socket.hasRoom, socket.handshake != .underWay, let output = machine.output(link: socket.link),
            !output.pointee.isEmpty
        else { return }
        var total = 0
        while !output.pointee.isEmpty, total < Self.turnBytesMax {
            let sent = socket.tls?.send(output.pointee.view) ?? Socket.send(socket.descriptor, output.pointee.view)
            if sent <= 0 {
                if sent == Errno.wouldBlock { socket.hasRoom = false } else { broken(socket, sent) }
                break
            }
            output.pointee.consume(sent)
            total += sent
        }
        control.outputBytes.add(UInt64(total), ordering: .relaxed)
        machine.noteSent(link: socket.link, byteCount: total, now)
        // The machine may have paused for lack of room, or the socket can take the remainder at once.
        if total >= Self.bulkBytesMin, socket.hasRoom { needsTurn = true }
        if socket.isLink, output.pointee.isEmpty { output.pointee.shrink(to: Self.outputBytesKept) }
    }

    private func broken(_ socket: PeerSocket, _ result: Int) {
        socket.hasRoom = false
        // Earlier input must still be read; it may hold the reason for a refusal.
        if socket.isOpen {
            socket.endReason = socket.endReason ?? Self.reason(result, "send")
            socket.mayHaveInput = true
            needsTurn = true
        } else if case .closing(_, let reason) = socket.state {
            socket.state = .closing(untilMilliseconds: now.monotonicMilliseconds, reason: reason)
        }
    }

    // MARK: Closing

    /// Closes a link at the machine's request, after sending its pending output.
    func close(_ link: Int, reason: String = "closed by this node") {
        guard let socket = sockets[link] else { return }
        switch socket.state {
        case .dialling:
            // This happens only at shutdown, because the machine does not know the link yet.
            forget(socket)
        case .open:
            socket.state = .closing(
                untilMilliseconds: now.monotonicMilliseconds + Self.closeMillisecondsMax, reason: reason)
        case .closing, .lingering: break
        }
    }

    /// Notifies the machine. The socket lingers if that may help the other end.
    func finish(_ socket: PeerSocket, _ reason: String) {
        control.linkCount.subtract(1, ordering: .relaxed)
        if case .closing = socket.state, socket.endReason == nil, socket.hasRoom {
            Socket.endOutput(socket.descriptor)
            socket.state = .lingering(untilMilliseconds: now.monotonicMilliseconds + Self.closeMillisecondsMax)
            socket.mayHaveInput = true
        } else {
            forget(socket)
        }
        machine.closed(link: socket.link, reason: reason, now)
        needsTurn = true
    }

    func forget(_ socket: PeerSocket) {
        sockets[socket.link] = nil
        if socket.isUnauthenticated { unauthenticated.remove(socket.link, from: socket.address) }
        socket.closeDescriptor()
    }

    /// Handles the timeouts that have passed.
    func expire() {
        let time = now.monotonicMilliseconds
        if let until = deafUntilMilliseconds, until <= time { listenAgain() }
        for socket in Array(sockets.values) {
            switch socket.state {
            case .dialling(let dial): if dial.untilMilliseconds <= time { giveUpDialling(socket, dial) }
            case .open: continue
            case .closing(let until, let reason): if until <= time { finish(socket, reason) }
            case .lingering(let until): if until <= time { forget(socket) }
            }
        }
    }
}
