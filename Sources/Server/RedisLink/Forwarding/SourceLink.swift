/// One connection of an event loop to a primary of the source. No method blocks, and replies stay as RESP bytes.
import A2Base
import A2NodeState
import A2OS
import A2RESP
import A2RESPClient

public final class SourceLink {
    let primary: SourcePrimary
    let endpoint: Endpoint
    /// Why the link is closed; nil while it is usable.
    private(set) var failure: String?
    private(set) var isEstablished = false
    private(set) var hasOverflowed = false
    /// The numbers of commands sent and answered since the link was opened.
    private(set) var sentCount = 0
    private(set) var answeredCount = 0
    private var transport: Transport?
    private var isPolled = false
    private var input = ByteBuffer(capacity: 1024)
    private var scanner = ReplyScanner()
    private var scannedBytes = 0
    private var replies: [[UInt8]] = []
    private var replyBytes = 0

    static let clientName = "a2-forward"
    public static let keepAliveSeconds = 10

    init(to primary: SourcePrimary, on node: Node) {
        self.primary = primary
        endpoint = Endpoint(host: primary.host, port: primary.port).withSourceLogin(node.settings)
        do { transport = try Transport(endpoint) } catch { fail(error) }
    }

    var isAwaitingReplies: Bool { failure == nil && answeredCount < sentCount }
    /// Whether the link is open but not registered with the poller yet, so that ticks have to advance it.
    var needsTicks: Bool { failure == nil && !isPolled }

    func close(because reason: String) {
        failure = failure ?? reason
        transport = nil
    }

    private func fail(_ error: Transport.Failure) { close(because: ClientError(error, endpoint).description) }

    /// Returns the place that the command's reply will have in `takeReplies`.
    @discardableResult
    func append(_ words: [[UInt8]]) -> Int {
        transport?.append(words)
        sentCount += 1
        return replies.count + sentCount - answeredCount - 1
    }

    func flush() {
        do { if isEstablished { try transport?.flush() } } catch { fail(error) }
    }

    func takeReplies() -> [[UInt8]] {
        replyBytes = 0
        return exchange(&replies, with: [])
    }

    /// Connects, sends and receives as far as the socket allows.
    func transfer(_ poller: borrowing Poller, token: UInt64, on node: Node) {
        guard let transport else { return }
        do throws(Transport.Failure) {
            if !isPolled {
                guard try transport.finishConnecting() else { return }
                isPolled = (try? poller.add(transport.interest.descriptor, token: token)) != nil
                guard isPolled else { return close(because: "this node cannot poll another socket") }
                Socket.setKeepAlive(transport.interest.descriptor, seconds: Self.keepAliveSeconds)
            }
            if !isEstablished { isEstablished = try transport.finishHandshake() }
            guard isEstablished else { return }
            try transport.flush()
            while failure == nil, try transport.fill() {
                transport.takeInput(into: &input)
                splitReplies()
                let bytes = replyBytes + input.count
                hasOverflowed = bytes > RequestMemory.bytesMin && bytes > RequestMemory(node).temporaryBytesMax
                if hasOverflowed { close(because: "its replies need too much memory") }
            }
        } catch { fail(error) }
    }

    private func splitReplies() {
        while !input.isEmpty {
            switch scanner.scan(input.view.start, &scannedBytes, input.count, expected: nil) {
            case .incomplete: return
            case .reply where answeredCount < sentCount:
                replies.append(input.view.slice(0, scannedBytes).array)
                replyBytes += scannedBytes
                answeredCount += 1
                input.consume(exchange(&scannedBytes, with: 0))
            case .reply, .malformed: return close(because: "\(endpoint) has sent an invalid reply")
            }
        }
        input.shrink(to: 1 << 14)
    }
}

extension [UInt8] {
    /// Whether these bytes, an encoded reply, are an error.
    var isErrorReply: Bool { first == UInt8(ascii: "-") }

    var parsedReply: ReplyValue? {
        var parser = ReplyParser()
        var buffer = ByteBuffer(capacity: count)
        buffer.append(self)
        return if case .reply(let value) = parser.next(&buffer) { value } else { nil }
    }
}
