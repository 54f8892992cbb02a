/// A file without a name, for a dump, a large state, or commands that arrive faster than they are applied.
import A2Base

public final class SpoolFile {
    private let file: Int32
    private let directory: String
    public private(set) var count = 0

    public init(in directory: String) throws(SystemError) {
        let path = "\(directory)/spool-\(String(Entropy.seed, radix: 16))"
        let file = RawFile.open(path, for: .creating, permissions: 0o600)
        if file < 0 { throw SystemError(operation: "create a temporary file in \(directory)", errno: -file) }
        _ = RawFile.remove(path)
        self.file = file
        self.directory = directory
    }

    deinit { RawFile.close(file) }

    private func failure(_ action: String, _ result: Int) -> SystemError {
        SystemError(operation: "\(action) a temporary file in \(directory)", errno: Int32(clamping: -result))
    }

    public func append(_ bytes: ByteView) throws(SystemError) {
        var done = 0
        while done < bytes.count {
            let written = RawFile.write(file, bytes.dropFirst(done), at: count + done)
            if written < 0 { throw failure("write", written) }
            done += written
        }
        count += done
    }

    /// Maps the file's contents; nil on failure. The mapping outlasts this object, and the caller passes it to
    /// `RawFile.unmap`.
    public func map() -> ByteView? {
        var error: Int32 = 0
        return RawFile.map(file, length: count, error: &error).map { ByteView(start: $0, count: count) }
    }

    /// Returns the number of bytes read; 0 at the end.
    public func read(at offset: Int, into bytes: UnsafeMutablePointer<UInt8>, count wanted: Int) throws(SystemError)
        -> Int
    {
        let got = RawFile.read(file, at: offset, into: bytes, count: min(wanted, count - offset))
        if got < 0 { throw failure("read", got) }
        return got
    }

    public func read(at offset: Int, into buffer: inout ByteBuffer, count wanted: Int) throws(SystemError) -> Int {
        buffer.reserve(wanted)
        let got = try read(at: offset, into: buffer.writable, count: wanted)
        buffer.commit(got)
        return got
    }
}
