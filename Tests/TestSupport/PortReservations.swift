/// Ports that belong to one test until it ends, also while its server restarts.
///
/// A bound socket keeps the system from giving its port to another test. A server can still listen there.
import Glibc
import Synchronization

final class PortReservations: Sendable {
    /// Each test case of a `TestLane` has its own. Other callers keep their ports until the process ends.
    @TaskLocal static var current = PortReservations()

    private let sockets = Mutex<[Int32]>([])

    deinit { sockets.withLock { for socket in $0 { close(socket) } } }

    func reserve() throws -> Int {
        let socket = try LoopbackSocket()
        var isShared: Int32 = 1
        setsockopt(socket.descriptor, SOL_SOCKET, SO_REUSEADDR, &isShared, 4)
        sockets.withLock { $0.append(socket.descriptor) }
        return socket.port
    }
}
