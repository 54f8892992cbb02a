/// A substitute session and reply buffer, for commands that run outside the loop that owns the client's.
import A2Commands
import A2NodeState
import A2RESP

public final class ScratchClient {
    public let session = UnsafeMutablePointer<Session>.allocate(capacity: 1)
    public let reply = UnsafeMutablePointer<ReplyWriter>.allocate(capacity: 1)

    public init(client: UInt64 = 0, limitedBy node: Node? = nil) {
        session.initialize(to: Session(id: client, isAuthenticated: true))
        reply.initialize(to: ReplyWriter())
        if let node { reply.pointee.admits = { RequestMemory(node).admits($0) } }
    }

    deinit {
        reply.pointee.removeAll(release: ReplyWriter.release)
        session.deinitialize(count: 1)
        session.deallocate()
        reply.deinitialize(count: 1)
        reply.deallocate()
    }
}
