/// WAIT and WAITAOF: clients that wait until peers have the earlier writes. Also clients that wait for a timer.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

/// A client's pending WAIT or WAITAOF.
struct PeerWait {
    let request: PeerWaitRequest
    /// The backlog's end when the command ran.
    let position: UInt64
    let untilMilliseconds: Int64

    func count(on node: Node) -> Int {
        node.cluster.acknowledgements.count(request.kind, upTo: position, within: request.partitions)
    }
}

extension EventLoop {
    func wait(_ request: PeerWaitRequest, _ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        let now = steadyMilliseconds
        let until = request.timeoutMilliseconds == 0 ? Int64.max : now + Int64(request.timeoutMilliseconds)
        let wait = PeerWait(request: request, position: node.backlog.end, untilMilliseconds: until)
        if isSatisfied(wait) { return tell(wait, connection) }
        suspend(slot, connection, .peers(wait))
        // The peer thread did not notify this loop of acknowledgements from before the client began waiting.
        guard isSatisfied(wait) else { return }
        tell(wait, connection)
        resume(slot, connection)
    }

    private func isSatisfied(_ wait: PeerWait) -> Bool {
        wait.count(on: node) >= wait.request.peerCount
            && (!wait.request.waitsForDisk || node.isOnDisk(wait.position))
    }

    /// Writes the reply, on success or timeout.
    func tell(_ wait: PeerWait, _ connection: UnsafeMutablePointer<Connection>) {
        connection.reply.pointee.acknowledged(
            wait.request.kind, peers: wait.count(on: node), isOnDisk: node.isOnDisk(wait.position))
    }

    /// Called when a client's wait times out, when peers have acknowledged something, and at every tick.
    func checkSuspended() {
        guard !suspended.isEmpty || nextDeadlineMilliseconds < .max else { return }
        nextDeadlineMilliseconds = .max
        let now = steadyMilliseconds
        for slot in suspended {
            guard let connection = connections[slot], let deadline = connection.pointee.suspension.deadlineMilliseconds
            else { continue }
            if case .peers(let wait) = connection.pointee.suspension, deadline <= now || isSatisfied(wait) {
                tell(wait, connection)
                resume(slot, connection)
            } else if case .tokens = connection.pointee.suspension {
                lookAfterTokens(slot, connection)
            } else if case .timer = connection.pointee.suspension, deadline <= now {
                connection.reply.pointee.ok()
                resume(slot, connection)
            } else {
                nextDeadlineMilliseconds = min(nextDeadlineMilliseconds, deadline)
            }
        }
    }

    /// Call before the connection resumes or closes.
    func forgetWaiting(_ connection: UnsafeMutablePointer<Connection>) {
        if connection.pointee.countsAsBlocked { counters.blockedClients.subtract(1, ordering: .relaxed) }
        guard connection.pointee.suspension.awaitsPeers else { return }
        counters.clientsWaiting.subtract(1, ordering: .relaxed)
    }
}
