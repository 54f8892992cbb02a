/// Standard input and output for interactive programs, which must notice a signal during a read or write.
import A2Base
import Glibc

public enum StandardStreams {
    /// Returns a count or a negated errno, such as `Errno.interrupted`.
    public static func read(into bytes: UnsafeMutablePointer<UInt8>, count: Int) -> Int {
        let result = Glibc.read(STDIN_FILENO, bytes, count)
        return result < 0 ? -Int(errno) : result
    }

    /// Returns a count or a negated errno, such as `Errno.interrupted`.
    public static func write(_ bytes: ByteView) -> Int {
        let result = Glibc.write(STDOUT_FILENO, bytes.start, bytes.count)
        return result < 0 ? -Int(errno) : result
    }

    /// The process that starts a daemon may have closed its standard streams. The next files to be opened would take
    /// their numbers, and lines of the log would be written into them.
    public static func openMissing() {
        while true {
            let descriptor = open("/dev/null", O_RDWR)
            if descriptor > 2 { close(descriptor) }
            if !(0...2 ~= descriptor) { return }
        }
    }

    /// The file to which standard output is redirected, if any.
    public static var outputPath: String {
        var path = [CChar](repeating: 0, count: Int(PATH_MAX))
        let count = readlink("/proc/self/fd/1", &path, path.count)
        return String(decoding: path.prefix(max(count, 0)).map(UInt8.init(bitPattern:)), as: UTF8.self)
    }
}
