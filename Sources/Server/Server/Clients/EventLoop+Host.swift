/// Serves the requests that commands make to the process (`HostRequest`), and the messages in the loop's mailbox.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import A2Remote
import A2Strong
import Synchronization

extension EventLoop {
    var monotonicMicroseconds: Int64 { SystemClock.monotonicNanoseconds / 1000 }

    func serve(_ request: HostRequest, _ connection: UnsafeMutablePointer<ClientConnection>) {
        let reply = connection.reply
        switch request {
        case .clientList(let filter): ask(.list(filter), connection)
        case .clientKill(let filter, let repliesCount): ask(.kill(filter, repliesCount: repliesCount), connection)
        case .clientUnblock(let id, let withError): ask(.unblock(id: id, withError: withError), connection)
        case .clientPause(let milliseconds, let writesOnly):
            let (until, overflow) = monotonicTime.milliseconds.addingReportingOverflow(milliseconds)
            // A shorter pause does not shorten a longer one, as in Redis.
            shared.pausesWritesOnly.store(writesOnly, ordering: .relaxed)
            _ = shared.pausedUntil.max(overflow ? .max : until, ordering: .releasing)
            reply.pointee.ok()
        case .clientUnpause:
            shared.pausedUntil.store(0, ordering: .relaxed)
            for mailbox in shared.mailboxes { mailbox.post(.resumePaused) }
            reply.pointee.ok()
        case .monitor:
            monitors.add(connection.slot, connection.session)
            reply.pointee.ok()
        case .stopListening: stopListening(connection)
        case .subscribe(let request): subscribers.apply(request, connection)
        case .sleep(let milliseconds):
            let until = monotonicTime + Int64(milliseconds)
            scheduler.suspend(connection, for: .timer, until: until)
        case .waitForPeers(let request): wait(request, connection)
        case .awaitVisibility(let wait):
            poll(wait, until: monotonicTime + wait.timeoutMilliseconds, connection)
        case .peers(let request) where request.repliesWhenDone:
            shared.peers.mailbox.post(.request(request, reply: reserveReply(connection)))
        case .peers(let request):
            shared.peers.mailbox.post(.request(request))
            reply.pointee.ok()
        case .invite(let invitation): shared.invite(invitation, from: connection, now: monotonicTime)
        case .redeem(let digest, let key):
            shared.redeem(secretDigest: digest, key: key, from: connection, reply: reserveReply(connection))
        case .files(let request): request.answer(on: node, log: shared.log, reserveReply(connection))
        case .keyspaces(let request):
            shared.mailboxes[0].post(.keyspaces(request, reply: reserveReply(connection).complete(line:)))
        case .relay(let peer, let commands): routing.relay(commands, to: peer, for: connection)
        case .save(.background): shared.log?.snapshots.ask()
        case .save(.andWait):
            let pending = reserveReply(connection)
            shared.log?.snapshots.ask(for: pending)
        case .shutdown(let mode): shutdown(mode, connection)
        case .serveReplica: connection.pointee.handOverToReplicaServer(shared)
        case .cancelSave:
            if shared.log?.snapshots.cancel() == true { return reply.pointee.simple("Background saving cancelled") }
            reply.pointee.error("ERR Background saving is currently not in progress or scheduled")
        case .migrate(let request):
            scheduler.suspend(connection, for: .keyMigration)
            shared.keyMigrator.start(request, for: connection.session.pointee, on: node, shared.mailboxes[index])
        case .exportKeyspace: executor.refuse(.noSuchKeyspace, reply)
        case .rewriteConfiguration: shared.requestRewrite(reserveReply(connection))
        }
    }

    private func shutdown(_ mode: ShutdownMode, _ connection: UnsafeMutablePointer<ClientConnection>) {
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
        applyUserEdits()
        for message in messages {
            switch message {
            case .adopt(let descriptor, let client, let isInReserve):
                sockets.adopt(descriptor, client, isInReserve: isInReserve, poller)
            case .adoptReader(let descriptor, let client):
                sockets.adopt(descriptor, client, as: node.users.replicaReader, poller)
            case .query(let query): answer(query)
            case .reply(let pending, let bytes, let closes): complete(pending, with: bytes, closes: closes)
            case .monitorLine(let line):
                for slot in monitors.slots { sockets.push(to: slot) { $0.buffer.append(line) } }
            case .resumePaused: resumePaused()
            case .reloadLimits:
                limits = shared.limits
                sockets.limits = limits
                routing.remote.defaultConsistency = limits.consistency
                parserLimits = ParserLimits(bulkBytesMax: limits.bulkBytesMax)
                if limits.clientBytesMax > 0 { evictClients(changed: connections.slots.indices) }
            case .replaceListeners(let former, let new): acceptor.replace(former, with: new, poller)
            case .migrated(let client, let outcome):
                guard let connection = connections[client] else { continue }
                connection.session.pointee.keyMigration = outcome
                resume(connection)
            case .fetched(let client): resumeAfterFetch(client)
            case .peersAcknowledged: reviewClients(awaiting: .peersAnswered)
            case .quorum(let client, let outcome):
                guard let connection = connections[client], case .quorum = connection.pointee.suspension else {
                    continue
                }
                connection.pointee.quorum?.take(outcome)
                resume(connection)
            case .logDurable: break  // Checked at the end of every loop iteration.
            case .reserve(let partitions, let reserver):
                reservations.note(partitions, by: reserver.holder, on: node, now: monotonicTime)
                executor.keepOut(of: reservations.partitions)
                reserver.acknowledge()
                scheduler.areWalksHeld = false
                resumePaused()
            case .scriptEnded(let job): conclude(job)
            case .link, .peers, .ownerCall, .keyspaces, .migrationChanged: routing.take(message, poller)
            case .strong:
                routing.take(message, poller)
                deliverRemoteEvents()
            case .drain: drain()
            }
        }
    }

    func resumePaused() {
        lookAtLog()
        reviewClients(awaiting: .admissionChanged)
    }

    /// Executes and answers everything that has arrived, then closes the connections.
    private func drain() {
        scheduler.isStopping = true
        // Cancel the blocked commands of hosted clients, so that the nodes that forwarded them send them elsewhere.
        for client in routing.hosted.all where client.isBlocked { cancelHosted(client, .stopping) }
        for case let connection? in connections.slots {
            retryWaitForTokens(connection)
            // `drainHosted` closes these.
            if connection.pointee.hosted?.isRemote == true { continue }
            connection.pointee.isAwaitingSync = false
            connection.pointee.hasYielded = false
            executor.context.pointee.quotas.attempt = .only
            if connection.pointee.hasSocket { receive(connection) }
            execute(connection)
            disconnect(connection)
        }
        sockets.flushScheduled()
        finishClosing()
    }
}
