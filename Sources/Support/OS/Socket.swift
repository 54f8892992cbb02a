/// The setup of TCP and Unix sockets, and the raw calls of the event loops.
///
/// All sockets are non-blocking and close-on-exec. Hot-path calls take raw descriptors and return a count or a negated
/// errno (see `Errno`); setup calls throw.
import A2Base
import A2CLinux

#if canImport(Glibc)
    import Glibc
#endif

public enum Socket {
    /// Listens on a numeric address or host name; "*" is every IPv4 address, "::*" every IPv6 one. IPv6
    /// listeners take IPv6 only, so that both families can listen on one port. Port 0 lets the system choose.
    public static func listen(
        address: String, port: UInt16, backlog: Int = 511, sharingPort: Bool = false
    ) throws(SystemError) -> Descriptor {
        // A simulated machine has one address, of IPv4.
        let listener =
            simulated.map { address.contains(":") ? -EAFNOSUPPORT : $0.listen(port: port) }
            ?? a2_listen(address, port, Int32(clamping: backlog), sharingPort ? 1 : 0)
        let name = address.contains(":") ? "[\(address)]" : address
        return Descriptor(owning: try check(listener, "listen on \(name):\(port)"))
    }

    /// Like `listen(address:port:)`, for an address of the bind option. With a leading '-' the address is optional, and
    /// the result is nil if it is unavailable. The caller owns the descriptor.
    public static func listen(
        binding address: String, port: UInt16, backlog: Int
    ) throws(SystemError) -> Int32? {
        let isOptional = address.hasPrefix("-")
        do {
            let name = isOptional ? String(address.dropFirst()) : address
            return try listen(address: name, port: port, backlog: backlog).release()
        } catch {
            // EADDRNOTAVAIL, EAFNOSUPPORT, EPROTONOSUPPORT, ENOPROTOOPT: Redis ignores these too.
            if isOptional, [99, 97, 93, 92].contains(error.errno) { return nil }
            throw error
        }
    }

    /// Listens on a Unix socket. With `permissions` 0 the umask decides.
    public static func listen(path: String, permissions: UInt32, backlog: Int) throws(SystemError) -> Descriptor {
        Descriptor(owning: try check(a2_listen_unix(path, Int32(clamping: backlog), permissions), "listen on \(path)"))
    }

    /// Tries each address of the host in turn, for at most `timeoutMilliseconds` each. Blocks, so no loop may call it.
    public static func connect(
        address: String, port: UInt16, timeoutMilliseconds: Int = 5000
    ) throws(SystemError) -> Descriptor {
        let socket = a2_connect(address, port, Int32(clamping: timeoutMilliseconds))
        return Descriptor(owning: try check(socket, "connect to \(address):\(port)"))
    }

    /// Connects to a Unix socket.
    public static func connect(path: String) throws(SystemError) -> Descriptor {
        Descriptor(owning: try check(a2_connect_unix(path), "connect to \(path)"))
    }

    /// Two connected Unix sockets, which the caller owns.
    public static func pair() throws(SystemError) -> (Int32, Int32) {
        if let simulated { return simulated.makeSocketPair() }
        var ends: [Int32] = [-1, -1]
        let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
        guard socketpair(AF_UNIX, type, 0, &ends) == 0 else { throw SystemError(operation: "socketpair", errno: errno) }
        return (ends[0], ends[1])
    }

    /// The port that the socket is bound to.
    public static func localPort(_ socket: Int32) -> UInt16 {
        let address = localAddress(socket)
        guard let colon = address.lastIndex(of: ":") else { return 0 }
        return UInt16(address[address.index(after: colon)...]) ?? 0
    }

    /// The next connection's descriptor, or a negated errno; the caller owns it.
    @inline(__always)
    public static func accept(_ listener: Int32) -> Int32 { simulated?.accept(listener) ?? a2_accept(listener) }

    /// Bytes read, 0 at the end of the stream, or a negated errno.
    @inline(__always)
    public static func receive(_ socket: Int32, into bytes: UnsafeMutableRawPointer, count: Int) -> Int {
        simulated?.receive(socket, into: bytes, count: count, consumes: true) ?? a2_receive(socket, bytes, count)
    }

    /// Bytes sent, or a negated errno. Never raises SIGPIPE.
    @inline(__always)
    public static func send(_ socket: Int32, _ bytes: UnsafeRawPointer, count: Int) -> Int {
        simulated?.send(socket, parts: [.init(start: bytes, count: count)])
            ?? a2_send(socket, bytes, count)
    }

    @inline(__always)
    public static func send(_ socket: Int32, _ bytes: ByteView) -> Int {
        send(socket, bytes.start, count: bytes.count)
    }

    /// A pointer and a length, for a vectored send.
    public typealias Part = iovec

    /// A vectored send.
    @inline(__always)
    public static func send(_ socket: Int32, parts: UnsafePointer<Part>, count: Int) -> Int {
        simulated?.send(socket, parts: (0..<count).map { .init(start: parts[$0].iov_base, count: parts[$0].iov_len) })
            ?? a2_send_vector(socket, parts, Int32(truncatingIfNeeded: count))
    }

    /// Copies pending input without consuming it.
    public static func peek(_ socket: Int32, into bytes: inout [UInt8]) -> Int {
        if let simulated { return simulated.receive(socket, into: &bytes, count: bytes.count, consumes: false) }
        let count = recv(socket, &bytes, bytes.count, Int32(MSG_PEEK))
        return count < 0 ? -Int(errno) : count
    }

    @inline(__always)
    public static func close(_ socket: Int32) { _ = simulated?.close(socket) ?? a2_close(socket) }

    /// Shuts down both directions, which wakes a polling thread. The owner must still close it.
    public static func shutdown(_ socket: Int32) {
        _ = simulated?.shutdown(socket, includesInput: true) ?? a2_shutdown(socket)
    }

    /// Half-closes the socket: the peer reads the pending data, then end of stream.
    public static func endOutput(_ socket: Int32) {
        _ = simulated?.shutdown(socket, includesInput: false) ?? a2_end_output(socket)
    }

    @discardableResult
    public static func setNoDelay(_ socket: Int32, _ on: Bool = true) -> Int32 { a2_set_no_delay(socket, on ? 1 : 0) }

    /// Selects Reno for loopback connections, which have constant speed and no loss. The default congestion control may
    /// pace packets with timers, which slows every request. On failure nothing changes.
    @discardableResult
    public static func expectNoCongestion(_ socket: Int32) -> Int32 { a2_expect_no_congestion(socket) }

    /// Probes an idle peer after `seconds`, and drops it after three more probes a third of that apart. 0 disables.
    @discardableResult
    public static func setKeepAlive(_ socket: Int32, seconds: Int) -> Int32 {
        a2_set_keep_alive(socket, Int32(clamping: seconds))
    }

    /// Drops the connection if sent data stays unacknowledged this long.
    @discardableResult
    public static func setUserTimeout(_ socket: Int32, milliseconds: Int) -> Int32 {
        a2_set_user_timeout(socket, Int32(clamping: milliseconds))
    }

    /// Limits the unsent data in the kernel, so that the sender can prioritize messages late.
    @discardableResult
    public static func setUnsentLimit(_ socket: Int32, bytes: Int) -> Int32 {
        a2_set_unsent_limit(socket, Int32(clamping: bytes))
    }

    /// The error that ended a connection, negated, or 0; reading clears it.
    public static func pendingError(_ socket: Int32) -> Int32 {
        simulated?.pendingError(socket) ?? a2_socket_error(socket)
    }

    public typealias SendCounters = (sentSegments: UInt32, resentSegments: UInt32, acknowledgedBytes: UInt64)

    /// Nil unless the socket is a TCP connection.
    public static func sendCounters(_ socket: Int32) -> SendCounters? {
        if let simulated { return simulated.sendCounters(socket) }
        var sent: UInt32 = 0
        var resent: UInt32 = 0
        var acknowledged: UInt64 = 0
        return a2_tcp_counters(socket, &sent, &resent, &acknowledged) == 0 ? (sent, resent, acknowledged) : nil
    }

    /// "ip:port", IPv6 in brackets, or "/path:0", as CLIENT LIST prints it; empty when the socket has none.
    public static func peerAddress(_ socket: Int32) -> String {
        simulated?.address(of: socket, isLocal: false) ?? addressText { a2_peer_address(socket, $0, $1) }
    }

    public static func localAddress(_ socket: Int32) -> String {
        simulated?.address(of: socket, isLocal: true) ?? addressText { a2_local_address(socket, $0, $1) }
    }

    /// Whether the peer is on this machine, as protected mode requires.
    public static func peerIsLoopback(_ socket: Int32) -> Bool { simulated != nil || a2_peer_is_loopback(socket) != 0 }

    private static func addressText(_ fill: (UnsafeMutablePointer<CChar>, Int) -> Int32) -> String {
        withUnsafeTemporaryAllocation(of: CChar.self, capacity: 128) { text in
            guard let start = text.baseAddress, fill(start, text.count) > 0 else { return "" }
            return String(cString: start)
        }
    }
}
