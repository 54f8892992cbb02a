/// Finds the nodes to SCAN: the connected server, or every shard of a Redis Cluster. An a2 node has all keys.
import Client
import OS
import RESP

extension Session {
    /// Other than the connected server. A replica is scanned alone, because users choose one to spare the masters.
    func shardsToWalk() throws(CallFailure) -> [Endpoint] {
        var node = NodeReading(label: endpoint.label, address: endpoint.description)
        node.take(information: ClusterReply(try ask("INFO")).informationFields)
        return node.isShard && !node.isReplica ? otherShards(in: try askOwner(request("CLUSTER NODES"))) : []
    }

    private func otherShards(in nodes: ReplyValue) -> [Endpoint] {
        ShardNode.all(in: nodes).filter { $0.hasSlots && !$0.isMyself }.compactMap { endpoint.sibling($0.address) }
    }

    /// For Tab completion; slow shards are skipped.
    private func reachableShards(beside own: Connection) -> [Connection] {
        let deadline = SystemClock.monotonicMilliseconds + 1000
        guard server?.isShard == true, (try? own.send(request("CLUSTER NODES"))) != nil,
            let nodes = reply(of: own, before: deadline)
        else { return [] }
        return otherShards(in: nodes).compactMap {
            SystemClock.monotonicMilliseconds < deadline ? try? connection(to: $0, limitMilliseconds: 300) : nil
        }
    }

    /// The keys with `prefix` that are found within the budget; none if the connection cannot be used.
    func keys(beginning prefix: [UInt8], budgetMilliseconds: Int64 = 50, limit: Int = 200) -> [[UInt8]] {
        guard settings.completesKeys, let connection, prompt.isPlain, !connection.needsAuthentication
        else { return [] }
        let options = request("COUNT 1000 MATCH", Self.globEscaped(prefix) + [UInt8(ascii: "*")])
        var walks = ([connection] + reachableShards(beside: connection)).map { (holder: $0, cursor: [UInt8(0x30)]) }
        let deadline = SystemClock.monotonicMilliseconds + budgetMilliseconds
        var found: Set<[UInt8]> = []
        repeat {
            // The shards search at the same time.
            let asked = walks.filter { (try? $0.holder.send(request("SCAN", $0.cursor) + options)) != nil }
            walks = []
            for (holder, _) in asked {
                guard let parts = reply(of: holder, before: deadline)?.elements, parts.count == 2 else { continue }
                found.formUnion((parts[1].elements ?? []).compactMap(\.bytes))
                if let next = parts[0].bytes, next != [0x30] { walks.append((holder, next)) }
            }
        } while !walks.isEmpty && found.count < limit && SystemClock.monotonicMilliseconds < deadline
        return found.sorted { $0.lexicographicallyPrecedes($1) }
    }
}
