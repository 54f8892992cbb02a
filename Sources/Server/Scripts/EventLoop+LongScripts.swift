/// A loop's side of a long script: handing it over, keeping other clients from its keys, and receiving its reply.
import Base
import Commands
import Core
import NodeState
import RESP
import Replication

extension EventLoop {
    func handOver(
        _ command: Transaction, _ partitions: PartitionSet, _ slot: Int, _ connection: UnsafeMutablePointer<Connection>
    ) {
        let job = ScriptJob(
            connection.session.pointee.place, command, partitions, node,
            awaitsLibraries: executor.takeAwaitsLibraries())
        // Copy the fields that the loop reads while the script thread has the session.
        let (own, standIn) = (connection.session, job.standIn.session)
        standIn.pointee.name = own.pointee.name
        standIn.pointee.user = own.pointee.user
        standIn.pointee.database = own.pointee.database
        standIn.pointee.replyMode = own.pointee.replyMode
        standIn.pointee.isMonitor = own.pointee.isMonitor
        standIn.pointee.isSubscribed = own.pointee.isSubscribed
        standIn.pointee.tracking = own.pointee.tracking
        standIn.pointee.place = own.pointee.place
        swap(&own.pointee, &standIn.pointee)
        job.standIn.reply.pointee.protocolVersion = connection.reply.pointee.protocolVersion
        hold(slot, connection, .script)
        shared.scripts.post(job)
    }

    func conclude(_ job: ScriptJob) {
        guard let connection = connections[job.client] else {
            executor.unwatch(job.standIn.session)
            return node.listeners.tracking.set(nil, of: job.standIn.session)
        }
        let (session, reply) = (connection.session, connection.reply)
        job.standIn.session.pointee.replyMode = session.pointee.replyMode
        swap(&session.pointee, &job.standIn.session.pointee)
        let bytes = job.standIn.reply.pointee.takeAll()
        deliver(reply: job.standIn.reply.pointee.hasOverflowed ? nil : bytes, to: connection)
        reply.pointee.protocolVersion = job.standIn.reply.pointee.protocolVersion
        connection.pointee.replyPosition = node.backlog.end
        if job.needsDisk { connection.pointee.spendingPosition = node.backlog.end }
        if case .hostList(let requests) = job.effect { connection.pointee.owed = requests }
        renewUser(connection)
        letGo(job.client.slot, connection)
    }
}
