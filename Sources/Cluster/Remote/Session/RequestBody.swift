/// The commands of a request to another node.
///
///     body = item …          item = flags(1) [count] command …          command = count (length bytes) …
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

/// For MONITOR: the commands that scripts have called.
public typealias ScriptCalls = [(database: Int, words: [[UInt8]])]

/// One command, or one transaction, of a request. It has one reply.
public struct ItemFlags: OptionSet, Sendable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) {
        self.rawValue = rawValue
    }

    public static let isTransaction = ItemFlags(rawValue: 1)
    /// A WATCH that extends the request's watch, or an EXEC that depends on it.
    public static let usesWatch = ItemFlags(rawValue: 2)
    /// A home tracks the keys that this item reads.
    static let isTracked = ItemFlags(rawValue: 4)
}

/// Reads the commands of a request's body in place.
public struct BodyReader: ~Copyable {
    public private(set) var bytes = ByteReader(.empty)
    private var ranges: [ArgumentRange] = []
    private let noBlocks = UnsafeMutablePointer<CountedBlock>.allocate(capacity: 1)

    public init() {}

    /// Offsets of arguments have 32 bits.
    public static let bytesMax = Int(Int32.max) - (16 << 20)

    deinit { noBlocks.deallocate() }

    public mutating func begin(_ body: ByteView) {
        bytes = ByteReader(body)
        if body.count > Self.bytesMax { bytes.fail() }
    }

    /// Nil at the end.
    public mutating func nextItem() -> (flags: ItemFlags, commandCount: Int)? {
        if bytes.isAtEnd { return nil }
        let flags = ItemFlags(rawValue: bytes.byte())
        return (flags, flags.contains(.isTransaction) ? bytes.count() : 1)
    }

    /// The row is nil for a command that this build does not know in that form.
    public mutating func withNextCommand(_ body: (Command.Reference?, Arguments) -> Void) {
        ranges.removeAll(keepingCapacity: ranges.capacity <= 4096)
        for _ in 0..<bytes.count() {
            let length = bytes.count()
            ranges.append(ArgumentRange(offset: Int32(bytes.offset), count: length))
            _ = bytes.view(length)
        }
        let start = bytes.bytes.start
        let noBlocks = noBlocks
        let isValid = bytes.isValid && !ranges.isEmpty
        if !isValid { ranges = [ArgumentRange(offset: 0, count: 0)] }
        ranges.withUnsafeBufferPointer { ranges in
            guard let first = ranges.baseAddress else { return }
            let arguments = Arguments(ranges: first, count: ranges.count, buffer: start, side: start, blocks: noBlocks)
            let row = CommandTable.shared.row(of: arguments)
            body(row?.pointee.accepts(argumentCount: arguments.count) == true ? row : nil, arguments)
        }
    }
}

extension ByteBuffer {
    public mutating func append(command arguments: Arguments) {
        append(varint: arguments.count)
        for index in 0..<arguments.count { appendCounted(arguments[index]) }
    }

    public mutating func append(calls: ScriptCalls) {
        append(varint: calls.count)
        for call in calls {
            append(UInt8(call.database))
            append(words: call.words)
        }
    }
}

extension ByteReader {
    public mutating func calls() -> ScriptCalls { (0..<count()).map { _ in (Int(byte()), words()) } }
}
