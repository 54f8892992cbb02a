/// Prints the end of a text file, and follows it across rotations.
import A2OS

enum LogFileTail {
    private static let chunkBytes = 64 << 10

    private static func read(_ range: Range<Int>, of file: Int32) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: range.count)
        let count = bytes.withUnsafeMutableBufferPointer { buffer in
            buffer.baseAddress.map { RawFile.read(file, at: range.lowerBound, into: $0, count: buffer.count) } ?? 0
        }
        return Array(bytes.prefix(max(count, 0)))
    }

    /// The last lines, and the offset after them.
    static func end(of path: String, lineCount: Int) throws(SystemError) -> (bytes: [UInt8], offset: Int) {
        let file = try StreamFile.openForReading(path)
        let length = max(RawFile.length(file.number), 0)
        var span = chunkBytes
        while true {
            let start = max(length - span, 0)
            let bytes = read(start..<length, of: file.number)
            let breaks = bytes.indices.dropLast().filter { bytes[$0] == 0x0A }
            if lineCount == 0 { return ([], length) }
            if breaks.count >= lineCount { return (Array(bytes[(breaks[breaks.count - lineCount] + 1)...]), length) }
            if start == 0 { return (bytes, length) }
            span *= 4
        }
    }

    static func print(_ path: String, lineCount: Int, follows: Bool) throws(SystemError) {
        let last = try end(of: path, lineCount: lineCount)
        Terminal.print(String(decoding: last.bytes, as: UTF8.self))
        var offset = last.offset
        while follows {
            MachineFacts.pause(milliseconds: 200)
            // The file is opened again each time, because logrotate may have replaced it.
            guard let file = try? StreamFile.openForReading(path) else { continue }
            let length = max(RawFile.length(file.number), 0)
            if length < offset { offset = 0 }
            let bytes = read(offset..<length, of: file.number)
            guard let lineEnd = bytes.lastIndex(of: 0x0A) else { continue }
            offset += lineEnd + 1
            Terminal.print(String(decoding: bytes[...lineEnd], as: UTF8.self))
        }
    }
}
