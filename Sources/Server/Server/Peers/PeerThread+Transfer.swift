/// Moves bytes in both directions, and closes links.
///
/// A peer that does not read is no longer read once its pending output exceeds the limit, so it cannot request more.
import A2Base
import A2Membership
import A2NodeState
import A2OS
import A2TLS
import Synchronization

extension PeerThread where Machine: ~Copyable {
    /// A link that has moved this much at once may have more to move.
    private static var bulkBytesMin: Int { 64 * 1024 }
    /// Sockets are read and written side by side once they move this much at once. Then copying and TLS outweigh the
    /// wake-up of a thread.
    private static var sharedBytesMin: Int { workLimit(128 * 1024, small: 512) }
    private static var outputBytesKept: Int { 256 * 1024 }
    private static var closeMillisecondsMax: Int64 { 1000 }

    // MARK: Receiving

    func receiveAll() {
        hasReceivedBulk = false
        readInLanes()
        for socket in orderedSockets where !socket.isPostponed {
            if socket.isUnauthenticated, socket.wantsReading { postpone(socket) } else { read(socket) }
        }
        if !strangers.isEmpty { serveStrangers() }
    }

    private func readInLanes() {
        guard shared.mailboxes.count > 1, orderedSockets.count(where: \.isBulky) > 1 else { return }
        let sockets = orderedSockets.filter { socket in
            guard socket.isBulky, socket.isOpen, !socket.isUnauthenticated else { return false }
            updatePause(socket)
            return socket.wantsReading && !hasWaitingInput(socket)
        }
        let delays = sockets.map { machine.deliveryDelayMilliseconds(link: $0.link) }
        let time = now.monotonic
        withUnsafeTemporaryAllocation(of: Int.self, capacity: sockets.count) { counts in
            machine.lanes.forEach(sockets.count) { index, _ in
                counts[index] = sockets[index].receive(delayMilliseconds: delays[index], now: time)
            }
            for (socket, count) in zip(sockets, counts) { noteReceived(count, on: socket) }
        }
    }

    private func noteReceived(_ count: Int, on socket: PeerSocket) {
        guard count > 0 else { return }
        control.inputBytes.add(UInt64(count), ordering: .relaxed)
        if count >= Self.bulkBytesMin { hasReceivedBulk = true }
        socket.isBulky = count >= Self.sharedBytesMin
        socket.hasUndeliveredInput = true
    }

    /// Whether the socket has been read, and the machine has yet to handle some of its messages.
    func hasWaitingInput(_ socket: PeerSocket) -> Bool {
        socket.hasUndeliveredInput || machine.hasWaitingInput(link: socket.link)
    }

    private func postpone(_ socket: PeerSocket) {
        socket.isPostponed = true
        strangers.add(socket.link, from: socket.address, stage: socket.handshake == .awaitsFirstBytes ? .new : .opening)
    }

    private func serveStrangers() {
        if strangers.count > 2 * options.unauthenticatedMax { strangers.removeAll { [sockets] in sockets[$0] == nil } }
        guard let start = strangers.beginSlice() else { return }
        while let link = strangers.next(inSliceFrom: start) {
            guard let socket = sockets[link] else { continue }
            socket.isPostponed = false
            read(socket)
        }
    }

    private func read(_ socket: PeerSocket) {
        switch socket.state {
        case .dialling, .closing: break
        case .open: receive(socket)
        case .lingering: if socket.mayHaveInput { discardInput(socket) }
        }
    }

    private func receive(_ socket: PeerSocket) {
        updatePause(socket)
        if socket.handshake != nil, socket.mayHaveInput {
            shakeHands(socket)
            socket.mayHaveInput = socket.handshake == nil
        }
        if hasWaitingInput(socket) {
            if socket.isPaused { return }
            deliver(socket)
        } else {
            let delay = machine.deliveryDelayMilliseconds(link: socket.link)
            noteReceived(socket.receive(delayMilliseconds: delay, now: now.monotonic), on: socket)
            if socket.hasUndeliveredInput { deliver(socket) }
        }
        guard let reason = socket.endReason, !machine.hasWaitingInput(link: socket.link) else { return }
        if socket.delayed.isEmpty, socket.isOpen { finish(socket, reason) }
    }

    private func deliver(_ socket: PeerSocket) {
        // A time from before the input was read would make the peer's clock look ahead.
        now = .now
        socket.hasUndeliveredInput = false
        machine.receive(link: socket.link, &socket.input, now)
        if socket.isUnauthenticated, machine.isProved(link: socket.link) {
            socket.isUnauthenticated = false
            unauthenticated.remove(socket.link, from: socket.address)
        }
        if !hasReceivedBulk { socket.input.shrink(to: PeerSocket.inputBytesKept) }
        needsTurn = true
    }

    private func updatePause(_ socket: PeerSocket) {
        let waiting = machine.waitingByteCount(link: socket.link)
        let bound = socket.isPaused ? options.bufferBytes / 2 : options.bufferBytes
        // On a full disk, pause only the links that bring data. That state can last for hours, and the node must still
        // learn whether a peer is fitter to serve clients.
        let isLogBehind =
            shared.isLogBehind && (shared.node.diskGate == nil || machine.bringsData(link: socket.link))
            || machine.wouldWaitForDisk(link: socket.link)
        socket.isPaused = waiting > bound || socket.delayed.count > bound || isLogBehind
        if isLogBehind { machine.notePausedForLog(link: socket.link) }
    }

    /// Drops what arrives until the other end has closed too.
    private func discardInput(_ socket: PeerSocket) {
        _ = socket.receive(delayMilliseconds: 0, now: .distantFuture)
        socket.input.removeAll()
        if socket.endReason != nil { forget(socket) }
    }

    // MARK: Sending

    func flushAll() {
        sendInLanes()
        for socket in orderedSockets where socket.isLink {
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

    /// Passes the TCP counters of the watched links to the machine when a reading is due. This needs no timer, because
    /// the heartbeats cause several turns a second.
    func sampleLoss() {
        guard now.monotonic >= nextSample else { return }
        nextSample = now.monotonic + PacketLoss.readingMilliseconds
        for socket in orderedSockets where socket.isOpen && machine.watchesLoss(link: socket.link) {
            guard let (sent, resent, acknowledged) = Socket.sendCounters(socket.descriptor) else { continue }
            let counters = PacketLoss.Counters(
                sentSegments: sent, resentSegments: resent, acknowledgedBytes: acknowledged)
            machine.note(counters, link: socket.link, now)
        }
    }

    /// Nil unless the socket has output and may have room for it.
    private func sendableOutput(of socket: PeerSocket) -> UnsafeMutablePointer<ByteBuffer>? {
        guard socket.isLink, socket.hasRoom, socket.handshake != .underWay else { return nil }
        return machine.output(link: socket.link).flatMap { $0.pointee.isEmpty ? nil : $0 }
    }

    private func sendInLanes() {
        guard shared.mailboxes.count > 1 else { return }
        var bulky: [(socket: PeerSocket, output: UnsafeMutablePointer<ByteBuffer>)] = []
        for socket in orderedSockets {
            guard let output = sendableOutput(of: socket), output.pointee.count >= Self.sharedBytesMin else { continue }
            bulky.append((socket, output))
        }
        guard bulky.count > 1 else { return }
        withUnsafeTemporaryAllocation(of: Int.self, capacity: bulky.count) { counts in
            machine.lanes.forEach(bulky.count) { index, _ in
                counts[index] = bulky[index].socket.send(&bulky[index].output.pointee)
            }
            for (link, count) in zip(bulky, counts) { noteSent(count, of: link.output, on: link.socket) }
        }
    }

    private func flush(_ socket: PeerSocket) {
        guard let output = sendableOutput(of: socket) else { return }
        noteSent(socket.send(&output.pointee), of: output, on: socket)
    }

    private func noteSent(_ total: Int, of output: UnsafeMutablePointer<ByteBuffer>, on socket: PeerSocket) {
        if socket.endReason != nil, !socket.hasRoom {
            needsTurn = true
            if case .closing(_, let reason) = socket.state {
                socket.state = .closing(until: now.monotonic, reason: reason)
            }
        }
        control.outputBytes.add(UInt64(total), ordering: .relaxed)
        machine.noteSent(link: socket.link, byteCount: total, now)
        // The machine may have paused for lack of room, or the socket can take the remainder at once.
        if total >= Self.bulkBytesMin, socket.hasRoom { needsTurn = true }
        // During a bulk transfer, a new buffer for each turn would cost its page faults each time.
        if socket.isLink, total < Self.bulkBytesMin { output.pointee.shrink(to: Self.outputBytesKept) }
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
                until: now.monotonic + Self.closeMillisecondsMax, reason: reason)
        case .closing, .lingering: break
        }
    }

    /// Ends a link and tells the machine that it is closed. After an orderly close the socket lingers, so that the
    /// other end can read the last bytes.
    func finish(_ socket: PeerSocket, _ reason: String) {
        control.linkCount.subtract(1, ordering: .relaxed)
        if case .closing = socket.state, socket.endReason == nil, socket.hasRoom {
            Socket.endOutput(socket.descriptor)
            socket.state = .lingering(until: now.monotonic + Self.closeMillisecondsMax)
            socket.mayHaveInput = true
        } else {
            forget(socket)
        }
        machine.closed(link: socket.link, reason: reason, now)
        needsTurn = true
    }

    func forget(_ socket: PeerSocket) {
        remove(socket)
        socket.closeDescriptor()
    }

    /// Handles the timeouts that have passed.
    func expire() {
        let time = now.monotonic
        if let until = deafUntil, until <= time { listenAgain() }
        for socket in orderedSockets {
            switch socket.state {
            case .dialling(let dial): if dial.until <= time { failDial(socket, dial) }
            case .open: continue
            case .closing(let until, let reason): if until <= time { finish(socket, reason) }
            case .lingering(let until): if until <= time { forget(socket) }
            }
        }
    }
}
