/// WAIT and WAITAOF: clients that wait until peers have the earlier writes.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import Synchronization

/// A client's pending WAIT or WAITAOF.
struct PeerWait {
    let request: PeerWaitRequest
    /// The backlog's end when the command ran.
    let position: UInt64

    private func count(on node: Node) -> Int {
        node.cluster.acknowledgements.count(request.kind, upTo: position, within: request.partitions)
    }

    func isSatisfied(on node: Node) -> Bool {
        count(on: node) >= request.peerCount && (!request.waitsForDisk || node.isOnDisk(position))
    }

    /// On success or timeout.
    func reply(to connection: UnsafeMutablePointer<Connection>, on node: Node) {
        connection.reply.pointee.acknowledged(request.kind, peers: count(on: node), isOnDisk: node.isOnDisk(position))
    }
}

extension EventLoop {
    func wait(_ request: PeerWaitRequest, _ connection: UnsafeMutablePointer<Connection>) {
        let wait = PeerWait(request: request, position: node.backlog.end)
        if wait.isSatisfied(on: node) { return wait.reply(to: connection, on: node) }
        let until = request.timeoutMilliseconds == 0 ? .max : steadyMilliseconds + Int64(request.timeoutMilliseconds)
        scheduler.suspend(connection, for: .peers(wait), untilMilliseconds: until)
        // The peers acknowledge at once only on request.
        shared.peers.wakeUp.signal()
        // The peer thread did not notify this loop of acknowledgements from before the client began waiting.
        review(connection, isOverdue: false)
    }
}
