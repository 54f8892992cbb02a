/// Notifies one loop's clients that Sentinel clients are now sent to another node.
import A2Base
import A2NodeState
import Synchronization

struct SentinelWatch {
    private var named: SentinelView.Member?

    /// Subscribers get +switch-master. If this node was the named one, its other clients are closed, so that they ask again.
    static func tick(_ loop: EventLoop) {
        // Without peers, the named node never changes.
        guard loop.node.cluster.withLock({ $0.entrance != nil }),
            let named = SentinelView(loop.node, localAddress: "").named
        else { return }
        guard let former = exchange(&loop.sentinels.named, with: named), former.number != named.number else { return }
        let wasNamed = former.number == loop.node.replica.node
        for case (let slot, let connection?) in loop.connections.slots.enumerated() {
            if let client = connection.pointee.sentinel {
                loop.push(to: slot) { client.writeSwitch(from: former, to: named, &$0) }
            } else if wasNamed, connection.pointee.clientProtocol == nil {
                loop.disconnect(slot, connection)
            }
        }
        loop.flushScheduled()
        loop.finishClosing()
        guard loop.index == 0 else { return }
        loop.shared.logger.notice(
            "Sentinel clients are now sent to another node",
            ["from": .number(Int(former.number)), "to": .number(Int(named.number))])
    }
}
