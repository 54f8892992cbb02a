/// The command history: a plain text file, readable only by its owner and shared by all consoles.
///
/// Each line is appended under a lock, so consoles do not overwrite each other. An overlong file is trimmed at startup:
/// it is read under the lock and replaced by rename.
import A2Base
import A2OS

struct HistoryFile {
    let path: String
    static let linesMax = 10_000

    /// `A2_CONSOLE_HISTORY`, or a file in the home directory; none when the variable is empty or /dev/null.
    static func standard(_ environment: [String: String]) -> HistoryFile? {
        if let named = environment["A2_CONSOLE_HISTORY"] {
            return named.isEmpty || named == "/dev/null" ? nil : HistoryFile(path: named)
        }
        guard let home = environment["HOME"], !home.isEmpty else { return nil }
        return HistoryFile(path: home + "/.a2console_history")
    }

    /// Oldest first. Empty when there is no file or it cannot be read.
    func load() -> [String] {
        guard let contents = try? Files.read(path) else { return [] }
        let lines = contents.split(separator: 0x0A).map { String(decoding: $0, as: UTF8.self) }
        if lines.count > Self.linesMax * 2 {
            Files.withAppendLock(path) { _ in
                guard let all = try? Files.read(path) else { return }
                let kept = all.split(separator: 0x0A).suffix(Self.linesMax)
                try? Files.replace(path, with: Array(kept.joined(separator: [0x0A])) + [0x0A], permissions: 0o600)
            }
        }
        return Array(lines.suffix(Self.linesMax))
    }

    func append(_ line: String) {
        let bytes = Array(line.utf8.filter { $0 != 0x0A && $0 != 0x0D }) + [0x0A]
        Files.withAppendLock(path) { Terminal.write(bytes, to: $0) }
    }
}
