/// A temporary file for the user's editor, readable only by the user.
import A2CEdit
import A2Health
import A2OS

struct EditFailure: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

struct EditedFile {
    let path: String

    /// Chooses a random path. `suffix` is the file's extension, by which editors choose their syntax highlighting.
    init(suffix: String) {
        path = (Environment.all["TMPDIR"] ?? "/tmp") + "/a2-edit-\(String(Entropy.seed, radix: 16)).\(suffix)"
    }

    func edit(_ text: [UInt8]) throws -> [UInt8] {
        remove()
        let quoted = path.shellWord
        // A shell command, as in git: it may have arguments and quotes.
        let editor = ["VISUAL", "EDITOR"].compactMap { Environment.all[$0] }.first { !$0.isEmpty } ?? "vi"
        // The shell's input is the text, so the editor reads the terminal that errors go to.
        let command = "umask 077 && set -C && cat > \(quoted) && \(editor) \(quoted) <&2"
        guard a2_run_shell(command, text, text.count) == 0 else { throw EditFailure("the editor failed") }
        return try Files.read(path)
    }

    func remove() { _ = RawFile.remove(path) }
}
