/// SSCAN, HSCAN and ZSCAN.
///
/// An element that is present from the first call to the last is returned exactly once, even if the table is resized
/// meanwhile. On spread data, a scan that reaches another process starts again, and so repeats elements.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let elementScanCommands: [Command] = [
    row(
        "SSCAN",
        "Reads the next batch of a set and a cursor to continue from. A member that is present throughout the scan appears exactly once.",
        group: "set"
    ) { (call) throws(CommandError) in try scan(&call, .set)
    },
    row(
        "HSCAN",
        "Reads the next batch of a hash and a cursor to continue from. A field that is present throughout the scan appears exactly once.",
        group: "hash",
        arguments: "key cursor [MATCH pattern] [COUNT count] [NOVALUES]"
    ) {
        (call) throws(CommandError) in try scan(&call, .hash)
    },
    row(
        "ZSCAN",
        "Reads the next batch of a sorted set, in no particular order, and a cursor to continue from. A member that is present throughout the scan appears exactly once.",
        group: "sorted-set", arguments: "key cursor [MATCH pattern] [COUNT count] [NOSCORES]"
    ) {
        (call) throws(CommandError) in try scan(&call, .sortedSet)
    },
]

private func row(
    _ name: StaticString, _ summary: StaticString, group: StaticString,
    arguments: StaticString = "key cursor [MATCH pattern] [COUNT count]", handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: -3, flags: [.readOnly, .relayable], keys: [.one("RO ACCESS")],
        arguments: arguments, summary: summary, since: "2.8.0", group: group,
        complexity:
            "O(COUNT) per call. A collection of up to 128 elements is returned in one call.",
        tips: "nondeterministic_output", handler: handler)
}

/// Smaller collections are returned in one call, like those that Redis encodes compactly.
private let wholeCountMax = 128
/// Bounds the buckets visited per requested element, since most buckets of a sparse table are empty.
private let bucketsPerElementMax = 10

private func scan(_ call: inout Invocation, _ type: ValueType) throws(CommandError) {
    guard let cursor = call.arguments[2].scanCursor else { throw .fixed("ERR invalid cursor") }
    let author = CursorAuthor(call)
    let start = cursor << (64 - UInt64(Partition.positionBits))
    // Redis parses the options only if the key exists.
    guard let collection = try call.collection(1, type) else {
        call.reply.array(2)
        call.reply.bulk("0")
        return call.reply.array(0)
    }
    let options = try ScanOptions(call.arguments, from: 3, of: type)
    let scansAtOnce = call.scansAtOnce
    let found = BulkList()
    var score = ByteBuffer(capacity: 32)
    var seen: Int64 = 0
    let next: UInt64? = options.pattern.withView { pattern in
        let glob = GlobPattern(pattern)
        func show(_ element: CollectionElement) {
            seen += 1
            guard glob.matchesName(element.name) else { return }
            found.append(element.name)
            if type == .hash, options.showsValues { element.withBytes { found.append($0) } }
            if type == .sortedSet, options.showsValues {
                score.removeAll()
                score.append(double: element.score)
                found.append(score.view)
            }
        }
        if collection.count <= wholeCountMax || scansAtOnce {
            collection.forEach(show)
            return nil
        }
        var position: UInt64? = author?.position(ofSigned: start) ?? start
        var buckets: Int64 = 0
        while let at = position, seen < options.count, buckets / Int64(bucketsPerElementMax) < options.count {
            position = collection.visit(from: at, show)
            buckets += 1
        }
        guard let author, let reached = position else { return position }
        let end = CursorAuthor.end(from: reached)
        while let at = position, at < (end ?? .max) {
            position = collection.visit(from: at) { if collection.position(of: $0) <= (end ?? 0) &- 1 { show($0) } }
        }
        return end.map(author.signed)
    }
    call.reply.array(2)
    let number = next.map { $0 >> (64 - UInt64(Partition.positionBits)) } ?? 0
    call.reply.bulkHeader(decimalLength(number))
    call.reply.buffer.append(decimal: number)
    call.reply.lineEnd()
    found.write(to: &call.reply)
}
