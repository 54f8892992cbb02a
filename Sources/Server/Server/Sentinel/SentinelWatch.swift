/// Notifies one loop's clients that Sentinel clients are now sent to another node.
import A2Base
import A2NodeState
import Synchronization

struct SentinelWatch {
    private var named: SentinelView.Member?

    /// The former and the new node to which Sentinel clients are sent; nil if that has not changed since the last call.
    mutating func takeSwitch(on node: Node) -> (from: SentinelView.Member, to: SentinelView.Member)? {
        // Without peers, the named node never changes.
        guard node.cluster.withLock({ $0.entrance != nil }), let now = SentinelView(node, localAddress: "").named,
            let former = exchange(&named, with: now), former.number != now.number
        else { return nil }
        return (former, now)
    }
}

extension EventLoop {
    /// Tells Sentinel subscribers by +switch-master when another node is named as master. If this node was the master,
    /// its other RESP clients are closed, so that they ask a Sentinel again.
    func announceSentinelSwitch() {
        guard let (former, named) = sentinels.takeSwitch(on: node) else { return }
        let wasNamed = former.number == node.id
        for case (let slot, let connection?) in connections.slots.enumerated() {
            if let client = connection.pointee.sentinel {
                sockets.push(to: slot) { client.writeSwitch(from: former, to: named, &$0) }
            } else if wasNamed, connection.pointee.clientProtocol == nil {
                disconnect(connection)
            }
        }
        sockets.flushScheduled()
        finishClosing()
        guard index == 0 else { return }
        shared.logger.notice(
            "Sentinel clients are now sent to another node",
            ["from": .number(Int(former.number)), "to": .number(Int(named.number))])
    }
}
