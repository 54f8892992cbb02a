/// Passes a keyspace notification to the subscribers that this node is responsible for.
import A2Backlog
import A2Base
import A2Keyspace
import A2NodeState

extension Node {
    /// A peer notifies its own subscribers when it applies the frame. One that lacks the partition gets a message.
    func notifySubscribers(_ name: StaticString, _ database: Int, _ key: [UInt8]) {
        // During a move, subscribers get the source's own events. The copy sees an expiry as a DEL, for example.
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
