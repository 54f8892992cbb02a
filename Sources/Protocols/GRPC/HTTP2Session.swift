/// One end of an HTTP/2 connection that carries gRPC: bytes in, bytes out, and calls to its streams.
///
/// nghttp2 does the framing, header compression and flow control. It also ends a connection that floods it with resets,
/// CONTINUATION frames, pings or settings.
import A2Base
import A2CHTTP2

/// One gRPC call. The session invokes the methods of this class from within `HTTP2Session.receive` and `send`, so they
/// must not call those two.
open class HTTP2Stream {
    /// Data that flow control or the socket has not admitted yet.
    public final var outgoing = ByteBuffer(capacity: 32)
    fileprivate final var id: Int32 = 0
    /// The index of this stream in the session's `streams`.
    fileprivate final var position = 0
    fileprivate final var hasSentHead = false
    fileprivate final var ending = Ending.open

    fileprivate enum Ending {
        case open, endOfData
        case trailers(CallStatus)
    }

    public init() {}

    /// A header or a trailer.
    open func take(_ name: ByteView, _ value: ByteView) {}
    open func headersEnded() {}
    open func take(data: ByteView) {}
    open func inputEnded() {}
    /// `outgoing` has become empty.
    open func drained() {}
    /// Called when the stream is complete, or has been reset by either side.
    open func closed() {}
    /// Called before a server reuses this closed stream for a later request. An override must clear all state of the
    /// earlier request.
    open func startOver() {}
}

public final class HTTP2Session {
    public private(set) var streams: [HTTP2Stream] = []
    /// The other end has sent its preface.
    public private(set) var isEstablished = false
    private var handle: OpaquePointer?
    private var hasFailed = false
    /// A server makes the stream for a request with this.
    public var accept: (() -> HTTP2Stream)?
    /// Closed streams, kept so that a call allocates none.
    private var spareStreams: [HTTP2Stream] = []

    public static let streamsMax = 128
    private static let spareStreamsMax = 32
    /// About what nghttp2 allocates for a connection: a frame buffer and two header tables.
    public static let memoryBytes = 28 << 10

    public init(isServer: Bool) {
        var callbacks = Self.makeCallbacks()
        var options = OpaquePointer?.none
        precondition(nghttp2_option_new(&options) == 0, "no memory for HTTP/2")
        nghttp2_option_set_no_closed_streams(options, 1)
        let context = Unmanaged.passUnretained(self).toOpaque()
        let create = isServer ? nghttp2_session_server_new2 : nghttp2_session_client_new2
        precondition(create(&handle, callbacks, context, options) == 0, "no memory for HTTP/2")
        nghttp2_session_callbacks_del(callbacks.take())
        nghttp2_option_del(options)
        let settings = [
            (NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, Self.streamsMax), (NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, 1 << 20),
            (NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, CallHead.bytesMax),
        ].map { nghttp2_settings_entry(settings_id: Int32($0.rawValue), value: UInt32($1)) }
        check(nghttp2_submit_settings(handle, 0, settings, settings.count))
        check(nghttp2_session_set_local_window_size(handle, 0, 0, 4 << 20))
    }

    deinit { nghttp2_session_del(handle) }

    /// Nothing more will be received or sent.
    public var hasEnded: Bool {
        hasFailed || nghttp2_session_want_read(handle) == 0 && nghttp2_session_want_write(handle) == 0
    }

    public func receive(_ bytes: ByteView) {
        guard !hasFailed else { return }
        if nghttp2_session_mem_recv(handle, bytes.start, bytes.count) < 0 { hasFailed = true }
    }

    /// Appends frames until there are no more, or `output` has `bytesMax`.
    public func send(into output: inout ByteBuffer, bytesMax: Int) {
        var start: UnsafePointer<UInt8>?
        while !hasFailed, output.count < bytesMax {
            let count = nghttp2_session_mem_send(handle, &start)
            if count < 0 { hasFailed = true }
            guard count > 0, let start else { return }
            output.append(ByteView(start: start, count: count))
        }
    }

    private func check(_ result: Int32) { if result < 0, nghttp2_is_fatal(result) != 0 { hasFailed = true } }

    private func insert(_ stream: HTTP2Stream) {
        stream.position = streams.count
        streams.append(stream)
    }

    private func remove(_ stream: HTTP2Stream) {
        assert(streams[stream.position] === stream, "a stream is closed twice")
        let last = streams.removeLast()
        if last !== stream {
            streams[stream.position] = last
            last.position = stream.position
        }
        stream.closed()
        guard accept != nil, spareStreams.count < Self.spareStreamsMax else { return }
        stream.outgoing.removeAll()
        stream.outgoing.shrink(to: 1024)
        spareStreams.append(stream)
    }

    private func takeStream() -> HTTP2Stream? {
        // Reuse a closed stream only if nothing else refers to it: the session's owner may still have it in a list.
        guard var stream = spareStreams.popLast(), isKnownUniquelyReferenced(&stream) else { return accept?() }
        stream.hasSentHead = false
        stream.ending = .open
        stream.startOver()
        return stream
    }

    public func releaseSpareStreams() { spareStreams = [] }

    // MARK: The server's side

    /// Sends the stream's outgoing data. If `status` is not nil, it is sent after the data, and ends the call.
    public func respond(_ stream: HTTP2Stream, status: CallStatus?) {
        if let status { stream.ending = .trailers(status) }
        if exchange(&stream.hasSentHead, with: true) { return check(nghttp2_session_resume_data(handle, stream.id)) }
        Self.withFields(head: "200", status: stream.outgoing.isEmpty ? status : nil) { fields, count in
            var provider = Self.provider(for: stream)
            if status != nil, stream.outgoing.isEmpty {
                check(nghttp2_submit_response(handle, stream.id, fields, count, nil))
            } else {
                check(nghttp2_submit_response(handle, stream.id, fields, count, &provider))
            }
        }
    }

    public func refuse(_ stream: HTTP2Stream, httpStatus: StaticString) {
        Self.withFields(head: httpStatus, status: CallStatus(.internalError, "this port serves only gRPC")) {
            check(nghttp2_submit_response(handle, stream.id, $0, $1, nil))
        }
    }

    public func reset(_ stream: HTTP2Stream) {
        check(nghttp2_submit_rst_stream(handle, 0, stream.id, NGHTTP2_CANCEL.rawValue))
    }

    /// Sends GOAWAY, which tells the client the last call that this server has processed, so that the client can repeat
    /// later calls elsewhere.
    public func goAway() {
        check(nghttp2_submit_goaway(handle, 0, nghttp2_session_get_last_proc_stream_id(handle), 0, nil, 0))
    }

    /// All that a server sends to a client that it does not admit: empty SETTINGS, and GOAWAY with the reason.
    public static func refusal(reason: ByteView) -> [UInt8] {
        let text = reason.raw.prefix(200)
        return [0, 0, 0, 4, 0, 0, 0, 0, 0] + [0, 0, UInt8(8 + text.count), 7, 0, 0, 0, 0, 0]
            + [0, 0, 0, 0, 0, 0, 0, UInt8(NGHTTP2_REFUSED_STREAM.rawValue)] + text
    }

    // MARK: The client's side

    /// Starts a call whose whole request is in the stream's outgoing data.
    public func request(_ stream: HTTP2Stream, headers: [(name: StaticString, value: [UInt8])]) {
        var values = ByteBuffer(capacity: headers.reduce(0) { $0 + $1.value.count })
        let fields = headers.map { header in
            values.append(header.value)
            return Self.field(header.name, values.view.dropFirst(values.count - header.value.count))
        }
        var provider = Self.provider(for: stream)
        stream.ending = .endOfData
        stream.id = nghttp2_submit_request(handle, nil, fields, fields.count, &provider, provider.source.ptr)
        withExtendedLifetime(values) {}
        if stream.id < 0 { hasFailed = true } else { insert(stream) }
    }

    // MARK: Headers

    private static func field(_ name: StaticString, _ value: ByteView) -> nghttp2_nv {
        nghttp2_nv(
            name: UnsafeMutablePointer(mutating: name.utf8Start), value: UnsafeMutablePointer(mutating: value.start),
            namelen: name.utf8CodeUnitCount, valuelen: value.count, flags: UInt8(NGHTTP2_NV_FLAG_NO_COPY_NAME.rawValue))
    }

    private static func field(_ name: StaticString, constant: StaticString) -> nghttp2_nv {
        var field = field(name, ByteView(constant))
        field.flags |= UInt8(NGHTTP2_NV_FLAG_NO_COPY_VALUE.rawValue)
        return field
    }

    /// The headers of a response, its trailers, or both in one block.
    private static func withFields(
        head: StaticString?, status: CallStatus?, _ body: (UnsafePointer<nghttp2_nv>?, Int) -> Void
    ) {
        withUnsafeTemporaryAllocation(of: nghttp2_nv.self, capacity: 5) { fields in
            var count = 0
            func add(_ field: nghttp2_nv) {
                fields.initializeElement(at: count, to: field)
                count += 1
            }
            if let head {
                add(field(":status", constant: head))
                add(field("content-type", constant: "application/grpc"))
            }
            guard let status, status.code != .ok else {
                if status != nil { add(field("grpc-status", constant: "0")) }
                return body(fields.baseAddress, count)
            }
            let code = status.code.rawValue
            ([48 + code / 10, 48 + code % 10] + status.encodedMessage).withView { texts in
                add(field("grpc-status", code < 10 ? texts.slice(1, 1) : texts.slice(0, 2)))
                add(field("grpc-message", texts.dropFirst(2)))
                if status.code == .unimplemented { add(field("grpc-accept-encoding", constant: "identity")) }
                body(fields.baseAddress, count)
            }
        }
    }

    // MARK: Callbacks

    private static func provider(for stream: HTTP2Stream) -> nghttp2_data_provider {
        nghttp2_data_provider(source: nghttp2_data_source(ptr: Unmanaged.passUnretained(stream).toOpaque())) {
            handle, _, target, capacity, flags, source, _ in
            guard let target, let flags, let address = source?.pointee.ptr else { return 0 }
            return Unmanaged<HTTP2Stream>.fromOpaque(address)._withUnsafeGuaranteedRef {
                HTTP2Session.read($0, handle: handle, into: target, capacity: capacity, flags: &flags.pointee)
            }
        }
    }

    private static func read(
        _ stream: HTTP2Stream, handle: OpaquePointer?, into target: UnsafeMutablePointer<UInt8>, capacity: Int,
        flags: inout UInt32
    ) -> Int {
        let count = min(capacity, stream.outgoing.count)
        target.update(from: stream.outgoing.view.start, count: count)
        stream.outgoing.consume(count)
        guard stream.outgoing.isEmpty else { return count }
        if count > 0 { stream.drained() }
        switch stream.ending {
        case .open: return count > 0 ? count : Int(NGHTTP2_ERR_DEFERRED.rawValue)
        case .endOfData: flags |= NGHTTP2_DATA_FLAG_EOF.rawValue
        case .trailers(let status):
            flags |= NGHTTP2_DATA_FLAG_EOF.rawValue | NGHTTP2_DATA_FLAG_NO_END_STREAM.rawValue
            var result: Int32 = 0
            withFields(head: nil, status: status) { result = nghttp2_submit_trailer(handle, stream.id, $0, $1) }
            if result != 0 { return Int(NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue) }
        }
        return count
    }

    // Lends the session to a callback of nghttp2. A callback runs inside a method of the session, which owns the open
    // streams. So neither the session nor a stream is retained, which would cost two atomic operations for each header
    // and frame.

    @inline(__always)
    private static func withSession(_ context: UnsafeMutableRawPointer?, _ body: (HTTP2Session) -> Void) {
        if let context { Unmanaged<HTTP2Session>.fromOpaque(context)._withUnsafeGuaranteedRef(body) }
    }

    @inline(__always)
    private static func withStream(_ handle: OpaquePointer?, _ id: Int32, _ body: (HTTP2Stream) -> Void) {
        guard let address = nghttp2_session_get_stream_user_data(handle, id) else { return }
        Unmanaged<HTTP2Stream>.fromOpaque(address)._withUnsafeGuaranteedRef(body)
    }

    private func begin(_ frame: UnsafePointer<nghttp2_frame>) {
        guard frame.pointee.hd.type == NGHTTP2_HEADERS.rawValue, frame.pointee.headers.cat == NGHTTP2_HCAT_REQUEST,
            let stream = takeStream()
        else { return }
        stream.id = frame.pointee.hd.stream_id
        insert(stream)
        check(nghttp2_session_set_stream_user_data(handle, stream.id, Unmanaged.passUnretained(stream).toOpaque()))
    }

    private func received(_ header: nghttp2_frame_hd) {
        isEstablished = true
        let isHeaders = header.type == NGHTTP2_HEADERS.rawValue
        guard isHeaders || header.type == NGHTTP2_DATA.rawValue else { return }
        Self.withStream(handle, header.stream_id) { stream in
            if isHeaders { stream.headersEnded() }
            if UInt32(header.flags) & NGHTTP2_FLAG_END_STREAM.rawValue != 0 { stream.inputEnded() }
        }
    }

    private static func makeCallbacks() -> OpaquePointer? {
        var callbacks: OpaquePointer?
        precondition(nghttp2_session_callbacks_new(&callbacks) == 0, "no memory for HTTP/2")
        nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks) { _, frame, context in
            if let frame { HTTP2Session.withSession(context) { $0.begin(frame) } }
            return 0
        }
        nghttp2_session_callbacks_set_on_header_callback(callbacks) {
            handle, frame, name, nameCount, value, valueCount, _, _ in
            guard let frame, let name else { return 0 }
            let value = value.map { ByteView(start: $0, count: valueCount) } ?? .empty
            HTTP2Session.withStream(handle, frame.pointee.hd.stream_id) {
                $0.take(ByteView(start: name, count: nameCount), value)
            }
            return 0
        }
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) { handle, _, id, data, count, _ in
            if let data { HTTP2Session.withStream(handle, id) { $0.take(data: ByteView(start: data, count: count)) } }
            return 0
        }
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { _, frame, context in
            if let frame { HTTP2Session.withSession(context) { $0.received(frame.pointee.hd) } }
            return 0
        }
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { handle, id, _, context in
            guard let address = nghttp2_session_get_stream_user_data(handle, id) else { return 0 }
            // This local reference keeps the stream alive while the session removes it.
            let stream = Unmanaged<HTTP2Stream>.fromOpaque(address).takeUnretainedValue()
            HTTP2Session.withSession(context) { $0.remove(stream) }
            return 0
        }
        return callbacks
    }
}
