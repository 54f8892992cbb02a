/// Sequential I/O on files and pipes, for tools whose data may be larger than memory.
import A2Base
import A2CLinux

public enum StreamFile {
    public static func openForReading(_ path: String) throws(SystemError) -> Descriptor {
        Descriptor(
            owning: try check(
                simulated?.open(path, for: .reading) ?? a2_open(path, Int32(A2_OPEN_READ), 0), "read \(path)"))
    }

    /// The caller closes both ends.
    public static func pipe() throws(SystemError) -> (readEnd: Int32, writeEnd: Int32) {
        var readEnd: Int32 = -1
        var writeEnd: Int32 = -1
        try check(a2_pipe(&readEnd, &writeEnd), "create a pipe")
        return (readEnd, writeEnd)
    }

    /// Bytes read, 0 at the end.
    public static func read(
        _ descriptor: Int32, into bytes: UnsafeMutablePointer<UInt8>, count: Int, named name: String
    ) throws(SystemError) -> Int {
        let got = simulated?.read(descriptor, at: nil, into: bytes, count: count) ?? a2_read(descriptor, bytes, count)
        try check(Int32(clamping: got), "read \(name)")
        return got
    }

    /// Writes all of `bytes`, retrying after short writes.
    public static func write(_ bytes: ByteView, to descriptor: Int32, named name: String) throws(SystemError) {
        var written = 0
        while written < bytes.count {
            let count =
                simulated?.write(descriptor, bytes.dropFirst(written), at: nil)
                ?? a2_write(descriptor, bytes.start + written, bytes.count - written)
            try check(Int32(clamping: count), "write \(name)")
            written += count
        }
    }

    public static func sync(_ descriptor: Int32, named name: String) throws(SystemError) {
        try check(simulated?.sync(descriptor) ?? a2_sync(descriptor), "sync \(name)")
    }

    public static func rename(_ old: String, to new: String) throws(SystemError) {
        try check(RawFile.rename(old, to: new), "rename \(old) to \(new)")
    }
}
