/// The thread that carries out REPLICAOF. For each order it starts a thread per shard of the source, which connects
/// again after every broken link, and they all end when the order is replaced or one of them cannot continue.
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

enum FollowFailure: Error {
    /// Connecting again may help.
    case link(String)
    /// The operator has to act.
    case stop(String)
    case cancelled

    /// For the commands that resume a follower that has stopped.
    static let remedy = "Remove the cause, then run REPLICAOF with FORCE for a new full transfer"

    static func linking<Value, Failure: Error>(_ body: () throws(Failure) -> Value) throws(FollowFailure) -> Value {
        do { return try body() } catch { throw .link("\(error)") }
    }
}

public enum Follower {
    /// Lua runs on a shard's thread when the source loads a function.
    private static let stackBytes = 16 << 20

    public static func start(_ host: MigrationHost, wakeUp: WakeUp) throws(SystemError) {
        let login = SourceLogin(host)
        login.restore()
        _ = try Thread.start(name: "a2-follower") {
            obeyOption(host)
            var finished: SourceOrder?
            while true {
                wakeUp.clear()
                let current = host.node.cluster.source.report.order
                if current?.node != host.node.id { login.save(for: nil) }
                guard let order = current, order != finished else {
                    wakeUp.wait(timeoutMilliseconds: -1)
                    continue
                }
                // A node learns its id when it joins.
                awaitGate(host)
                if order.node == host.node.id { follow(FollowRun(host, order, login), wakeUp) }
                finished = order
            }
        }
    }

    private static func awaitGate(_ host: MigrationHost) {
        while host.node.systemGate != nil || host.node.isLoading || !host.mayWrite(SystemClock.wallMilliseconds) {
            MigrationHost.sleep(milliseconds: 20)
        }
    }

    private static func obeyOption(_ host: MigrationHost) {
        let text = host.node.settings.text(.replicaof)
        if text.isEmpty || text.lowercased() == "no one" { return }
        awaitGate(host)
        guard host.node.cluster.source.report.order == nil else { return }
        // A line left in a shared configuration must not make a live cluster read-only when a node joins.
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

    private static func follow(_ run: FollowRun, _ wakeUp: WakeUp) {
        run.host.notice("following \(run.order.address): all nodes reject writes until REPLICAOF NO ONE")
        run.publish { $0.shards = [ShardProgress(address: run.order.address)] }
        run.host.awaitLoops()
        var shards: [SourceShard] = []
        run.retry(shard: 0) { () throws(FollowFailure) in shards = try run.shards() }
        let positions = SourcePositions(run, shards)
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
            // The password may be changed while the links are up.
            run.login.save(for: run.order)
            wakeUp.wait(timeoutMilliseconds: 500)
            wakeUp.clear()
        }
        for thread in threads { thread.join() }
        if run.host.node.cluster.source.report.order == nil {
            run.host.notice("no longer following \(run.order.address): clients may write")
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
    private let hasStopped = Atomic<Bool>(false)
    private let haveMembersSettled = Atomic<Bool>(false)

    init(_ host: MigrationHost, _ order: SourceOrder, _ login: SourceLogin) {
        self.host = host
        self.order = order
        self.login = login
    }

    var isActive: Bool { host.node.cluster.source.isCurrent(order) && !hasStopped.load(ordering: .relaxed) }

    /// Every write that a client of any member made before the order has arrived here.
    var isOnlyWriter: Bool { haveMembersSettled.load(ordering: .acquiring) }

    func publish(_ change: (inout SourceReport) -> Void) { host.node.cluster.source.update(order, change) }

    func stop(_ reason: String) {
        if hasStopped.exchange(true, ordering: .relaxed) { return }
        publish { $0.failure = reason }
        host.warn("stopped following \(order.address), and writes are still rejected: \(reason)")
    }

    /// Once the stable cut has passed the order, every member rejects writes. Once it has passed that moment too, the
    /// last accepted ones are here, so a full transfer removes them.
    func awaitMembers() {
        let client = host.client(replaysPrimary: false)
        for _ in 0..<2 {
            let (isStandalone, moment) = client.visit(StoredSource.partition) {
                ($0.partition.pointee.isStandalone, $0.partition.pointee.momentMilliseconds)
            }
            let target = max(moment, SystemClock.wallMilliseconds)
            while isActive, !isStandalone,
                host.node.cluster.withLock({ $0.stableUnixMilliseconds <= target && $0.counted.count != 1 })
            {
                MigrationHost.sleep(milliseconds: 10)
            }
        }
        haveMembersSettled.store(isActive, ordering: .releasing)
    }

    /// Runs `body` until it returns or the run ends.
    func retry(shard: Int, _ body: () throws(FollowFailure) -> Void) {
        var pauseMilliseconds = Int64(50)
        var logged = ""
        while isActive {
            let start = SystemClock.monotonicMilliseconds
            do { return try body() } catch {
                if case .stop(let reason) = error { return stop(reason) }
                guard case .link(let reason) = error, isActive else { return }
                publish {
                    $0.shards[shard].phase = .connecting
                    $0.shards[shard].linkError = reason
                }
                let now = SystemClock.monotonicMilliseconds
                if now - start > 10_000 {
                    pauseMilliseconds = 50
                    logged = ""
                }
                if reason != logged { host.warn("no link to the source, trying again: \(reason)") }
                logged = reason
                while isActive, SystemClock.monotonicMilliseconds < now + pauseMilliseconds {
                    MigrationHost.sleep(milliseconds: 10)
                }
                pauseMilliseconds = min(pauseMilliseconds * 2, 1000)
            }
        }
    }

    // MARK: Connecting

    /// With the credentials that are configured now.
    func connect(to address: Endpoint) throws(FollowFailure) -> Connection {
        login.save(for: order)
        let settings = host.node.settings
        var endpoint = Endpoint(host: address.host, port: address.port)
        if !settings.text(.masterauth).isEmpty { endpoint.password = settings.text(.masterauth) }
        if !settings.text(.masteruser).isEmpty { endpoint.user = settings.text(.masteruser) }
        if settings.flag(.tlsReplication) { endpoint.encrypt(as: settings) }
        do {
            return try Connection(endpoint, protocolVersion: .two, replyBytesMax: 1 << 32) { [self] in !isActive }
        } catch {
            // A server that does not know AUTH quotes its arguments.
            let text = endpoint.password.map { error.description.replacing($0, with: "(redacted)") }
            guard case .authentication = error else { throw .link(text ?? error.description) }
            throw .link((text ?? error.description) + " (set masterauth and masteruser)")
        }
    }

    /// Asks the server that the order names, or else one of `others`.
    func shards(or others: [Endpoint] = []) throws(FollowFailure) -> [SourceShard] {
        var failure = FollowFailure.cancelled
        for endpoint in [Endpoint(host: order.host, port: order.port)] + others {
            do throws(FollowFailure) {
                let connection = try connect(to: endpoint)
                let info = try FollowFailure.linking { try connection.reply(to: .init(words: "INFO")).text ?? "" }
                let own = host.node.cluster.withLock { $0.clusterID?.description }
                if let own, InfoText(info)["a2_cluster_id"] == own {
                    throw .stop("\(endpoint) is a node of this cluster: run REPLICAOF NO ONE")
                }
                return try FollowFailure.linking { try SourceShard.all(of: connection) }
            } catch {
                guard case .link = error else { throw error }
                if case .cancelled = failure { failure = error }
            }
        }
        throw failure
    }
}

extension DirectClient {
    /// Runs a command in the transaction. Returns its error reply, or nil if it has succeeded.
    func call(_ words: [[UInt8]]) -> String? {
        var error: String?
        Transaction(words: words).forEach { error = call(CommandTable.shared.resolve($0, $1), $1) }
        return error
    }
}
