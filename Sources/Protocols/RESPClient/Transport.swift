/// A socket that carries RESP, with or without TLS.
///
/// No call waits, not even for the name lookup or the connect: the caller polls `interest` and applies its own time
/// limits. Any failure closes the transport.
import A2Base
import A2OS
import A2RESP
import A2TLS

public final class Transport {
    public enum Failure: Error {
        /// The name did not resolve, or no connect could be started.
        case unreachable(SystemError)
        case connect(reason: String)
        /// The TLS settings are unusable.
        case security(ClientError)
        case closedByServer
        case broken(reason: String)
        case malformed(ReplyFailure)
    }

    private enum State {
        case resolving(NameLookup)
        case connecting(untried: ArraySlice<SocketAddress>)
        case open
        case closed
    }

    private let endpoint: Endpoint
    private var state = State.closed
    private(set) var socket: Int32 = -1
    private(set) var tls: TLSStream?
    private var incoming = ByteBuffer(capacity: 16 * 1024)
    private var outgoing = ByteBuffer(capacity: 4 * 1024)
    private var parser: ReplyParser

    /// Starts to connect; `finishConnecting` continues.
    public init(_ endpoint: Endpoint, replyBytesMax: Int = Limits.bulkBytesMax, heldBytesMax: Int = .max)
        throws(Failure)
    {
        self.endpoint = endpoint
        parser = ReplyParser(bulkBytesMax: replyBytesMax, heldBytesMax: heldBytesMax)
        if endpoint.socketPath == nil,
            let found = try? SocketAddress.resolve(endpoint.host, port: endpoint.port, numbersOnly: true)
        {
            try connect(to: found[...])
            return
        }
        do {
            if let path = endpoint.socketPath {
                socket = try Socket.connect(path: path).release()
                state = .connecting(untried: [])
            } else {
                state = .resolving(try NameLookup(host: endpoint.host, port: endpoint.port))
            }
        } catch { throw .unreachable(error) }
    }

    init(_ endpoint: Endpoint, connected socket: Int32) {
        self.endpoint = endpoint
        self.socket = socket
        state = .open
        parser = ReplyParser(bulkBytesMax: Int(Int32.max))
    }

    deinit { close() }

    public func close() {
        switch exchange(&state, with: .closed) {
        case .resolving, .closed: return
        case .connecting, .open:
            tls?.end()
            Socket.close(socket)
        }
    }

    public var isOpen: Bool { if case .open = state { true } else { false } }

    var unsentByteCount: Int { outgoing.count }

    public var interest: Readiness {
        switch state {
        case .resolving(let lookup): Readiness(lookup.descriptor)
        case .connecting: Readiness(socket, wantsRead: false, wantsWrite: true)
        case .open, .closed: Readiness(socket, wantsWrite: !outgoing.isEmpty && tls?.isEstablished != false)
        }
    }

    // MARK: Connecting

    /// Tries each address of the name in turn. True once the socket is connected; the TLS handshake comes later.
    public func finishConnecting() throws(Failure) -> Bool {
        if case .resolving(let lookup) = state, let result = lookup.result {
            let found: [SocketAddress]
            do { found = try result.get() } catch { throw failed(.unreachable(error)) }
            let family = endpoint.family
            let isFirst = { (address: SocketAddress) in family == .any || address.isIPv6 == (family == .preferSix) }
            try connect(to: (found.filter(isFirst) + found.filter { !isFirst($0) })[...])
        }
        guard case .connecting(let untried) = state,
            Readiness.wait(socket, reading: false, writing: true, timeoutMilliseconds: 0) == .ready
        else { return isOpen }
        let refusal = Socket.pendingError(socket)
        if refusal != 0 {
            if untried.isEmpty { throw failed(.connect(reason: Self.reason(Int(refusal)))) }
            try connect(to: untried)
            return false
        }
        state = .open
        do { tls = try ClientSecurity.stream(over: socket, to: endpoint) } catch { throw failed(.security(error)) }
        return true
    }

    /// True once the TLS handshake is complete, or if there is none. The transport must be open.
    public func finishHandshake() throws(Failure) -> Bool {
        guard let tls, case let result = tls.shakeHands(), result <= 0 else { return true }
        if result == Errno.wouldBlock { return false }
        throw lost(result)
    }

    private func connect(to addresses: ArraySlice<SocketAddress>) throws(Failure) {
        close()
        var untried = addresses
        var failure = Failure.connect(reason: "the name has no address")
        while let address = untried.popFirst() {
            do {
                socket = try address.beginConnecting()
                Socket.setNoDelay(socket)
                state = .connecting(untried: untried)
                return
            } catch { failure = .unreachable(error) }
        }
        throw failure
    }

    // MARK: Requests and replies

    /// Queues a command for `flush`.
    public func append(_ arguments: [[UInt8]]) { outgoing.append(request: arguments) }

    func append(raw bytes: [UInt8]) { outgoing.append(bytes) }

    /// Sends as much as the socket accepts. The transport must be open.
    public func flush() throws(Failure) {
        while !outgoing.isEmpty {
            let count = tls?.send(outgoing.view) ?? Socket.send(socket, outgoing.view)
            if count == Errno.wouldBlock { return }
            // The server may have sent the reason before it closed, so the next read reports the failure.
            if count == Errno.brokenPipe || count == Errno.connectionReset { return outgoing.removeAll() }
            if count < 0 { throw lost(count) }
            outgoing.consume(count)
        }
        outgoing.shrink(to: 1 << 20)
    }

    /// Reads once, and returns false if no bytes were available. The transport must be open.
    public func fill() throws(Failure) -> Bool {
        // Use larger reads for a long reply.
        incoming.reserve(incoming.isEmpty ? 16 * 1024 : 128 * 1024)
        let room = incoming.writableCount
        let count =
            tls?.receive(into: incoming.writable, count: room)
            ?? Socket.receive(socket, into: incoming.writable, count: room)
        if count == Errno.wouldBlock { return false }
        guard count > 0 else { throw lost(count) }
        incoming.commit(count)
        if count == room { tls?.takeBuffered(into: &incoming) }
        return true
    }

    /// The next complete reply or push among the bytes that `fill` has read.
    public func nextValue() throws(Failure) -> ReplyValue? {
        switch parser.next(&incoming) {
        case .incomplete: return nil
        case .failure(let failure): throw failed(.malformed(failure))
        case .reply(let value): return value
        }
    }

    func releaseReplies() { parser.releaseReplies() }

    /// Moves the bytes that `fill` has read, and no reply has consumed, to the end of `buffer`.
    public func takeInput(into buffer: inout ByteBuffer) {
        buffer.append(incoming.view)
        incoming.removeAll()
    }

    private func lost(_ result: Int) -> Failure {
        failed(result == 0 ? .closedByServer : .broken(reason: tls?.failure ?? Self.reason(result)))
    }

    private func failed(_ failure: Failure) -> Failure {
        close()
        return failure
    }

    private static func reason(_ result: Int) -> String {
        SystemError(operation: "", errno: Int32(clamping: -result)).reason
    }
}

extension ByteBuffer {
    /// Appends a command as an array of bulk strings.
    public mutating func append(request arguments: [[UInt8]]) {
        append(UInt8(ascii: "*"))
        append(decimal: arguments.count)
        append("\r\n")
        for argument in arguments {
            append(UInt8(ascii: "$"))
            append(decimal: argument.count)
            append("\r\n")
            append(argument)
            append("\r\n")
        }
    }
}
