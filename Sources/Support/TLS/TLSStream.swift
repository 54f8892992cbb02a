/// TLS over one non-blocking socket, with the interface of `Socket`. Confined to the socket's thread.
///
/// A request costs one read and one write, as without TLS: OpenSSL reads through `SocketBIO`, which treats a short read
/// as a drained socket. After a short `receive`, no data is pending here or in the socket.
import A2Base
import A2COpenSSL
import A2OS

public final class TLSStream {
    public enum Role {
        case acceptor
        /// The name or address that the certificate must match, if it is verified.
        case dialler(name: String?)
    }

    private let session: OpaquePointer
    private let transport: UnsafeMutablePointer<SocketBIO>
    /// The reason the stream failed, or nil.
    public private(set) var failure: String?

    /// The caller still owns the socket and closes it.
    public init(_ socket: Int32, _ context: TLSContext, _ role: Role) throws(TLSFailure) {
        session = try require(SSL_new(context.handle), "a TLS session")
        transport = .allocate(capacity: 1)
        transport.initialize(to: SocketBIO(socket: socket))
        let wire = try SocketBIO.wrap(transport)
        SSL_set_bio(session, wire, wire)
        guard case .dialler(let name) = role else {
            SSL_set_accept_state(session)
            return
        }
        SSL_set_connect_state(session)
        guard let name else { return }
        // OpenSSL takes an empty name as the request to check none.
        guard !name.isEmpty else { throw TLSFailure("the server name is empty") }
        try require(SSL_set1_host(session, name), name)
        if !isAddress(name) { a2_tls_send_name(session, name) }
    }

    deinit {
        SSL_free(session)
        transport.deallocate()
    }

    /// Whether the pending input starts a TLS handshake; nil until enough has arrived.
    public static func beginsHandshake(_ socket: Int32) -> Bool? {
        var start: [UInt8] = [0, 0]
        let count = Socket.peek(socket, into: &start)
        if count == Errno.wouldBlock || count == 1 && start[0] == 0x16 { return nil }
        return start.withView(beginsHandshake)
    }

    public static func beginsHandshake(_ bytes: ByteView) -> Bool {
        bytes.count >= 2 && bytes[0] == 0x16 && bytes[1] == 3
    }

    /// Call before the handshake.
    public func negotiateHTTP2() { a2_tls_negotiate_http2(session) }

    public var isEstablished: Bool { SSL_is_init_finished(session) == 1 }

    /// Advances the handshake. Returns a positive number once it is complete, otherwise 0 at the end of the stream or a
    /// negated errno. `send` and `receive` also advance it.
    public func shakeHands() -> Int {
        transport.pointee.beginCall()
        return outcome(SSL_do_handshake(session))
    }

    /// Bytes read, 0 at the end of the stream, or a negated errno.
    public func receive(into bytes: UnsafeMutableRawPointer, count: Int) -> Int {
        if failure != nil { return Errno.protocolError }
        let transport = transport
        transport.pointee.beginCall()
        var total = 0
        while total < count {
            let got = outcome(SSL_read(session, bytes + total, Int32(clamping: count - total)))
            if got <= 0 { return total > 0 ? total : got }
            total += got
            transport.pointee.noteDecrypted(bytes: got)
            if transport.pointee.isDrained, SSL_has_pending(session) == 0 { break }
        }
        return total
    }

    /// Appends to `buffer` the input that OpenSSL has buffered, which poll does not report. It does not read the
    /// socket.
    public func takeBuffered(into buffer: inout ByteBuffer) {
        transport.pointee.readsSocket = false
        defer { transport.pointee.readsSocket = true }
        while true {
            buffer.reserve(16 << 10)
            let count = receive(into: buffer.writable, count: buffer.writableCount)
            if count <= 0 { return }
            buffer.commit(count)
        }
    }

    /// Bytes taken, or a negated errno. After `Errno.wouldBlock` the next call has to begin with the same bytes.
    public func send(_ bytes: ByteView) -> Int {
        if failure != nil { return Errno.protocolError }
        transport.pointee.beginCall()
        let sent = SSL_write(session, bytes.start, Int32(clamping: bytes.count))
        // OpenSSL reports the other end's close_notify in place of what stopped the write.
        if sent <= 0, transport.pointee.error < 0 {
            ERR_clear_error()
            return transport.pointee.error
        }
        let result = outcome(sent)
        return result == 0 ? Errno.brokenPipe : result
    }

    /// Sends close_notify if that does not block.
    public func end() {
        if failure == nil, isEstablished, SSL_shutdown(session) < 0 { ERR_clear_error() }
    }

    /// The peer's certificate, if it presented a valid one.
    public var verifiedCertificate: Certificate? {
        guard SSL_get_verify_result(session) == X509_V_OK else { return nil }
        return SSL_get0_peer_certificate(session).map(Certificate.init(sharing:))
    }

    /// The hash of the peer's certificate, regardless of its issuer. The handshake proved that the peer has its key.
    public var presentedFingerprint: String? {
        SSL_get0_peer_certificate(session).map { Certificate(sharing: $0).fingerprint }
    }

    /// The channel binding of RFC 9266: equal at both ends and unique to the session. Nil during the handshake.
    public var binding: [UInt8]? {
        let label = "EXPORTER-Channel-Binding"
        var bytes = [UInt8](repeating: 0, count: 32)
        let result = SSL_export_keying_material(session, &bytes, bytes.count, label, label.utf8.count, nil, 0, 0)
        return result == 1 ? bytes : nil
    }

    @inline(__always)
    private func outcome(_ result: Int32) -> Int { result > 0 ? Int(result) : interruption(result) }

    private func interruption(_ result: Int32) -> Int {
        switch SSL_get_error(session, result) {
        case SSL_ERROR_WANT_READ, SSL_ERROR_WANT_WRITE: return Errno.wouldBlock
        case SSL_ERROR_ZERO_RETURN: return 0
        case SSL_ERROR_SYSCALL:
            ERR_clear_error()
            return transport.pointee.error
        default:
            let reason = TLSFailure.takeReason() ?? "protocol error"
            let verdict = SSL_get_verify_result(session)
            let isAboutCertificate = verdict != X509_V_OK && SSL_get_verify_mode(session) != SSL_VERIFY_NONE
            failure =
                reason + (isAboutCertificate ? ": " + String(cString: X509_verify_cert_error_string(verdict)) : "")
            return Errno.protocolError
        }
    }
}
