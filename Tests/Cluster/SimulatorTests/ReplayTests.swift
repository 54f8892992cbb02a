/// A node rebuilt from its log, or from a snapshot and the later log, shows what it showed before.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP
import A2TestSupport
import Glibc
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct ReplayTests {
    private static let seeds = Search.seeds(count: 40)

    /// A node without peers, under random commands.
    private final class Lone {
        private static let largeValue = [UInt8](repeating: UInt8(ascii: "x"), count: 300_000)

        let node: SimNode
        var log: SimLog
        var workload: Workload
        var now: Int64 = 1_750_000_000_000
        var replies: [ReplyValue] = []

        init(seed: UInt64) {
            node = SimNode(
                replica: Replica(node: 3), counted: [Replica(node: 3)], seed: seed,
                keepsLog: true)
            log = SimLog()
            workload = Workload(random: SeededRandom(seed: seed))
        }

        func step() {
            now += Int64(workload.random.below(4))
            workload.now = now
            node.setClock(now)
            switch workload.random.below(30) {
            case 0: transact()
            case 1: _ = node.run([Array("SET".utf8), Array("{a}big".utf8), Self.largeValue])
            case 2: if workload.chance(20) { _ = node.run([Array("FLUSHDB".utf8)]) }
            case 3:
                _ = node.executor.maintain(Workload.partitions[workload.random.below(2)], bucketsMax: 16)
            default: replies.append(node.run(workload.command(), plainly: workload.chance(70)))
            }
            log.drain(node)
        }

        private func transact() {
            _ = node.run([Array("MULTI".utf8)])
            for _ in 0..<workload.random.below(6) { _ = node.run(workload.command()) }
            for key in Workload.pair { _ = node.run([Array("INCR".utf8), key]) }
            replies.append(node.run([Array("EXEC".utf8)]))
        }
    }

    private func views(_ node: SimNode, at now: Int64) -> [KeyView] {
        (Workload.keys + Workload.pair + [Array("{a}big".utf8)]).map { node.view($0, at: now) }
    }

    private func digest(_ node: SimNode) -> [UInt128] {
        Workload.partitions.map { node.partition($0).pointee.digest(before: .max, key: (1, 2)).sum }
    }

    private func expectSame(_ again: SimNode, _ lone: Lone, _ what: String) {
        #expect(views(again, at: lone.now) == views(lone.node, at: lone.now), "\(what)")
        #expect(digest(again) == digest(lone.node), "\(what)")
        for partition in Workload.partitions {
            #expect(
                again.partition(partition).pointee.versions == lone.node.partition(partition).pointee.versions,
                "\(what)")
            #expect(
                again.partition(partition).pointee.latestOwnStamp
                    == lone.node.partition(partition).pointee.latestOwnStamp, "\(what)")
            #expect(History(of: again.partition(partition).pointee) == History(), "\(what)")
        }
    }

    private func fresh(seed: UInt64) -> SimNode {
        SimNode(
            replica: Replica(node: 3), counted: [Replica(node: 3)], seed: seed,
            keepsLog: true)
    }

    private func replayer(_ node: SimNode, _ now: Int64) -> LogReplayer {
        LogReplayer(node: node.node, share: 0, of: 1, countsOthers: false, nowMilliseconds: now)
    }

    @Test("A node without peers comes back out of its log as it was")
    func wholeLog() throws {
        for seed in Self.seeds {
            let lone = Lone(seed: seed)
            for _ in 0..<300 { lone.step() }
            settle(lone)
            let again = fresh(seed: seed ^ 99)
            var replayer = replayer(again, lone.now)
            for entry in lone.log.entries {
                do {
                    try entry.content.withView { bytes throws(ReplayFailure) in
                        try replayer.replay(kind: entry.kind, bytes)
                    }
                } catch {
                    Issue.record("seed \(seed): \(error)")
                    return
                }
            }
            replayer.finish(as: again.replica, leaseMilliseconds: lone.now)
            expectSame(again, lone, "seed \(seed)")
        }
    }

    @Test("A snapshot taken while writes continue, and the log from where it began, make the same node")
    func snapshotAndLog() throws {
        for seed in Self.seeds {
            let lone = Lone(seed: seed)
            lone.workload.types = CollectionTypes.allCases[Int(seed) % CollectionTypes.allCases.count]
            for _ in 0..<lone.workload.random.below(200) { lone.step() }
            let start = lone.log.entries.count
            var states: [Int: [UInt8]] = [:]
            for partition in 0..<Slots.partitionCount {
                var export = StateExport(.everything)
                var bytes = ByteBuffer()
                let isUsed = Workload.partitions.contains(partition)
                lone.node.partition(partition).pointee.causal.beginWalk()
                export.writeHead(lone.node.partition(partition), into: &bytes)
                repeat {
                    // Long enough for a key to be written, to expire and to be read before the walk reaches it.
                    if isUsed { for _ in 0..<lone.workload.random.below(40) { lone.step() } }
                } while !export.writeSlice(lone.node.partition(partition), bucketsMax: 1, into: &bytes)
                lone.node.partition(partition).pointee.causal.endWalk()
                if isUsed { lone.step() }
                states[partition] = bytes.array
            }
            // Half of the runs write no more, because later writes would replace any keys that the snapshot got wrong.
            for _ in 0..<(lone.workload.chance(50) ? 0 : 100) { lone.step() }
            settle(lone)
            let again = fresh(seed: seed ^ 7)
            var replayer = replayer(again, lone.now)
            do {
                for partition in 0..<Slots.partitionCount {
                    guard let state = states[partition] else { continue }
                    try state.withView { bytes throws(ReplayFailure) in try replayer.reload(partition, bytes) }
                }
                for entry in lone.log.entries[start...] {
                    try entry.content.withView { bytes throws(ReplayFailure) in
                        try replayer.replay(kind: entry.kind, bytes)
                    }
                }
            } catch {
                Issue.record("seed \(seed): \(error)")
                return
            }
            replayer.finish(as: again.replica, leaseMilliseconds: lone.now)
            expectSame(again, lone, "seed \(seed)")
        }
    }

    @Test("Commands get the same replies during a snapshot, while expired keys are not freed")
    func repliesDuringSnapshot() {
        for seed in Self.seeds {
            let walked = Lone(seed: seed)
            let idle = Lone(seed: seed)
            for partition in Workload.partitions {
                walked.node.partition(partition).pointee.causal.beginWalk()
            }
            for lone in [walked, idle] {
                lone.workload.types = CollectionTypes.allCases[Int(seed) % CollectionTypes.allCases.count]
                for _ in 0..<300 { lone.step() }
            }
            #expect(walked.replies == idle.replies, "seed \(seed)")
            #expect(views(walked.node, at: walked.now) == views(idle.node, at: idle.now), "seed \(seed)")
        }
    }

    /// Commands that give the key `k`, or its field, a TTL, and a write that keeps the TTL.
    private static let expiringValues: [(setup: [String], write: String)] = [
        (["SET k 1 PX 100"], "INCR k"), (["SET k 1 PX 100"], "INCRBYFLOAT k 0.5"), (["SET k a PX 100"], "APPEND k b"),
        (["SET k a PX 100"], "SETRANGE k 3 b"), (["SET k a PX 100"], "SETBIT k 20 1"),
        (["PFADD k a", "PEXPIRE k 100"], "PFADD k b"), (["SADD k a", "PEXPIRE k 100"], "SADD k b"),
        (["RPUSH k a", "PEXPIRE k 100"], "RPUSH k b"), (["ZADD k 1 a", "PEXPIRE k 100"], "ZINCRBY k 1 a"),
        (["XADD k 1-1 f v", "PEXPIRE k 100"], "XADD k 2-1 f v"), (["HSET k f 1", "PEXPIRE k 100"], "HINCRBY k f 1"),
        (["HSET k f 1", "HPEXPIRE k 100 FIELDS 1 f"], "HINCRBY k f 1"),
        (["HSET k f 1 g 1", "HPEXPIRE k 100 FIELDS 1 f"], "HINCRBY k f 1"),
    ]

    @Test("A key that is written and then expires during a snapshot does not return")
    func expiryDuringSnapshot() throws {
        let accesses = [
            "PING", "GET k", "KEYS *", "DEL k", "PERSIST k", "SET k 1 XX", "SET k 2 KEEPTTL", "INCR k", "APPEND k c",
            "HDEL k f", "HSET k h 1", "HINCRBY k f 5", "SADD k c", "RENAME k other",
        ]
        for (setup, write) in Self.expiringValues {
            for access in accesses { try expireDuringSnapshot(setup, write, access) }
        }
    }

    private func expireDuringSnapshot(_ setup: [String], _ write: String, _ access: String) throws {
        let node = fresh(seed: 1)
        let again = fresh(seed: 2)
        let idle = fresh(seed: 3)
        let key = Array("k".utf8)
        let start: Int64 = 1_750_000_000_000
        let number: Int = key.withView { Slots.partition(of: $0) }
        let end: Int64 = start + 20_000
        let what: Comment = "\(setup), \(write), \(access)"
        func run(_ line: String) {
            let words = line.split(separator: " ").map { Array($0.utf8) }
            #expect(node.run(words) == idle.run(words), what)
        }
        for each in [node, idle] { each.setClock(start) }
        setup.forEach(run)
        _ = node.takeEntries()
        var export = StateExport(.everything)
        var state = ByteBuffer()
        node.partition(number).pointee.causal.beginWalk()
        export.writeHead(node.partition(number), into: &state)
        run(write)
        for each in [node, idle] { each.setClock(end) }
        run(access)
        for _ in 0..<20 { _ = node.executor.maintain(number, bucketsMax: 16) }
        _ = export.writeSlice(node.partition(number), bucketsMax: .max, into: &state)
        node.partition(number).pointee.causal.endWalk()

        var replayer = replayer(again, end)
        try state.view.array.withView { bytes throws(ReplayFailure) in try replayer.reload(number, bytes) }
        for entry in node.takeEntries() {
            try entry.content.withView { bytes throws(ReplayFailure) in try replayer.replay(kind: entry.kind, bytes) }
        }
        replayer.finish(as: again.replica, leaseMilliseconds: end)
        #expect(node.view(key, at: end) == idle.view(key, at: end), what)
        #expect(again.view(key, at: end) == idle.view(key, at: end), what)

        // The memory is freed after the snapshot.
        run("DEL k")
        node.setClock(end + 20_000)
        for _ in 0..<20 { _ = node.executor.maintain(number, bucketsMax: 16) }
        #expect(node.partition(number).pointee.keyCount == 0, what)
    }

    /// Maintenance may write frames, so the log is drained after it.
    private func settle(_ lone: Lone) {
        for partition in Workload.partitions {
            for _ in 0..<20 { _ = lone.node.executor.maintain(partition, bucketsMax: 16) }
        }
        lone.log.drain(lone.node)
    }

    @Test("A transaction too large for an entry of the backlog is whole in the log or not there", arguments: [0, 1, 2])
    func largeTransaction(largeValues: Int) throws {
        let node = SimNode(
            replica: Replica(node: 3), counted: [Replica(node: 3)], seed: 1,
            backlogBytes: 1 << 16, keepsLog: true)
        node.setClock(1_750_000_000_000)
        func run(_ arguments: String...) { _ = node.run(arguments.map { Array($0.utf8) }) }
        run("SET", "before", "1")
        _ = node.takeEntries()
        run("MULTI")
        for number in 0..<8 {
            run("SET", "key:\(number)", String(repeating: "v", count: number < largeValues ? 40_000 : 5000))
        }
        run("EXEC")
        let entries = node.takeEntries()
        #expect(entries.count >= 3 && entries.dropLast().allSatisfy(\.continues), "\(entries.map(\.continues))")
        #expect(entries.last?.continues == false)
        #expect(entries.count { $0.content.count > 40_000 } == largeValues)
        // Reading frames for a peer skips the marks that say that an entry continues.
        var position: UInt64 = 0
        var frames = 0
        while let (found, next) = node.readFrames(at: position) {
            frames += found.count
            position = next
        }
        #expect(frames == 9 || largeValues > 0)
        run("MULTI")
        run("SET", "small:1", "1")
        run("SET", "small:2", "1")
        run("EXEC")
        let small = node.takeEntries()
        #expect(small.count == 1 && small.first?.continues == false)
    }
}

/// The state that must not change during a walk, on a node that has a peer.
@Suite struct WalkTests {
    private let one = Replica(node: 1)
    private let two = Replica(node: 2)
    private let key = Array("n".utf8)
    private let now: Int64 = 1_750_000_000_000

    private func node() -> SimNode {
        let node = SimNode(replica: one, counted: [one, two], seed: 5, keepsLog: true)
        node.setClock(now)
        return node
    }

    private func increment(_ node: SimNode) { _ = node.run([Array("INCRBY".utf8), key, Array("5".utf8)]) }

    @Test("Increments written and settled while a snapshot is walked are not counted again", arguments: [true, false])
    func frozen(isFrozen: Bool) throws {
        let node = node()
        let number = key.withView { Slots.partition(of: $0) }
        let partition = node.partition(number)
        increment(node)
        _ = node.takeEntries()
        if isFrozen { partition.pointee.causal.beginWalk() }
        var export = StateExport(.everything)
        var state = ByteBuffer()
        export.writeHead(partition, into: &state)
        increment(node)
        // Every member has acknowledged the write.
        let cut = Stamp(tick: partition.pointee.latestOwnStamp.tick + 1, replica: one).asCut
        var fences = VersionVector()
        for replica in [one, two] { fences.advance(to: Stamp(tick: cut.tick + 1, replica: replica)) }
        node.executor.adopt(number, cut: cut, settleCut: cut, fences: fences)
        for _ in 0..<20 { _ = node.executor.maintain(number, bucketsMax: 16) }
        _ = export.writeSlice(partition, bucketsMax: .max, into: &state)
        if isFrozen { partition.pointee.causal.endWalk() }

        let again = self.node()
        var replayer = LogReplayer(
            node: again.node, share: 0, of: 1, countsOthers: true, nowMilliseconds: now)
        try state.view.array.withView { bytes throws(ReplayFailure) in try replayer.reload(number, bytes) }
        for entry in node.takeEntries() {
            try entry.content.withView { bytes throws(ReplayFailure) in
                try replayer.replay(kind: entry.kind, bytes)
            }
        }
        replayer.finish(as: one, leaseMilliseconds: now)
        let shown = again.view(key, at: now + 1000).value
        // Without the freeze the snapshot has the sum without its stamps, and the log adds to it once more.
        #expect((shown == .string(Array("10".utf8))) == isFrozen, "\(text(KeyView(value: shown)))")
    }
}
