/// A loop as a home of spread data: runs the requests that other nodes forward for their clients.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import A2Remote
import Synchronization

extension EventLoop {
    func receiveFromLinks() {
        serve(routing.receiveFromLinks())
        deliverRemoteEvents()
    }

    func sendForwardedMessages() { serve(routing.sendForwardedMessages(versions: versions(of:))) }

    private func serve(_ events: [LoopRouting.Event]) {
        for event in events {
            switch event {
            case .linkOpened(let link): routing.hosted.linkOpened(link)
            case .linkClosed(let link): for client in routing.hosted.linkClosed(link) { disconnect(client.connection) }
            case .message(let message, let link):
                let key = HostedClient.Key(link: link, id: message.id)
                switch message.content {
                case .request(let request): start(request, for: key)
                case .subscribe(let broadcast, let isAwaited):
                    routing.hosted.subscribe(key, to: broadcast, isAwaited: isAwaited)
                case .cancel: if let client = routing.hosted[key] { cancelHosted(client) }
                case .release: if let client = routing.hosted[key].take() { disconnect(client.connection) }
                default: preconditionFailure("a message for an origin is served by a home")
                }
            }
        }
    }

    /// The partition's version vector; nil while another thread has reserved the partition, because locking it would
    /// block.
    private func versions(of partition: Int) -> VersionVector? {
        executor.reserved.contains(partition) ? nil : executor.versions(partition)
    }

    private func start(_ request: ForwardedRequest, for key: HostedClient.Key) {
        guard routing.hosted[key]?.session.hasRequest != true else {
            return routing.links.fail(key.link, reason: "it sent two requests for one client")
        }
        if key.link != .loopback, !request.isRelayed {
            node.cluster.routing.hostedRequests.add(1, ordering: .relaxed)
            if !exchange(&spread.isInUse, with: true) { adoptPlacement() }
        }
        let client = routing.hosted.open(key, for: request)
        client.session.begin(request, restorer: routing.hosted.restorer) { versions(of: StoredCode.partition) }
        scheduler.makeReady(client.connection)
    }

    // MARK: Running a request

    func executeHosted(_ client: HostedClient) {
        let connection = client.connection
        guard client.session.hasRequest, client.isOpen, !connection.pointee.isSuspended else { return }
        if client.subscription != nil { routing.hosted.applySubscription(of: client) }
        if client.phase == .awaitingDisk {
            if !connection.pointee.isBackpressured {
                routing.hosted.post(.reply(client.session.finish()), to: client.key)
            }
            return
        }
        executor.startTiming()
        let hasEnded = client.session.run(
            served: spread.served, unwatch: { executor.unwatch(connection.session) },
            start: { command, arguments in
                guard runHosted(command, arguments, connection) else { return .postponed }
                return connection.pointee.isSuspended ? .suspended : .finished
            })
        guard hasEnded else { return updateWait(of: client) }
        connection.pointee.quorum?.endRun()
        if connection.pointee.isSuspended { return }
        if connection.reply.pointee.hasOverflowed { connection.pointee.closesAfterReply = true }
        let needsDisk = executor.context.pointee.quotas.needsDisk || connection.pointee.spendingPosition > 0
        guard sockets.syncsBeforeReply || needsDisk || sockets.exceedsLogSpace, client.session.hasStartedItems else {
            return routing.hosted.post(.reply(client.session.finish()), to: client.key)
        }
        // Wait for the disk by marking the connection as backpressured: the loop runs it again once its replies may be
        // sent.
        client.phase = .awaitingDisk
        connection.pointee.isBackpressured = true
        scheduler.schedule(connection)
    }

    private func runHosted(
        _ command: Command.Reference, _ arguments: Arguments, _ connection: UnsafeMutablePointer<ClientConnection>
    ) -> Bool {
        if command.pointee.hasSingleKey, !command.pointee.isContainer, !connection.session.pointee.spread.isRoutedAgain
        {
            let key = arguments[command.pointee.firstKey]
            let partition = Slots.partition(of: key)
            let hash = node.partitions[partition].pointee.hash(of: key)
            if runPlainly(command, arguments: arguments, partition: partition, hash: hash, connection: connection) {
                return true
            }
        }
        return runSlowPath(command, arguments: arguments, connection: connection)
    }

    func updateWait(of client: HostedClient) { if !routing.noteWait(of: client) { cancelHosted(client) } }

    /// Ends a hosted client's wait. WAIT replies with its count so far. For a blocking command, or one that is not
    /// admitted yet, the forwarding node learns that it has not run.
    func cancelHosted(_ client: HostedClient, _ ending: ForwardedReply.Ending = .finished) {
        if client.phase != .awaitingDisk { client.phase = .cancelled }
        switch client.connection.pointee.suspension {
        case .keys(let waiter): guard withdraw(waiter) else { return }
        case .admission: break
        case .remote:
            // The command is cancelled even if it has not blocked there yet, because it may be waiting for the very
            // handover that has sent this cancellation.
            return routing.remote.unblock(client.connection.session.pointee.id, .timeout, now: monotonicTime)
        default:
            cancelWait(of: client.connection, .timeout)
            return
        }
        client.session.stop(ending)
        resume(client.connection)
    }

    func cancelHostedWithoutPartition() {
        for client in routing.hosted.all
        where client.isBlocked && client.session.partition.map(spread.routes.served.contains) == false {
            cancelHosted(client)
        }
    }

    // MARK: An orderly stop

    /// Cancels or closes the clients of other nodes. Call in each turn of a loop that is stopping. A request that waits
    /// for the disk or a quorum finishes first, because closing the connection would make it UNCERTAIN.
    func drainHosted() {
        for client in routing.hosted.all where client.isRemote && client.isOpen {
            if client.session.hasRequest, client.connection.pointee.waitTraits.trigger != .admissionChanged {
                cancelHosted(client, .stopping)
            } else {
                scheduler.closeAfterReply(client.connection)
            }
        }
    }

    /// Tells the other nodes to stop forwarding, or a write that is on its way when the process exits would get
    /// UNCERTAIN. This does not wait for the loop's own clients, because one that reads no replies outlasts the drain.
    func announceEndOfForwarding() {
        if routing.hosted.announceStop() { sendForwardedMessages() }
    }

    /// Serves only the links, after `run`. A forwarding node whose link closed now would switch to other homes before
    /// they have this node's last writes, so the loop keeps refusing requests and answering handovers.
    func serveLinksUntilExit() {
        acceptor.pause(poller)
        while true {
            let count = poller.wait(timeoutMilliseconds: routing.linkWaitMilliseconds)
            readClock()
            for position in 0..<count { routing.links.note(poller[position]) }
            for message in shared.mailboxes[index].takeAll() where message.isAboutLinks {
                routing.take(message, poller)
            }
            receiveFromLinks()
            sendForwardedMessages()
        }
    }
}
