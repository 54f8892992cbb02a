/// A sequential reader of a file, a pipe or memory, with a small buffer. A dump of many gigabytes is never held whole,
/// and a false length allocates no more than the input has.
import A2Base
import A2OS
import A2ToolSupport

final class ByteSource {
    /// The input's name for messages.
    let name: String
    /// Nil for input from memory or from `spool`.
    private let descriptor: Int32?
    /// Gets a copy of all that is read from `descriptor`. Without a descriptor, it is the input.
    private let spool: SpoolFile?
    private let ownsDescriptor: Bool
    private var buffer: ByteBuffer
    private var isAtEndOfInput: Bool
    /// Bytes consumed so far.
    private(set) var offset = 0

    private static let chunkBytes = 256 * 1024

    /// `path` may be `-` for standard input.
    init(path: String, copyingTo spool: SpoolFile? = nil) throws(ToolFailure) {
        self.spool = spool
        name = path == "-" ? "standard input" : path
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
        spool = nil
        ownsDescriptor = false
        isAtEndOfInput = true
        buffer = ByteBuffer(capacity: bytes.count)
        buffer.append(bytes)
    }

    init(replaying spool: SpoolFile, name: String) {
        self.name = name
        self.spool = spool
        descriptor = nil
        ownsDescriptor = false
        isAtEndOfInput = false
        buffer = ByteBuffer(capacity: Self.chunkBytes)
    }

    deinit {
        if ownsDescriptor, let descriptor { Terminal.close(descriptor) }
    }

    /// Reads until at least `count` bytes are buffered; false if the input ends first.
    private func fill(_ count: Int) throws(ToolFailure) -> Bool {
        while buffer.count < count {
            guard !isAtEndOfInput else { return false }
            buffer.reserve(max(count - buffer.count, Self.chunkBytes / 2))
            do {
                let got = try fetch(into: buffer.writable, count: buffer.writableCount)
                if got == 0 { isAtEndOfInput = true }
                buffer.commit(got)
            } catch { throw .system(error) }
        }
        return true
    }

    private func fetch(into bytes: UnsafeMutablePointer<UInt8>, count: Int) throws(SystemError) -> Int {
        guard let descriptor else {
            guard let spool else { return 0 }
            return try spool.read(at: offset + buffer.count, into: bytes, count: count)
        }
        let got = try StreamFile.read(descriptor, into: bytes, count: count, named: name)
        try spool?.append(ByteView(start: bytes, count: got))
        return got
    }

    private func advance(_ count: Int) {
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

    /// Returns the number of bytes read; 0 at the end.
    func read(into bytes: UnsafeMutablePointer<UInt8>, count: Int) throws(ToolFailure) -> Int {
        let part = try fill(1) ? min(count, buffer.count) : 0
        bytes.update(from: buffer.view.start, count: part)
        advance(part)
        return part
    }
}
