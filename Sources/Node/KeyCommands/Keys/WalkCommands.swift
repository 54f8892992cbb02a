/// Commands that scan all partitions in slices. Other clients run between slices, so KEYS, DBSIZE and FLUSHALL are not
/// atomic outside MULTI.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let walkCommands: [Command] = [
    Command(
        name: "KEYS", arity: 2, flags: [.readOnly, .walks], reach: .keysMatching, spread: .everyHome(.concatenation),
        arguments: "pattern",
        summary:
            "Searches the whole selected database for keys that fit a glob pattern. Other clients are served during the search.",
        since: "1.0.0", group: "generic",
        complexity:
            "O(N) pattern matches for a database of N keys.",
        categories: "@dangerous", tips: "request_policy:all_shards nondeterministic_output_order", handler: keys),
    Command(
        name: "RANDOMKEY", arity: 1, flags: [.readOnly, .walks], reach: .randomKey, spread: .everyHome(.anyKey),
        summary: "Picks a key of the selected database at random, among those that the user may see.", since: "1.0.0",
        group: "generic",
        complexity: "Usually O(1). O(N) for N keys if nearly all have expired or are hidden from the user.",
        tips: "request_policy:all_shards nondeterministic_output", handler: randomKey),
    Command(
        name: "DBSIZE", arity: 1, flags: [.readOnly, .fast, .walks, .relayable], reach: .database,
        spread: .everyHome(.sum),
        summary: "Reports how many keys the selected database holds.", since: "1.0.0", group: "server",
        categories: "@keyspace", tips: "request_policy:all_shards response_policy:agg_sum", handler: databaseSize),
    Command(
        name: "FLUSHDB", arity: -1, impact: .endangers("deletes every key of this database"),
        flags: [.write, .freesDisk, .walks], reach: .flushDatabase,
        spread: .everyHome(.allSucceed),
        arguments: "[ASYNC | SYNC]",
        summary:
            "Empties the selected database on every node, one partition at a time. ASYNC and SYNC behave the same.",
        since: "1.0.0", group: "server",
        complexity: "O(N) for a database of N keys.",
        conflict: "as a DEL of every key, including those that have not arrived",
        categories: "@keyspace @dangerous",
        tips: "request_policy:all_shards response_policy:all_succeeded", handler: flushDatabase),
    Command(
        name: "FLUSHALL", arity: -1, impact: .endangers("deletes every key of every database"),
        flags: [.write, .freesDisk, .walks], reach: .flushAll,
        spread: .everyHome(.allSucceed),
        arguments: "[ASYNC | SYNC]",
        summary: "Empties every database on every node, one partition at a time. ASYNC and SYNC behave the same.",
        since: "1.0.0", group: "server",
        complexity: "O(N) for N keys in total.",
        conflict: "as a DEL of every key, including those that have not arrived",
        categories: "@keyspace @dangerous",
        tips: "request_policy:all_shards response_policy:all_succeeded", handler: flushAll),
    Command(
        name: "SWAPDB", arity: 3, impact: .endangers("exchanges two databases under their clients"),
        flags: [.write, .fast], arguments: "index1 index2",
        summary: "Always fails, because concurrent writes on other nodes could end up in either database.",
        since: "4.0.0",
        group: "server", complexity: "O(1)", conflict: "rejected on every node",
        categories: "@keyspace @dangerous", handler: swapDatabases),
]

/// Always fails. Nodes would swap at different times, so the database number of a write in flight would mean different
/// databases on different nodes.
@Sendable
private func swapDatabases(_ call: inout Invocation) throws(CommandError) {
    throw .built(
        "ERR SWAPDB is not supported: other nodes write to both databases meanwhile, and these writes would end up in "
            + "either. Let clients SELECT the other database, or MOVE single keys")
}

extension Walk {
    /// Whether this walk's reply includes the strong keys. Where the replies of several nodes are added up, strong keys
    /// count as part of partition 0, so that they are counted once.
    var coversStrongKeys: Bool { covered?.contains(0) ?? true }
}

// MARK: KEYS

@Sendable
private func keys(_ call: inout Invocation) throws(CommandError) {
    let pattern = try call.arguments.pattern(1).array
    let walk = KeysWalk(database: call.session.database, pattern: pattern, listable: call.listableKeys, on: call.node)
    call.effect = .walk(walk.limited(to: call.listedPartitions))
    guard walk.coversStrongKeys else { return }
    for reply in call.session.strong.gathered ?? [] { reply.withView(walk.found.append(array:)) }
}

private final class KeysWalk: Walk {
    private let database: Int
    private let pattern: [UInt8]
    private let listable: ListableKeys?
    private var position: UInt64 = 0
    let found: BulkList

    init(database: Int, pattern: [UInt8], listable: ListableKeys?, on node: Node) {
        found = BulkList(grantedBy: node)
        self.listable = listable
        self.database = database
        self.pattern = pattern
    }

    override func visit(_ visit: inout PartitionVisit) {
        pattern.withView { pattern in
            let glob = GlobPattern(pattern)
            var bucketsLeft = visit.bucketsMax
            while bucketsLeft > 0 {
                bucketsLeft -= 1
                let next = visit.listKeys(database, from: position, among: listable) { key in
                    if glob.matchesName(key.name) { found.append(key.name) }
                }
                position = next ?? 0
                if next == nil { return advance() }
            }
        }
    }

    override func finish(_ call: inout Invocation) {
        if let failure = found.failure { return failure.text.withView { call.reply.error($0) } }
        found.write(to: &call.reply)
    }
}

// MARK: RANDOMKEY

@Sendable
private func randomKey(_ call: inout Invocation) throws(CommandError) {
    let database = call.session.database
    let node = call.node
    let walk = RandomKeyWalk(database: database, listable: call.listableKeys)
    for reply in call.session.strong.gathered ?? [] {
        // Skip a null reply, which consists of a single line.
        guard let lineEnd = reply.firstIndex(of: 10), lineEnd + 2 < reply.count else { continue }
        let key = Array(reply[(lineEnd + 1)...].dropLast(2))
        let keyspace = key.withView { node.cluster.keyspaces.map.keyspace(of: $0, database: database) }
        let count = KeyspaceReport.all(on: node).first { $0.keyspace.id == keyspace?.id }?.summary.keys ?? 0
        walk.strongPicks.append(RandomPick(key: key, weight: max(count, 1)))
    }
    call.effect = .walk(walk.limited(to: call.scopedPartitions))
}

/// A key, and the number of keys among which it was chosen.
private struct RandomPick {
    var key: [UInt8]?
    var weight: Int
}

/// Picks a partition by weighted reservoir sampling, then probes random positions in it. If those hold only expired
/// keys it starts over, and finally falls back to the first key it finds.
private final class RandomKeyWalk: Walk {
    private enum Phase {
        case counting, sampling, searching
    }

    private let database: Int
    private let listable: ListableKeys?
    private var phase = Phase.counting
    private var total = 0
    private var weight = 0
    private var chosen = 0
    private var rounds = 0
    private var position: UInt64 = 0
    private var key: [UInt8]?
    /// One for each strong keyspace of the database that has keys.
    var strongPicks: [RandomPick] = []

    private static let roundsMax = 4
    private static let placesMax = 16

    init(database: Int, listable: ListableKeys?) {
        self.database = database
        self.listable = listable
    }

    override func visit(_ visit: inout PartitionVisit) {
        switch phase {
        case .counting: count(visit)
        case .sampling: sample(visit)
        case .searching: search(visit)
        }
    }

    private func count(_ visit: PartitionVisit) {
        guard let at = partition else { return }
        let here = visit.keyCount(database: database)
        total += here
        if here > 0, visit.randomNumber(below: total) < here { chosen = at }
        advance()
        if partition == nil, total > 0 {
            phase = .sampling
            partition = chosen
            weight = total
        }
    }

    private func sample(_ visit: PartitionVisit) {
        for _ in 0..<Self.placesMax {
            var seen = 0
            visit.sampleKeys(database) { candidate in
                if listable?.contains(candidate.name) == false { return }
                seen += 1
                if visit.randomNumber(below: seen) == 0 { key = candidate.name.array }
            }
            if key != nil {
                partition = nil
                return
            }
        }
        rounds += 1
        total = 0
        move(to: 0)
        phase = rounds < Self.roundsMax ? .counting : .searching
    }

    private func search(_ visit: PartitionVisit) {
        var bucketsLeft = visit.bucketsMax
        while bucketsLeft > 0 {
            bucketsLeft -= 1
            let next = visit.listKeys(database, from: position, among: listable) { candidate in
                total += 1
                if visit.randomNumber(below: total) == 0 { key = candidate.name.array }
            }
            // For a restricted user, keep sampling: one with few keys always reaches this phase, and would get the same
            // key each time.
            if key != nil, listable == nil {
                partition = nil
                return
            }
            position = next ?? 0
            if next == nil { return advance() }
        }
    }

    override func finish(_ call: inout Invocation) {
        var pick = RandomPick(key: key, weight: key == nil ? 0 : weight)
        for other in strongPicks {
            pick.weight += other.weight
            if call.randomWord() % UInt64(pick.weight) < other.weight { pick.key = other.key }
        }
        if let key = pick.key { key.withView { call.reply.bulk($0) } } else { call.reply.null() }
    }
}

// MARK: DBSIZE, FLUSHDB, FLUSHALL

@Sendable
private func databaseSize(_ call: inout Invocation) throws(CommandError) {
    let walk = CountWalk(database: call.session.database).limited(to: call.listedPartitions)
    walk.visible = call.withoutHiddenKeys(nil)
    for reply in walk.coversStrongKeys ? call.session.strong.gathered ?? [] : [] {
        walk.count += Array(reply.dropFirst().dropLast(2)).withView {
            Int(clamping: $0.canonicalInteger ?? 0) & (1 << 48 - 1)
        }
    }
    let isFirstPart = call.scopedPartitions?.contains(0) == true
    walk.isWrapped = isFirstPart && call.session.spread.originCountsStrongKeys
    for report in isFirstPart && !walk.isWrapped ? KeyspaceReport.all(on: call.node, includesAdopting: true) : []
    where report.keyspace.definition.database == call.session.database {
        if report.conversion == nil || call.strongConverted.contains(report.keyspace.id) {
            walk.count += report.summary.keys
        }
    }
    call.effect = .walk(walk)
}

private final class CountWalk: Walk {
    private let database: Int
    private var position: UInt64 = 0
    var count = 0
    /// Set during a conversion, when the keys have to be counted one by one.
    var visible: ListableKeys?
    /// Whether the count is wrapped in an array, which tells the forwarding node to add the strong keys itself; see
    /// `ReplyMerge.keyCount`.
    var isWrapped = false

    init(database: Int) { self.database = database }

    override func visit(_ visit: inout PartitionVisit) {
        guard visible != nil else {
            count += visit.keyCount(database: database)
            return advance()
        }
        for _ in 0..<visit.bucketsMax {
            let next = visit.listKeys(database, from: position, among: visible) { _ in count += 1 }
            position = next ?? 0
            if next == nil { return advance() }
        }
    }

    override func finish(_ call: inout Invocation) {
        if isWrapped { call.reply.array(1) }
        call.reply.integer(count)
    }
}

@Sendable
private func flushDatabase(_ call: inout Invocation) throws(CommandError) {
    try call.checkFlushMode()
    let database = call.session.database
    call.effect = .walk(FlushWalk(databases: database..<database + 1, call).limited(to: call.scopedPartitions))
}

@Sendable
private func flushAll(_ call: inout Invocation) throws(CommandError) {
    try call.checkFlushMode()
    call.effect = .walk(
        FlushWalk(databases: 0..<call.node.clientDatabaseCount, call).limited(to: call.scopedPartitions))
}

extension Invocation {
    /// SYNC and ASYNC are equivalent: memory is freed one partition at a time.
    fileprivate func checkFlushMode() throws(CommandError) {
        guard arguments.count > 1 else { return }
        guard arguments.count == 2, arguments.isWord(1, "async") || arguments.isWord(1, "sync") else {
            throw .syntax
        }
    }
}

private final class FlushWalk: Walk {
    private let databases: Range<Int>
    /// Set if the flush also removes the definitions of the search indexes, as in Redis. Every home removes them, so
    /// that a client finds them gone on the node that it asks next. Nil for a flush from a followed Redis, whose full
    /// sync would not restore them.
    private let indexingNode: Node?
    private let declaresDeletion: Bool
    private var hasFlushedKeys = false
    private var hasRemovedAny = false

    init(databases: Range<Int>, _ call: borrowing Invocation) {
        self.databases = databases
        declaresDeletion = call.node.declaresDeletions
        let removesIndexes =
            databases.contains(DerivedIndex.database) && !call.partitions.isSingle && !call.replaysPrimary
        indexingNode = removesIndexes && !call.node.indexes.contents.indexes.isEmpty ? call.node : nil
    }

    override func visit(_ visit: inout PartitionVisit) {
        if hasFlushedKeys, let indexingNode {
            visit.storedIndexes(indexingNode).remove { _ in true }
            partition = nil
            return
        }
        if databases.contains(where: { visit.keyCount(database: $0) > 0 }) { hasRemovedAny = true }
        visit.flush(databases)
        if declaresDeletion { visit.declareFlush(databases) }
        advance()
        hasFlushedKeys = partition == nil
        if hasFlushedKeys, indexingNode != nil { partition = StoredIndexes.partition }
    }

    override func finish(_ call: inout Invocation) {
        if hasRemovedAny, !call.replaysPrimary {
            let now = call.node.process.monotonicTime()
            let undone = call.node.cluster.records.current.fields[ClusterRecords.undoneField]
            call.node.health.lastFlush.withLock { $0 = (now, undone) }
        }
        call.reply.ok()
    }
}
