/// One loop's clients that have not logged in, on any client port.
///
/// Anyone who reaches a port can open such connections, so they must not use up what other clients need. They have a
/// deadline and limits of their own, and count toward neither maxmemory nor maxmemory-clients.
import A2Base
import A2NodeState

enum LoginState {
    case awaited
    /// The client last used a service that needs no password at this time, on the monotonic clock.
    case usedPublicService(at: MonotonicTime)
    /// The client has logged in, or needs no password for anything.
    case complete

    mutating func notePublicService(at: MonotonicTime) {
        if case .complete = self { return }
        self = .usedPublicService(at: at)
    }
}

struct LoginPool {
    private struct Member {
        let connection: UnsafeMutablePointer<ClientConnection>
        var largeBufferBytes = 0
    }

    /// By client id. The loop removes a connection before it frees it.
    private var members: [Int: Member] = [:]
    private var all = UnauthenticatedLinks()
    private var withLargeBuffers = UnauthenticatedLinks()
    private var largeBufferBytes = 0
    private let loopCount: Int

    private static let nodeBytesMax = 8 << 20
    /// However many loops share the limits, each has room for a few logins and a page of metrics.
    private static let loopBytesMin = 1 << 20
    private static let loopClientsMin = 4

    init(loopCount: Int) { self.loopCount = loopCount }

    var isEmpty: Bool { all.count == 0 }

    /// Adds a new connection, unless it needs no login.
    mutating func add(_ connection: UnsafeMutablePointer<ClientConnection>) {
        if case .complete = connection.pointee.loginState { return }
        let id = Int(connection.session.pointee.id)
        connection.pointee.isInLoginPool = true
        members[id] = Member(connection: connection)
        all.add(id, from: connection.pointee.address)
    }

    mutating func remove(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let id = Int(connection.session.pointee.id)
        charge(connection, bytes: 0)
        connection.pointee.isInLoginPool = false
        members[id] = nil
        all.remove(id, from: connection.pointee.address)
    }

    /// Removes a member that has logged in, and counts the memory of any other.
    @inline(never)
    mutating func update(_ connection: UnsafeMutablePointer<ClientConnection>) {
        if case .complete = connection.pointee.loginState { return remove(connection) }
        charge(connection, bytes: connection.pointee.largeBufferBytes)
    }

    private mutating func charge(_ connection: UnsafeMutablePointer<ClientConnection>, bytes: Int) {
        let id = Int(connection.session.pointee.id)
        guard let formerBytes = members[id]?.largeBufferBytes, formerBytes != bytes else { return }
        members[id]?.largeBufferBytes = bytes
        largeBufferBytes += bytes - formerBytes
        if formerBytes == 0 { withLargeBuffers.add(id, from: connection.pointee.address) }
        if bytes == 0 { withLargeBuffers.remove(id, from: connection.pointee.address) }
    }

    /// The next member to close; nil while the pool is within its limits.
    func nextInExcess(clientsMax: Int) -> UnsafeMutablePointer<ClientConnection>? {
        if largeBufferBytes > max(Self.nodeBytesMax / loopCount, Self.loopBytesMin) {
            return withLargeBuffers.oldestOfMost.flatMap { members[$0]?.connection }
        }
        guard all.count > max(clientsMax / 2 / loopCount, Self.loopClientsMin) else { return nil }
        return all.oldestOfMost.flatMap { members[$0]?.connection }
    }

    /// Updates all members, and returns those that connected, or last used a public service, before the given time and
    /// have not logged in.
    mutating func findOverdue(startedBefore: MonotonicTime) -> [UnsafeMutablePointer<ClientConnection>] {
        let connections = members.sorted { $0.key < $1.key }.map(\.value.connection)
        for connection in connections { update(connection) }
        return connections.filter { connection in
            // A pause or a slow disk is not the client's delay.
            if connection.pointee.isSuspended || connection.pointee.isAwaitingSync { return false }
            return switch connection.pointee.loginState {
            case .awaited: connection.pointee.createdAt < startedBefore
            case .usedPublicService(let at): at < startedBefore
            case .complete: false
            }
        }
    }
}

extension ClientConnection {
    var loginState: LoginState {
        if handshake != nil { return .awaited }
        if let sentinel { return sentinel.loginState }
        if let clientProtocol { return clientProtocol.loginState }
        return session.pointee.hasNeverAuthenticated ? .awaited : .complete
    }
}
