/// The thread that makes the cluster follow a Redis server after REPLICAOF.
///
/// For each order it starts a thread per shard of the source, which connects again after every broken link. These
/// threads all end when the order is replaced, or one of them cannot continue.
/// During a move this thread is the node's `MigrationMember`, and `MigrationDriver` starts the following.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2RESPClient
import Synchronization

public enum Follower {
    /// The stack size of a shard's thread. It is large because Lua runs on that thread when the source loads a
    /// function.
    private static let stackBytes = 16 << 20

    public static func start(_ host: MigrationHost, wakeUp: WakeUp) throws(SystemError) {
        let login = SourceLogin(host.node)
        login.restore()
        _ = try Thread.start(name: "a2-follower") {
            obeyOption(host)
            var finished: SourceOrder?
            while true {
                wakeUp.clear()
                let report = host.node.cluster.source.report
                let current = report.order
                if let order = current, report.migration != nil {
                    MigrationMember(host, order, login).run(wakeUp)
                    continue
                }
                if current?.node != host.node.id { login.save(for: nil) }
                guard let order = current, order != finished else {
                    wakeUp.wait(timeoutMilliseconds: -1)
                    continue
                }
                // Wait before comparing the node id, because a node learns its id only when it joins.
                awaitGate(host)
                if order.node == host.node.id { follow(FollowRun(host, order, login), wakeUp) }
                finished = order
            }
        }
    }

    private static func awaitGate(_ host: MigrationHost) {
        while !host.isWritable {
            MigrationHost.sleep(milliseconds: 20)
        }
    }

    private static func obeyOption(_ host: MigrationHost) {
        let text = host.node.settings.text(.replicaof)
        if text.isEmpty || text.lowercased() == "no one" { return }
        awaitGate(host)
        guard host.node.cluster.source.report.order == nil else { return }
        // The option may be left over in a shared configuration, and must not make a live cluster read-only when a node
        // joins.
        guard !host.node.cluster.holdings.isSpread, host.node.settings.copies == nil else {
            return host.warn(
                "the option replicaof is ignored, because this node cannot see whether its spread cluster has keys. "
                    + "Use a2 migrate, or the command REPLICAOF")
        }
        let split = text.lastIndex { $0 == " " || $0 == ":" } ?? text.endIndex
        let name = text[..<split].filter { !"[] ".contains($0) }
        let client = host.client(replaysPrimary: false)
        client.begin()
        let error = client.call(.init(words: "REPLICAOF", name, String(text[split...].dropFirst())))
        client.commit()
        host.announceWrites()
        if let error { host.warn("the option replicaof is ignored, and this node accepts writes: \(error)") }
    }

    static func follow(_ run: FollowRun, _ wakeUp: WakeUp) {
        let effect =
            run.isOfMigration ? "forward commands there until the switch" : "reject writes until REPLICAOF NO ONE"
        run.host.notice("following \(run.order.address): all nodes \(effect)")
        run.publish { $0.shards = [ShardProgress(address: run.order.address)] }
        run.host.awaitLoops()
        var shards: [SourceShard] = []
        run.retry(shard: 0) { () throws(FollowFailure) in shards = try run.shards() }
        let positions = SourcePositions(run, shards)
        run.positions.withLock { $0 = positions }
        run.publish { report in
            if !shards.isEmpty { report.shards = shards.map { ShardProgress(address: "\($0.endpoint)") } }
        }
        var threads: [Thread] = []
        for index in shards.indices {
            do throws(SystemError) {
                threads.append(
                    try Thread.start(name: "a2-shard-\(index)", stackBytes: stackBytes) { [shards] in
                        let follower = ShardFollower(run: run, shards: shards, index: index, positions: positions)
                        run.retry(shard: index, follower.follow)
                    })
            } catch { run.stop(error.description) }
        }
        run.awaitMembers()
        while run.isActive {
            // Save the login in each round, because the password may be changed while the links are up.
            run.login.save(for: run.order)
            wakeUp.wait(timeoutMilliseconds: 500)
            wakeUp.clear()
        }
        for thread in threads { thread.join() }
        if run.host.node.cluster.source.report.order == nil {
            run.host.notice("no longer following \(run.order.address)")
        }
        if positions.isIncomplete {
            run.host.warn("the transfer from \(run.order.address) was not complete: some of its keys are missing here")
        }
    }
}

/// The state that the threads of one order share.
final class FollowRun: Sendable {
    let host: MigrationHost
    let order: SourceOrder
    let login: SourceLogin
    let isOfMigration: Bool
    let searchNames = SearchNames()
    /// Nil until the source's shards are known.
    fileprivate let positions = Guarded<SourcePositions?>(nil)
    private let hasStopped = Atomic<Bool>(false)
    private let cancelled = Atomic<Bool>(false)
    private let haveMembersSettled = Atomic<Bool>(false)

    init(_ host: MigrationHost, _ order: SourceOrder, _ login: SourceLogin) {
        self.host = host
        self.order = order
        self.login = login
        isOfMigration = host.node.cluster.source.isMigrating
    }

    var isCancelled: Bool { cancelled.load(ordering: .relaxed) }

    /// Ends the run. None of its threads begins a write after this call.
    func cancel() {
        cancelled.store(true, ordering: .relaxed)
        hasStopped.store(true, ordering: .relaxed)
    }

    var isActive: Bool { host.node.cluster.source.isCurrent(order) && !hasStopped.load(ordering: .relaxed) }

    /// Whether the follower is the cluster's only writer: every write that a client of any member made before the order
    /// has arrived here. See `awaitMembers`.
    var isOnlyWriter: Bool { haveMembersSettled.load(ordering: .acquiring) }

    func publish(_ change: (inout SourceReport) -> Void) { host.node.cluster.source.update(order, change) }

    func stop(_ reason: String) {
        if hasStopped.exchange(true, ordering: .relaxed) { return }
        publish { $0.failure = reason }
        host.warn(
            "stopped following \(order.address), and writes are still \(isOfMigration ? "forwarded" : "rejected"): \(reason)"
        )
    }

    /// Waits until this node is the only writer, in two rounds. Once the stable cut has passed the order, every member
    /// rejects writes. Once the cut has also passed the time at which the first round ended, the members' last writes
    /// are here, so a full transfer removes them.
    func awaitMembers() {
        let client = host.client(replaysPrimary: false)
        for _ in 0..<2 {
            let wallMilliseconds = awaitTrustedMilliseconds()
            let (isStandalone, moment) = client.visit(StoredSource.partition) {
                ($0.partition.pointee.isStandalone, $0.partition.pointee.momentMilliseconds)
            }
            let target = max(moment, wallMilliseconds)
            while isActive, !isStandalone,
                host.node.cluster.withLock({ $0.stableUnixMilliseconds <= target && $0.counted.count != 1 })
            {
                MigrationHost.sleep(milliseconds: 10)
            }
        }
        haveMembersSettled.store(isActive, ordering: .releasing)
    }

    /// Waits until the node may stamp writes with its wall clock, and returns that clock's time. If a clock that has
    /// jumped ahead were read, the stable cut would need as long as the jump to reach its time.
    private func awaitTrustedMilliseconds() -> Int64 {
        while true {
            let now = SystemClock.wallMilliseconds
            if !isActive || host.mayWrite(now) && host.node.writeGate == nil { return now }
            MigrationHost.sleep(milliseconds: 10)
        }
    }

    /// Runs `body` again after each link failure, with a pause, until it returns or the run ends. A `stop` failure
    /// stops the whole run.
    func retry(shard: Int, _ body: () throws(FollowFailure) -> Void) {
        var pauseMilliseconds = Int64(50)
        var logged = ""
        while isActive {
            let start = SystemClock.monotonicTime
            do { return try body() } catch {
                if case .stop(let reason) = error { return stop(reason) }
                guard case .link(let reason) = error, isActive else { return }
                publish {
                    $0.shards[shard].phase = .connecting
                    $0.shards[shard].linkError = reason
                }
                let now = SystemClock.monotonicTime
                if now - start > 10_000 {
                    pauseMilliseconds = 50
                    logged = ""
                }
                if reason != logged { host.warn("no link to the source, trying again: \(reason)") }
                logged = reason
                while isActive, SystemClock.monotonicTime < now + pauseMilliseconds {
                    MigrationHost.sleep(milliseconds: 10)
                }
                pauseMilliseconds = min(pauseMilliseconds * 2, 1000)
            }
        }
    }

    // MARK: Catching up

    /// The point that the follower has to reach in order to have all writes that a shard has made so far.
    enum Goal {
        case stream(StreamPosition?)
        case scanRound(Int64)
    }

    func goals(for ends: [StreamPosition?]) -> [Goal] {
        let shards = host.node.cluster.source.report.shards
        return ends.enumerated().map { index, end in
            // Wait for two more rounds, because the current one may have begun before the latest writes.
            index < shards.count && shards[index].isScanning ? .scanRound(shards[index].offset + 2) : .stream(end)
        }
    }

    func hasReached(_ goals: [Goal]) -> Bool {
        let shards = host.node.cluster.source.report.shards
        guard let positions = positions.withLock({ $0 }), !positions.isIncomplete, shards.count == goals.count else {
            return false
        }
        return goals.enumerated().allSatisfy { index, goal in
            switch (goal, positions[index].stream) {
            case (.scanRound(let round), _): shards[index].offset >= round
            case (.stream(let end?), let own?): own.replicationID == end.replicationID && own.offset >= end.offset
            case (.stream, _): false
            }
        }
    }

    // MARK: Connecting

    private var dialler: SourceDialler {
        login.save(for: order)
        return SourceDialler(node: host.node, order: order) { [self] in !isActive }
    }

    func connect(to address: Endpoint) throws(FollowFailure) -> Connection { try dialler.connect(to: address) }

    func shards(or others: [Endpoint] = []) throws(FollowFailure) -> [SourceShard] { try dialler.shards(or: others) }
}

extension DirectClient {
    /// Runs a command in the transaction. Returns its error reply, or nil if it has succeeded.
    func call(_ words: [[UInt8]]) -> String? {
        var error: String?
        Transaction(words: words).forEach { error = call(CommandTable.shared.resolve($0, $1), $1) }
        return error
    }
}
