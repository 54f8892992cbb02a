/// Carries a load connection's commands as calls of a2.v1.Redis/Execute, with the interface of `Socket`.
///
/// Workers keep writing and reading RESP. Replies are returned in the order of the requests.
import A2Base
import A2GRPC
import A2OS
import A2RESP
import A2RESPClient
import A2TLS

final class CallTunnel {
    private final class Call: HTTP2Stream {
        var response = ByteBuffer(capacity: 64)
        var isSuccessful = false
        var failure = "ERR the call was reset"
        var isClosed = false

        override func take(_ name: ByteView, _ value: ByteView) {
            if name == ByteView("grpc-status") { isSuccessful = value == ByteView("0") }
            if name == ByteView("grpc-message") { failure = value.string }
        }

        override func take(data: ByteView) { response.append(data) }
        override func closed() { isClosed = true }
    }

    private let socket: Int32
    private let tls: TLSStream?
    private let session = HTTP2Session(isServer: false)
    private let headers: [(name: StaticString, value: [UInt8])]
    private var calls: ArraySlice<Call> = []
    private var requests = ByteBuffer()
    private var parser = ReplyParser()
    private var replies = ReplyWriter()
    private var unsent = ByteBuffer()

    init(_ socket: Int32, _ tls: TLSStream?, to target: LoadTarget) {
        self.socket = socket
        self.tls = tls
        tls?.negotiateHTTP2()
        var fields: [(StaticString, String)] = [
            (":method", "POST"), (":scheme", tls == nil ? "http" : "https"), (":path", RedisService.executePath),
            (":authority", Endpoint(host: target.endpoint.host, port: target.loadPort).description),
            ("content-type", "application/grpc"), ("te", "trailers"),
        ]
        if let password = target.endpoint.password {
            fields.append(
                ("authorization", "Basic " + "\(target.endpoint.user ?? ""):\(password)".withBytes(Base64.encoded)))
        }
        headers = fields.map { ($0, Array($1.utf8)) }
    }

    /// Takes all the bytes, which are whole commands, or returns a negated errno.
    func send(_ bytes: ByteView) -> Int {
        requests.append(bytes)
        while let arguments = nextCommand() {
            let call = Call()
            call.outgoing.appendMessage { for argument in arguments { $0.append(field: 1, bytes: argument) } }
            session.request(call, headers: headers)
            calls.append(call)
        }
        return flush() ?? bytes.count
    }

    private func nextCommand() -> [[UInt8]]? {
        if !requests.isEmpty, requests.view[0] != UInt8(ascii: "*"), let end = requests.view.firstIndex(of: 13) {
            defer { requests.consume(end + 2) }
            return requests.view.slice(0, end).raw.split(separator: 32).map(Array.init)
        }
        guard case .reply(let command) = parser.next(&requests) else { return nil }
        return command.elements?.compactMap(\.bytes)
    }

    /// Receives the replies, translated to RESP, as `Socket.receive` does. It also sends pending output, so call it
    /// when the socket becomes writable too.
    func receive(into bytes: UnsafeMutablePointer<UInt8>, count: Int) -> Int {
        var result = count
        while result == count {
            result = tls?.receive(into: bytes, count: count) ?? Socket.receive(socket, into: bytes, count: count)
            if result > 0 { session.receive(ByteView(start: bytes, count: result)) }
        }
        let failure = result > 0 || result == Errno.wouldBlock ? flush() : result
        while let call = calls.first, call.isClosed {
            calls.removeFirst()
            writeReply(of: call)
        }
        let taken = min(count, replies.buffer.count)
        guard taken > 0 else { return failure ?? Errno.wouldBlock }
        bytes.update(from: replies.buffer.view.start, count: taken)
        replies.buffer.consume(taken)
        return taken
    }

    private func writeReply(of call: Call) {
        guard call.isSuccessful else { return replies.error(call.failure) }
        let start = replies.mark
        do throws(CallStatus) {
            guard let response = try CallMessage.first(in: call.response.view, bytesMax: .max) else {
                throw .malformedMessage
            }
            try RedisService.write(response: response, to: &replies)
        } catch {
            replies.truncate(to: start) { _ in }
            replies.error("ERR " + error.message)
        }
    }

    /// Sends as much pending output as the socket takes. Returns a negated errno if the connection is lost; otherwise
    /// nil.
    private func flush() -> Int? {
        session.send(into: &unsent, bytesMax: .max)
        while !unsent.isEmpty {
            let count = tls?.send(unsent.view) ?? Socket.send(socket, unsent.view)
            if count == Errno.wouldBlock { break }
            if count <= 0 { return count }
            unsent.consume(count)
        }
        return session.hasEnded ? Errno.connectionReset : nil
    }
}
