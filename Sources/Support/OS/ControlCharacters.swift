/// Makes text safe for a terminal. Keys, values, user names and error messages come from other people, and an escape
/// sequence in them could rewrite the screen or set the clipboard.

public enum ControlCharacters {
    /// Writes C0 and C1 controls, DEL and the characters that reverse the direction of text as \xHH. Tabs and line ends (LF, CRLF) stay.
    public static func escaped(_ text: String) -> String {
        // In UTF-8, C1 controls begin with 0xC2, and the controls of direction with 0xE2.
        guard text.utf8.contains(where: { $0 < 0x20 && $0 != 0x0A || $0 == 0x7F || $0 == 0xC2 || $0 == 0xE2 }) else {
            return text
        }
        var result = String.UnicodeScalarView()
        var rest = text.unicodeScalars[...]
        while let scalar = rest.popFirst() {
            let isLayout = scalar == "\n" || scalar == "\t" || scalar == "\r" && rest.first == "\n"
            if isLayout || scalar.properties.generalCategory != .control && !scalar.properties.isBidiControl {
                result.append(scalar)
            } else {
                result.append(contentsOf: spelled(scalar).unicodeScalars)
            }
        }
        return String(result)
    }

    /// Invalid UTF-8 becomes U+FFFD: a terminal may read a lone byte from 0x80 to 0x9F as a C1 control.
    public static func escaped(_ bytes: [UInt8]) -> [UInt8] {
        Array(escaped(String(decoding: bytes, as: UTF8.self)).utf8)
    }

    /// The UTF-8 bytes of a character as \xHH, which the console and redis-cli accept as input.
    public static func spelled(_ scalar: Unicode.Scalar) -> String {
        scalar.utf8.map { ($0 < 16 ? "\\x0" : "\\x") + String($0, radix: 16) }.joined()
    }
}
