/// String escaping for the JSON of reports, logs and tools. Documents have their own. Not for the hot path.
public enum JSONSpelling {
    /// Quoted, with line breaks and terminal control characters escaped. Also valid TOML.
    public static func quoted(_ text: String) -> String { JSONValue.text(text).text }

    /// The escape for a quote, backslash or control character (including C1); nil if none is needed.
    public static func escaped(_ scalar: UnicodeScalar) -> String? {
        switch scalar {
        case "\"": return "\\\""
        case "\\": return "\\\\"
        case "\n": return "\\n"
        case "\r": return "\\r"
        case "\t": return "\\t"
        case "\u{8}": return "\\b"
        case "\u{C}": return "\\f"
        default:
            guard isControl(scalar) else { return nil }
            let digits = String(scalar.value, radix: 16)
            return "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
        }
    }

    public static func isControl(_ scalar: UnicodeScalar) -> Bool {
        scalar.value < 32 || 127..<160 ~= scalar.value
    }
}
