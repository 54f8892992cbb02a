/// Clients that each have keys of their own, so that `RedisModel` knows every reply in advance.
///
/// The commands are pipelines and transactions on all types, and commands across slots. A client takes new keys once
/// a fault has left it unsure of its old ones.
import A2Base
import A2RESP
import A2RESPClient

@testable import A2Simulator

final class SessionWorkload: ClientWorkload {
    private struct Keys {
        let number: Int
        let sinceMilliseconds: Int64
        var model = RedisModel(now: 0)
    }

    private let service: Service
    private let cluster: SimulatedCluster
    private var generator: Workload
    private var keysCount = 0
    private var replyCount = 0

    /// A fault excuses stale answers for all keys that existed then, so keys must not live for ever.
    private static let keysMillisecondsMax: Int64 = 10_000

    init(_ service: Service, on cluster: SimulatedCluster) {
        self.service = service
        self.cluster = cluster
        generator = Workload(random: SeededRandom(seed: cluster.newSeed()))
        generator.types = cluster.pick([.setsAndHashes, .listsAndSortedSets])
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = JudgedClient(service, at: node, on: cluster)
        var keys = newKeys()
        return [
            { [self] in
                let isKnown = call(client, &keys, node: node.id)
                if !isKnown || cluster.nowMilliseconds > keys.sinceMilliseconds + Self.keysMillisecondsMax {
                    keys = newKeys()
                }
            }
        ]
    }

    func audit() { cluster.expect(replyCount > 0, "no session got a reply") }

    private func newKeys() -> Keys {
        keysCount += 1
        return Keys(number: keysCount, sinceMilliseconds: cluster.nowMilliseconds)
    }

    private func tag(_ keys: Keys) -> String { "\(service.prefix){\(keys.number).\(cluster.random(below: 4))}" }

    /// The model does not know the nodes' clocks, so no key gets a TTL.
    private func command(tag: String) -> [String] {
        if cluster.random(below: 3) == 0 { return ["INCR", tag + "n"] }
        while true {
            let words = generator.command().map { String(decoding: $0, as: UTF8.self) }
            guard Set(words).isDisjoint(with: ["PEXPIRE", "PX", "PXAT"]) else { continue }
            return words.map { $0.hasPrefix("{") ? tag + $0.filter(\.isLetter) : $0 }
        }
    }

    private func commandAcrossSlots(_ keys: Keys) -> [String] {
        let first = tag(keys) + "x"
        let second = tag(keys) + "y"
        return cluster.pick([
            ["MSET", first, "\(replyCount)", second, "\(replyCount)"], ["MGET", first, second], ["DEL", first, second],
        ])
    }

    private func reply(to words: [String], _ model: inout RedisModel) -> ReplyValue {
        switch words[0] {
        case "MGET": .array(words[1...].map { reply(to: ["GET", $0], &model) })
        case "DEL" where words.count > 2:
            .integer(words[1...].compactMap { reply(to: ["DEL", $0], &model).integer }.reduce(0, +))
        default: model.run(words.map { Array($0.utf8) })
        }
    }

    /// Returns whether the client still knows its keys.
    private func call(_ client: JudgedClient, _ keys: inout Keys, node: Int) -> Bool {
        let isTransaction = cluster.random(below: 5) == 0
        let common = tag(keys)
        var commands = (0...cluster.random(below: 3)).map { _ in
            isTransaction
                ? command(tag: common)
                : cluster.random(below: 6) == 0 ? commandAcrossSlots(keys) : command(tag: tag(keys))
        }
        var model = keys.model
        var expected = commands.map { reply(to: $0, &model) }
        if isTransaction {
            expected = [.ok] + commands.map { _ in .simple(Array("QUEUED".utf8)) } + [.array(expected)]
            commands = [["MULTI"]] + commands + [["EXEC"]]
        }
        switch client.run(commands) {
        case .refused: return true
        case .uncertain: return false
        case .replied(expected):
            replyCount += 1
            keys.model = model
            return true
        case .replied(let replies):
            cluster.expect(
                cluster.guarantees.allowsStaleAnswer(
                    of: service, during: keys.sinceMilliseconds...cluster.nowMilliseconds),
                "stale answer: node \(node) answers \(commands) with \(replies.map(\.leaves)), not \(expected.map(\.leaves))"
            )
            return false
        }
    }
}
