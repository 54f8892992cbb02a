/// A member of a cluster of three, whose partition has a key of each type, with settled and with recent writes.
import A2Base
import A2Execution
import A2Keyspace
import A2NodeState
import A2PeerWire
import A2RESP
import A2RESPClient
import A2Simulator

final class FilledNode {
    static let replicas = (1...3).map { Replica(node: $0) }
    static let partition = Array("{a}".utf8).withView(Slots.partition)
    /// The time of the last writes. Each step of an input comes a second later.
    static let filledMilliseconds: Int64 = 1_800_000_010_000
    static let keys = ["{a}s", "{a}n", "{a}p", "{a}l", "{a}e", "{a}h", "{a}z", "{a}x", "{a}j", "{a}q"]

    private static let settledWrites = [
        "SET {a}s text", "INCRBY {a}n 5", "PFADD {a}p a b", "RPUSH {a}l a b c", "SADD {a}e a 1", "HSET {a}h a 1 b text",
        "ZADD {a}z 1 a 2 b", "XADD {a}x 1-1 a 1", "XGROUP CREATE {a}x g 0", "QUOTASET {a}q 100 0",
        #"JSON.SET {a}j $ {"a":[1,"b",[true]],"b":{"a":0.5}}"#,
    ]
    private static let recentWrites = [
        "APPEND {a}s more", "INCR {a}n", "EXPIRE {a}l 60", "HINCRBY {a}h a 2", "ZINCRBY {a}z 1 a", "XADD {a}x 2-1 b 2",
        "XREADGROUP GROUP g c COUNT 1 STREAMS {a}x >", "JSON.ARRAPPEND {a}j $.a 4",
    ]
    /// The commands that read a key, by the key's reply to TYPE. K stands for the key.
    private static let reads: [String: [String]] = [
        "string": ["GET K", "PFCOUNT K"], "list": ["LRANGE K 0 -1", "LINDEX K -1"], "set": ["SMEMBERS K"],
        "hash": ["HGETALL K", "HTTL K FIELDS 1 a"], "zset": ["ZRANGE K 0 -1 WITHSCORES", "ZRANK K a"],
        "stream": ["XINFO STREAM K FULL", "XPENDING K g", "XRANGE K - +"], "ReJSON-RL": ["JSON.GET K $..*"],
    ]

    let core: SimNode

    init(_ replica: Replica) {
        core = SimNode(replica: replica, counted: Self.replicas, seed: 1, backlogBytes: 1 << 18, hasQuotas: true)
    }

    convenience init() {
        self.init(Self.replicas[0])
        core.setClock(Self.filledMilliseconds - 5000)
        for line in Self.settledWrites { run(line) }
        settle(at: Self.filledMilliseconds - 4000)
        core.setClock(Self.filledMilliseconds)
        for line in Self.recentWrites { run(line) }
    }

    /// A peer that has all writes of `self`.
    func makePeer() -> FilledNode {
        let peer = FilledNode(Self.replicas[1])
        peer.core.setClock(core.now)
        _ = peer.join(state)
        return peer
    }

    @discardableResult
    func run(_ line: String, key: [UInt8] = []) -> ReplyValue {
        core.run(line.split(separator: " ").map { $0 == "K" ? key : Array($0.utf8) })
    }

    var state: [UInt8] {
        var bytes = ByteBuffer()
        var export = StateExport(.everything)
        export.writeHead(core.partition(Self.partition), into: &bytes)
        while !export.writeSlice(core.partition(Self.partition), bucketsMax: .max, into: &bytes) {}
        return bytes.array
    }

    /// Joins a state as if a peer had sent it, and accepts stamps up to a minute ahead. Returns whether it was joined.
    func join(_ state: [UInt8]) -> Bool {
        let limit = Self.stamp(at: core.now + 60_000, of: core.replica)
        let outcome = state.withView {
            core.partition(Self.partition).pointee.joinState($0, limit: limit, &core.executor.context.pointee)
        }
        return if case .joined = outcome { true } else { false }
    }

    static func stamp(at unixMilliseconds: Int64, of replica: Replica) -> Stamp {
        Stamp(tick: UInt64(unixMilliseconds - Stamp.epochMilliseconds) << Stamp.counterBits, replica: replica)
    }

    private func settle(at unixMilliseconds: Int64) {
        core.setClock(unixMilliseconds)
        let fences = Self.replicas.map { Self.stamp(at: unixMilliseconds, of: $0) }
        core.executor.raiseFence(Self.partition, tick: fences[0].tick)
        for _ in 0..<2 {
            core.executor.adopt(
                Self.partition, cut: fences[0].asCut, settleCut: fences[0].asCut, fences: VersionVector(fences))
        }
    }

    /// Checks that every key can be read, and that the state has the same digest after saving and loading, both before
    /// and after settling. Returns the failure, or nil if there is none.
    func check() -> String? {
        if let failure = checkReadsAndCopy() { return failure }
        settle(at: core.now + 120_000)
        return checkReadsAndCopy().map { "after settling " + $0 }
    }

    private func checkReadsAndCopy() -> String? {
        for case .bulk(let key) in run("KEYS *").elements ?? [] {
            for line in Self.reads[run("TYPE K", key: key).text ?? "", default: []] + ["PTTL K", "DUMP K"] {
                run(line, key: key)
            }
        }
        let copy = FilledNode(core.replica)
        copy.core.setClock(core.now)
        let outcome = state.withView {
            copy.core.partition(Self.partition).pointee.reload($0, &copy.core.executor.context.pointee)
        }
        guard case .joined = outcome else { return "the node cannot load its own state: \(outcome)" }
        if run("A2.DIGEST") != copy.run("A2.DIGEST") { return "the loaded state has another digest" }
        return core.failures.first
    }
}
