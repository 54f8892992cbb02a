/// a2's own inspection commands: a key's CRDT metadata, the node's version vectors, and a partition's state.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP

/// The flags of A2.EXPORT and A2.VERSIONS. `readOnly` is left out, because the category @read would then grant these
/// commands.
private let flags: CommandFlags = [.admin, .loading, .walks]

let a2Commands: [Command] = [
    Command(
        name: "A2.EXPORT", arity: -2, impact: .reads, flags: flags.union(.readsAllKeys), reach: .export,
        arguments: "<partition | KEYSPACE name [id piece]>",
        summary:
            "Exports one partition or one strong keyspace, including its replication metadata, in the snapshot format. With a number that names the export, a keyspace comes in pieces, counted from 0.",
        since: "0.9.0",
        group: "a2",
        complexity: "O(N) for N keys and elements in the partition.",
        conflict: "merging it with another export of the partition loses no write of either", handler: export),
    Command(
        name: "A2.META", arity: -2, flags: [.readOnly, .admin, .relayable], spread: .copy, keys: [.one("RO", at: 1)],
        arguments: "key [element]",
        summary:
            "Shows the replication metadata of a key, field, member or list index: type, timestamp, writing replica, concurrent values, expiration time and size.",
        since: "0.9.0", group: "a2", conflict: "shows every concurrent value that has not been compacted yet",
        handler: meta),
    Command(
        name: "A2.GETMTIME", arity: 2, flags: [.readOnly, .fast], keys: [.one("RO ACCESS")], arguments: "key",
        summary:
            "Reads a string and the Unix time of its last write in milliseconds. Replies null if the key is missing.",
        since: "0.9.0", group: "a2", handler: getWithTime),
    Command(
        name: "A2.VERSIONS", arity: -1, impact: .reads, flags: [flags, .relayable, .servesJoin],
        arguments: "[partition]",
        summary:
            "Shows the version vector of one partition or of all: the latest timestamp that this node has applied from each replica.",
        since: "0.9.0", group: "a2", complexity: "O(R) per partition, for R replicas.",
        conflict: "equal on all nodes that have applied the same writes", handler: versions),
]

extension ReplyWriter {
    /// Writes a map from replica to stamp.
    mutating func versions(_ versions: [Stamp]) {
        map(versions.count)
        for stamp in versions {
            bulk(stamp.replica.description)
            bulk(stamp.description)
        }
    }
}

// MARK: A2.EXPORT

@Sendable
private func export(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.count > 2 {
        guard [3, 5].contains(call.arguments.count), call.arguments.isWord(1, "keyspace") else { throw .syntax }
        guard call.partitions.isSingle else { throw .noSuchKeyspace }
        if call.arguments.count == 5 {
            call.effect = .host(
                .exportKeyspace(id: try call.arguments.integer(3), piece: try call.arguments.integer(4)))
        } else {
            // Reserve memory for five copies, because a strong keyspace's reply is copied several times on its way to
            // the client.
            call.effect = .walk(ExportWalk(partition: 0, copyCount: 5, on: call.node))
        }
        return
    }
    let partition = try call.arguments.number(
        1, below: Slots.partitionCount, "ERR partition must be between 0 and 255")
    guard let partition else { throw .notInteger }
    call.effect = .walk(ExportWalk(partition: partition, copyCount: 1, on: call.node))
}

/// Exports a partition in slices bounded in buckets and bytes. The output blocks are sent as they are, because
/// concatenating them would stall the event loop.
private final class ExportWalk: Walk {
    private var export = StateExport(.everything, readsAhead: true)
    private var hasHead = false
    private var blocks: [CountedBlock] = []
    private var byteCount = 0
    private let copyCount: Int
    private let grant: MemoryGrant
    private var failure: CommandError?

    private static let sliceBuckets = 16
    /// Copying this much takes well under a millisecond.
    private static let visitBytes = 256 * 1024

    init(partition: Int, copyCount: Int, on node: Node) {
        self.copyCount = copyCount
        grant = MemoryGrant(on: node)
        super.init()
        self.partition = partition
    }

    deinit {
        for block in blocks { block.release() }
    }

    override func visit(_ visit: inout PartitionVisit) {
        do throws(CommandError) {
            guard visit.hasData else {
                throw .fixed("ERR this node has no copy of the partition: A2.PLACEMENT names its holders")
            }
            try grant.grow(to: copyCount * (byteCount + Self.visitBytes))
        } catch {
            failure = error
            partition = nil
            return
        }
        var output = ByteBuffer(capacity: 16 * 1024)
        if !hasHead { export.writeHead(visit.partition, into: &output) }
        hasHead = true
        var bucketsLeft = visit.bucketsMax
        while bucketsLeft > 0, output.count < Self.visitBytes {
            bucketsLeft -= Self.sliceBuckets
            if export.writeSlice(visit.partition, bucketsMax: Self.sliceBuckets, into: &output) {
                partition = nil
                break
            }
            wantedValues = export.takeWantedValues()
            if wantedValues != nil { break }
        }
        blocks.append(.copying(output.view))
        byteCount += output.count
    }

    override func finish(_ call: inout Invocation) {
        if let failure { return failure.text.withView { call.reply.error($0) } }
        call.reply.bulkHeader(byteCount)
        for block in blocks {
            call.reply.splice(block.bytes, count: block.count, token: UInt(bitPattern: block.address))
        }
        blocks.removeAll()
        call.reply.lineEnd()
    }
}

// MARK: A2.VERSIONS

@Sendable
private func versions(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 2 else { throw .syntax }
    let single = try call.arguments.number(1, below: Slots.partitionCount, "ERR partition must be between 0 and 255")
    if call.arguments.count == 2, single == nil { throw .notInteger }
    call.effect = .walk(VersionsWalk(partition: single))
}

private final class VersionsWalk: Walk {
    private let single: Int?
    private var versions: [(partition: Int, stamps: [Stamp])] = []

    init(partition: Int?) {
        single = partition
        super.init()
        self.partition = partition ?? 0
    }

    override func visit(_ visit: inout PartitionVisit) {
        guard let partition else { return }
        versions.append((partition, visit.versions.stamps))
        if single == nil { advance() } else { self.partition = nil }
    }

    override func finish(_ call: inout Invocation) {
        if single != nil, let only = versions.first { return call.reply.versions(only.stamps) }
        let written = versions.filter { !$0.stamps.isEmpty }
        call.reply.map(written.count)
        for (partition, stamps) in written {
            call.reply.integer(partition)
            call.reply.versions(stamps)
        }
    }
}

// MARK: A2.GETMTIME

@Sendable
private func getWithTime(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(1)
    let value = key.read()
    if case .wrongType = value { throw .wrongType }
    guard let description = key.describe() else { return call.reply.null() }
    call.reply.array(2)
    call.replyValue(value)
    call.reply.integer(description.stamp.unixMilliseconds - call.timeOrigin(isRelative: false))
}

// MARK: A2.META

private func describedCell(_ call: borrowing Invocation) throws(CommandError) -> KeyHandle? {
    let key = call.key(1)
    if call.arguments.count == 2 { return key }
    guard let collection = key.peekCollection() else {
        if key.exists { throw .wrongType }
        return nil
    }
    guard collection.type == .list else { return collection.element(call.arguments[2]) }
    let index = try call.arguments.integer(2)
    return Range(from: index, through: index, of: collection.count).first.map {
        collection.element(collection.element(at: $0).name)
    }
}

@Sendable
private func meta(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 3 else { throw .syntax }
    guard let key = try describedCell(call), let description = key.describe() else { return call.reply.null() }
    let state = key.state
    let slot = Slots.slot(of: call.arguments[1])
    call.reply.map(14)
    call.reply.bulk("type")
    call.reply.bulk(call.key(1).type?.name ?? "none")
    call.reply.bulk("form")
    call.reply.bulk(description.form)
    call.reply.bulk("stamp")
    call.reply.bulk(description.stamp.description)
    call.reply.bulk("written-ms")
    call.reply.integer(description.stamp.unixMilliseconds - call.timeOrigin(isRelative: false))
    call.reply.bulk("replica")
    call.reply.bulk(description.stamp.replica.description)
    call.reply.field("deadline-ms", key.unixDeadline(description.deadlineMilliseconds))
    call.reply.bulk("size-bytes")
    call.reply.integer(description.footprintBytes)
    call.reply.bulk("value-bytes")
    call.reply.integer(key.bytes(of: key.peek())?.count ?? 0)
    call.reply.bulk("slot")
    call.reply.integer(slot)
    call.reply.bulk("partition")
    call.reply.integer(slot / Slots.perPartition)
    call.reply.bulk("settled")
    call.reply.boolean(key.isSettled(description.stamp))
    call.reply.bulk("bases")
    call.reply.array(state.cell.bases.count)
    for base in state.cell.bases {
        call.reply.map(3)
        call.reply.bulk("stamp")
        call.reply.bulk(base.dot.description)
        call.reply.bulk("value-bytes")
        call.reply.integer(base.value.count)
        call.reply.field("deadline-ms", base.deadline)
    }
    call.reply.bulk("increments")
    call.reply.array(state.cell.runs.count)
    for run in state.cell.runs {
        call.reply.map(3)
        call.reply.bulk("replica")
        call.reply.bulk(run.last.replica.description)
        call.reply.bulk("stamp")
        call.reply.bulk(run.last.description)
        call.reply.bulk("sum")
        run.sum.text.withView { call.reply.bulk($0) }
    }
    call.reply.bulk("patches")
    call.reply.integer(state.cell.patches.count)
}

extension KeyHandle.Description {
    /// The entry's storage representation.
    fileprivate var form: StaticString {
        switch entry.kind {
        case .bytes: "bytes"
        case .integer: "integer"
        case .shared: "shared"
        case .counter: "counter"
        case .marked: "marked"
        case .general: "history"
        case .cold: "cold"
        case .collection: isPacked ? "packed" : "table"
        }
    }
}
