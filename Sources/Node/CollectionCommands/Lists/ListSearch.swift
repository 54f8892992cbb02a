/// Searches a list by value, for LPOS, LINSERT and LREM.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let listSearchCommands: [Command] = [
    Command(
        name: "LPOS", arity: -3, flags: [.readOnly], keys: [.one("RO ACCESS")],
        arguments: "key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
        summary: "Searches a list for a value and replies with the position of a match, or of several with COUNT.",
        since: "6.0.6", group: "list",
        complexity:
            "O(log N + M) to compare M elements of a list of N. MAXLEN limits M.",
        handler: position)
]

extension CollectionHandle {
    /// The indexes of the elements equal to `value`, in search order. Skips the first `skipping` matches and examines
    /// at most `looksAt` elements.
    func places(
        of value: ByteView, limit: Int, reversed: Bool = false, skipping: Int = 0, looksAt: Int = .max
    ) -> [Int] {
        var places: [Int] = []
        var seen = 0
        var skipped = 0
        let count = count
        visitValues(0..<count, reversed: reversed) { element in
            if seen == looksAt { return false }
            seen += 1
            guard element == value else { return true }
            if skipped < skipping {
                skipped += 1
                return true
            }
            places.append(reversed ? count - seen : seen - 1)
            return places.count < limit
        }
        return places
    }
}

extension StringValue {
    fileprivate static func == (value: StringValue, bytes: ByteView) -> Bool {
        switch value {
        case .missing, .wrongType: false
        case .bytes(let view): view == bytes
        case .shared(let block): block.view == bytes
        case .integer(let number): bytes.canonicalInteger == number
        }
    }
}

private struct SearchOptions {
    var rank: Int64 = 1
    /// Nil if the reply is a single index, not an array.
    var count: Int?
    var looksAt = 0

    init(_ arguments: Arguments) throws(CommandError) {
        var index = 3
        while index < arguments.count {
            guard index + 1 < arguments.count else { throw .syntax }
            if arguments.isWord(index, "rank") {
                rank = try arguments.integer(index + 1)
                guard rank > .min else {
                    throw .fixed(
                        "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
                }
                guard rank != 0 else {
                    throw .fixed(
                        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list"
                    )
                }
            } else if arguments.isWord(index, "count") {
                count = try Self.natural(arguments[index + 1], "ERR COUNT can't be negative")
            } else if arguments.isWord(index, "maxlen") {
                looksAt = try Self.natural(arguments[index + 1], "ERR MAXLEN can't be negative")
            } else {
                throw .syntax
            }
            index += 2
        }
    }

    private static func natural(_ argument: ByteView, _ refusal: StaticString) throws(CommandError) -> Int {
        guard let number = argument.canonicalInteger, number >= 0 else { throw .fixed(refusal) }
        return Int(number)
    }
}

@Sendable
private func position(_ call: inout Invocation) throws(CommandError) {
    let options = try SearchOptions(call.arguments)
    let places =
        try call.collection(1, .list)?.places(
            of: call.arguments[2], limit: options.count.map { $0 == 0 ? .max : $0 } ?? 1, reversed: options.rank < 0,
            skipping: Int(options.rank.magnitude) - 1, looksAt: options.looksAt == 0 ? .max : options.looksAt) ?? []
    guard options.count != nil else {
        return places.first.map { call.reply.integer($0) } ?? call.reply.null()
    }
    call.reply.array(places.count)
    for place in places { call.reply.integer(place) }
}
