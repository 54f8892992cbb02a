/// Commands' requests to the process: other clients, pausing, monitors, timers and shutdown.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import Synchronization

extension EventLoop {
    var monotonicMicroseconds: Int64 { SystemClock.monotonicNanoseconds / 1000 }

    func serve(_ request: HostRequest, _ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        let reply = connection.reply
        switch request {
        case .clientList(let filter): ask(.list(filter), slot, connection)
        case .clientKill(let filter, let repliesCount): ask(.kill(filter, repliesCount: repliesCount), slot, connection)
        case .clientUnblock(let id, let withError): ask(.unblock(id: id, withError: withError), slot, connection)
        case .clientPause(let milliseconds, let writesOnly):
            let (until, overflow) = steadyMilliseconds.addingReportingOverflow(milliseconds)
            // A shorter pause does not shorten a longer one, as in Redis.
            shared.pausesWritesOnly.store(writesOnly, ordering: .relaxed)
            _ = shared.pausedUntil.max(overflow ? .max : until, ordering: .relaxed)
            reply.pointee.ok()
        case .clientUnpause:
            shared.pausedUntil.store(0, ordering: .relaxed)
            for mailbox in shared.mailboxes { mailbox.post(.resumePaused) }
            reply.pointee.ok()
        case .monitor:
            monitors.add(slot, connection.session)
            reply.pointee.ok()
        case .stopListening: stopListening(slot, connection)
        case .subscribe(let request): subscribers.apply(request, slot, connection)
        case .sleep(let milliseconds):
            let until = steadyMilliseconds + Int64(milliseconds)
            suspend(slot, connection, .timer(untilMilliseconds: until))
        case .waitForPeers(let request): wait(request, slot, connection)
        case .peers(let request) where request.repliesWhenDone:
            shared.peers.mailbox.post(.request(request, reply: reserveReply(slot, connection)))
        case .peers(let request):
            shared.peers.mailbox.post(.request(request))
            reply.pointee.ok()
        case .invite(let invitation): shared.invite(invitation, from: connection, nowMilliseconds: steadyMilliseconds)
        case .redeem(let digest):
            shared.redeem(secretDigest: digest, from: connection, nowMilliseconds: steadyMilliseconds)
        case .keyspaces(let request): shared.mailboxes[0].post(.keyspaces(request, reserveReply(slot, connection)))
        case .relay(let node, let request):
            shared.peers.mailbox.post(.relay(node: node, request, reserveReply(slot, connection)))
        case .save(.background): shared.log?.snapshots.ask()
        case .save(.andWait):
            let pending = reserveReply(slot, connection)
            shared.log?.snapshots.ask(for: pending)
        case .shutdown(let mode): shutdown(mode, connection)
        case .serveReplica: connection.pointee.handOverToReplicaServer(shared)
        case .cancelSave:
            if shared.log?.snapshots.cancel() == true { return reply.pointee.simple("Background saving cancelled") }
            reply.pointee.error("ERR Background saving is currently not in progress or scheduled")
        case .migrate(let request):
            suspend(slot, connection, .migration)
            shared.migrations.start(request, for: connection.session.pointee, on: node, shared.mailboxes[index])
        case .rewriteConfiguration: shared.requestRewrite(reserveReply(slot, connection))
        }
    }

    private func shutdown(_ mode: ShutdownMode, _ connection: UnsafeMutablePointer<Connection>) {
        // A shutdown in progress accepts no commands, so there is never one to abort.
        if mode.isAbort {
            connection.reply.pointee.error("ERR No shutdown in progress.")
            return
        }
        connection.pointee.closesAfterReply = true
        shared.stop.ask(
            mode.isImmediate ? .immediate : .graceful, reason: "SHUTDOWN by client \(connection.pointee.address)")
    }

    // MARK: Mailbox

    func readMailbox() {
        let messages = shared.mailboxes[index].takeAll()
        followUsers()
        for message in messages {
            switch message {
            case .adopt(let descriptor, let client): adopt(descriptor, client)
            case .adoptReader(let descriptor, let client): adopt(descriptor, client, as: node.users.replicaReader)
            case .query(let query): answer(query)
            case .reply(let pending, let bytes, let closes): complete(pending, with: bytes, closes: closes)
            case .monitorLine(let line): for slot in monitors.slots { push(to: slot) { $0.buffer.append(line) } }
            case .resumePaused: resumePaused()
            case .reloadLimits:
                limits = shared.limits
                parserLimits = ParserLimits(bulkBytesMax: limits.bulkBytesMax)
                if limits.clientBytesMax > 0 { ClientEviction.enforce(self, changed: connections.slots.indices) }
            case .replaceListeners(let former, let new): acceptor.replace(former, with: new, poller)
            case .migrated(let client, let outcome):
                guard let connection = connections[client] else { continue }
                connection.session.pointee.migration = outcome
                resume(client.slot, connection)
            case .peersAcknowledged: checkSuspended()
            case .quorum(let client, let outcome): connections[client]?.pointee.quorum?.take(outcome, self)
            case .logDurable: break  // Checked at the end of every loop iteration.
            case .reserve(let partitions, let reserver): reserver.deliver(partitions, to: self)
            case .scriptEnded(let job): conclude(job)
            case .strong(let events): strong.receive(events, self)
            case .forwarded(let events): spread.receive(events, self)
            case .keyspaces(let request, let reply): strong.submit(request, reply, self)
            case .drain: drain()
            }
        }
    }

    func resumePaused() {
        lookAtLog()
        for slot in suspended {
            guard let connection = connections[slot], case .paused = connection.pointee.suspension else { continue }
            resume(slot, connection)
        }
    }

    /// Executes and answers everything that has arrived, then closes the connections.
    private func drain() {
        isStopping = true
        spread.drain(self)
        for (slot, place) in connections.slots.enumerated() {
            guard let connection = place else { continue }
            lookAfterTokens(slot, connection)
            // `HostedClient.drain` closes these.
            if (connection.pointee.clientProtocol as? HostedClient)?.isRemote == true { continue }
            connection.pointee.isAwaitingSync = false
            executor.context.pointee.quotas.attempt = .only
            if connection.pointee.hasSocket { receive(slot, connection) }
            execute(slot, connection)
            abandonWait(slot, connection)
            connection.pointee.closesAfterReply = true
            schedule(slot, connection)
        }
        flushScheduled()
        finishClosing()
    }
}
