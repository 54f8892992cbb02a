/// Adding entries to a stream, reading ranges of them, and removing them.
import Base
import CRDT
import Engine
import NodeState
import RESP

private let removal: StaticString = "removes what it had seen; entries added elsewhere at the same time stay"

let streamCommands: [Command] = [
    streamRow(
        "XADD", -5, [.write, .denyOutOfMemory, .fast], .one("RW UPDATE"),
        "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] id field value [field value ...]",
        "Writes an entry at the end of a stream and replies with its ID. MAXLEN or MINID trims the stream in the same step.",
        complexity: "O(W log N) for a stream of N entries written by W nodes, plus O(log N) per entry trimmed.",
        conflict: "both entries stay, in the order of their ids; * makes ids that no other node makes", add),
    streamRow(
        "XLEN", 2, [.readOnly, .fast], .one("RO"), "key",
        "Reports how many entries a stream holds, or 0 for a missing key.",
        complexity: "O(log N) for a stream of N entries."
    ) {
        (call) throws(CommandError) in call.reply.integer(try call.stream(1)?.length ?? 0)
    },
    streamRow(
        "XRANGE", -4, [.readOnly], .one("RO ACCESS"), "key start end [COUNT count]",
        "Reads the stream entries between two IDs, oldest first. The IDs - and + mean the two ends.",
        complexity: "O(log N + M) to read M of N entries. If W nodes wrote the stream, W times that, plus a sort."
    ) {
        (call) throws(CommandError) in try range(&call, reversed: false)
    },
    streamRow(
        "XREVRANGE", -4, [.readOnly], .one("RO ACCESS"), "key end start [COUNT count]",
        "Reads the stream entries between two IDs, newest first. The higher ID is given first.",
        complexity: "O(log N + M) to read M of N entries. If W nodes wrote the stream, W times that, plus a sort."
    ) {
        (call) throws(CommandError) in try range(&call, reversed: true)
    },
    streamRow(
        "XDEL", -3, [.write, .fast], .one("RW DELETE"), "key id [id ...]",
        "Deletes stream entries by ID and replies with how many existed. They stay pending in consumer groups.",
        complexity: "O(W log N) per ID, for a stream of N entries written by W nodes.", conflict: removal, delete),
    streamRow(
        "XDELEX", -5, [.write, .fast], .one("RW DELETE"), "key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]",
        "Works like XDEL, with a status code for each ID. DELREF also clears pending entries; ACKED spares entries that a group still needs.",
        complexity:
            "O(W log N) per ID, for a stream of N entries written by W nodes. DELREF and ACKED also check each group.",
        since: "8.2.0", conflict: removal
    ) { (call) throws(CommandError) in try deleteByPolicy(&call, acknowledges: false) },
    streamRow(
        "XACKDEL", -6, [.write, .fast], .one("RW UPDATE DELETE"),
        "key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]",
        "Combines XACK and XDELEX: each entry that was pending in the group is acknowledged, then deleted as the option allows.",
        complexity:
            "O(W log N) per ID, for a stream of N entries written by W nodes. DELREF and ACKED also check each group.",
        since: "8.2.0",
        conflict: "with ACKED an entry stays whose last two groups acknowledge it in two regions at once"
    ) { (call) throws(CommandError) in try deleteByPolicy(&call, acknowledges: true) },
    streamRow(
        "XTRIM", -4, [.write], .one("RW DELETE"),
        "key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]",
        "Drops the oldest entries of a stream, down to a length or up to an ID, and replies with their number. With ~, drops only whole batches.",
        complexity: "O(log N) per entry dropped, for a stream of N entries.", conflict: removal
    ) { (call) throws(CommandError) in
        let trim = try StreamTrim(call.arguments, isOfAdd: false)
        call.reply.integer(try call.streamToChange(1).map { trim.apply(to: $0, call.node) } ?? 0)
    },
    streamRow(
        "XSETID", -3, [.write, .denyOutOfMemory, .fast], .one("RW UPDATE"),
        "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
        "Changes the ID that new entries of a stream must exceed, and optionally the counters that XINFO STREAM shows.",
        complexity: "O(W log N) for a stream of N entries written by W nodes.",
        conflict: "the higher id stays", setID),
]

/// What XADD is given as an id.
enum WantedID {
    case next
    case inMillisecond(UInt64)
    case exactly(StreamID)

    init(_ text: ByteView) throws(CommandError) {
        if text == ByteView("*") {
            self = .next
        } else if let dash = text.firstIndex(of: UInt8(ascii: "-")), text.dropFirst(dash + 1) == ByteView("*") {
            self = .inMillisecond(try StreamID(text: text.slice(0, dash)).milliseconds)
        } else {
            self = .exactly(try StreamID(text: text))
        }
    }

    /// A node that is alone makes Redis' ids.
    fileprivate func id(above top: StreamID, _ key: KeyHandle) throws(CommandError) -> StreamID {
        func own(_ id: StreamID) -> StreamID? {
            key.partition.pointee.isStandalone ? id : id.ownFromHere(key.partition.pointee.replica)
        }
        guard let lowest = top.next else {
            throw .fixed("ERR The stream has exhausted the last possible ID, unable to add more items")
        }
        switch self {
        case .next:
            // Never behind a fence that this node has promised: ORDERED readers go by those.
            let promised = key.partition.pointee.isStandalone ? 0 : key.partition.pointee.momentMilliseconds
            if let id = own(max(lowest, StreamID(UInt64(max(key.context.pointee.nowMilliseconds, promised)), 0))) {
                return id
            }
        case .inMillisecond(let milliseconds):
            if let id = own(max(lowest, StreamID(milliseconds, 0))), id.milliseconds == milliseconds { return id }
        case .exactly(let id): if id >= lowest { return id }
        }
        throw .fixed("ERR The ID specified in XADD is equal or smaller than the target stream top item")
    }
}

@Sendable
private func add(_ call: inout Invocation) throws(CommandError) {
    let options = try StreamTrim(call.arguments, isOfAdd: true)
    let parts = min(options.end + 1, call.arguments.count)..<call.arguments.count
    guard parts.count >= 2, parts.count % 2 == 0 else { throw .wrongArity("xadd") }
    if case .exactly(.zero) = options.wanted { throw .fixed("ERR The ID specified in XADD must be greater than 0-0") }
    let bytes = parts.reduce(16) { $0 + call.arguments[$1].count + 5 }
    guard Limits.admitsValue(bytes: bytes) else { throw .fixed("ERR Elements are too large to be stored") }
    if !options.makesStream, try call.streamToChange(1) == nil { return call.reply.null() }
    let stream = StreamHandle(try call.collectionToFill(1, .stream, elements: options.bound == nil ? 1 : 2))
    let ledger = stream.ledger
    let id = try options.wanted.id(above: ledger.top, stream.cells.key)
    var value = ByteBuffer(capacity: bytes + 16)
    StreamEntry.begin(number: ledger.number(of: stream.ownLane) &+ 1, partCount: parts.count, in: &value)
    for index in parts {
        value.append(varint: call.arguments[index].count)
        value.append(call.arguments[index])
    }
    stream.add(id, value.view)
    stream.cells.notify("xadd")
    _ = options.apply(to: stream, call.node)
    call.reply.id(id)
}

private func range(_ call: inout Invocation, reversed: Bool) throws(CommandError) {
    let low = try call.arguments.streamBound(reversed ? 3 : 2, isStart: true)
    let high = try call.arguments.streamBound(reversed ? 2 : 3, isStart: false)
    var limit = Int.max
    for index in stride(from: 4, to: call.arguments.count, by: 2) {
        guard call.arguments.isWord(index, "count"), index + 1 < call.arguments.count else { throw .syntax }
        limit = Int(max(try call.arguments.integer(index + 1), 0))
    }
    guard let stream = try call.stream(1) else { return call.reply.array(0) }
    if limit == 0 { return call.reply.nullArray() }
    call.reply.entries(low > high ? [] : stream.entries(low...high, limit: limit, reversed: reversed))
}

@Sendable
private func delete(_ call: inout Invocation) throws(CommandError) {
    guard let stream = try call.streamToChange(1) else { return call.reply.integer(0) }
    let found = Set(try call.arguments.streamIDs(2..<call.arguments.count)).sorted().flatMap { stream.entries($0...$0) }
    stream.remove(found, areDeleted: true)
    if !found.isEmpty { stream.cells.notify("xdel") }
    call.reply.integer(found.count)
}

private func deleteByPolicy(_ call: inout Invocation, acknowledges: Bool) throws(CommandError) {
    let stream = try call.streamToChange(1)
    var (index, policy, places) = (acknowledges ? 3 : 2, ReferencePolicy?.none, Range<Int>?.none)
    while index < call.arguments.count {
        if policy == nil, let given = ReferencePolicy(call.arguments, index) {
            (policy, index) = (given, index + 1)
            continue
        }
        guard call.arguments.isWord(index, "ids"), index + 1 < call.arguments.count else { throw .syntax }
        guard let count = call.arguments[index + 1].canonicalInteger, count > 0 else {
            throw .fixed("ERR Number of IDs must be a positive integer")
        }
        guard count <= call.arguments.count - index - 2 else {
            throw .fixed("ERR The `numids` parameter must match the number of arguments")
        }
        places = index + 2..<index + 2 + Int(count)
        index += 2 + Int(count)
    }
    guard let places else { throw .fixed("ERR IDS option is required") }
    let ids = try call.arguments.streamIDs(places)
    let (groups, length) = (stream?.groups ?? [], stream?.length)
    call.reply.array(ids.count)
    for id in ids {
        guard let stream, !acknowledges || stream.group(call.arguments[2])?.acknowledge(id) == true else {
            call.reply.integer(-1)
            continue
        }
        let found = stream.entries(id...id)
        let isFree = (policy ?? .keep).releases(id, found, groups)
        if isFree { stream.remove(found, areDeleted: true) }
        call.reply.integer(!isFree ? 2 : found.isEmpty && !acknowledges ? -1 : 1)
    }
    if stream?.length != length { stream?.cells.notify("xdel") }
}

@Sendable
private func setID(_ call: inout Invocation) throws(CommandError) {
    let id = try call.arguments.streamID(2)
    var (added, deleted) = (UInt64?.none, StreamID.zero)
    for index in stride(from: 3, to: call.arguments.count, by: 2) {
        guard index + 1 < call.arguments.count else { throw .syntax }
        if call.arguments.isWord(index, "entriesadded") {
            added = UInt64(exactly: try call.arguments.integer(index + 1))
            if added == nil { throw .fixed("ERR entries_added must be positive") }
            continue
        }
        guard call.arguments.isWord(index, "maxdeletedid") else { throw .syntax }
        deleted = try call.arguments.streamID(index + 1)
        if id < deleted {
            throw .fixed("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
        }
    }
    guard let stream = try call.streamToChange(1) else { throw .noSuchKey }
    var ledger = stream.ledger
    if id < ledger.highestDeleted {
        throw .fixed("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
    }
    if let last = stream.entries(limit: 1, reversed: true).first, id < last.id {
        throw .fixed("ERR The ID specified in XSETID is smaller than the target stream top item")
    }
    if let added {
        if added < stream.length {
            throw .fixed("ERR The entries_added specified in XSETID is smaller than the target stream length")
        }
        ledger.extraAdded &+= added &- ledger.added
    }
    ledger.top = id
    if deleted != .zero { ledger.highestDeleted = deleted }
    stream.keep(ledger)
    stream.cells.notify("xsetid")
    call.reply.ok()
}
