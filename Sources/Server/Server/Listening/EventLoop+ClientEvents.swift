/// Handles events from committing threads, and inserts push messages between a client's replies.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2Options
import A2RESP
import A2Remote

extension EventLoop {
    private struct Broadcast: Hashable {
        let client: ClientAddress
        let prefix: [UInt8]

        func precedes(_ other: Broadcast) -> Bool {
            prefix == other.prefix ? client.slot < other.client.slot : prefix.lexicographicallyPrecedes(other.prefix)
        }
    }

    /// Call only between two commands.
    @inline(__always)
    func deliverClientEvents() {
        guard node.clientEvents.hasEvents(for: index) else { return applyUserEdits() }
        let events = node.clientEvents.takeAll(for: index)
        // A message that was published after a revocation must not arrive.
        applyUserEdits()
        read(events)
    }

    private func read(_ events: [ClientEvent]) {
        var broadcasts: [Broadcast: Set<[UInt8]>] = [:]
        for event in events {
            switch event {
            case .served(let waiter, let reply): answer(waiter, reply)
            // Otherwise the key's tick retries.
            case .look(let key, let partitions): if takesWrites { executor.look(at: key, with: partitions) }
            case .message(let publication): deliver(publication)
            case .invalidate(let client, let key, let prefix?, let isStrong):
                guard let connection = connections[client], hearsLocalWrite(connection, to: key, isStrong: isStrong)
                else { continue }
                broadcasts[Broadcast(client: client, prefix: prefix), default: []].insert(key)
            case .invalidate(let client, let key, nil, _):
                if connections[client]?.session.pointee.tracking?.mode != .broadcast { invalidate([key], for: client) }
            case .invalidateAll:
                for case let connection? in connections.slots { invalidate(nil, for: connection.session.pointee.place) }
            case .redirected(let client, let keys): sendInvalidation(keys, to: client, isRedirected: true)
            }
        }
        for (broadcast, keys) in broadcasts.sorted(by: { $0.key.precedes($1.key) }) {
            invalidate(keys.sorted { $0.lexicographicallyPrecedes($1) }, for: broadcast.client)
        }
        if events.count > ClientEvents.crowdedCount { for mailbox in shared.mailboxes { mailbox.post(.resumePaused) } }
    }

    // MARK: invalidations

    /// BCAST reports a write to spread data from the key's home, and one to a strong key from the client's node.
    private func hearsLocalWrite(_ connection: UnsafeMutablePointer<ClientConnection>, to key: [UInt8], isStrong: Bool)
        -> Bool
    {
        if connection.session.pointee.spread.isHosted { return !isStrong }
        return isStrong || connection.session.pointee.spread.readsAtAnyHolder || homes.isRead(key, on: .loopback)
    }

    /// Nil means all keys.
    func invalidate(_ keys: [[UInt8]]?, for client: ClientAddress) {
        guard let connection = connections[client], let tracking = connection.session.pointee.tracking else { return }
        if let client = connection.pointee.hosted {
            return hosted.invalidate(keys, for: client, isCongested: links.isCongested(client.key.link))
        }
        var keys = keys
        if tracking.mode == .broadcast, let access = connection.session.pointee.access {
            keys?.removeAll { !$0.withView(access.mayRead(key:)) }
            if keys?.isEmpty == true { return }
        } else if let access = connection.session.pointee.access,
            keys?.contains(where: { !$0.withView(access.mayRead(key:)) }) == true
        {
            // The names may come from a broadcast that the client has just ended.
            keys = nil
        }
        guard let redirect = tracking.redirect else { return sendInvalidation(keys, to: client, isRedirected: false) }
        if let target = node.listeners.tracking.addresses.withLock({ $0[redirect] }) {
            if target.loop == index { return sendInvalidation(keys, to: target, isRedirected: true) }
            return node.clientEvents.post(.redirected(target, keys: keys), to: target.loop)
        }
        connection.session.pointee.tracking?.isRedirectBroken = true
        guard connection.reply.pointee.protocolVersion == 3 else { return }
        push(to: client.slot) { reply in
            reply.push(2)
            reply.bulk("tracking-redir-broken")
            reply.integer(Int64(redirect))
        }
    }

    private func sendInvalidation(_ keys: [[UInt8]]?, to client: ClientAddress, isRedirected: Bool) {
        guard let connection = connections[client],
            connection.reply.pointee.protocolVersion == 3 || isRedirected && connection.session.pointee.isSubscribed
        else { return }
        push(to: client.slot) { reply in
            let head = reply.protocolVersion == 3 ? ["invalidate"] : ["message", "__redis__:invalidate"]
            reply.push(head.count + 1)
            for word in head { reply.bulk(word) }
            guard let keys else { return reply.null() }
            reply.array(keys.count)
            for key in keys { reply.bulk(bytes: key) }
        }
    }

    // MARK: pushes

    @inline(__always)
    func push(to slot: Int, _ write: (inout ReplyWriter) -> Void) {
        guard let connection = connections[slot], !connection.pointee.closesAfterReply else { return }
        if connection.pointee.defersPushes {
            var aside = ReplyWriter(capacity: 128)
            aside.protocolVersion = connection.reply.pointee.protocolVersion
            write(&aside)
            connection.pointee.deferredPushes += aside.takeAll()
        } else {
            write(&connection.reply.pointee)
            if syncsBeforeReply, node.diskGate == nil { connection.pointee.replyPosition = node.backlog.end }
            scheduler.notePush(to: connection)
        }
        checkPushes(connection)
    }

    /// Call when the reply that delayed them is complete or sent.
    func sendDeferredPushes(_ connection: UnsafeMutablePointer<ClientConnection>) {
        guard !connection.pointee.deferredPushes.isEmpty, !connection.pointee.defersPushes else { return }
        let bytes = exchange(&connection.pointee.deferredPushes, with: [])
        push(to: connection.slot) { $0.buffer.append(bytes) }
    }

    func schedulePushed() {
        scheduler.takePushed { slot in
            guard let connection = connections[slot] else { return }
            connection.pointee.hasPushes = false
            connection.pointee.countMemory(on: node)
            scheduler.schedule(connection)
        }
    }
}
