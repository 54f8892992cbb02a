/// The primaries of a source: one server, or the shards of a Redis Cluster.
import A2Base
import A2RESP
import A2RESPClient

public struct SourceShard: Sendable {
    public var endpoint: Endpoint
    /// The shard's ranges of hash slots, ascending.
    public let slots: [ClosedRange<Int>]

    public init(endpoint: Endpoint, slots: [ClosedRange<Int>]) {
        self.endpoint = endpoint
        self.slots = slots
    }

    public var hasAllSlots: Bool { slots == [0...Slots.count - 1] }

    /// A hash of the slots, which identifies the shard across failovers.
    public var name: String { String(slots.description.withBytes { crc32c($0) }, radix: 16) }

    /// Returns the source's shards, as the server `named` reports them. Fails unless every slot has a primary and none
    /// is being moved, because a key that moves between two shards can be missed when each shard is read separately.
    public static func all(of named: Connection) throws(ClientError) -> [SourceShard] {
        let info = InfoText(try named.reply(to: .init(words: "INFO")).text ?? "")
        // An a2 node counts as a single shard, because it serves all keys even with cluster-enabled.
        guard info["cluster_enabled"] == "1", info["a2_version"] == nil else {
            return [SourceShard(endpoint: named.endpoint, slots: [0...Slots.count - 1])]
        }
        let state = InfoText(try named.reply(to: .init(words: "CLUSTER", "INFO")).text ?? "")
        var shards: [SourceShard] = []
        for node in ShardNode.all(in: try named.reply(to: .init(words: "CLUSTER", "NODES"))) where node.hasSlots {
            guard let endpoint = node.isMyself ? named.endpoint : named.endpoint.sibling(node.address) else {
                throw .refused("\(named.endpoint) names a shard by the invalid address \(node.address)")
            }
            let slots = node.slots.compactMap(range)
            guard slots.count == node.slots.count else {
                throw .refused("\(endpoint) is moving a slot to or from another shard: let that finish first")
            }
            shards.append(SourceShard(endpoint: endpoint, slots: slots.sorted { $0.lowerBound < $1.lowerBound }))
        }
        let listed = shards.flatMap(\.slots).reduce(0) { $0 + $1.count }
        let served = min(Int(state.integer("cluster_slots_ok") ?? 0), listed)
        guard served == Slots.count, listed == Slots.count else {
            throw .refused(
                "\(named.endpoint) is in a Redis Cluster that serves only \(served) of its slots: repair it first")
        }
        return shards.sorted { $0.slots[0].lowerBound < $1.slots[0].lowerBound }
    }

    private static func range(_ text: String) -> ClosedRange<Int>? {
        let ends = text.split(separator: "-").map { Int($0) }
        guard ends.count <= 2, case let low?? = ends.first, case let high?? = ends.last, low <= high,
            high < Slots.count
        else { return nil }
        return low...high
    }
}

extension Connection {
    /// Runs a command and returns its reply. Unlike `call`, it throws on an error reply.
    public func reply(to command: [[UInt8]]) throws(ClientError) -> ReplyValue {
        let reply = try call(command, timeoutMilliseconds: 60_000)
        guard let error = reply.errorText else { return reply }
        let text = "\(endpoint): \(String(decoding: command[0], as: UTF8.self)): \(error)"
        throw ["NOAUTH", "WRONGPASS", "NOPERM"].contains(where: error.hasPrefix)
            ? .authentication(text) : .refused(text)
    }
}
