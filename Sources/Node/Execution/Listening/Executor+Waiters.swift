/// Serves blocked clients.
///
/// The thread that pushes runs the waiting pops before it commits, in the same draft. No other client can intervene,
/// and the frame omits an element that was popped at once. For other changes (a peer's frame, a turn), the first
/// waiter's loop is asked to check the key.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

extension Executor {
    func listeners(_ partition: Int) -> PartitionListeners { keyspaces.scope?.listeners ?? node.listeners[partition] }

    /// Adds a blocked client to the queues of its keys. Their partitions must have stayed locked since the command
    /// found nothing.
    func enqueue(_ waiter: Waiter) {
        for key in waiter.keys { listeners(partitions.index(of: key)).add(waiter, to: key) }
    }

    /// Removes a blocked client from the queues of its keys. Its own loop calls this once the waiter is claimed.
    public mutating func dequeue(_ waiter: Waiter) {
        for key in waiter.keys { run(.removeWaiter(key), in: partitions.index(of: key)) }
    }

    /// Handles `ClientEvent.look`: tries to serve the clients blocked on `key`, with the partitions `others` locked
    /// too. The caller has checked that clients may write.
    public mutating func look(at key: WaitedKey, with others: PartitionSet) {
        held = others.union(PartitionSet(partitions.index(of: key)))
        if held.intersects(reserved) { return }
        held.forEach { locking.acquire($0) }
        context.pointee.drafts = true
        serve([key])
        commitHeld()
    }

    /// Puts back the elements that were popped for a disconnected client. Returns false, and does nothing, if their
    /// partition is reserved.
    public mutating func giveBack(_ waiter: Waiter) -> Bool {
        let command = Transaction(words: waiter.restitution)
        if command.partitions.intersects(reserved) { return false }
        let scratchClient = ScratchClient()
        scratchClient.session.pointee.database = waiter.database
        startTiming()
        command.forEach { _ = runKeyed($0, $1, reply: scratchClient.reply, session: scratchClient.session) }
        return true
    }

    /// Whether the command writes a key on which clients are blocked. Its partition must be locked.
    @inline(never)
    func isAwaited(_ call: borrowing Invocation, in partition: Int) -> Bool {
        guard call.command.pointee.flags.contains(.write) else { return false }
        let name = call.arguments[call.command.pointee.firstKey].array
        return listeners(partition).queues[WaitedKey(database: call.session.database, name: name)] != nil
    }

    /// Serves the clients blocked on the collections that the draft has changed. Call before committing the draft.
    @inline(__always)
    mutating func serveWaiters() {
        var ready: [WaitedKey] = []
        held.forEach { index in
            guard partitions[index].pointee.hasWaiters, !partitions[index].pointee.draftStamp.isZero else { return }
            partitions[index].pointee.forEachChangedCollection { ready.append(WaitedKey(database: $0, name: $1.array)) }
        }
        if !ready.isEmpty { serve(ready[...]) }
    }

    private mutating func serve(_ keys: ArraySlice<WaitedKey>) {
        var ready = keys
        while let key = ready.popFirst() {
            let listeners = listeners(partitions.index(of: key))
            guard let queue = listeners.queues[key] else { continue }
            queue.isLookPending = false
            listeners.stalled.remove(key)
            guard queue.first != nil else { continue }
            for waiter in queue.waiters where !waiter.isClaimed {
                // The followed Redis primary has served its own blocked clients, and sends their pops.
                if context.pointee.replaysPrimary, waiter.command.hasWrites { continue }
                let type = type(of: key)
                if type == nil, !queue.hasReaders { break }
                if waiter.type != type, waiter.type != .stream { continue }
                if let destination = waiter.destination, !tryToHold(partitions.index(of: destination)) {
                    listeners.askToLook(at: key, node.clientEvents)
                    break
                }
                if run(for: waiter), let destination = waiter.destination { ready.append(destination) }
                // This node may take no element in its current turn, so the next client would find none either.
                if !waiter.isClaimed, !queue.hasReaders { break }
            }
        }
    }

    private func type(of key: WaitedKey) -> ValueType? {
        let partition = partitions[partitions.index(of: key)]
        return key.name.withView {
            KeyHandle(
                partition: partition, context: context, database: key.database, hash: partition.pointee.hash(of: $0),
                name: $0
            )
            .peekCollection()?.type
        }
    }

    /// Reruns a blocked client's command. Returns true if that produced a reply, which is then added to `served`.
    private mutating func run(for waiter: Waiter) -> Bool {
        let reply = scratch.reply
        let session = scratch.session
        session.pointee.database = waiter.database
        reply.pointee.protocolVersion = waiter.protocolVersion
        var serving = Serving(waiter, held: held)
        withUnsafeMutablePointer(to: &serving) { serving in
            waiter.command.forEach { command, arguments in
                var call = Invocation(
                    arguments: arguments, command: command, reply: reply, session: session, context: context,
                    partitions: partitions, node: node)
                call.serving = serving
                call.claimCells()
                do throws(CommandError) { try command.handler(&call) } catch {
                    if call.claim() { fail(&call, error) }
                }
            }
        }
        // The reply is empty after an overflow, which tells the waiter's loop to disconnect the client.
        let bytes = reply.pointee.takeAll()
        reply.pointee.removeAll(release: ReplyWriter.release)
        guard serving.hasClaimed else { return false }
        served.append((waiter, bytes))
        // The frame no longer belongs to a single client.
        writer = nil
        return true
    }

    /// Sends the replies in `served` to their clients' loops. Call after the commit, so that no reply is sent ahead of
    /// its frame.
    mutating func postServed() {
        for (waiter, reply) in served { node.clientEvents.post(.served(waiter, reply: reply), to: waiter.client.loop) }
        served.removeAll(keepingCapacity: true)
    }
}
