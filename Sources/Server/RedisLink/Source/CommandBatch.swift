/// The next commands of a replication stream, up to a point that is not inside a transaction.
///
/// A primary sends only arrays of bulk strings, so anything else is damage. The parser for clients would take it for an
/// inline command.
import A2Base
import A2Keyspace
import A2NodeState
import A2RESP

public struct CommandBatch {
    public struct Entry {
        fileprivate let firstRange: Int
        fileprivate let count: Int
        /// The offset in the input after the command.
        public let end: Int
        /// Whether no MULTI is open after this command, so that a batch may end here.
        public let isBoundary: Bool
        /// Set for a command that KeyDB has wrapped.
        public let replay: Replay?
    }

    /// An active replica of KeyDB sends `RREPLAY origin command database time`, twice nested for a write of its peer.
    public struct Replay {
        public let database: Int
        public let unixMilliseconds: Int64
    }

    private enum Stop: Error { case incomplete, malformed }

    public private(set) var entries: [Entry] = []
    private var ranges: [ArgumentRange] = []

    /// These constants limit how long a batch keeps readers waiting.
    static let commandsMax = 512
    private static let bytesMax = 256 << 10
    /// The largest transaction. It is limited because the offsets of arguments have 32 bits.
    public static let transactionBytesMax = 1 << 30

    public init(entries: [Entry] = []) {
        self.entries = entries
    }

    /// Parses the next commands into `entries`. Returns false if the input is damaged before the first boundary. If it
    /// returns true with no entries, more input is needed.
    public mutating func parse(_ input: ByteView) -> Bool {
        entries.removeAll(keepingCapacity: true)
        ranges.removeAll(keepingCapacity: ranges.capacity < 1 << 16)
        let input = input.slice(0, min(input.count, Int(Int32.max)))
        var at = 0
        var wholeCount = 0
        var isInTransaction = false
        do throws(Stop) {
            while wholeCount < entries.count || entries.count < Self.commandsMax && at < Self.bytesMax {
                let first = ranges.count
                try parseCommand(input, &at)
                let replay = try unwrap(from: first, input)
                let name = input.slice(Int(ranges[first].offset), ranges[first].count)
                if name.equalsIgnoringCase("multi") { isInTransaction = true }
                if name.equalsIgnoringCase("exec") { isInTransaction = false }
                entries.append(
                    Entry(
                        firstRange: first, count: ranges.count - first, end: at, isBoundary: !isInTransaction,
                        replay: replay))
                if !isInTransaction { wholeCount = entries.count }
            }
        } catch {
            entries.removeLast(entries.count - wholeCount)
            invariant(entries.last?.isBoundary != false, "a batch of the source ends inside a transaction")
            return error == .incomplete || wholeCount > 0
        }
        return true
    }

    /// If the command whose arguments begin at `first` is an RREPLAY, replaces its ranges by those of the wrapped
    /// command, and returns its database and time. Otherwise returns nil.
    private mutating func unwrap(from first: Int, _ input: ByteView) throws(Stop) -> Replay? {
        func word(_ index: Int) -> ByteView {
            input.slice(Int(ranges[first + index].offset), ranges[first + index].count)
        }
        var replay: Replay?
        while ranges.count - first == 5, word(0).equalsIgnoringCase("rreplay") {
            guard let database = word(3).canonicalInteger.flatMap({ UInt16(exactly: $0) }),
                let time = word(4).canonicalInteger
            else { throw .malformed }
            // KeyDB's low 20 bits are a counter, not time. The outermost time is used: at that time the followed server
            // ran the command.
            replay = Replay(database: Int(database), unixMilliseconds: replay?.unixMilliseconds ?? time >> 20)
            var at = Int(ranges[first + 2].offset)
            let end = at + ranges[first + 2].count
            ranges.removeLast(5)
            do { try parseCommand(input.slice(0, end), &at) } catch { throw .malformed }
            guard at == end else { throw .malformed }
        }
        return replay
    }

    private mutating func parseCommand(_ input: ByteView, _ at: inout Int) throws(Stop) {
        let count = try Self.header(UInt8(ascii: "*"), input, &at)
        if count == 0 { throw .malformed }
        for _ in 0..<count {
            let length = try Self.header(UInt8(ascii: "$"), input, &at)
            guard Limits.admitsValue(bytes: length) else { throw .malformed }
            guard input.count - at >= length + 2 else { throw .incomplete }
            guard input[at + length] == 13, input[at + length + 1] == 10 else { throw .malformed }
            ranges.append(ArgumentRange(offset: Int32(at), count: length))
            at += length + 2
        }
    }

    private static func header(_ mark: UInt8, _ input: ByteView, _ at: inout Int) throws(Stop) -> Int {
        guard at < input.count else { throw .incomplete }
        guard input[at] == mark else { throw .malformed }
        var number = 0
        var end = at + 1
        while end < input.count, input[end] &- 48 < 10, end - at <= 10 {
            number = number * 10 + Int(input[end] - 48)
            end += 1
        }
        guard end + 2 <= input.count else { throw .incomplete }
        guard end > at + 1, input[end] == 13, input[end + 1] == 10 else { throw .malformed }
        at = end + 2
        return number
    }

    /// Visits the first `count` commands, and stops when `body` returns false. `input` must begin with the bytes that
    /// were parsed.
    public func forEach(in input: ByteView, count: Int, _ body: (Entry, Arguments) -> Bool) {
        invariant(
            count == 0 || entries[count - 1].end <= input.count,
            "a batch is applied to other input than it was parsed from")
        ranges.withUnsafeBufferPointer { ranges in
            withUnsafeTemporaryAllocation(of: CountedBlock.self, capacity: 1) { none in
                guard let start = ranges.baseAddress, let noBlocks = none.baseAddress else { return }
                for entry in entries[..<count] {
                    let arguments = Arguments(
                        ranges: start + entry.firstRange, count: entry.count, buffer: input.start, side: input.start,
                        blocks: noBlocks)
                    if !body(entry, arguments) { return }
                }
            }
        }
    }
}
