/// A client without a socket, for a gRPC call or a client of another node. The loop admits, limits and suspends it as
/// any other.
import A2Base
import A2NodeState
import A2RESP
import Synchronization

class SocketlessClient {
    /// Always empty.
    let output = UnsafeMutablePointer<ReplyWriter>.allocate(capacity: 1)
    /// The client's connection. The creator has to attach it to the loop, which frees it after `close`.
    let connection: UnsafeMutablePointer<ClientConnection>
    private(set) var isClosed = false

    init(libraryName: String, address: String, localAddress: String = "", shared: ProcessState, now: MonotonicTime) {
        output.initialize(to: ReplyWriter(capacity: 16))
        var session = Session(id: shared.nextClient.add(1, ordering: .relaxed).oldValue, isAuthenticated: false)
        session.address = Array(address.utf8)
        session.localAddress = localAddress
        session.libraryName = Array(libraryName.utf8)
        connection = UnsafeMutablePointer(
            allocating: ClientConnection(
                descriptor: ClientConnection.noSocket, session: session, address: address, localAddress: localAddress,
                now: now))
    }

    deinit {
        output.deinitialize(count: 1)
        output.deallocate()
    }

    /// False once it has been killed, its user deleted, or its reply refused.
    final var isOpen: Bool { !isClosed && !connection.pointee.closesAfterReply }
    final var inputBytesMax: Int { 0 }

    final func tick(at now: MonotonicTime) {}
    final func hasTimedOut(at now: MonotonicTime) -> Bool { false }

    func close() { isClosed = true }
}
