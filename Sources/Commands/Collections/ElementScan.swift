/// SSCAN, HSCAN and ZSCAN: what is there from the first call to the last is returned once, however much the table grows or
/// shrinks meanwhile.
import Base
import CRDT
import Engine
import RESP

let elementScanCommands: [Command] = [
    row("SSCAN", "Iterates over members of a set.", group: "set") { (call) throws(CommandError) in try scan(&call, .set)
    },
    row(
        "HSCAN", "Iterates over fields and values of a hash.", group: "hash",
        arguments: "key cursor [MATCH pattern] [COUNT count] [NOVALUES]"
    ) {
        (call) throws(CommandError) in try scan(&call, .hash)
    },
    row("ZSCAN", "Iterates over members and scores of a sorted set.", group: "sorted-set") {
        (call) throws(CommandError) in try scan(&call, .sortedSet)
    },
]

private func row(
    _ name: StaticString, _ summary: StaticString, group: StaticString,
    arguments: StaticString = "key cursor [MATCH pattern] [COUNT count]", handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: -3, flags: [.readOnly], keys: [.one("RO ACCESS")],
        arguments: arguments, summary: summary, since: "2.8.0", group: group,
        complexity:
            "O(1) for every call. O(N) for a complete iteration, including enough command calls for the cursor to return back to 0. N is the number of elements inside the collection.",
        tips: "nondeterministic_output", handler: handler)
}

/// Smaller collections come whole, as those do which Redis keeps in one piece.
private let wholeCountMax = 128
/// Buckets looked at for each element asked for, at most: few may match.
private let bucketsPerElementMax = 10

private func scan(_ call: inout Invocation, _ type: ValueType) throws(CommandError) {
    guard let cursor = call.arguments[2].scanCursor else { throw .fixed("ERR invalid cursor") }
    // Redis looks at the options only where there is something to scan.
    guard let collection = try call.collection(1, type) else {
        call.reply.array(2)
        call.reply.bulk("0")
        return call.reply.array(0)
    }
    let options = try ScanOptions(call.arguments, from: 3, of: type)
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
            if type == .sortedSet {
                score.removeAll()
                score.append(double: element.score)
                found.append(score.view)
            }
        }
        if collection.count <= wholeCountMax {
            collection.forEach(show)
            return nil
        }
        var position: UInt64? = cursor << (64 - UInt64(Partition.positionBits))
        var buckets: Int64 = 0
        while let at = position, seen < options.count, buckets / Int64(bucketsPerElementMax) < options.count {
            position = collection.visit(from: at, show)
            buckets += 1
        }
        return position
    }
    call.reply.array(2)
    let number = next.map { $0 >> (64 - UInt64(Partition.positionBits)) } ?? 0
    call.reply.bulkHeader(decimalLength(number))
    call.reply.buffer.append(decimal: number)
    call.reply.lineEnd()
    found.write(to: &call.reply)
}
