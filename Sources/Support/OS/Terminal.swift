/// Standard output and error, and terminal detection.
import A2Base
import A2CLinux
import Glibc

public enum Terminal {
    public static func isTerminal(_ descriptor: Int32) -> Bool { a2_is_terminal(descriptor) != 0 }

    /// Nil unless the descriptor is a terminal that knows its width.
    public static func columns(of descriptor: Int32) -> Int? {
        var size = winsize()
        return ioctl(descriptor, UInt(TIOCGWINSZ), &size) == 0 && size.ws_col > 0 ? Int(size.ws_col) : nil
    }

    /// Whether the descriptor is the journal stream named by JOURNAL_STREAM ("device:inode"). Children inherit the
    /// variable even if their streams are redirected.
    public static func isJournal(_ descriptor: Int32, stream: String?) -> Bool {
        let parts = (stream ?? "").split(separator: ":").compactMap { UInt64($0) }
        return parts.count == 2 && a2_is_file(descriptor, parts[0], parts[1]) != 0
    }

    /// Uses a single write if possible. Errors are ignored.
    public static func write(_ bytes: [UInt8], to descriptor: Int32) {
        bytes.withView { view in
            var written = 0
            while written < view.count {
                let count =
                    simulated?.write(descriptor, view.dropFirst(written), at: nil)
                    ?? a2_write(descriptor, view.start + written, view.count - written)
                if count <= 0 { return }
                written += count
            }
        }
    }

    /// Escapes control characters, so the text may come from a server or a file.
    public static func print(_ text: String) { draw(ControlCharacters.escaped(text)) }

    public static func printError(_ text: String) { draw(ControlCharacters.escaped(text), to: 2) }

    /// For text with this program's own escape sequences. The caller has escaped all other parts of it.
    public static func draw(_ text: String, to descriptor: Int32 = 1) { write(Array(text.utf8), to: descriptor) }

    public static func close(_ descriptor: Int32) { _ = simulated?.close(descriptor) ?? a2_close(descriptor) }
}

extension Terminal {
    /// Reads a line from the controlling terminal without echo; nil if there is no terminal.
    public static func askSecret(_ question: String) -> String? {
        var answer = [CChar](repeating: 0, count: 1024)
        let count = answer.withUnsafeMutableBufferPointer { buffer -> Int32 in
            guard let start = buffer.baseAddress else { return -1 }
            return a2_ask_secret(question, start, buffer.count)
        }
        guard count >= 0 else { return nil }
        return String(decoding: answer[..<Int(count)].map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}
