/// Of two types under one key the loser never shows again, also when the winner expires.
import A2Base
import A2Keyspace
import A2RESP
import Testing

@testable import A2Simulator

@Suite struct ExpiredWinnerTests {
    /// The first command runs at node 1, the others later at node 0.
    static let contests = [
        ["SADD k a", "SET k 5 PX 50"], ["SADD k a", "INCR k", "PEXPIRE k 50"],
        ["SET k 7", "HSET k f 1", "PEXPIRE k 50"],
        ["SET k 7 PX 900000", "SADD k a", "PEXPIRE k 50"], ["SADD k a", "RPUSH k a", "PEXPIRE k 50"],
        ["INCRBY k 7", "HSETEX k PX 50 FIELDS 1 f 1"], ["SADD k a", "HINCRBY k f 1", "HPEXPIRE k 50 FIELDS 1 f"],
    ]

    private func expired(_ contest: [String]) -> Regions {
        var regions = Regions(2)
        for (index, command) in contest.enumerated() { regions.run(index == 0 ? 1 : 0, command) }
        regions.synchronize()
        regions.simulation.now += 100
        for node in regions.simulation.nodes.indices { regions.simulation.setClock(node) }
        return regions
    }

    @Test("No reader sees the key, and the sweeps free all of it", arguments: contests)
    func gone(contest: [String]) {
        var regions = expired(contest)
        for round in 0..<10 {
            for node in 0..<2 {
                let replies = ["EXISTS k", "KEYS *", "TYPE k", "TTL k"].flatMap { regions.run(node, $0).leaves }
                #expect(replies == ["0", "none", "-2"], "round \(round), node \(node)")
                regions.simulation.maintain(node)
                #expect(regions.run(node, "DBSIZE") == .integer(0), "round \(round), node \(node)")
            }
            regions.simulation.now += 11_000
            regions.beat()
            regions.synchronize()
        }
        for node in regions.simulation.nodes.prefix(2) {
            #expect(node.partition(Slots.partition(Regions.key)).pointee.keyCount == 0)
        }
    }

    @Test(
        "A write finds no key", arguments: contests,
        [
            ["INCR k", "GET k"], ["APPEND k x", "GET k"], ["SET k v KEEPTTL", "GET k"], ["DEL k"], ["PERSIST k"],
            ["SADD k b", "SMEMBERS k", "SREM k b"], ["HINCRBY k f 1", "HDEL k f"], ["PFADD k x", "PFCOUNT k"],
            ["INCRBYFLOAT k 0.5", "DEL k"], ["SETNX k v"], ["SADD l x", "RENAMENX l k", "SPOP k"],
            ["MULTI", "SETBIT k 1 1", "GET k", "EXEC"],
        ])
    func writing(contest: [String], commands: [String]) {
        var regions = expired(contest)
        var empty = Regions(2)
        for command in commands + ["TTL k"] { #expect(regions.run(1, command) == empty.run(1, command), "\(command)") }
        regions.synchronize()
        empty.synchronize()
        #expect(regions.shown() == empty.shown())
    }

    @Test("Removing a hidden HyperLogLog wins over no PFADD")
    func hiddenHyperLogLog() {
        var regions = expired(["PFADD k old", "HSET k f v", "PEXPIRE k 50"])
        regions.run(0, "PFADD k a b c")
        regions.run(1, "PFADD k x")
        regions.synchronize()
        for node in 0..<2 { #expect(regions.run(node, "PFCOUNT k") == .integer(4)) }
    }

    @Test(
        "The sweeps fail no WATCH", arguments: contests + [["SET k v PX 50"], ["HSETEX k PX 50 FIELDS 1 f v"]],
        ["EXISTS k", "ZADD k 1 a", "INCR k"])
    func watching(contest: [String], before: String) {
        var regions = expired(contest)
        regions.run(0, before)
        regions.synchronize()
        for node in 0..<2 { for command in ["EXISTS k", "WATCH k", "MULTI"] { regions.run(node, command) } }
        for _ in 0..<8 {
            regions.simulation.now += 11_000
            regions.beat()
            regions.simulation.maintain(0)
            regions.synchronize()
        }
        for node in 0..<2 { #expect(regions.run(node, "EXEC") == .array([]), "node \(node)") }
    }

    @Test("A hash still wins when its latest field has expired")
    func latestField() {
        var regions = Regions(2)
        regions.run(0, "HSET k old 1")
        regions.run(1, "SADD k a")
        regions.run(0, "HSETEX k PX 50 FIELDS 1 new 1")
        regions.synchronize()
        for _ in 0..<4 {
            for node in 0..<2 { #expect(regions.run(node, "HKEYS k", later: 11_000).leaves == ["old"]) }
            regions.settle()
        }
    }
}
