/// A frame crashes every node that merges or replays it. A service manager restarts the nodes, and when it gives up, the
/// operator follows the last line of the log.
import A2Base
import A2Options
import A2RESP
import A2RESPClient
import A2Simulator

/// A command that shares its frame with the poison. K stands for its key.
struct PoisonedWrite: Sendable {
    let setup: [String]
    let command: String
    let read: String

    static let all = [
        Self(setup: [], command: "SET K new", read: "GET K"),
        Self(setup: ["SET K old"], command: "SET K new", read: "GET K"),
        Self(setup: ["SET K old"], command: "DEL K", read: "GET K"),
        Self(setup: ["SET K old"], command: "APPEND K er", read: "GET K"),
        Self(setup: ["INCR K", "INCR K"], command: "INCRBY K 10", read: "GET K"),
        Self(setup: ["INCR K"], command: "SET K 7", read: "GET K"),
        Self(setup: ["SET K old"], command: "EXPIREAT K 4000000000", read: "EXPIRETIME K"),
        Self(setup: ["PFADD K a"], command: "PFADD K b", read: "PFCOUNT K"),
        Self(setup: ["HSET K a 1 b 2"], command: "HINCRBY K a 5", read: "HMGET K a b"),
        Self(setup: ["HSET K a 1 b 2"], command: "SET K text", read: "TYPE K"),
        Self(setup: ["SADD K a"], command: "EXPIREAT K 4000000000", read: "EXPIRETIME K"),
        Self(setup: [], command: "SADD K a b", read: "SCARD K"),
        Self(setup: ["RPUSH K a b c"], command: "LPOP K", read: "LRANGE K 0 -1"),
        Self(setup: ["ZADD K 1 a 2 b"], command: "ZINCRBY K 5 a", read: "ZRANGE K 0 -1 WITHSCORES"),
        Self(setup: ["XADD K * a 1"], command: "XADD K * b 2", read: "XLEN K"),
        Self(setup: ["JSON.SET K $ [1,2]"], command: "JSON.ARRAPPEND K $ 3", read: "JSON.GET K"),
    ]
}

extension SimulatedCluster {
    func writePoison(at node: SimulatedNode, _ write: PoisonedWrite, restartsAuthor: Bool) {
        // No client can count on the keys of a full cache.
        guard layout.evictionPolicy == nil else { return }
        let marker = "poison-\(nowMilliseconds)"
        let tag = "{\(nowMilliseconds)}"
        func words(_ line: String) -> [String] { line.words.map { $0 == "K" ? tag + "key" : $0 } }
        let select = ["SELECT", "8"]
        let reads = [select, words(write.read), ["EXISTS", tag + "mark"]]
        func read(at node: SimulatedNode) -> [String] { ask(node, reads).flatMap(\.leaves) }
        awaitPlacement()
        _ = ask(node, [select] + write.setup.map(words))
        awaitReplication()
        let before = read(at: node)
        let lineCounts = nodes.map(\.log.count)
        poison = Poison(marker)
        followingRemedies {
            // A node that has forwarded the write can crash on its frame before it replies, so there is no retry.
            _ = client(node.id).run([select, ["MULTI"], words(write.command), ["SET", tag + "mark", marker], ["EXEC"]])
            guard restartsAuthor else { return }
            pass(milliseconds: pick([0, 100, 3000]))
            guard node.process?.state == .running else { return }
            node.process?.kill()
            noteLoss(ofProcessOf: node)
            start(node)
        }
        // A node that has got the write in a state does not crash.
        let isSkipped = zip(nodes, lineCounts).contains { $0.log[$1...].contains { $0.contains("skipped the write") } }
        finalChecks.append { [self] in
            let found = read(at: members[0])
            expect(!isSkipped || found == before, "after the skip of \(write.command) there is \(found), not \(before)")
        }
    }

    /// Runs `cause`, and restarts each node that exits, with the option that its log recommends if it gives one.
    /// Returns when all nodes have been ready for long enough to have made their repairs.
    func followingRemedies(_ cause: () -> Void) {
        var remedies: Set<String> = []
        var cured: Set<Int> = []
        changingPlacement {
            allowingErrors(["crashed"], on: members) {
                disturbing(.crash, members) {
                    isSupervising = true
                    cause()
                    var quietMilliseconds = nowMilliseconds
                    wait(milliseconds: 120_000) {
                        for node in members {
                            guard case .exited(let status)? = node.process?.state else { continue }
                            quietMilliseconds = nowMilliseconds
                            let remedy = status == ExitStatus.corruptData ? remedy(of: node) : nil
                            restart(crashed: node, with: remedy)
                            if let remedy { remedies.insert(remedy) }
                            if remedy != nil { expect(cured.insert(node.id).inserted, "node \(node.id) stays down") }
                        }
                        let obstacle = members.compactMap { client($0.id).call("A2.READY").errorText }.first
                        if obstacle != nil { quietMilliseconds = nowMilliseconds }
                        let repairMilliseconds = Int64(2000 * (members.count + lostNodes.count))
                        return nowMilliseconds > quietMilliseconds + repairMilliseconds
                            ? nil : obstacle ?? "crashes go on"
                    }
                    isSupervising = false
                    awaitPlacement()
                }
            }
        }
        // The other nodes get the remedies as options too, because they may restart before they have adopted the skip
        // from a peer.
        for node in members where !cured.contains(node.id) { node.options += remedies.sorted() }
        if remedies.isEmpty { poison = nil }
    }

    func remedy(of node: SimulatedNode) -> String? {
        let line = node.log.last ?? ""
        let words = line.split(separator: "`").first { $0.hasPrefix("a2 serve --") }?.split(separator: " ") ?? []
        expect(words.count == 4, "the last line of node \(node.id) has no remedy: \(line)")
        return words.count == 4 ? words[2].dropFirst(2) + "=" + words[3] : nil
    }

    /// Starts the crashed node, with `option` if there is one. The option is used for this start only, to test that the
    /// data directory keeps the choice; only skip-keyspace stays.
    private func restart(crashed node: SimulatedNode, with option: String?) {
        pass(milliseconds: option == nil ? 100 : pick([100, 2000]))
        let options = node.options
        node.options += [option].compactMap(\.self)
        start(node)
        pass(milliseconds: 1)
        if option?.hasPrefix("skip-keyspace") != true { node.options = options }
    }
}
