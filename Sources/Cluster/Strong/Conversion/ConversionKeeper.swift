/// The catalog's side of ADOPT and RELEASE: it orders a release, starts this node's part in each conversion, answers the
/// operator, and drops the keyspaces that have returned their keys. All times are monotonic milliseconds.
import A2Base
import A2Commands
import A2Consensus
import A2NodeState

public struct ConversionKeeper {
    private struct Request {
        let id: KeyspaceID
        let ticket: UInt64
        var order: ConversionOrder
        var isOrdered: Bool
        /// When the request began, or its conversion was last seen to be under way with all members.
        var since: MonotonicTime
    }

    /// The conversions for which a `Converter` has to start.
    public var unstarted: [KeyspaceCatalog.Entry] = []
    private let node: Node
    private var requests: [Request] = []
    private var startedAttempts: [KeyspaceID: Int] = [:]
    private var returnedAt: [KeyspaceID: MonotonicTime] = [:]

    private static let patienceMilliseconds: Int64 = 30_000

    init(_ node: Node) { self.node = node }

    var isBusy: Bool { !requests.isEmpty || !returnedAt.isEmpty || !unstarted.isEmpty }

    mutating func awaitAdoption(_ id: KeyspaceID, ticket: UInt64, now: MonotonicTime) {
        requests.append(
            Request(id: id, ticket: ticket, order: ConversionOrder(), isOrdered: true, since: now))
    }

    mutating func release(_ id: KeyspaceID, pauseMilliseconds: Int, ticket: UInt64, now: MonotonicTime) {
        var order = ConversionOrder()
        order.pauseMilliseconds = pauseMilliseconds
        requests.append(Request(id: id, ticket: ticket, order: order, isOrdered: false, since: now))
    }

    func fields(of old: KeyspaceCatalog.Entry, recoveredAs id: KeyspaceID) -> [(name: [UInt8], value: [UInt8])] {
        old.outcomes.sorted { $0.key < $1.key }.map {
            (KeyspaceCatalog.Field.outcome.name(of: id, node: $0.key), $0.value.encoded)
        }
            + (old.release.map { [(KeyspaceCatalog.Field.release.name(of: id, node: node.id), $0.encoded)] } ?? [])
    }

    mutating func step(
        _ catalog: KeyspaceCatalog, mayWrite: Bool, answers: inout [CatalogKeeper.Answer], now: MonotonicTime
    )
        -> [Transaction]
    {
        var edits: [Transaction] = []
        let returned = exchange(&returnedAt, with: [:])
        for entry in catalog.entries where entry.isOpen {
            guard let order = entry.order else { continue }
            if !entry.isFinished(by: node.id), (startedAttempts[entry.id] ?? -1) < order.attempt {
                startedAttempts[entry.id] = order.attempt
                unstarted.append(entry)
            }
            // Remove the outcomes of former members that have not cleaned up, or backups would wait for them for ever.
            let gone = entry.outcomes.filter { !$0.value.isCleanedUp && !node.memberNodes.contains($0.key) }.keys
                .sorted()
            if mayWrite, !gone.isEmpty, entry.isFinished(by: node.id) {
                edits.append(
                    .removeCatalogFields(gone.map { KeyspaceCatalog.Field.outcome.name(of: entry.id, node: $0) }))
            }
            guard entry.isReturned else { continue }
            let since = returned[entry.id] ?? now
            returnedAt[entry.id] = since
            // Delay the drop, because a request that is under way needs the keyspace's log to learn whether it has run.
            guard mayWrite, now - since > max(2 * node.cluster.keyspaces.timeoutMilliseconds, 10_000) else { continue }
            edits.append(.setCatalogFields([(KeyspaceCatalog.Field.dropped.name(of: entry.id), [])]))
        }
        for var request in exchange(&requests, with: []) {
            var reply: String? = "-ERR the keyspace was dropped or recovered meanwhile"
            if let entry = catalog[request.id], entry.isOpen {
                reply =
                    request.isOrdered
                    ? follow(&request, entry, now: now)
                    : order(&request, entry, mayWrite: mayWrite, edits: &edits, now: now)
            }
            if let reply { answers.append((request.ticket, reply)) } else { requests.append(request) }
        }
        return edits
    }

    private func order(
        _ request: inout Request, _ entry: KeyspaceCatalog.Entry, mayWrite: Bool, edits: inout [Transaction],
        now: MonotonicTime
    ) -> String? {
        if entry.isReturned { return "+OK" }
        if entry.isConverting, let running = entry.release {
            request.order = running
        } else if let absent = node.unlinkedMembers.first {
            return "-ERR node \(absent) is unreachable, and all members must be up"
        } else if !mayWrite || !node.memberNodes.allSatisfy(entry.isFinished) {
            guard now - request.since > Self.patienceMilliseconds else { return nil }
            return mayWrite
                ? "-ERR an earlier conversion has not finished; try again" : "-ERR this node accepts no writes"
        } else {
            request.order.attempt = (entry.order?.attempt ?? 0) + 1
            let field = KeyspaceCatalog.Field.release.name(of: entry.id, node: node.id)
            edits.append(.setCatalogFields([(field, request.order.encoded)]))
        }
        request.isOrdered = true
        return nil
    }

    private func follow(_ request: inout Request, _ entry: KeyspaceCatalog.Entry, now: MonotonicTime) -> String? {
        let absent = node.unlinkedMembers
        let waitedMilliseconds = now - request.since
        guard let outcome = entry.outcome, outcome.attempt >= request.order.attempt else {
            let canCommit = node.process.keyspaceStatuses().contains { $0.keyspace == entry.id && $0.canCommit }
            if absent.isEmpty, canCommit, node.shutGate == nil { request.since = now }
            return waitedMilliseconds < Self.patienceMilliseconds
                ? nil : "-UNCERTAIN The conversion ends once the keyspace has a quorum; A2.KEYSPACE LIST then shows how"
        }
        // Wait for the others, so that the operator's next command works through any node.
        let isFinished = node.memberNodes.allSatisfy { entry.isFinished(by: $0) || absent.contains($0) }
        guard isFinished || waitedMilliseconds > (outcome.isReturned ? 2000 : Self.patienceMilliseconds) else {
            return nil
        }
        guard outcome.failure.isEmpty else { return "-ERR nothing was changed, because \(outcome.failure)" }
        return outcome.isReturned && node.cluster.holdings.isSpread
            ? "+OK the keys are spread now, so commands across slots get CROSSSLOT; ADOPT undoes that" : "+OK"
    }
}

extension Node {
    public var unlinkedMembers: [UInt8] {
        cluster.withLock { $0.peers.filter { $0.isPresent && !$0.isLinked }.map(\.node) }
    }
}
