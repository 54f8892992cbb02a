/// Indents a value that is a JSON object or array. Only white space changes; numbers and escapes are preserved.
import A2Base

enum IndentedJSON {
    static func isDocument(_ bytes: [UInt8]) -> Bool {
        guard bytes.count > 2, "{[".utf8.contains(bytes[0]), let text = String(validating: bytes, as: UTF8.self),
            !text.unicodeScalars.contains(where: { $0.value >= 0x20 && ViewText.isHidden($0) })
        else { return false }
        return (try? JSONReader.read(text, keepsNumbersAsText: true)) != nil
    }

    static func text(_ bytes: [UInt8], _ style: ReplyStyle) -> String? {
        guard isDocument(bytes) else { return nil }
        var text = ""
        var depth = 0
        var former = Unicode.Scalar(" " as Unicode.Scalar)
        var next = token(in: bytes, from: 0)
        while let range = next {
            next = token(in: bytes, from: range.upperBound)
            let first = Unicode.Scalar(bytes[range.lowerBound])
            let hasOpened = former == "{" || former == "["
            let closes = first == "}" || first == "]"
            depth += (hasOpened ? 1 : 0) - (closes ? 1 : 0)
            if former == "," || hasOpened != closes { text += "\n" + String(repeating: "  ", count: depth) }
            if former == ":" { text += " " }
            let isName = next.map { bytes[$0.lowerBound] == UInt8(ascii: ":") } ?? false
            let tone: ViewTone =
                isName ? .name : first == "\"" ? .good : isSign(bytes[range.lowerBound]) ? .plain : .keyword
            text += style.paint(String(decoding: bytes[range], as: UTF8.self), tone)
            former = first
        }
        return text
    }

    private static func isSign(_ byte: UInt8) -> Bool { "{}[],:".utf8.contains(byte) }

    /// The range of the next token at or after `from`; nil at the end. `bytes` must be valid JSON, because the search
    /// for a closing quote has no bounds check.
    private static func token(in bytes: [UInt8], from: Int) -> Range<Int>? {
        guard let start = bytes[from...].firstIndex(where: { $0 > 0x20 }) else { return nil }
        var end = start + 1
        if bytes[start] == UInt8(ascii: "\"") {
            while bytes[end] != UInt8(ascii: "\"") { end += bytes[end] == UInt8(ascii: "\\") ? 2 : 1 }
            end += 1
        } else if !isSign(bytes[start]) {
            end = bytes[start...].firstIndex { $0 <= 0x20 || isSign($0) } ?? bytes.count
        }
        return start..<end
    }
}
