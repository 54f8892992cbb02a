/// SCAN. A key that is present from the first call to the last is returned exactly once, even if the table is resized
/// meanwhile. Only the conversion or the end of a keyspace makes a scan start again.
import A2Base
import A2CRDT
import A2Commands
import A2Consensus
import A2Keyspace
import A2NodeState
import A2RESP

let scanCommands: [Command] = [
    Command(
        name: "SCAN", arity: -2, flags: [.readOnly, .walks], reach: .scan, spread: .scan,
        arguments: "cursor [MATCH pattern] [COUNT count] [TYPE type]",
        summary:
            "Lists the next batch of keys and a cursor to continue from. A key that is present throughout the scan appears exactly once, unless a strong keyspace is converted or dropped meanwhile.",
        since: "2.8.0", group: "generic",
        complexity:
            "O(COUNT) per call, and O(N) to scan a database of N keys.",
        tips: "nondeterministic_output request_policy:special", handler: scan),
    Command(
        name: "CLUSTERSCAN", arity: -2, flags: [.readOnly, .walks], spread: .clusterScan,
        arguments: "cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]",
        summary:
            "Works like SCAN with a cursor that is valid on every node. A key may appear twice if the scan moves to another node.",
        since: "9.1.0", group: "generic", complexity: "O(COUNT) per call, and O(N) to scan a database of N keys.",
        tips: "nondeterministic_output request_policy:special response_policy:special", handler: scanCluster),
]

@Sendable
private func scan(_ call: inout Invocation) throws(CommandError) {
    guard let given = call.arguments[1].scanCursor else { throw .fixed("ERR invalid cursor") }
    let era = ScanEra(call)
    let options = try ScanOptions(call.arguments, from: 2, of: nil)
    let resumed = era.resuming(given)
    if resumed == nil, call.scopedPartitions.map({ !$0.contains(0) }) ?? (CursorAuthor(call) != nil) {
        // Restart with an empty reply: the first partition may have another home, to which the next call is then
        // routed.
        call.reply.array(2)
        call.reply.bulk(Int64(era.mark))
        return call.reply.array(0)
    }
    let number = resumed ?? 0
    let walk = ScanWalk(database: call.session.database, options: options, listable: call.listableKeys, on: call.node)
    let inKeyspace = KeyspaceCursor(number)
    let listed = call.listedPartitions
    walk.author = CursorAuthor(call)
    walk.era = era
    walk.stopsAtScopeEnd = call.scopedPartitions != nil
    let reachesStrongKeys = walk.stopsAtScopeEnd || listed?.contains(0) ?? true
    if !call.partitions.isSingle, reachesStrongKeys, call.node.cluster.keyspaces.generation != 0 {
        // Include the keyspaces that are still adopting here, because the client's own node may already have finished
        // the adoption.
        let contents = call.node.cluster.keyspaces.contents
        let adopting = contents.adopting.filter { $0.definition.database == call.session.database }
        let later = options.pattern.withView {
            contents.map.keyspaces(overlapping: $0.literalPrefix, database: call.session.database)
        }
        let next = (later + (walk.stopsAtScopeEnd ? adopting : [])).filter { $0.id.scanTag > (inKeyspace?.tag ?? -1) }
            .min { $0.id.scanTag < $1.id.scanTag }
        walk.nextCursor = next.map { KeyspaceCursor(tag: $0.id.scanTag).number } ?? 0
        if let inKeyspace, let reply = call.session.strong.gathered?.first {
            return call.replyScan(reply, from: inKeyspace, thenAt: walk.nextCursor, era)
        }
    }
    walk.finishesPartition = call.scansAtOnce
    let own = walk.finishesPartition ? 0 : call.partitions.isSingle ? inKeyspace?.inner ?? number : number
    if let cursor = ScanCursor(own), cursor.partition < call.partitions.count {
        let isListed = listed?.contains(cursor.partition) ?? true
        let position = walk.author?.position(ofSigned: cursor.position) ?? cursor.position
        walk.begin(at: ScanCursor(partition: cursor.partition, position: isListed ? position : 0))
    } else {
        walk.partition = nil
    }
    call.effect = .walk(walk.limited(to: listed))
}

/// Detects that strong keys have become CRDT keys, or the reverse, during a SCAN. A scan lists the CRDT keys first, so
/// it would miss the keys that a RELEASE moves behind its cursor. Therefore the lowest bits of a cursor count the
/// keyspaces that have ended, and a call ends at a position that leaves these bits free. A scan whose cursor has
/// another count starts again. So does one that an ADOPT has sent to a keyspace with a cursor for CRDT keys.
private struct ScanEra {
    /// The low bits that this era puts into a cursor; 0 inside a strong keyspace.
    let mark: UInt64
    /// Whether a cursor without a mark is valid. On spread data, a home that runs release 0.11 may have made it.
    private let acceptsUnmarked: Bool

    private static let mask = ScanCursor.eraMask

    init(_ call: borrowing Invocation) {
        let count = call.node.cluster.keyspaces.generation == 0 ? 0 : call.node.cluster.keyspaces.contents.endedCount
        mark = call.partitions.isSingle ? 0 : 1 + UInt64(count) % Self.mask
        acceptsUnmarked = CursorAuthor(call) != nil
    }

    /// The first position from this one on at which a call may end; nil if there is none.
    static func end(from position: UInt64) -> UInt64? {
        let fineMask = (mask + 1) << (64 - Partition.positionBits) - 1
        return position > ~fineMask ? nil : (position + fineMask) & ~fineMask
    }

    /// The cursor without its era bits; nil if it is from another era, so that the scan has to start again.
    func resuming(_ cursor: UInt64) -> UInt64? {
        guard cursor != 0, ScanCursor(cursor) != nil || KeyspaceCursor(cursor) != nil else { return cursor }
        let given = cursor & Self.mask
        let isOfThisKeyspace = mark == 0 && KeyspaceCursor(cursor) != nil
        return given == mark || given == 0 && acceptsUnmarked || isOfThisKeyspace ? cursor & ~Self.mask : nil
    }

    func marking(_ cursor: UInt64) -> UInt64 { cursor == 0 ? 0 : cursor & ~Self.mask | mark }
}

extension Invocation {
    /// Passes on a strong keyspace's reply to SCAN, with a cursor that names the keyspace.
    fileprivate func replyScan(_ inner: [UInt8], from start: KeyspaceCursor, thenAt following: UInt64, _ era: ScanEra) {
        let lines = inner.split(separator: 10, maxSplits: 3)
        var cursor = start
        cursor.inner = lines.count == 4 ? Array(lines[2].dropLast()).withView { $0.scanCursor } ?? 0 : 0
        reply.array(2)
        reply.bulk(String(era.marking(cursor.inner == 0 ? following : cursor.number)))
        if lines.count == 4 { Array(lines[3]).withView { reply.append(encoded: $0) } } else { reply.array(0) }
    }
}

/// CLUSTERSCAN. The cursor is `process-{tag}-number`. Cluster clients route it like a key, by its tag. A position
/// within a partition is valid only in the process that made it, so any other process returns that partition whole.
@Sendable
private func scanCluster(_ call: inout Invocation) throws(CommandError) {
    let options = try ScanOptions(call.arguments, from: 2, of: nil, takesSlot: true)
    if options.pattern.withView({ call.overlapsStrongKeyspace($0.literalPrefix) }) {
        throw .fixed(
            "ERR CLUSTERSCAN cannot list the keys of a strong keyspace: use SCAN, or a MATCH that excludes them")
    }
    let walk = ScanWalk(database: call.session.database, options: options, listable: call.listableKeys, on: call.node)
    let process = String(call.node.identity.runID.prefix(8))
    walk.process = process
    let first = options.slot.map { $0 / Slots.perPartition }
    if call.arguments[1] == ByteView("0") {
        walk.begin(at: ScanCursor(partition: first ?? 0, position: 0))
    } else {
        let parts = call.arguments[1].string.split(separator: "-")
        guard parts.count == 3, let cursor = UInt64(parts[2]).flatMap({ ScanCursor($0) }),
            cursor.partition == (first ?? cursor.partition)
        else { throw .fixed("ERR Invalid cursor") }
        walk.finishesPartition = parts[0] != process && cursor.position != 0
        walk.begin(at: walk.finishesPartition ? ScanCursor(partition: cursor.partition, position: 0) : cursor)
    }
    walk.stopsAtScopeEnd = true
    call.effect = .walk(walk.limited(to: call.scopedPartitions))
}

/// A hash tag for each partition.
private let partitionTags: [String] = {
    var tags = [String](repeating: "", count: Slots.partitionCount)
    var missing = Slots.partitionCount
    for number in 0... {
        let tag = String(number, radix: 36)
        let partition = tag.withBytes { Slots.partition(of: $0) }
        if tags[partition].isEmpty {
            tags[partition] = tag
            missing -= 1
        }
        if missing == 0 { break }
    }
    return tags
}()

private final class ScanWalk: Walk {
    /// The identifier of this process, with which CLUSTERSCAN's cursors begin; nil for SCAN.
    var process: String?
    var finishesPartition = false
    var author: CursorAuthor?
    var era: ScanEra?
    /// Whether the call ends at the first partition outside its scope, so that the cursor names that partition and its
    /// home continues. Otherwise such partitions are skipped.
    var stopsAtScopeEnd = false
    /// The position at which the call will stop. Set once it has enough keys, and only has to reach a position that its
    /// cursor can name.
    private var end: UInt64?
    private let database: Int
    private let options: ScanOptions
    private let listable: ListableKeys?
    private var position: UInt64 = 0
    private var seen: Int64 = 0
    private var bucketsVisited: Int64 = 0
    private let found: BulkList
    /// The cursor to reply with. It starts as the cursor that follows the last partition, and is set if the walk stops
    /// earlier.
    var nextCursor: UInt64 = 0

    /// Bounds the buckets visited per requested key, since the table may be sparse or few keys may match.
    private static let bucketsPerKeyMax: Int64 = 10

    init(database: Int, options: ScanOptions, listable: ListableKeys?, on node: Node) {
        found = BulkList(grantedBy: node)
        self.listable = listable
        self.database = database
        self.options = options
    }

    func begin(at cursor: ScanCursor) {
        partition = cursor.partition
        position = cursor.position
    }

    private var isSatisfied: Bool {
        seen >= options.count || bucketsVisited / Self.bucketsPerKeyMax >= options.count
    }

    override func visit(_ visit: inout PartitionVisit) {
        guard let partition else { return }
        // An empty partition does not count against COUNT.
        if visit.keyCount(database: database) == 0 { return leave(partition) }
        var bucketsLeft = visit.bucketsMax
        while bucketsLeft > 0 {
            bucketsLeft -= 1
            bucketsVisited += 1
            guard let next = visitBucket(visit) else {
                return end.map { stop(at: ScanCursor(partition: partition, position: $0)) } ?? leave(partition)
            }
            position = next
            guard isSatisfied, !finishesPartition else { continue }
            end = end ?? (author == nil ? ScanEra.end(from: next) : CursorAuthor.end(from: next))
            if let end, next >= end { return stop(at: ScanCursor(partition: partition, position: end)) }
        }
    }

    private func visitBucket(_ visit: PartitionVisit) -> UInt64? {
        options.pattern.withView { pattern in
            let glob = GlobPattern(pattern)
            return visit.listKeys(database, from: position, among: listable) { key in
                if let end, visit.position(of: key) >= end { return }
                seen += 1
                if let slot = options.slot, Slots.slot(of: key.name) != slot { return }
                if hasType(key.type), glob.matchesName(key.name) { found.append(key.name) }
            }
        }
    }

    private func hasType(_ type: ValueType) -> Bool {
        options.type?.withView { $0.equalsIgnoringCase(type.name) } ?? true
    }

    private func leave(_ left: Int) {
        position = 0
        finishesPartition = false
        end = nil
        if options.slot != nil {
            partition = nil
        } else if left + 1 < partitionCount, isSatisfied || stopsAtScopeEnd && covered?.contains(left + 1) == false {
            stop(at: ScanCursor(partition: left + 1, position: 0))
        } else {
            advance()
        }
    }

    private func stop(at cursor: ScanCursor) {
        let position = author?.signed(cursor.position) ?? cursor.position
        nextCursor = ScanCursor(partition: cursor.partition, position: position).number
        partition = nil
    }

    override func finish(_ call: inout Invocation) {
        if let failure = found.failure { return failure.text.withView { call.reply.error($0) } }
        call.reply.array(2)
        if let process, nextCursor != 0, let cursor = ScanCursor(nextCursor) {
            call.reply.bulk("\(process)-{\(partitionTags[cursor.partition])}-\(nextCursor)")
        } else {
            call.reply.bulk(Int64(era?.marking(nextCursor) ?? nextCursor))
        }
        found.write(to: &call.reply)
    }
}
