/// The arguments of one call: views into the connection's query buffer, or into a queued command.
import A2Base
import A2RESP

public struct Arguments {
    @usableFromInline let ranges: UnsafePointer<ArgumentRange>
    public let count: Int
    @usableFromInline let buffer: UnsafePointer<UInt8>
    @usableFromInline let side: UnsafePointer<UInt8>
    @usableFromInline let blocks: UnsafePointer<CountedBlock>

    @inlinable @inline(__always)
    public init(
        ranges: UnsafePointer<ArgumentRange>, count: Int, buffer: UnsafePointer<UInt8>, side: UnsafePointer<UInt8>,
        blocks: UnsafePointer<CountedBlock>
    ) {
        self.ranges = ranges
        self.count = count
        self.buffer = buffer
        self.side = side
        self.blocks = blocks
    }

    @inlinable @inline(__always)
    public subscript(index: Int) -> ByteView {
        precondition(index >= 0 && index < count, "argument index out of range")
        let range = ranges[index]
        if range.block == ArgumentRange.inBuffer {
            return ByteView(start: buffer + Int(range.offset), count: range.count)
        }
        if range.block == ArgumentRange.inSideBuffer {
            return ByteView(start: side + Int(range.offset), count: range.count)
        }
        return blocks[Int(range.block)].view
    }

    /// The block of a large argument; nil for one that has none.
    @inlinable @inline(__always)
    public func block(_ index: Int) -> CountedBlock? {
        let range = ranges[index]
        return range.block >= 0 ? blocks[Int(range.block)] : nil
    }

    /// The same arguments without the first `length`.
    public func dropFirst(_ length: Int) -> Arguments {
        precondition(length <= count, "dropped \(length) of \(count) arguments")
        return Arguments(ranges: ranges + length, count: count - length, buffer: buffer, side: side, blocks: blocks)
    }

    public var totalBytes: Int { (0..<count).reduce(0) { $0 + self[$1].count } }

    /// A copy that outlives the call.
    public var words: [[UInt8]] { (0..<count).map { self[$0].array } }

    /// The positions of the keys of XREAD and XREADGROUP: the first half of the arguments after STREAMS. Both the
    /// locking and the handler use this range.
    public var streamKeys: Range<Int> {
        var index = 1
        while index < count, !isWord(index, "streams") {
            index += isWord(index, "group") ? 3 : 1
        }
        return index >= count ? 0..<0 : index + 1..<index + 1 + (count - index - 1) / 2
    }

    /// The positions of the keys of MIGRATE. Both the locking and the handler use this range.
    public var migratedKeys: Range<Int> {
        var index = 6
        while index < count, !isWord(index, "keys") {
            index += isWord(index, "auth") ? 2 : isWord(index, "auth2") ? 3 : 1
        }
        return index < count ? index + 1..<count : min(3, count)..<min(4, count)
    }

    // MARK: Reading options

    @inlinable
    public func integer(_ index: Int) throws(CommandError) -> Int64 {
        guard let value = self[index].canonicalInteger else { throw .notInteger }
        return value
    }

    /// Compares the argument with a lowercase word, ignoring case.
    @inlinable @inline(__always)
    public func isWord(_ index: Int, _ word: StaticString) -> Bool {
        self[index].equalsIgnoringCase(word)
    }

    /// Parses a partition or bucket number. Returns nil if the argument is missing or not an integer, and throws
    /// `error` if it is outside `0..<bound`.
    public func number(_ index: Int, below bound: Int, _ error: StaticString) throws(CommandError) -> Int? {
        guard index < count, let number = self[index].canonicalInteger else { return nil }
        guard 0..<Int64(bound) ~= number else { throw .fixed(error) }
        return Int(number)
    }
}
