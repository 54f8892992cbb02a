/// WAIT, WAITAOF and A2.AWAIT: clients that wait until peers have the earlier writes, or this node has those of peers.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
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

    /// Writes the reply with the current number of acknowledgements, whether the wait succeeded or timed out.
    func reply(to connection: UnsafeMutablePointer<ClientConnection>, on node: Node) {
        connection.reply.pointee.acknowledged(request.kind, peers: count(on: node), isOnDisk: node.isOnDisk(position))
    }
}

extension EventLoop {
    /// Checks whether the writes that A2.AWAIT waits for have arrived. Polling adds no cost to merging, and its
    /// interval grows the longer the wait lasts.
    func poll(
        _ wait: VisibilityWait, until: MonotonicTime, _ connection: UnsafeMutablePointer<ClientConnection>
    ) {
        var wait = wait
        for index in wait.unconfirmed.subtracting(executor.reserved).array {
            guard executor.slice(of: index, { wait.token.isCovered(by: node.partitions[index]) }) else { break }
            wait.unconfirmed.remove(index)
        }
        if wait.unconfirmed.isEmpty {
            connection.session.pointee.tokens.known.formUnion(wait.token)
            connection.reply.pointee.ok()
        } else if monotonicTime >= until || connection.pointee.hasEnded || scheduler.isStopping {
            executor.refuse(VisibilityWait.timedOut, connection.reply)
        } else {
            let pause = min(1 + (wait.timeoutMilliseconds - (until - monotonicTime)) / 16, 50)
            return scheduler.suspend(
                connection, for: .visibility(wait, until: until),
                until: min(monotonicTime + pause, until))
        }
        resume(connection)
    }

    func wait(_ request: PeerWaitRequest, _ connection: UnsafeMutablePointer<ClientConnection>) {
        let end = node.backlog.end
        let wait = PeerWait(
            request: request, position: ServerFaults.waitsForEarlierWrites.isInjected ? end - min(end, 200) : end)
        if wait.isSatisfied(on: node) { return wait.reply(to: connection, on: node) }
        let until =
            request.timeoutMilliseconds == 0 ? .distantFuture : monotonicTime + Int64(request.timeoutMilliseconds)
        scheduler.suspend(connection, for: .peers(wait), until: until)
        // Wakes the peer thread, because the peers acknowledge at once only if it asks them to.
        shared.peers.wakeUp.signal()
        // Check again, because the peer thread does not report acknowledgements from before the client began waiting.
        review(connection, isOverdue: false)
    }
}
