/// Replies longer than the screen go through $PAGER, or stop after one screen and continue with `:more`.
import A2Base
import A2CEdit
import A2OS
import A2Options

extension ConsoleSession {
    func paged<Result>(_ write: () -> Result) -> Result {
        guard isInteractive, !output.isCapturing else { return write() }
        unshown = []
        guard settings.usesPager || format == .pretty else { return write() }
        output.capture()
        let result = write()
        let bytes = output.captured()
        if output.isStopped { return result }
        if settings.usesPager, screenful(of: bytes[...]).count < bytes.count {
            let pager = Environment.all["PAGER"].flatMap { $0.isEmpty ? nil : $0 } ?? "less -R"
            // 127: command not found.
            if bytes.withView({ a2_run_shell(pager, $0.start, $0.count) }) != 127 { return result }
        }
        unshown = bytes[...]
        showNext(screenful(of: unshown))
        return result
    }

    /// `:more`.
    func showMore(_ words: [[UInt8]]) -> Int32 {
        guard words.isEmpty || words == request("all") else { return fail(usageOf: "more") }
        guard !unshown.isEmpty else { return fail("the last reply has been shown to its end", ExitStatus.negative) }
        showNext(words.isEmpty && !isPiping ? screenful(of: unshown) : unshown)
        finishOutput()
        return ExitStatus.success
    }

    private func showNext(_ part: ArraySlice<UInt8>) {
        output.append(raw: Array(part))
        unshown = part.count == unshown.count ? [] : unshown.dropFirst(part.count)
        if unshown.isEmpty { return }
        if part.last != 0x0A { output.append(painted: style.usesColor ? "\u{1B}[0m\n" : "\n") }
        let lines = unshown.count { $0 == 0x0A }
        let amount =
            unshown.count / max(lines, 1) > 1000
            ? ViewNumber.bytes(Int64(unshown.count)) : ViewNumber.count(lines, "line")
        output.append(painted: style.dim("\(viewStyle.sign("…", "...")) \(amount) more; :more, :more all") + "\n")
    }

    /// The part of the text to show, leaving rows for the command, the note and the next prompt. A text that fits
    /// without the note is returned whole.
    private func screenful(of text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let (columns, height) = ViewScreen.size
        if Self.rows(height - 1, of: text, columns: columns).count == text.count { return text }
        return Self.rows(max(height - 3, 1), of: text, columns: columns)
    }

    /// The prefix that fills `count` rows, never splitting a character or colour escape.
    static func rows(_ count: Int, of text: ArraySlice<UInt8>, columns: Int) -> ArraySlice<UInt8> {
        var at = text.startIndex
        var row = 0
        var column = 0
        while at < text.endIndex, row < count {
            if text[at] == 0x1B, let end = text[at...].prefix(8).firstIndex(of: UInt8(ascii: "m")) {
                at = end + 1
                continue
            }
            let letter = text[at...].prefix(max((~text[at]).leadingZeroBitCount, 1))
            column += displayWidth(String(decoding: letter, as: UTF8.self))
            if text[at] == 0x0A {
                at += 1
                row += 1
                column = 0
            } else if column > max(columns, 8) {
                row += 1
                column = 0
            } else {
                at = letter.endIndex
            }
        }
        return text[..<at]
    }
}
