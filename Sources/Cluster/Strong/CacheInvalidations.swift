/// CLIENT TRACKING for strong keys: the owner sends the names of written keys to the nodes that have tracking clients.
///
///     invalidations = 16 isEverything(1) (writer key) …       the writer is a client of the receiver, or 0
///
/// Each node keeps its own clients' readers and prefixes. Every request says whether its node has such clients, so the
/// owner knows it before it runs a read that they may cache. The names leave with the batch's replies, after the commit.
/// They can be lost only with a change of route, at which the node invalidates everything.
import A2Base
import A2Consensus
import A2Execution
import A2NodeState

final class CacheInvalidations {
    private struct Subscriber {
        let sender: LinkEnd
        /// The subscribing node's `TrackingTable.generation`, which only rises, and is odd while any of its clients
        /// tracks.
        var generation: UInt64
        var hasMissedWrites = false

        var isTracking: Bool { generation & 1 == 1 }
    }

    private let writes: TrackedWrites
    private var subscribers: [Subscriber] = [] {
        didSet { writes.isWanted = subscribers.contains(where: \.isTracking) }
    }

    init(of writes: TrackedWrites) { self.writes = writes }

    func note(_ request: StrongRequest, from sender: LinkEnd) {
        if request.trackingGeneration == 0 { return }
        let index = subscribers.firstIndex { $0.sender == sender } ?? subscribers.count
        if index == subscribers.count { subscribers.append(Subscriber(sender: sender, generation: 0)) }
        subscribers[index].generation = max(subscribers[index].generation, request.trackingGeneration)
        if request.intent == .resubscribe, request.trackingGeneration & 1 == 1 {
            subscribers[index].hasMissedWrites = true
        }
    }

    /// Removes the subscription of the node on this link. Nil removes all subscriptions.
    func forget(_ sender: LinkEnd?) { subscribers.removeAll { sender == nil || $0.sender == sender } }

    func takeMessages() -> [AddressedMessage] {
        if subscribers.isEmpty, writes.keys.isEmpty { return [] }
        defer {
            writes.removeAll()
            for index in subscribers.indices { subscribers[index].hasMissedWrites = false }
        }
        return subscribers.filter(\.isTracking).compactMap { subscriber in
            let node = subscriber.sender.node
            let isEverything = writes.hasFlushed || subscriber.hasMissedWrites
            guard isEverything || !writes.keys.isEmpty else { return nil }
            var bytes = ByteBuffer()
            bytes.append([StrongMessageKind.invalidations.rawValue, isEverything ? 1 : 0])
            for (key, writer) in writes.keys {
                bytes.append(varint: writer.flatMap { $0.node == node ? $0.client : nil } ?? 0)
                bytes.appendCounted(key)
            }
            return AddressedMessage(node: node, bytes: bytes.array)
        }
    }

    /// Passes a received message of invalidations to this node's tracking clients.
    static func deliver(_ bytes: ByteView, on node: Node) {
        var reader = ByteReader(bytes.dropFirst(1))
        if reader.byte() == 1 { node.listeners.tracking.invalidateStrongKeys(node) }
        while !reader.isAtEnd {
            let writer = reader.varint()
            let key = reader.lengthPrefixed().array
            guard reader.isValid else { return }
            node.listeners.tracking.invalidate(strongKey: key, writtenBy: writer == 0 ? nil : writer, node)
        }
    }
}

/// The subscribing node's side: it repeats its subscription to each new owner, and ends it when its last tracking
/// client is gone.
struct CacheSubscriptions {
    private var announcedGeneration: UInt64 = 0
    private var routes: [KeyspaceID: VoterRoute] = [:]
    private var served: Set<KeyspaceID> = []

    /// The keyspaces that have an owner, ascending.
    var reachable: [KeyspaceID] { routes.filter { $0.value.owner != nil }.keys.sorted() }

    /// Records a keyspace's route, and returns the subscriptions to send. Only one loop of the node, the one with
    /// `isInCharge`, sends them.
    mutating func setRoute(_ route: VoterRoute, of id: KeyspaceID, isInCharge: Bool, _ node: Node) -> [AddressedMessage]
    {
        let former = routes.updateValue(route, forKey: id)
        // Before the first owner no client has read a key here, and the first read subscribes.
        let isFirst = route.owner != nil && served.insert(id).inserted
        if isFirst, node.listeners.tracking.prefixCount == 0 { return [] }
        guard isInCharge, route.epoch != former?.epoch, node.listeners.tracking.generation & 1 == 1 else { return [] }
        // Invalidate here only if the owner is lost. A new owner sends the invalidation itself, so that no write falls
        // between it and the subscription.
        if route.owner == nil, former?.owner != nil { node.listeners.tracking.invalidateStrongKeys(node) }
        return resubscriptions(to: [id], node)
    }

    /// Trims the tracked strong keys, and returns the messages that end the subscriptions once the last tracking client
    /// is gone. Call only on the loop that sends the subscriptions.
    mutating func tick(_ node: Node) -> [AddressedMessage] {
        let generation = node.listeners.tracking.generation
        if generation == 0 { return [] }
        node.listeners.tracking.trimStrongKeys(node)
        guard exchange(&announcedGeneration, with: generation) != generation, generation & 1 == 0 else { return [] }
        // The last tracking client is gone. Clear the tracked keys now, because no invalidation would remove them any
        // more.
        node.listeners.tracking.invalidateStrongKeys(node)
        return resubscriptions(to: reachable, node)
    }

    func resubscriptions(to ids: [KeyspaceID], _ node: Node) -> [AddressedMessage] {
        ids.compactMap { id in
            var request = StrongRequest(keyspace: id, requestSlot: RequestSlot(loop: 0, index: 0))
            request.intent = .resubscribe
            request.trackingGeneration = node.listeners.tracking.generation
            return routes[id]?.owner.map { AddressedMessage(node: $0, bytes: request.encoded) }
        }
    }
}
