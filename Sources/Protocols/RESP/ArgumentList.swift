/// The arguments of parsed requests, as ranges rather than copies.
///
/// Each connection has one list. A whole pipeline is parsed before anything executes, so there must be no allocation
/// per command: the list is a flat array of 16-byte ranges, reused across batches.
import A2Base

/// The location and length of one argument.
public struct ArgumentRange: Equatable, Sendable {
    /// The bytes are in the connection's query buffer, `offset` counted from the start of the readable bytes.
    public static let inBuffer: Int32 = -1
    /// The bytes are in the list's side buffer: an inline argument that had to be unescaped.
    public static let inSideBuffer: Int32 = -2

    public var offset: Int32
    /// `inBuffer`, `inSideBuffer`, or (from 0) the connection's id of a block that holds only this argument.
    public var block: Int32
    public var count: Int

    @inlinable
    public init(offset: Int32, count: Int, block: Int32 = ArgumentRange.inBuffer) {
        self.offset = offset
        self.count = count
        self.block = block
    }
}

public struct ArgumentList: ~Copyable {
    @usableFromInline var base: UnsafeMutablePointer<ArgumentRange>
    public private(set) var capacity: Int
    public internal(set) var count = 0
    var side = ByteBuffer(capacity: 16)

    /// An idle connection keeps room for a full batch of ordinary commands.
    private static let capacityKept = 256

    public init(capacity: Int = 128) {
        self.capacity = max(capacity, 16)
        base = .allocate(capacity: self.capacity)
    }

    deinit { base.deallocate() }

    @inlinable
    public var isEmpty: Bool { count == 0 }

    /// The list's own size, for client memory accounting.
    public var memoryBytes: Int { capacity * MemoryLayout<ArgumentRange>.stride + side.capacity }

    @inlinable
    public subscript(index: Int) -> ArgumentRange {
        assert(index >= 0 && index < count, "argument \(index) of \(count)")
        return base[index]
    }

    /// The bytes of an argument that is not in a block. `view` is the view the parser was given, or a longer one
    /// that starts at the same byte.
    @inlinable
    public func bytes(at index: Int, in view: ByteView) -> ByteView {
        let range = self[index]
        if range.block == ArgumentRange.inBuffer {
            assert(Int(range.offset) + range.count <= view.count, "argument past the end of the view")
            return ByteView(start: view.start + Int(range.offset), count: range.count)
        }
        return sideBytes(range)
    }

    @usableFromInline
    func sideBytes(_ range: ArgumentRange) -> ByteView {
        precondition(range.block == ArgumentRange.inSideBuffer, "argument in block \(range.block)")
        return side.view.slice(Int(range.offset), range.count)
    }

    @inline(__always)
    mutating func reserve(_ length: Int) {
        if capacity - count < length { grow(by: length) }
    }

    @inline(never)
    private mutating func grow(by length: Int) {
        let wanted = max(capacity * 2, count + length)
        let larger = UnsafeMutablePointer<ArgumentRange>.allocate(capacity: wanted)
        larger.initialize(from: base, count: count)
        base.deallocate()
        base = larger
        capacity = wanted
    }

    @inline(__always)
    mutating func append(_ range: ArgumentRange) {
        reserve(1)
        base[count] = range
        count += 1
    }

    mutating func truncate(to length: Int) {
        count = length
        if side.isEmpty { return }
        let last = (0..<length).last { base[$0].block == ArgumentRange.inSideBuffer }
        side.truncate(to: last.map { Int(base[$0].offset) + base[$0].count } ?? 0)
    }

    /// Drops the first `length` ranges and moves the origin of the others forward by `distance` bytes.
    @inline(__always)
    mutating func removeFirst(_ length: Int, movingOriginBy distance: Int) {
        if count == length {
            count = 0
        } else {
            keepTail(from: length, movingOriginBy: distance)
        }
        if !side.isEmpty { trimSide() }
        if capacity > Self.capacityKept, count == 0 { shrink() }
    }

    private mutating func keepTail(from length: Int, movingOriginBy distance: Int) {
        count -= length
        if length == 0, distance == 0 { return }
        for index in 0..<count {
            var range = base[length + index]
            if range.block == ArgumentRange.inBuffer { range.offset -= Int32(distance) }
            base[index] = range
        }
    }

    /// Drops the bytes in the side buffer that no remaining range refers to. These are at its front, because the bytes
    /// are stored in the order of their ranges.
    @inline(never)
    private mutating func trimSide() {
        var dropped = side.count
        for index in 0..<count where base[index].block == ArgumentRange.inSideBuffer {
            dropped = min(dropped, Int(base[index].offset))
            base[index].offset -= Int32(dropped)
        }
        side.consume(dropped)
    }

    @inline(never)
    private mutating func shrink() {
        base.deallocate()
        capacity = Self.capacityKept
        base = .allocate(capacity: capacity)
        side.shrink(to: 1024)
    }
}

extension ArgumentList {
    /// A pointer to the ranges from `index` on. It is valid until the list next grows or ranges are removed.
    @inlinable
    public func pointer(at index: Int) -> UnsafePointer<ArgumentRange> { UnsafePointer(base + index) }

    /// The start of the unescaped arguments.
    public var sideStart: UnsafePointer<UInt8> { side.view.start }
}
