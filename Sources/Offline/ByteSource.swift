/// A sequential reader of a file, a pipe or memory, with a small buffer. A dump of many gigabytes is never held whole,
/// and a false length allocates no more than the input has.
import Base
import OS
import RDB

final class ByteSource {
    /// For messages.
    let name: String
    /// Nil for in-memory input.
    private let descriptor: Int32?
    private let ownsDescriptor: Bool
    private var buffer: ByteBuffer
    private var isAtEndOfInput: Bool
    /// Bytes consumed so far.
    private(set) var offset = 0
    /// CRC-64 of the bytes consumed so far.
    private(set) var checksum: UInt64 = 0
    private let keepsChecksum: Bool

    private static let chunkBytes = 256 * 1024

    /// `path` may be `-` for standard input.
    init(path: String, keepsChecksum: Bool = false) throws(ToolFailure) {
        name = path == "-" ? "standard input" : path
        self.keepsChecksum = keepsChecksum
        isAtEndOfInput = false
        buffer = ByteBuffer(capacity: Self.chunkBytes)
        if path == "-" {
            descriptor = 0
            ownsDescriptor = false
            return
        }
        ownsDescriptor = true
        do {
            descriptor = try StreamFile.openForReading(path).release()
        } catch { throw .system(error) }
    }

    /// In-memory input.
    init(_ bytes: ByteView, name: String) {
        self.name = name
        descriptor = nil
        ownsDescriptor = false
        keepsChecksum = false
        isAtEndOfInput = true
        buffer = ByteBuffer(capacity: bytes.count)
        buffer.append(bytes)
    }

    deinit {
        if ownsDescriptor, let descriptor { Terminal.close(descriptor) }
    }

    /// Buffers `count` bytes, at most a chunk; false if the input ends first.
    private func fill(_ count: Int) throws(ToolFailure) -> Bool {
        while buffer.count < count {
            guard !isAtEndOfInput, let descriptor else { return false }
            buffer.reserve(max(count - buffer.count, Self.chunkBytes / 2))
            do {
                let got = try StreamFile.read(
                    descriptor, into: buffer.writable, count: buffer.writableCount, named: name)
                if got == 0 { isAtEndOfInput = true }
                buffer.commit(got)
            } catch { throw .system(error) }
        }
        return true
    }

    private func advance(_ count: Int) {
        if keepsChecksum { checksum = crc64(buffer.view.slice(0, count), continuing: checksum) }
        buffer.consume(count)
        offset += count
    }

    private var truncated: ToolFailure {
        .corrupt("\(name) is truncated: it ends unexpectedly at byte \(offset + buffer.count)")
    }

    func isAtEnd() throws(ToolFailure) -> Bool { try !fill(1) }

    func byte() throws(ToolFailure) -> UInt8 {
        guard try fill(1) else { throw truncated }
        let byte = buffer.view[0]
        advance(1)
        return byte
    }

    func littleEndian<Word: FixedWidthInteger>(_ type: Word.Type) throws(ToolFailure) -> Word {
        let size = MemoryLayout<Word>.size
        guard try fill(size) else { throw truncated }
        var reader = ByteReader(buffer.view)
        let word = reader.littleEndian(Word.self)
        advance(size)
        return word
    }

    /// Up to `count` bytes that are buffered, without consuming them; fewer only at the end.
    func peek(_ count: Int) throws(ToolFailure) -> [UInt8] {
        _ = try fill(count)
        return buffer.view.slice(0, min(count, buffer.count)).array
    }

    /// Calls `body` with the buffered bytes, refilling if there are none; empty at the end. Call `consume` afterwards.
    func withBuffered<Result>(_ body: (ByteView) -> Result) throws(ToolFailure) -> Result {
        _ = try fill(1)
        return body(buffer.view)
    }

    func consume(_ count: Int) { advance(count) }

    /// Appends the next `count` bytes.
    func read(_ count: Int, into output: inout ByteBuffer) throws(ToolFailure) {
        var left = count
        while left > 0 {
            guard try fill(1) else { throw truncated }
            let part = min(left, buffer.count)
            output.append(buffer.view.slice(0, part))
            advance(part)
            left -= part
        }
    }

    func skip(_ count: Int) throws(ToolFailure) {
        var left = count
        while left > 0 {
            guard try fill(1) else { throw truncated }
            let part = min(left, buffer.count)
            advance(part)
            left -= part
        }
    }
}
