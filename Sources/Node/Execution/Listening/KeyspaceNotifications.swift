/// Passes a keyspace notification to the subscribers that this node is responsible for.
import A2Backlog
import A2Base
import A2Keyspace
import A2NodeState

extension Node {
    /// Notifies this node's subscribers of a keyspace event. A peer that holds the partition notifies its own when it
    /// applies the frame; a peer that lacks the partition is sent a message.
    func notifySubscribers(_ name: StaticString, _ database: Int, _ key: [UInt8]) {
        // During a migration, subscribers get the Redis source's own events instead. This copy would report an expiry
        // as a DEL, for example.
        if listeners.audience.followedDatabases != 0, cluster.source.phase(of: database) != nil { return }
        let events = listeners.audience.events
        var nodes: [UInt8] = []
        if cluster.holdings.isSpread {
            nodes = cluster.routing.nodesToNotify(
                of: key.withView { Slots.partition(of: $0) }, own: id,
                holdersNotify: events.contains(.fromPeers))
        }
        Publication.forEachNotification(name, database: database, key: key, events: events, position: backlog.end) {
            listeners.channels.deliver($0)
            if !nodes.isEmpty { listeners.interest.send($0, among: nodes) }
        }
    }
}
