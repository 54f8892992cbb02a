/// A worker's connection setup, loss and reconnection.
import A2Base
import A2OS
import A2RESP
import A2RESPClient
import A2TLS
import A2ToolSupport

extension LoadWorker {
    private static let greetingMilliseconds: Int64 = 10_000

    /// Opens all connections and waits for their setup; false after reporting a failure.
    func connectAll() -> Bool {
        for index in 0..<connectionCount {
            if board.isStopped { return false }
            do {
                let target = plan.targets[connections[index].node]
                connections[index].socket = try target.connect()
                let reached = Socket.peerAddress(connections[index].socket)
                let known = addresses[connections[index].node]
                connections[index].addressIndex = known.firstIndex { $0.description == reached } ?? 0
                try adopt(index)
                greet(index)
            } catch {
                board.fail(ToolFailure(3, error.description))
                return false
            }
        }
        let deadline = SystemClock.monotonicTime + Self.greetingMilliseconds
        while openCount < connectionCount, !board.isStopped {
            _ = turnWithoutSending(milliseconds: 10)
            if SystemClock.monotonicTime > deadline {
                board.fail(
                    ToolFailure(3, "the server does not answer: check its address, its TLS settings and its load"))
            }
        }
        return !board.isStopped
    }

    private func adopt(_ index: Int) throws(SystemError) {
        Socket.setNoDelay(connections[index].socket)
        try poller.add(connections[index].socket, token: UInt64(index))
    }

    /// Sends the setup commands on a new connection.
    private func greet(_ index: Int) {
        let target = plan.targets[connections[index].node]
        do {
            connections[index].tls = try ClientSecurity.stream(over: connections[index].socket, to: target.endpoint)
        } catch { return board.fail(ToolFailure.client(error)) }
        if target.grpcPort != nil {
            connections[index].tunnel = CallTunnel(connections[index].socket, connections[index].tls, to: target)
        }
        var prologue = target.prologue
        // A TLS connection without setup commands sends ECHO, so that the handshake is not timed with the first
        // request.
        if connections[index].tls != nil, prologue.replies == 0 { prologue = (Array("ECHO 1\r\n".utf8), 1) }
        connections[index].database = target.endpoint.database
        connections[index].prologueLeft = prologue.replies
        connections[index].state = .greeting
        if prologue.replies == 0 { return didOpen(index) }
        connections[index].output.append(prologue.bytes)
        send(index)
    }

    /// Handles a reply to a setup command.
    func greeted(_ index: Int) {
        connections[index].prologueLeft -= 1
        if connections[index].scanner.isError {
            let text = errorText(index)
            let isRefusal = ["WRONGPASS", "NOAUTH", "NOPERM", "ERR AUTH", "ERR Client sent AUTH"].contains {
                text.hasPrefix($0)
            }
            let name = plan.targets[connections[index].node].name
            board.fail(ToolFailure(isRefusal ? 4 : 1, "\(name): \(text)"))
            return
        }
        if connections[index].prologueLeft == 0 { didOpen(index) }
    }

    private func didOpen(_ index: Int) {
        connections[index].state = .open
        openCount += 1
        if startAt > 0 { mayStart(index) }
    }

    /// A reply without a request: a fatal error, or a protocol violation.
    func unexpected(_ index: Int) {
        let name = plan.targets[connections[index].node].name
        let text = connections[index].scanner.isError ? errorText(index) : "a reply to nothing"
        board.fail(ToolFailure(1, "\(name): \(text)"))
    }

    // MARK: Lost connections

    /// Handles a lost connection and its unanswered requests.
    func lose(_ index: Int) {
        if startAt == 0, let failure = connections[index].tls?.failure {
            board.fail(
                ToolFailure(3, "\(plan.targets[connections[index].node].name): \(failure)"))
        }
        abandonPending(index, as: "CONNECTION")
        drop(index)
        connections[index].retryAt = SystemClock.monotonicNanoseconds + Self.retryNanoseconds
        // A round-robin client continues with its other connections.
        if startAt > 0, isClosedLoop || isRouted, plan.takesTurns {
            var other = connections[index].successor
            while other != index, connections[other].state != .open { other = connections[other].successor }
            if other != index { mayStart(other) }
        }
    }

    private func drop(_ index: Int) {
        if connections[index].state == .open { openCount -= 1 }
        if connections[index].socket >= 0 { Socket.close(connections[index].socket) }
        connections[index].socket = -1
        connections[index].tls = nil
        connections[index].tunnel = nil
        connections[index].state = .closed
        connections[index].output.removeAll()
        connections[index].carry.removeAll()
        connections[index].scanner = ReplyScanner()
        connections[index].prologueLeft = 0
        connections[index].sequenceReplies = 0
        connections[index].sequenceError = nil
        connections[index].unmarked = 0
    }

    func abandonPending(_ index: Int, as code: String) {
        while connections[index].pending.count > 0 {
            let request = connections[index].pending.removeFirst()
            pendingTotal -= 1
            guard request.command >= 0 else { continue }
            if plan.tracksKeys, request.key < unacknowledged.count { unacknowledged[request.key] += 1 }
            // Requests that are abandoned after a stop are no errors, because a stopped run does not wait for their
            // replies.
            guard request.isMeasured, !board.isStopped else { continue }
            counts[connections[index].node * commandCount + Int(request.command)].errors += 1
            errors[code, default: 0] += 1
        }
    }

    /// Closes a connection and opens a new one, as a run without keep-alive does after each batch.
    func reconnect(_ index: Int) {
        drop(index)
        beginConnecting(index)
    }

    func reviveConnections() {
        let now = SystemClock.monotonicNanoseconds
        for index in 0..<connectionCount
        where connections[index].state == .closed && now >= connections[index].retryAt {
            beginConnecting(index)
        }
    }

    private func beginConnecting(_ index: Int) {
        let node = connections[index].node
        connections[index].retryAt = SystemClock.monotonicNanoseconds + Self.retryNanoseconds
        do {
            if plan.targets[node].endpoint.socketPath != nil {
                connections[index].socket = try plan.targets[node].connect()
                try adopt(index)
                return greet(index)
            }
            guard let address = addresses[node].dropFirst(connections[index].addressIndex).first else { return }
            connections[index].socket = try address.beginConnecting()
            connections[index].state = .connecting
            try adopt(index)
        } catch {
            failConnecting(index)
        }
    }

    private func failConnecting(_ index: Int) {
        drop(index)
        let addressCount = max(addresses[connections[index].node].count, 1)
        connections[index].addressIndex = (connections[index].addressIndex + 1) % addressCount
    }

    func finishConnecting(_ index: Int) {
        if Socket.pendingError(connections[index].socket) != 0 {
            failConnecting(index)
            return
        }
        greet(index)
    }
}
