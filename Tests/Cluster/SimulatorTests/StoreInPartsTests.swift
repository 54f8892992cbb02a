/// COPY, RENAME and STORE in parts do what they do in one step.
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2RESP
import Testing

@testable import A2Keyspace
@testable import A2Simulator

@Suite struct StoreInPartsTests {
    private static let filling = [
        "SADD {a}s " + words { "\($0)" }, "SADD {a}t " + words { "\($0 * 2)" },
        "ZADD {a}z " + words { "\($0 % 7).5 \($0)" },
        "RPUSH {a}q " + words { "\($0 % 50)" }, "HSET {a}h " + words { "f\($0) v" }, "HINCRBY {a}h n 5",
        "HPEXPIRE {a}h 900000 FIELDS 2 f1 f2", "PEXPIRE {a}h 800000", "XADD {a}x 1 f v", "XGROUP CREATE {a}x g 0",
    ]

    private static func words(_ word: (Int) -> String) -> String { (0..<300).map(word).joined(separator: " ") }

    /// Runs the command. Returns its reply and the data that every node shows afterwards, and whether it used the cells
    /// that were prepared in parts.
    private func outcome(
        _ command: String, size: Int, before: String, meanwhile: String = "PING", inParts: Bool
    ) -> (shown: [String], isTaken: Bool) {
        var regions = Regions(size)
        for step in Self.filling + [before] { regions.run(0, step) }
        regions.synchronize()
        var prepared: PreparedStore?
        if inParts {
            regions.simulation.nodes[0].afterParts = { executor in
                prepared = executor.context.pointee.preparedStore
                let other = ScratchClient(client: 2)
                Transaction(words: meanwhile.split(separator: " ").map { Array($0.utf8) }).forEach {
                    _ = executor.dispatch($0, $1, reply: other.reply, session: other.session)
                }
            }
        } else {
            regions.run(0, meanwhile, later: 0)
        }
        var shown = [text(regions.run(0, command))]
        regions.synchronize()
        // SORT is not compared by digest, because the names of its list's elements are stamps, which go into the
        // digest.
        let questions =
            ["LRANGE k 0 -1", "ZRANGE k 0 -1 WITHSCORES", "DBSIZE", "PTTL k"]
            + (command.hasPrefix("SORT") ? [] : ["A2.DIGEST \(Slots.partition("{a}"))"])
        for node in 0..<size {
            shown += questions.map { text(regions.run(node, $0)) }
            #expect(
                regions.simulation.nodes[node].partition(Slots.partition("{a}")).pointee.collections.stagedBytes == 0)
        }
        return (shown + regions.simulation.failures, prepared?.taker != nil)
    }

    @Test(
        "The result is the same, alone and with a peer",
        arguments: [
            "COPY {a}h k REPLACE", "COPY {a}z k DB 1", "RENAME {a}q k", "RENAME {a}x k", "RENAMENX {a}s l",
            "MOVE {a}h 1",
            "SUNIONSTORE k {a}s {a}t {a}s l", "SINTERSTORE {a}s {a}s {a}t", "SDIFFSTORE k {a}s {a}t",
            "ZUNIONSTORE k 2 {a}z {a}t WEIGHTS 2 3", "ZRANGESTORE k {a}z 5 -5", "SORT {a}q DESC STORE k",
        ], [1, 2])
    func same(command: String, size: Int) {
        let before = size == 1 ? "SET k v" : "SADD k 1 old"
        let parts = outcome(command, size: size, before: before, inParts: true)
        #expect(parts.isTaken)
        #expect(parts.shown == outcome(command, size: size, before: before, inParts: false).shown)
    }

    @Test("A source that expires during the parts takes the hidden type along")
    func contestedSource() {
        var regions = Regions(2)
        regions.run(1, "SADD l a")
        for command in ["ZADD l 1 a", "PEXPIRE l 500"] { regions.run(0, command) }
        regions.synchronize()
        regions.simulation.nodes[0].afterParts = { $0.context.pointee.nowMilliseconds += 1000 }
        regions.run(0, "RENAME l k")
        #expect(regions.run(0, "EXISTS k l", later: 1000) == .integer(0))
    }

    @Test(
        "Prepared cells that no longer hold, or that no key wants, are dropped",
        arguments: [
            ("COPY {a}s k", "SADD {a}s new"), ("RENAME {a}s k", "DEL {a}s"), ("SUNIONSTORE k {a}s l", "SADD {a}d new"),
            ("COPY {a}s k", "SET {a}c v"), ("COPY {a}h k REPLACE", "HINCRBY {a}c n 1"),
            ("SUNIONSTORE k {a}s {a}h", "PING"),
            ("SDIFFSTORE k {a}s {a}s", "SADD {a}c old"), ("RENAME {a}s {a}s", "PING"),
            ("SORT {a}q BY w* STORE {a}q", "PING"),
        ])
    func dropped(command: String, meanwhile: String) {
        let parts = outcome(command, size: 2, before: "PING", meanwhile: meanwhile, inParts: true)
        #expect(!parts.isTaken)
        #expect(parts.shown == outcome(command, size: 2, before: "PING", meanwhile: meanwhile, inParts: false).shown)
    }
}
