/// Finds the shards that a SCAN must cover, and looks up keys, fields, indexes and settings for Tab completion.
import A2Base
import A2OS
import A2RESP
import A2RESPClient

extension ConsoleSession {
    /// The shards to scan besides the connected server. None for a replica, because users choose one to spare the
    /// masters. An a2 node that would list only its own slots is sent A2.FORWARD, after which it lists all keys.
    func shardsToWalk() throws(CallFailure) -> [Endpoint] {
        var node = NodeReading(label: endpoint.label, address: endpoint.description)
        node.take(information: ClusterReply(try ask("INFO")).informationFields)
        if node.listsOwnSlots { _ = try ask("A2.FORWARD") }
        return node.isShard && !node.isReplica ? otherShards(in: try askOwner(request("CLUSTER NODES"))) : []
    }

    private func otherShards(in nodes: ReplyValue) -> [Endpoint] {
        ShardNode.all(in: nodes).filter { $0.hasSlots && !$0.isMyself }.compactMap { endpoint.sibling($0.address) }
    }

    /// Connections to the other shards of a Redis Cluster, for Tab completion. Slow shards are skipped.
    private func reachableShards(beside own: Connection) -> [Connection] {
        let deadline = SystemClock.monotonicTime + 1000
        guard server?.isShard == true, (try? own.send(request("CLUSTER NODES"))) != nil,
            let nodes = reply(of: own, before: deadline)
        else { return [] }
        return otherShards(in: nodes).compactMap {
            SystemClock.monotonicTime < deadline ? try? connection(to: $0, limitMilliseconds: 300) : nil
        }
    }

    /// The keys, fields, indexes or settings that complete a word; none if the connection cannot be used.
    func names(for completion: Completion, budgetMilliseconds: Int64) -> FoundNames {
        guard let connection, prompt.isPlain, !connection.needsAuthentication else { return FoundNames() }
        let pattern = Self.globEscaped(Array(completion.word.utf8)) + [UInt8(ascii: "*")]
        func ask(_ command: [[UInt8]]) -> ReplyValue? {
            guard (try? connection.send(command)) != nil else { return nil }
            return reply(of: connection, before: SystemClock.monotonicTime + 2000)
        }
        func matching(_ names: [[UInt8]]) -> FoundNames {
            FoundNames(
                names: names.filter { $0.starts(with: completion.word.utf8) }.sorted {
                    $0.lexicographicallyPrecedes($1)
                })
        }
        switch completion.subjects.last {
        case .key where settings.completesKeys:
            return scan(
                request("SCAN"), pattern, on: [connection] + reachableShards(beside: connection), budgetMilliseconds)
        case .field(let key) where settings.completesKeys:
            // On a Redis Cluster, all shards but the key's own reply with an error.
            let holders = [connection] + reachableShards(beside: connection)
            return scan(request("HSCAN", key), pattern, on: holders, budgetMilliseconds, step: 2)
        case .serverSetting:
            let entries = ask(request("CONFIG GET", pattern))?.entries ?? []
            return FoundNames(names: entries.compactMap(\.key.bytes).sorted { $0.lexicographicallyPrecedes($1) })
        case .index: return matching(ask(request("FT._LIST"))?.elements?.compactMap(\.bytes) ?? [])
        case .indexField(let index):
            let fields = ask(request("FT.INFO", index))?["attributes"]?.elements ?? []
            // In RESP2 the flags of a field follow its pairs.
            let names = fields.compactMap { ($0.elements?.dropFirst(3).first ?? $0["attribute"])?.bytes }
            return matching(names.map { completion.word.hasPrefix("@") ? "@".utf8 + $0 : $0 })
        default: return FoundNames()
        }
    }

    /// `step` is 2 where each name is followed by its value.
    private func scan(
        _ command: [[UInt8]], _ pattern: [UInt8], on holders: [Connection], _ budgetMilliseconds: Int64, step: Int = 1
    ) -> FoundNames {
        let options = request("COUNT 1000 MATCH", pattern)
        var walks = holders.map { (holder: $0, cursor: [UInt8(0x30)]) }
        let deadline = SystemClock.monotonicTime + budgetMilliseconds
        var found = Set<[UInt8]>()
        var isLate = false
        repeat {
            // The shards search at the same time.
            let asked = walks.filter { (try? $0.holder.send(command + [$0.cursor] + options)) != nil }
            walks = []
            for (holder, _) in asked {
                // A node in another region needs longer than the budget for its first reply.
                let answer = reply(of: holder, before: deadline + 500)
                if answer == nil { isLate = true }
                guard let parts = answer?.elements, parts.count == 2, let names = parts[1].elements else { continue }
                found.formUnion(stride(from: 0, to: names.count, by: step).compactMap { names[$0].bytes })
                if let next = parts[0].bytes, next != [0x30] { walks.append((holder, next)) }
            }
        } while !walks.isEmpty && found.count <= FoundNames.countMax && SystemClock.monotonicTime < deadline
        let end: FoundNames.End =
            walks.isEmpty && !isLate ? .complete : found.count > FoundNames.countMax ? .tooMany : .outOfTime
        return FoundNames(names: found.sorted { $0.lexicographicallyPrecedes($1) }, end: end)
    }
}

struct FoundNames {
    /// Why the search has ended.
    enum End {
        case complete, tooMany, outOfTime
    }

    var names: [[UInt8]] = []
    var end = End.complete

    /// The search stops beyond this number.
    static let countMax = 200
}
