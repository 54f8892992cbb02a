/// A loop's side of a long script: handing it over, keeping other clients from its keys, and receiving its reply.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2RESP

extension EventLoop {
    func handOver(_ command: Transaction, partitions: PartitionSet, connection: UnsafeMutablePointer<ClientConnection>)
    {
        let job = ScriptJob(
            client: connection.session.pointee.place, command: command, partitions: partitions, node: node,
            awaitsLibraries: executor.takeAwaitsLibraries())
        // Copy the fields that the loop reads while the script thread has the session.
        let own = connection.session
        let scratchClient = job.scratchClient.session
        scratchClient.pointee.name = own.pointee.name
        scratchClient.pointee.user = own.pointee.user
        scratchClient.pointee.database = own.pointee.database
        scratchClient.pointee.replyMode = own.pointee.replyMode
        scratchClient.pointee.isMonitor = own.pointee.isMonitor
        scratchClient.pointee.isSubscribed = own.pointee.isSubscribed
        scratchClient.pointee.tracking = own.pointee.tracking
        scratchClient.pointee.place = own.pointee.place
        scratchClient.pointee.spread = own.pointee.spread
        swap(&own.pointee, &scratchClient.pointee)
        spread.noteScriptJob(of: job.client, isRunning: true)
        job.scratchClient.reply.pointee.protocolVersion = connection.reply.pointee.protocolVersion
        scheduler.suspend(connection, for: .thread)
        shared.scripts.post(job)
    }

    func conclude(_ job: ScriptJob) {
        spread.noteScriptJob(of: job.client, isRunning: false)
        guard let connection = connections[job.client] else {
            executor.unwatch(job.scratchClient.session)
            return node.listeners.tracking.set(nil, of: job.scratchClient.session)
        }
        let session = connection.session
        let reply = connection.reply
        job.scratchClient.session.pointee.replyMode = session.pointee.replyMode
        swap(&session.pointee, &job.scratchClient.session.pointee)
        let bytes = job.scratchClient.reply.pointee.takeAll()
        sockets.deliver(reply: job.scratchClient.reply.pointee.hasOverflowed ? nil : bytes, to: connection)
        reply.pointee.protocolVersion = job.scratchClient.reply.pointee.protocolVersion
        connection.pointee.replyPosition = node.backlog.end
        if job.needsDisk { connection.pointee.spendingPosition = node.backlog.end }
        if case .hostList(let requests) = job.effect { connection.pointee.deferredRequests = requests }
        renewUser(connection)
        routing.updateTracking(of: connection)
        resume(connection)
    }
}
