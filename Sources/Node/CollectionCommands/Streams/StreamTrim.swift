/// The options that XADD and XTRIM share, and the trimming that they ask for.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import Synchronization

/// How a removal treats groups that still reference the entry.
enum ReferencePolicy {
    case keep, delete, onlyAcknowledged

    init?(_ arguments: Arguments, _ index: Int) {
        if arguments.isWord(index, "keepref") {
            self = .keep
        } else if arguments.isWord(index, "delref") {
            self = .delete
        } else if arguments.isWord(index, "acked") {
            self = .onlyAcknowledged
        } else {
            return nil
        }
    }

    /// Whether the entries with this id may be removed. With DELREF, this also removes the id from each group's pending
    /// entries.
    func releases(_ id: StreamID, _ entries: [StreamEntry], _ groups: [GroupHandle]) -> Bool {
        if self == .delete { for group in groups { group.acknowledge(id) } }
        return self != .onlyAcknowledged
            || !groups.contains { $0.claim(on: id) != nil || entries.contains(where: $0.needs) }
    }
}

struct StreamTrim {
    enum Bound {
        case length(Int)
        case lowest(StreamID)
    }

    private(set) var bound: Bound?
    private var isApproximate = false
    private var limit: Int?
    private var policy: ReferencePolicy?
    /// `makesStream`, `wanted` and `idempotence` apply only to XADD. NOMKSTREAM clears `makesStream`.
    private(set) var makesStream = true
    private(set) var wanted = WantedID.next
    private(set) var idempotence: IdempotenceOption?
    /// The index of the first argument after the options.
    private(set) var end = 2

    init(_ arguments: Arguments, isOfAdd: Bool) throws(CommandError) {
        if isOfAdd, arguments[end].count == 1, arguments[end][0] == UInt8(ascii: "*") { return }
        while end < arguments.count {
            let hasValue = end + 1 < arguments.count
            if hasValue, arguments.isWord(end, "maxlen") || arguments.isWord(end, "minid") {
                try readBound(arguments)
            } else if hasValue, arguments.isWord(end, "limit") {
                end += 1
                limit = Int(try arguments.integer(end))
                if (limit ?? 0) < 0 { throw .fixed("ERR The LIMIT argument must be >= 0.") }
            } else if policy == nil, let given = ReferencePolicy(arguments, end) {
                policy = given
            } else if isOfAdd, arguments.isWord(end, "nomkstream") {
                makesStream = false
            } else if isOfAdd, arguments[end].count > 3, let option = try IdempotenceOption(arguments, end) {
                guard idempotence == nil else {
                    throw .fixed("ERR syntax error, IDMP/IDMPAUTO specified multiple times")
                }
                idempotence = option
                end += option.valueCount
            } else {
                guard isOfAdd else { throw .syntax }
                wanted = try WantedID(arguments[end])
                break
            }
            end += 1
        }
        if bound == nil, (limit ?? 0) > 0 {
            throw .fixed("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
        }
        if bound == nil, !isOfAdd { throw .fixed("ERR syntax error, XTRIM must be called with a trimming strategy") }
        if limit != nil, !isApproximate {
            throw .fixed("ERR syntax error, LIMIT cannot be used without the special ~ option")
        }
    }

    private mutating func readBound(_ arguments: Arguments) throws(CommandError) {
        guard bound == nil else {
            throw .fixed("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")
        }
        let isLength = arguments.isWord(end, "maxlen")
        end += 1
        if end + 1 < arguments.count, arguments[end] == ByteView("~") || arguments[end] == ByteView("=") {
            isApproximate = arguments[end] == ByteView("~")
            end += 1
        }
        guard isLength else {
            bound = .lowest(try arguments.streamID(end))
            return
        }
        let length = try arguments.integer(end)
        guard length >= 0 else { throw .fixed("ERR The MAXLEN argument must be >= 0.") }
        bound = .length(Int(length))
    }

    /// Whether anything may have to be removed after one more entry.
    func mayTrim(afterAddingTo stream: StreamHandle) -> Bool {
        if case .length(let length) = bound { stream.length >= length } else { bound != nil }
    }

    /// Requests the memory and the time for the trim. Call before the command writes anything.
    func requireMemory(toTrim stream: StreamHandle, _ call: borrowing Invocation) throws(CommandError) {
        guard stream.cells.count > Invocation.ungrantedArgumentsMax else { return }
        let count = excess(of: stream, call.node).count
        try call.requireMemory(toChangeEntries: count)
        try call.requireTime(toRemove: count)
    }

    private func excess(of stream: StreamHandle, _ node: Node) -> (count: Int, ids: ClosedRange<StreamID>) {
        var ids = StreamID.zero...StreamID.max
        var count = 0
        switch bound {
        case nil: break
        case .length(let length): count = stream.length - length
        case .lowest(let id):
            ids = .zero...(id.previous ?? .zero)
            count = stream.count(of: ids)
        }
        return (isApproximate && count > 0 ? wholeNodes(count, of: stream, node) : count, ids)
    }

    /// Trims the stream, and returns the number of entries removed.
    func apply(to stream: StreamHandle, _ node: Node) -> Int {
        let (excess, allIDs) = self.excess(of: stream, node)
        var ids = allIDs
        var removed = 0
        let groups = policy == nil ? [] : stream.groups
        // ACKED skips entries that a group still needs.
        while removed < excess {
            let next = stream.entries(ids, limit: groups.isEmpty ? excess : max(excess - removed, 64))
            var going: [StreamEntry] = []
            for entry in next
            where removed + going.count < excess && policy?.releases(entry.id, [entry], groups) != false {
                going.append(entry)
            }
            stream.remove(going, areDeleted: false)
            removed += going.count
            guard !isApproximate, let from = next.last?.id.next, from <= ids.upperBound else { break }
            ids = from...ids.upperBound
        }
        if removed > 0 { stream.cells.notify("xtrim") }
        return removed
    }

    /// How many entries an approximate trim (`~`) removes. As in Redis, it removes whole blocks of
    /// `stream-node-max-entries`, and it does so in one frame.
    private func wholeNodes(_ excess: Int, of stream: StreamHandle, _ node: Node) -> Int {
        let size = node.configuration.streams.nodeEntriesMax
        let most = limit == 0 ? excess : min(excess, limit ?? 100 * size)
        guard most < stream.length, let first = stream.entries(limit: 1).first else { return most }
        let head = size - Int((first.number &- 1) % UInt64(size))
        return most < head ? 0 : most - (most - head) % size
    }
}
