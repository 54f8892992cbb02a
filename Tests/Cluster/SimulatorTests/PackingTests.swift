/// No client, peer or export can tell how a node stores its cells. A2_SEED replays a seed, and A2_RUNS sets how many
/// there are.
import A2Base
import A2CRDT
import A2Keyspace
import A2RESP
import A2TestSupport
import Glibc
import Testing

@testable import A2Simulator

/// Three nodes that write collections larger than the tiny limits, and exchange frames late.
private struct Trio {
    let nodes: [SimNode]
    var random: SeededRandom
    var now: Int64 = 1_750_000_000_000
    /// By origin and receiver: the index of the next frame to deliver.
    var delivered = [[Int]](repeating: [0, 0, 0], count: 3)
    var replies: [String] = []

    init(seed: UInt64, _ packing: Packing) {
        let members = [1, 2, 3].map { Replica(node: $0) }
        nodes = members.map { SimNode(replica: $0, counted: members, seed: seed, packing: packing) }
        random = SeededRandom(seed: seed)
    }

    mutating func choose(_ words: [String]) -> String { words[random.below(words.count)] }

    mutating func command() -> String {
        let name = "\(random.below(14))"
        let other = "m\(random.below(14))"
        let index = random.below(12) - 3
        let value = choose(["v", "7", "-300", "2.5", String(repeating: "x", count: 50)])
        let key = choose(["{a}l", "{a}h", "{a}s", "{a}z", "{a}x"])
        if random.below(25) == 0 {
            return choose([
                "DEL \(key)", "PEXPIRE \(key) \(choose(["3", "40", "90000"]))", "PERSIST \(key)",
                "COPY \(key) {a}copy REPLACE", "SADD {a}copy a", "RPUSH {a}copy a",
            ])
        }
        return choose([
            "LPUSH {a}l \(value)", "RPUSH {a}l \(value)", "RPUSH {a}l a \(value) b", "LPOP {a}l", "RPOP {a}l 2",
            "LSET {a}l \(index) \(value)", "LINSERT {a}l BEFORE 7 \(value)", "LREM {a}l 1 v", "LRANGE {a}l \(index) -2",
            "LINDEX {a}l \(index)", "HSET {a}h \(name) \(value)", "HSET {a}h \(name) 1 \(other) \(value)",
            "HDEL {a}h \(name)", "HINCRBY {a}h \(name) 2", "HPEXPIRE {a}h 30 FIELDS 1 \(other)", "HGET {a}h \(name)",
            "SADD {a}s \(name)", "SADD {a}s \(other)", "SADD {a}s \(name) \(other)", "SREM {a}s \(name)", "SCARD {a}s",
            "ZADD {a}z \(index) \(random.below(4))", "ZINCRBY {a}z 1.5 \(random.below(3))", "ZPOPMIN {a}z",
            "ZREVRANGE {a}z 0 -1 WITHSCORES", "ZRANK {a}z \(random.below(3))", "XADD {a}x * f \(value)",
            "XADD {a}x MAXLEN 12 * g 1 h \(value)", "XREVRANGE {a}x + - COUNT 6", "XGROUP CREATE {a}x g 0",
            "XREADGROUP GROUP g c COUNT 2 STREAMS {a}x >", "HSETNX {a}h \(name) \(value)", "LTRIM {a}l 1 -1",
            "LPOS {a}l 7 RANK -1", "ZPOPMAX {a}z", "ZREM {a}z \(random.below(4))",
        ])
    }

    mutating func run(_ command: String, on node: Int) {
        replies.append("\(command): \(nodes[node].run(command.split(separator: " ").map { Array($0.utf8) }))")
    }

    mutating func deliver(from origin: Int, to node: Int) {
        while origin != node, delivered[origin][node] < nodes[origin].sent.count {
            let sent = nodes[origin].sent[delivered[origin][node]]
            guard let (header, records) = nodes[origin].readFrames(at: sent.position)?.frames[sent.number],
                nodes[node].receive(header, records) == .applied
            else { return }
            delivered[origin][node] += 1
        }
    }

    mutating func synchronize() {
        for node in nodes { node.beat() }
        for origin in 0..<3 {
            for node in 0..<3 where node != origin {
                deliver(from: origin, to: node)
                guard let beat = nodes[origin].beats.last, beat.framesBefore <= delivered[origin][node] else {
                    continue
                }
                nodes[node].hear(beat, from: nodes[origin].replica)
            }
        }
    }

    mutating func step() {
        now += Int64(random.below(3))
        for node in nodes { node.setClock(now) }
        let node = random.below(3)
        switch random.below(40) {
        case 0: synchronize()
        case 1..<6: deliver(from: random.below(3), to: node)
        case 6..<9: for words in ["MULTI", command(), command(), command(), "EXEC"] { run(words, on: node) }
        default: run(command(), on: node)
        }
    }

    /// The place and stamp of a set member that has exactly one write; nil for any other entry. The stamp also decides
    /// whether `ResurrectedKeys` exports the member in general form.
    static func member(_ entry: StateEntry) -> (place: CellPlace, stamp: Stamp)? {
        switch entry {
        case .plain(let plain) where plain.place.type == .set: (plain.place, plain.stamp)
        case .general(let place, let state) where place.type == .set && state.cell.bases.count == 1:
            (place, state.cell.bases[0].dot)
        default: nil
        }
    }

    /// Every cell of every node, as an exported state has it. The stamps of a set's settled members are left out,
    /// because a packed layout may give them a shared one.
    func cells() throws -> [String] {
        var cells: [String] = []
        for node in nodes {
            let partition = node.partition(Workload.partitions[0])
            var export = StateExport(.everything)
            var state = ByteBuffer()
            export.writeHead(partition, into: &state)
            while !export.writeSlice(partition, bucketsMax: 1, into: &state) {}
            var reader = try StateReader(state.view)
            while let item = try reader.next() {
                guard case .entry(var entry) = item else { continue }
                if let member = Self.member(entry), member.stamp <= partition.pointee.settleCut {
                    var plain = PlainEntry()
                    plain.place = member.place
                    plain.stamp = Stamp(tick: 1, replica: member.stamp.replica)
                    entry = .plain(plain)
                }
                var bytes = ByteBuffer()
                entry.encode(to: &bytes)
                cells.append("\(node.replica) \(bytes.array)")
            }
            extendLifetime(state)
        }
        return cells.sorted()
    }
}

@Suite(.longRunning) struct PackingTests {
    @Test("One seed gives the same replies and cells, stamps included, with and without packing")
    func sameCells() throws {
        for seed in Search.seeds(count: 3) {
            var trios = Packing.allCases.map { Trio(seed: seed, $0) }
            for step in 1...300 {
                for index in trios.indices { trios[index].step() }
                let replies = trios.map(\.replies)
                try #require(replies.allSatisfy { $0 == replies[0] }, "seed \(seed), step \(step)")
                for index in trios.indices { trios[index].replies = [] }
                guard step % 50 == 0 else { continue }
                let cells = try trios.map { try $0.cells() }
                let differing = cells.flatMap { Set($0).symmetricDifference(cells[0]) }
                try #require(cells.allSatisfy { $0 == cells[0] }, "seed \(seed), step \(step): \(differing)")
            }
            #expect(trios.allSatisfy { $0.nodes.allSatisfy(\.failures.isEmpty) }, "seed \(seed)")
        }
    }
}
