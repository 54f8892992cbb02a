/// An owned, growable byte buffer with a read position and a write position.
///
/// Used for query buffers, reply buffers and record scratch space. It grows by doubling and shrinks only on request.
/// Views into it are valid until the next append, `reserve` or `shrink`.
import A2CIntrinsics

public struct ByteBuffer: ~Copyable {
    public private(set) var base: UnsafeMutablePointer<UInt8>
    public private(set) var capacity: Int
    /// Bytes before `head` have been consumed.
    public private(set) var head = 0
    /// Bytes from `head` to `tail` are readable.
    public private(set) var tail = 0
    /// An offset from `head` at which an encoder has marked earlier bytes, to refer back to them. Negative if unset;
    /// any removal of bytes unsets it.
    public var bookmark = -1

    public init(capacity: Int = 256) {
        self.capacity = max(capacity, 16)
        base = bytes(at: a2_memory_allocate(self.capacity))
    }

    deinit { a2_memory_free(base) }

    @inlinable
    public var count: Int { tail - head }

    @inlinable
    public var isEmpty: Bool { tail == head }

    @inlinable
    public var view: ByteView { ByteView(start: UnsafePointer(base + head), count: tail - head) }

    public var array: [UInt8] { view.array }

    @inline(__always)
    public mutating func reserve(_ length: Int) {
        if capacity - tail < length { grow(by: length) }
    }

    /// Makes room for `length` bytes after the tail: first by moving the readable bytes to the front, then
    /// by doubling.
    @inline(never)
    private mutating func grow(by length: Int) {
        let readable = tail - head
        if head > 0, capacity - readable >= length, head >= readable {
            a2_memory_move(base, base + head, readable)
        } else {
            var wanted = max(capacity, 64)
            while wanted - readable < length {
                wanted = wanted < 1 << 20 ? wanted * 2 : wanted + max(wanted / 2, length)
            }
            if head == 0, readable >= 1 << 20 {
                // The allocator remaps a large block. Copying a gigabyte would stall the thread for seconds.
                base = bytes(at: a2_memory_resize(base, wanted))
            } else {
                let larger = bytes(at: a2_memory_allocate(wanted))
                a2_memory_copy(larger, base + head, readable)
                a2_memory_free(base)
                base = larger
            }
            capacity = wanted
        }
        head = 0
        tail = readable
    }

    /// The write position. Call `reserve` before writing and `commit` after.
    @inlinable
    public var writable: UnsafeMutablePointer<UInt8> { base + tail }

    @inlinable
    public var writableCount: Int { capacity - tail }

    @inline(__always)
    public mutating func commit(_ length: Int) {
        assert(length >= 0 && tail + length <= capacity, "committed past the end")
        tail += length
    }

    /// Commits the bytes from `writable` to `end`.
    @inline(__always)
    public mutating func commit(upTo end: UnsafeMutablePointer<UInt8>) {
        assert(end >= writable && end <= base + capacity, "committed past the end")
        tail = end - base
    }

    @inline(__always)
    public mutating func consume(_ length: Int) {
        assert(length >= 0 && head + length <= tail, "consumed past the tail")
        head += length
        bookmark = -1
        if head == tail {
            head = 0
            tail = 0
        }
    }

    @inline(__always)
    public mutating func removeAll() {
        bookmark = -1
        head = 0
        tail = 0
    }

    /// Drops everything after the first `length` readable bytes.
    @inline(__always)
    public mutating func truncate(to length: Int) {
        assert(length >= 0 && length <= count, "truncated past the tail")
        tail = head + length
        bookmark = -1
    }

    /// Releases capacity above `limit` if the buffer is empty.
    public mutating func shrink(to limit: Int) {
        guard isEmpty, capacity > limit else { return }
        a2_memory_free(base)
        capacity = max(limit, 16)
        base = bytes(at: a2_memory_allocate(capacity))
        head = 0
        tail = 0
    }

    @inline(__always)
    public mutating func append(_ byte: UInt8) {
        reserve(1)
        base[tail] = byte
        tail += 1
    }

    @inline(__always)
    public mutating func append(_ bytes: ByteView) {
        reserve(bytes.count)
        a2_memory_copy(base + tail, bytes.start, bytes.count)
        tail += bytes.count
    }

    @inline(__always)
    public mutating func append(_ literal: StaticString) {
        append(ByteView(literal))
    }

    public mutating func append(_ text: String) {
        var text = text
        text.withUTF8 { utf8 in
            guard let start = utf8.baseAddress else { return }
            append(ByteView(start: start, count: utf8.count))
        }
    }

    public mutating func append(_ bytes: [UInt8]) {
        bytes.withView { append($0) }
    }

    @inline(__always)
    public mutating func append(decimal value: Int) {
        append(decimal: Int64(value))
    }

    @inline(__always)
    public mutating func append(decimal value: Int64) {
        reserve(20)
        tail += writeDecimal(value, to: base + tail)
    }

    @inline(__always)
    public mutating func append(decimal value: UInt64) {
        reserve(20)
        tail += writeDecimal(value, to: base + tail)
    }

    @inline(__always)
    public mutating func append<Word: FixedWidthInteger>(littleEndian value: Word) {
        reserve(MemoryLayout<Word>.size)
        UnsafeMutableRawPointer(base + tail).storeBytes(of: value.littleEndian, as: Word.self)
        tail += MemoryLayout<Word>.size
    }

    /// Overwrites bytes already written, `offset` counted from the head.
    @inline(__always)
    public mutating func patch<Word: FixedWidthInteger>(littleEndian value: Word, at offset: Int) {
        assert(offset >= 0 && offset + MemoryLayout<Word>.size <= count, "patched past the tail")
        UnsafeMutableRawPointer(base + head + offset).storeBytes(of: value.littleEndian, as: Word.self)
    }
}

private func bytes(at allocation: UnsafeMutableRawPointer?) -> UnsafeMutablePointer<UInt8> {
    guard let allocation else { fatalError("out of memory") }
    return allocation.assumingMemoryBound(to: UInt8.self)
}
