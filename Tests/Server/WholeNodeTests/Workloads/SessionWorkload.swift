/// Clients that each have keys of their own, so that `RedisModel` knows every reply in advance.
///
/// The commands are pipelines and transactions on all types, and commands across slots. A client takes new keys once
/// a fault has left it unsure of its old ones. An answer that a fault may have made stale must still be that of an earlier
/// state of the model.
import A2Base
import A2RESP
import A2RESPClient

@testable import A2Simulator

final class SessionWorkload: ClientWorkload {
    private struct Keys {
        let number: Int
        let sinceMilliseconds: Int64
        /// By hash tag, the states that its keys have had, the present one last.
        var states: [String: [RedisModel]] = [:]
        /// The start of the last call that got its replies.
        var repliedMilliseconds: Int64?
    }

    private let service: Service
    let cluster: SimulatedCluster
    private var generator: Workload
    private var keysCount = 0
    private var replyCount = 0

    /// All states of a client's keys are kept, so the keys must not live for ever.
    private static let keysMillisecondsMax: Int64 = 10_000

    init(_ service: Service, on cluster: SimulatedCluster) {
        self.service = service
        self.cluster = cluster
        generator = Workload(random: SeededRandom(seed: cluster.newSeed()))
        generator.types = cluster.pick([.setsAndHashes, .listsAndSortedSets])
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(service, at: node)
        var keys = newKeys()
        return [
            { [self] in
                let isKnown = call(client, &keys)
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

    private static func tag(of key: String) -> String { String(key.prefix { $0 != "}" }) }

    /// Returns the replies that a command may give. It runs on the last `candidates(key)` states of its key's hash tag,
    /// and the resulting states are appended to `states`.
    private static func replies(
        to words: [String], _ states: inout [String: [RedisModel]], candidates: (_ key: String) -> Int
    ) -> [ReplyValue] {
        func part(_ words: String...) -> [ReplyValue] { replies(to: words, &states, candidates: candidates) }
        switch words[0] {
        case "MGET":
            let seconds = part("GET", words[2])
            return part("GET", words[1]).flatMap { first in seconds.map { .array([first, $0]) } }
        case "DEL" where words.count > 2:
            let firsts = part("DEL", words[1]).compactMap(\.integer)
            return part("DEL", words[2]).compactMap(\.integer).flatMap { second in firsts.map { .integer($0 + second) }
            }
        case "MSET":
            _ = part("SET", words[1], words[2])
            return part("SET", words[3], words[4])
        default:
            var replies: [ReplyValue] = []
            var history = states[tag(of: words[1])] ?? [RedisModel(now: 0)]
            for var state in history.suffix(candidates(words[1])) {
                let reply = state.run(words.map { Array($0.utf8) })
                if !replies.contains(reply) { replies.append(reply) }
                if state != history.last { history.append(state) }
            }
            states[tag(of: words[1])] = history
            return replies
        }
    }

    /// Makes one call. Returns false if a fault has left the client unsure of the state of its keys.
    private func call(_ client: JudgedClient, _ keys: inout Keys) -> Bool {
        let isTransaction = cluster.random(below: 5) == 0
        let common = tag(keys)
        let commands = (0...cluster.random(below: 3)).map { _ in
            isTransaction
                ? command(tag: common)
                : cluster.random(below: 6) == 0 ? commandAcrossSlots(keys) : command(tag: tag(keys))
        }
        let start = cluster.nowMilliseconds
        let result = client.run(isTransaction ? [["MULTI"]] + commands + [["EXEC"]] : commands)
        if case .refused = result { return true }
        guard let all = result.replies else { return false }
        let replies = isTransaction ? all.last?.elements ?? [] : all
        let since = exchange(&keys.repliedMilliseconds, with: start)
        func request(_ keys: [String]) -> Request { client.request([["MGET"] + keys], since: since ?? start) }
        func mayBeStale(_ keys: [String]) -> Bool { cluster.guarantees.excuse(forStaleAnswerTo: request(keys)) != nil }
        var earlier = keys.states
        let expected = commands.flatMap { Self.replies(to: $0, &keys.states) { _ in 1 } }
        guard replies != expected else {
            replyCount += 1
            // The client needs new keys if they may be stale, because a write that a new home has applied to an earlier
            // state leaves a state that the model has never had.
            return since == nil || !mayBeStale(keys.states.keys.map { $0 + "}" })
        }
        let text = "node \(client.node.id) answers \(commands) with \(all.map(\.leaves)), not \(expected.map(\.leaves))"
        client.requireExcuse(forStaleAnswerTo: client.request(commands, since: since ?? start), text)
        let possible = commands.map { Self.replies(to: $0, &earlier) { mayBeStale([$0]) ? .max : 1 } }
        cluster.expect(
            replies.count == commands.count && zip(possible, replies).allSatisfy { $0.contains($1) },
            "no earlier state explains it: \(text)")
        return false
    }
}
