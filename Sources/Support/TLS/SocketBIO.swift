/// A custom OpenSSL BIO over the socket.
import A2COpenSSL
import A2OS

struct SocketBIO {
    let socket: Int32
    var readsSocket = true
    /// The last read from the socket during the current OpenSSL call was short.
    private(set) var isDrained = false
    /// The negated errno of a socket call that failed during the current OpenSSL call, or 0.
    private(set) var error = 0
    private var hasEnded = false
    /// This call's remaining read budget. Records without data, such as key updates, must not stall the loop.
    private var allowanceBytes = 0

    init(socket: Int32) { self.socket = socket }

    mutating func beginCall() {
        isDrained = false
        error = 0
        allowanceBytes = 256 << 10
    }

    /// Extends the read budget for input that has yielded data. The factor allows for one-byte records, which take 30
    /// bytes.
    mutating func noteDecrypted(bytes: Int) { allowanceBytes += 32 * bytes }

    static func wrap(_ transport: UnsafeMutablePointer<SocketBIO>) throws(TLSFailure) -> OpaquePointer {
        let wire = try require(BIO_new(OpaquePointer(bitPattern: methodAddress)), "a TLS session")
        BIO_set_data(wire, transport)
        BIO_set_init(wire, 1)
        return wire
    }

    private mutating func read(_ wire: OpaquePointer?, _ bytes: UnsafeMutableRawPointer, _ count: Int) -> Int32 {
        guard readsSocket else { return report(Errno.wouldBlock, wire, BIO_FLAGS_READ) }
        let got = allowanceBytes > 0 ? Socket.receive(socket, into: bytes, count: count) : Errno.protocolError
        allowanceBytes -= max(got, 0)
        isDrained = got < count
        hasEnded = got == 0
        return report(got, wire, BIO_FLAGS_READ)
    }

    private mutating func write(_ wire: OpaquePointer?, _ bytes: UnsafeRawPointer, _ count: Int) -> Int32 {
        report(Socket.send(socket, bytes, count: count), wire, BIO_FLAGS_WRITE)
    }

    private mutating func report(_ result: Int, _ wire: OpaquePointer?, _ direction: Int32) -> Int32 {
        BIO_clear_flags(wire, BIO_FLAGS_READ | BIO_FLAGS_WRITE | BIO_FLAGS_SHOULD_RETRY)
        if result >= 0 { return Int32(result) }
        if result == Errno.wouldBlock {
            BIO_set_flags(wire, direction | BIO_FLAGS_SHOULD_RETRY)
        } else {
            error = result
        }
        return -1
    }

    private static func of(_ wire: OpaquePointer?) -> UnsafeMutablePointer<SocketBIO> {
        BIO_get_data(wire).assumingMemoryBound(to: SocketBIO.self)
    }

    private static let methodAddress: Int = {
        let method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "a2 socket")
        BIO_meth_set_read(method) { wire, bytes, count in
            bytes.map { SocketBIO.of(wire).pointee.read(wire, $0, Int(count)) } ?? 0
        }
        BIO_meth_set_write(method) { wire, bytes, count in
            bytes.map { SocketBIO.of(wire).pointee.write(wire, $0, Int(count)) } ?? 0
        }
        BIO_meth_set_ctrl(method) { wire, request, _, _ in
            request == BIO_CTRL_FLUSH || request == BIO_CTRL_EOF && SocketBIO.of(wire).pointee.hasEnded ? 1 : 0
        }
        return Int(bitPattern: method)
    }()
}
