/// The buffered input of an `RDBReader`. A dump of many gigabytes is never held whole, and a false length allocates no
/// more than the input has.
import A2Base

public struct RDBFailure: Error, Equatable, CustomStringConvertible {
    public enum Kind: Sendable {
        case damaged
        /// The dump is sound as far as it was read, but this build cannot continue.
        case unsupported
        /// The input itself has failed.
        case unreadable
    }

    public let kind: Kind
    public let description: String

    public init(_ kind: Kind, _ description: String) {
        self.kind = kind
        self.description = description
    }
}

public final class RDBInput {
    /// Reads at most that many bytes, and returns how many; 0 at the end.
    public typealias Reading = (UnsafeMutablePointer<UInt8>, Int) throws(RDBFailure) -> Int

    /// Names the input in error messages.
    let name: String
    private let reading: Reading?
    private let keepsChecksum: Bool
    private var buffer: ByteBuffer
    /// The bytes at the start of the buffer that have been read. They enter the checksum when they are dropped.
    private var position = 0
    private var droppedCount = 0
    private var droppedChecksum: UInt64 = 0

    private static let chunkBytes = 256 * 1024

    /// Without `keepsChecksum` the dump's checksum is not verified.
    public init(name: String, keepsChecksum: Bool = true, reading: @escaping Reading) {
        self.name = name
        self.reading = reading
        self.keepsChecksum = keepsChecksum
        buffer = ByteBuffer(capacity: Self.chunkBytes)
    }

    public init(_ bytes: ByteView, name: String) {
        self.name = name
        reading = nil
        keepsChecksum = true
        buffer = ByteBuffer(capacity: bytes.count)
        buffer.append(bytes)
    }

    /// The bytes read so far.
    public var offset: Int { droppedCount + position }

    /// The CRC-64 of the bytes read so far.
    var checksum: UInt64? { keepsChecksum ? crc64(buffer.view.slice(0, position), continuing: droppedChecksum) : nil }

    /// Makes sure that `count` unread bytes are buffered; false if the input ends first. `count` must be small: use
    /// `read` for more.
    @inline(__always)
    func has(_ count: Int) throws(RDBFailure) -> Bool { buffer.count - position >= count ? true : try refill(count) }

    private func refill(_ count: Int) throws(RDBFailure) -> Bool {
        guard let reading else { return false }
        droppedChecksum = checksum ?? 0
        buffer.consume(position)
        droppedCount = offset
        position = 0
        while buffer.count < count {
            buffer.reserve(Self.chunkBytes / 2)
            let got = try reading(buffer.writable, buffer.writableCount)
            if got == 0 { return false }
            buffer.commit(got)
        }
        return true
    }

    private var truncated: RDBFailure {
        RDBFailure(.damaged, "\(name) is truncated: it ends unexpectedly at byte \(droppedCount + buffer.count)")
    }

    @inline(__always)
    func byte() throws(RDBFailure) -> UInt8 {
        guard try has(1) else { throw truncated }
        position += 1
        return buffer.view[position - 1]
    }

    func littleEndian<Word: FixedWidthInteger>(_ type: Word.Type) throws(RDBFailure) -> Word {
        guard try has(MemoryLayout<Word>.size) else { throw truncated }
        var reader = ByteReader(buffer.view.dropFirst(position))
        position += MemoryLayout<Word>.size
        return reader.littleEndian(Word.self)
    }

    /// Passes the next `count` bytes to `body`, in one or more pieces.
    @inline(__always)
    func read(_ count: Int, _ body: (ByteView) -> Void) throws(RDBFailure) {
        var left = count
        while left > 0 {
            guard try has(1) else { throw truncated }
            let part = min(left, buffer.count - position)
            body(buffer.view.slice(position, part))
            position += part
            left -= part
        }
    }
}
