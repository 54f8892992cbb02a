/// Sends one loop's commands to the Redis server whose databases are being moved, on one connection for each client
/// and shard. All times are monotonic milliseconds.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2Remote
import Synchronization

public final class SourceDestination: RemoteDestination {
    /// The `SourceStatus.generation` of `migration`.
    public private(set) var generation: UInt64 = 0
    public private(set) var migration = MigrationView()
    public private(set) var nextTick = MonotonicTime.distantFuture
    private let node: Node
    private let unblocker: Unblocker
    private var primaries: [SourcePrimary] = []
    private var stanceSince: MonotonicTime = .zero
    private var hasNewStance = false
    /// By client id.
    private var clients: [UInt64: SourceClient] = [:] {
        didSet { publishClientCount() }
    }
    private var publishedClientCount = 0
    /// The ids of the clients with an event, and of those that wait for the next tick. The id 0 stands for the
    /// `Unblocker`.
    private var due: [UInt64] = []
    private var ticking: Set<UInt64> = []
    /// A lower bound on the deadlines of the clients.
    private var nextDeadline = MonotonicTime.distantFuture

    /// The poller's tokens for the links to the source begin here, above those of the links to other nodes.
    public static var firstToken: UInt64 { 3 << 62 }
    private static let tickMilliseconds: Int64 = 2

    public init(node: Node) {
        self.node = node
        unblocker = Unblocker(on: node)
    }

    /// Whether no command of this loop can still be running at the source.
    public var isDrained: Bool { !clients.values.contains(where: \.isAtSource) }

    public func takeHasNewStance() -> Bool { exchange(&hasNewStance, with: false) }

    private func publishClientCount() {
        let change = clients.count - exchange(&publishedClientCount, with: clients.count)
        node.cluster.source.forwardingClients.add(change, ordering: .relaxed)
    }

    /// Updates `migration` and the source's primaries from the node's state, and closes links to former primaries.
    public func adoptMigration(now: MonotonicTime) {
        defer {
            migration.isOverdue =
                migration.stance == .holds && now - stanceSince > node.cluster.keyspaces.timeoutMilliseconds
        }
        guard exchange(&generation, with: node.cluster.source.generation) != generation else { return }
        let report = node.cluster.source.report
        migration.databases = report.order?.databases ?? .whole
        if exchange(&migration.stance, with: report.migration?.phase.stance ?? .serves) != migration.stance {
            stanceSince = now
            hasNewStance = true
        }
        primaries = report.progress.primaries
        unblocker.closeLinks(except: primaries)
        for (id, client) in clients.sorted(by: { $0.key < $1.key }) {
            if !primaries.isEmpty { client.closeLinks(except: primaries) }
            due.append(id)
            nextTick = .zero
        }
    }

    public override func serves(_ target: RemoteBatch.Target) -> Bool {
        if case .source = target { true } else { false }
    }

    public override func startRound(of batch: RemoteBatch, for remote: RemoteClient, now: MonotonicTime) {
        if clients[remote.id] == nil { clients[remote.id] = SourceClient(remote, unblocker: unblocker, on: node) }
        clients[remote.id]?.beginRound(now: now)
        advance(remote.id, now: now)
    }

    public override func cancelWait(of client: RemoteClient, now: MonotonicTime) { advance(client.id, now: now) }

    public override func release(_ client: RemoteClient, now: MonotonicTime) {
        if !clients.isEmpty { clients[client.id] = nil }
    }

    public func note(_ event: PollEvent) { due.append(event.token - Self.firstToken) }

    /// Advances the clients that have had an event, or whose tick or deadline is due. Call once a turn.
    public func step(_ poller: borrowing Poller, now: MonotonicTime) {
        if now >= nextTick {
            due += exchange(&ticking, with: []).sorted()
            if now >= nextDeadline {
                due += clients.filter { $0.value.deadline < .distantFuture }.keys.sorted()
                nextDeadline = .distantFuture
            }
            nextTick = nextDeadline
        }
        for id in exchange(&due, with: []) {
            if id == 0 { unblocker.transfer(poller, token: Self.firstToken) }
            clients[id]?.transfer(poller, token: Self.firstToken + id)
            advance(id, now: now)
        }
    }

    private func advance(_ id: UInt64, now: MonotonicTime) {
        if let client = clients[id] {
            client.advance(in: migration, primaries: primaries, now: now)
            for each in exchange(&client.reports, with: []) { report(each, of: client.remote) }
            nextDeadline = min(nextDeadline, client.deadline)
            nextTick = min(nextTick, nextDeadline)
            if client.needsTicks { ticking.insert(id) }
            if client.isIdle, migration.stance == .serves { clients[id] = nil }
        }
        if unblocker.needsTicks { ticking.insert(0) }
        if !ticking.isEmpty { nextTick = min(nextTick, now + Self.tickMilliseconds) }
    }
}
