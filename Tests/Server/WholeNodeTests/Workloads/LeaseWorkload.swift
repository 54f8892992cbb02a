/// A strong key whose TTL must follow the true time, whichever clocks are wrong.
import A2RESP
import A2RESPClient

final class LeaseWorkload: ClientWorkload {
    let cluster: SimulatedCluster
    private let key = Layout.strongPrefix + "lease"
    private let endMilliseconds: Int64

    /// Shorter than `Fault.clockBehind`, and longer than any run.
    private static let lengthMilliseconds: Int64 = 3_000_000
    /// The delay of a few entries, and the precision of the clocks.
    private static let errorMillisecondsMax: Int64 = 500

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        cluster.ask(cluster[1], "SET \(key) held PX \(Self.lengthMilliseconds)")
        endMilliseconds = cluster.nowMilliseconds + Self.lengthMilliseconds
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(.strong, at: node)
        return [{ [self] in check { client.call("PTTL \(key)") } }]
    }

    func audit() { check { cluster.ask(cluster.members[0], "PTTL \(key)") } }

    private func check(_ read: () -> ReplyValue?) {
        let longest = endMilliseconds - cluster.nowMilliseconds + Self.errorMillisecondsMax
        guard let left = read()?.integer else { return }
        let shortest = endMilliseconds - cluster.nowMilliseconds - Self.errorMillisecondsMax
        cluster.expect(shortest...longest ~= left, "a lease has \(left) ms left, not \(shortest) to \(longest)")
    }
}
