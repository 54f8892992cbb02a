/// Sends the invalidations of CLIENT TRACKING to one loop's clients. Those for a hosted client go to the node that
/// forwards its commands.
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2RESP
import A2Remote

struct ClientCaches {
    private struct Broadcast: Hashable {
        let client: ClientAddress
        let prefix: [UInt8]

        func precedes(_ other: Broadcast) -> Bool {
            prefix == other.prefix ? client.slot < other.client.slot : prefix.lexicographicallyPrecedes(other.prefix)
        }
    }

    private let node: Node
    private let connections: ConnectionTable
    private let sockets: ClientSockets
    private let routing: LoopRouting
    /// The written keys that BCAST clients have not been sent yet. The keys of one client and prefix share a message.
    private var broadcasts: [Broadcast: Set<[UInt8]>] = [:]

    init(_ sockets: ClientSockets, _ routing: LoopRouting) {
        node = sockets.node
        connections = sockets.connections
        self.sockets = sockets
        self.routing = routing
    }

    /// Invalidates a written key for a tracking client. `prefix` is the BCAST prefix that the key matched, and the
    /// message then waits for `sendBroadcasts`; it is nil for a key that the client has read.
    mutating func noteWrite(to key: [UInt8], prefix: [UInt8]?, isStrong: Bool, for client: ClientAddress) {
        guard let connection = connections[client] else { return }
        guard let prefix else {
            if connection.session.pointee.tracking?.mode != .broadcast { invalidate([key], for: client) }
            return
        }
        guard hearsLocalWrite(connection, to: key, isStrong: isStrong) else { return }
        broadcasts[Broadcast(client: client, prefix: prefix), default: []].insert(key)
    }

    mutating func sendBroadcasts() {
        for (broadcast, keys) in exchange(&broadcasts, with: [:]).sorted(by: { $0.key.precedes($1.key) }) {
            invalidate(keys.sorted { $0.lexicographicallyPrecedes($1) }, for: broadcast.client)
        }
    }

    /// Invalidates the whole cache of each tracking client of this loop. Hosted clients are left out by default,
    /// because after a change of routes the nodes that forward their commands invalidate those caches themselves.
    func invalidateAll(includesHosted: Bool = false) {
        guard includesHosted || node.listeners.tracking.clientCount > 0 else { return }
        for case let connection? in connections.slots
        where includesHosted || !connection.session.pointee.spread.isHosted {
            invalidate(nil, for: connection.session.pointee.place)
        }
    }

    /// Whether this node reports a write of `key` to this BCAST client. A write to spread data is reported by the key's
    /// home, and one to a strong key by the node to which the client is connected.
    private func hearsLocalWrite(_ connection: UnsafeMutablePointer<ClientConnection>, to key: [UInt8], isStrong: Bool)
        -> Bool
    {
        if connection.session.pointee.spread.isHosted { return !isStrong }
        return isStrong || connection.session.pointee.spread.readsAtAnyHolder
            || routing.homes.isRead(key, on: .loopback)
    }

    /// Sends a tracking client, or the target of its REDIRECT, an invalidation of `keys`; nil invalidates all keys.
    func invalidate(_ keys: [[UInt8]]?, for client: ClientAddress) {
        guard let connection = connections[client], let tracking = connection.session.pointee.tracking else { return }
        if let client = connection.pointee.hosted {
            return routing.hosted.invalidate(keys, for: client, isCongested: routing.links.isCongested(client.key.link))
        }
        var keys = keys
        if tracking.mode == .broadcast, let access = connection.session.pointee.access {
            keys?.removeAll { !$0.withView(access.mayRead(key:)) }
            if keys?.isEmpty == true { return }
        } else if let access = connection.session.pointee.access,
            keys?.contains(where: { !$0.withView(access.mayRead(key:)) }) == true
        {
            // Invalidate all keys instead of naming ones that the client may not read. They may come from a BCAST that
            // it has just ended.
            keys = nil
        }
        guard let redirect = tracking.redirect else { return sendInvalidation(keys, to: client, isRedirected: false) }
        if let target = node.listeners.tracking.addresses.withLock({ $0[redirect] }) {
            if target.loop == sockets.index { return sendInvalidation(keys, to: target, isRedirected: true) }
            return node.clientEvents.post(.redirected(target, keys: keys), to: target.loop)
        }
        connection.session.pointee.tracking?.isRedirectBroken = true
        guard connection.reply.pointee.protocolVersion == 3 else { return }
        sockets.push(to: client.slot) { reply in
            reply.push(2)
            reply.bulk("tracking-redir-broken")
            reply.integer(Int64(redirect))
        }
    }

    func sendInvalidation(_ keys: [[UInt8]]?, to client: ClientAddress, isRedirected: Bool) {
        guard let connection = connections[client],
            connection.reply.pointee.protocolVersion == 3 || isRedirected && connection.session.pointee.isSubscribed
        else { return }
        sockets.push(to: client.slot) { reply in
            let head = reply.protocolVersion == 3 ? ["invalidate"] : ["message", "__redis__:invalidate"]
            reply.push(head.count + 1)
            for word in head { reply.bulk(word) }
            guard let keys else { return reply.null() }
            reply.array(keys.count)
            for key in keys { reply.bulk(bytes: key) }
        }
    }
}
