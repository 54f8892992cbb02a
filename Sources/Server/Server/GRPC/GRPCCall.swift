/// The state of one gRPC call. It collects what arrives on its stream; `GRPCConnection` moves it forward.
import A2Base
import A2GRPC

final class GRPCCall: HTTP2Stream {
    enum Stage {
        case readsHead
        case awaitsRequest(MethodReference)
        case awaitsStart(MethodReference, at: MonotonicTime)
        case runs(MethodReference)
        /// The status has been submitted, or the stream is gone. Further input is dropped.
        case ended
    }

    /// Not retained, because the connection owns the HTTP/2 session, which owns this call.
    private let connection: Unmanaged<GRPCConnection>
    var stage = Stage.readsHead
    /// Set while the stage is `awaitsStart` or `runs`. As a payload of `Stage`, it would be retained at every test of
    /// the stage.
    var plan: CallPlan?
    private(set) var head = CallHead()
    /// The runner of the call's commands. If the stage is not `runs`, the runner is checking the call's password.
    var runner: CallRunner?
    /// The call's password has been accepted, so it may hold more memory.
    var isAuthenticated = false
    var deadline = MonotonicTime.distantFuture
    /// The call is in the connection's list of calls to advance.
    var isDue = false
    /// The call's share of the connection's totals.
    var counted = CallMemory()
    private var incoming = ByteBuffer(capacity: 64)
    /// The size of the request whose commands wait or run.
    private(set) var requestBytes = 0
    private(set) var hasInputEnded = false

    init(_ connection: GRPCConnection) { self.connection = .passUnretained(connection) }

    var method: MethodReference? {
        switch stage {
        case .awaitsRequest(let method), .awaitsStart(let method, _), .runs(let method): method
        case .readsHead, .ended: nil
        }
    }

    var hasEnded: Bool { if case .ended = stage { true } else { false } }

    var memory: CallMemory {
        let input = incoming.capacity + requestBytes + (head.authorization?.count ?? 0)
        return CallMemory(
            requestBytes: input, unauthenticatedBytes: isAuthenticated ? 0 : input, responseBytes: outgoing.count)
    }

    func end() {
        stage = .ended
        plan = nil
        requestBytes = 0
        head = CallHead()
        incoming.removeAll()
        incoming.shrink(to: 64)
    }

    /// The plan for the next request; nil if that has not arrived.
    func takeRequest(_ method: MethodReference, _ context: CallContext) throws(CallStatus) -> CallPlan? {
        guard let message = try CallMessage.first(in: incoming.view, bytesMax: method.requestBytesMax) else {
            if hasInputEnded, !incoming.isEmpty { throw .malformedMessage }
            if hasInputEnded, method.shape != .streamsBoth { throw Self.notOneRequest }
            return nil
        }
        let length = CallMessage.prefixBytes + message.count
        if method.shape != .streamsBoth {
            guard incoming.count == length else { throw Self.notOneRequest }
            guard hasInputEnded else { return nil }
        }
        let plan = try method.plan(message, context)
        requestBytes = length
        incoming.consume(length)
        incoming.shrink(to: 1024)
        return plan
    }

    private static let notOneRequest = CallStatus(.unimplemented, "this method takes exactly one request message")

    // MARK: Events of the stream

    @inline(__always)
    private func withConnection(_ body: (GRPCConnection) -> Void) { connection._withUnsafeGuaranteedRef(body) }

    override func startOver() {
        assert(hasEnded && runner == nil && !isDue && counted.requestBytes == 0, "a call is reused before its end")
        stage = .readsHead
        isAuthenticated = false
        deadline = .distantFuture
        hasInputEnded = false
    }

    override func take(_ name: ByteView, _ value: ByteView) {
        if case .readsHead = stage { head.take(name, value) }
    }

    override func headersEnded() {
        if case .readsHead = stage { withConnection { $0.begin(self) } }
    }

    override func take(data: ByteView) {
        guard !hasEnded else { return }
        incoming.append(data)
        withConnection { $0.noteInput(of: self) }
    }

    override func inputEnded() {
        hasInputEnded = true
        withConnection { $0.markDue(self) }
    }

    override func drained() {
        outgoing.shrink(to: 1024)
        withConnection { $0.noteDrained(self) }
    }

    override func closed() { withConnection { $0.noteClosed(self) } }
}

/// The bytes that calls hold.
struct CallMemory {
    var requestBytes = 0
    /// The part of `requestBytes` that belongs to calls whose password has not been accepted.
    var unauthenticatedBytes = 0
    var responseBytes = 0

    mutating func replace(_ old: CallMemory, with new: CallMemory) {
        requestBytes += new.requestBytes - old.requestBytes
        unauthenticatedBytes += new.unauthenticatedBytes - old.unauthenticatedBytes
        responseBytes += new.responseBytes - old.responseBytes
    }
}
