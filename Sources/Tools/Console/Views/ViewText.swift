/// Measures text in terminal columns and makes it fit, for all views.
import A2Base
import A2RESP
import A2RESPClient

enum ViewText {
    /// Terminal columns; 0 for combining characters.
    static func width(_ scalar: Unicode.Scalar) -> Int {
        let value = scalar.value
        // Box and block characters make up the graphs.
        if value < 0x300 || value >= 0x2500 && value < 0x25A0 { return 1 }
        switch scalar.properties.generalCategory {
        case .nonspacingMark, .enclosingMark, .format: return 0
        default: break
        }
        return wide.contains { $0.contains(value) } ? 2 : 1
    }

    /// East Asian wide and full-width characters, and emoji.
    private static let wide: [ClosedRange<UInt32>] = [
        0x1100...0x115F, 0x2E80...0x303E, 0x3041...0x33FF, 0x3400...0x4DBF, 0x4E00...0x9FFF, 0xA000...0xA4CF,
        0xAC00...0xD7A3, 0xF900...0xFAFF, 0xFE30...0xFE6F, 0xFF00...0xFF60, 0xFFE0...0xFFE6, 0x1F300...0x1F64F,
        0x1F680...0x1F6FF, 0x1F900...0x1F9FF, 0x20000...0x3FFFD,
    ]

    static func width(_ text: String) -> Int {
        printableLength(text) ?? text.unicodeScalars.reduce(0) { $0 + width($1) }
    }

    /// The length of a text that is all printable ASCII, as most are; nil for any other.
    private static func printableLength(_ text: String) -> Int? {
        var text = text
        return text.withUTF8 { buffer in
            guard let bytes = buffer.baseAddress else { return 0 }
            let count = buffer.count
            var at = 0
            while at < count, bytes[at] >= 0x20, bytes[at] < 0x7F { at += 1 }
            return at == count ? count : nil
        }
    }

    /// At most `columns` wide; what is cut ends in an ellipsis. A sentence is cut between words.
    static func cut(_ text: String, to columns: Int, isUnicode: Bool = true) -> String {
        if width(text) <= columns { return text }
        guard columns > 0 else { return "" }
        var kept = String.UnicodeScalarView()
        var used = 0
        for scalar in text.unicodeScalars {
            used += width(scalar)
            if used > columns - 1 { break }
            kept.append(scalar)
        }
        let isSentence = kept.count { $0 == " " } >= 3
        if isSentence, text.unicodeScalars.dropFirst(kept.count).first != " ",
            let space = kept.suffix(12).lastIndex(of: " ")
        {
            kept = String.UnicodeScalarView(kept[..<space])
        }
        return String(kept) + (isUnicode ? "…" : ">")
    }

    static func padded(_ text: String, to columns: Int, isRight: Bool = false) -> String {
        let space = String(repeating: " ", count: max(columns - width(text), 0))
        return isRight ? space + text : text + space
    }

    /// Untrusted text on one line, with control characters replaced.
    static func plain(_ text: String) -> String {
        guard printableLength(text) == nil, text.unicodeScalars.contains(where: isControl) else { return text }
        var kept = String.UnicodeScalarView()
        for scalar in text.unicodeScalars { kept.append(isControl(scalar) ? " " : scalar) }
        return String(kept)
    }

    static func isControl(_ scalar: Unicode.Scalar) -> Bool {
        scalar.value < 0x20 || 0x7F..<0xA0 ~= scalar.value || 0x2028...0x202E ~= scalar.value
            || 0x2066...0x2069 ~= scalar.value
    }

    /// A key or value as one can type it again: bare where nothing in it needs quotes, else quoted as redis-cli does.
    static func key(_ bytes: [UInt8]) -> String {
        let text = quoted(bytes)
        let isBare = !bytes.isEmpty && text.utf8.count == bytes.count + 2 && !bytes.contains { $0 <= 32 || $0 == 39 }
        return isBare ? String(text.dropFirst().dropLast()) : text
    }

    static func quoted(_ bytes: [UInt8]) -> String {
        // Valid UTF-8 stays readable; anything else is escaped byte by byte.
        guard let text = String(validating: bytes, as: UTF8.self), text.unicodeScalars.count < bytes.count else {
            return Quoting.quoted(bytes)
        }
        var result = "\""
        for scalar in text.unicodeScalars {
            if isHidden(scalar) || scalar == "\"" || scalar == "\\" {
                result += Quoting.quoted(Array(scalar.utf8)).dropFirst().dropLast()
            } else {
                result.unicodeScalars.append(scalar)
            }
        }
        return result + "\""
    }

    /// Whether the character must be escaped, because it could control the terminal or make different texts look the
    /// same. The emoji joiner U+200D is exempt.
    static func isHidden(_ scalar: Unicode.Scalar) -> Bool {
        isControl(scalar) || !scalar.isASCII && scalar.value != 0x200D && scalar.properties.generalCategory == .format
    }
}

/// Human-readable numbers.
enum ViewNumber {
    /// "840 ms", "12.3 s", "4 m 10 s", "3 h 5 m", "2 d 4 h".
    static func duration(milliseconds: Int64) -> String {
        if milliseconds < 0 { return "-" + duration(milliseconds: milliseconds == .min ? .max : -milliseconds) }
        if milliseconds < 1000 { return "\(milliseconds) ms" }
        let seconds = milliseconds / 1000
        if seconds < 60 { return String(fixed: Double(milliseconds / 100) / 10, decimals: 1) + " s" }
        if seconds < 3600 { return "\(seconds / 60) m \(seconds % 60) s" }
        if seconds < 86_400 { return "\(seconds / 3600) h \(seconds / 60 % 60) m" }
        return "\(seconds / 86_400) d \(seconds / 3600 % 24) h"
    }

    /// "0.8 µs", "2.4 µs", "130 µs", "1.2 ms". More digits would suggest a precision that the histograms lack.
    static func duration(nanoseconds: Int64, _ style: ViewStyle) -> String {
        guard nanoseconds < 100_000_000 else { return duration(milliseconds: nanoseconds / 1_000_000) }
        let (size, unit) = nanoseconds < 999_500 ? (1e3, style.sign("µs", "us")) : (1e6, "ms")
        let value = Double(nanoseconds) / size
        return String(fixed: value, decimals: value < 9.95 ? 1 : 0) + " " + unit
    }

    /// "0", "0.4", "950", "12.3k".
    static func rate(_ value: Double) -> String {
        value > 0 && value < 9.95
            ? String(fixed: max(value, 0.1), decimals: 1) : count(Int64(min(value.rounded(), 1e18)))
    }

    /// "a", "a and b", "a, b and c".
    static func list(_ names: [String]) -> String {
        names.count > 1 ? names.dropLast().joined(separator: ", ") + " and " + names[names.count - 1] : names.joined()
    }

    /// "a is", "a and b are", "12 nodes are".
    static func subject(_ names: [String], _ one: String = "is", _ several: String = "are") -> String {
        (names.count > 4 ? "\(names.count) nodes" : list(names)) + " " + (names.count == 1 ? one : several)
    }

    /// For durations with one-second resolution.
    static func duration(seconds: Int64) -> String {
        seconds < 60 ? "\(seconds) s" : duration(milliseconds: min(seconds, 1 << 50) * 1000)
    }

    /// "950", "12.3k", "4.0M".
    static func count(_ value: Int64) -> String {
        let units: [(Double, String)] = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")]
        let magnitude = Double(value.magnitude)
        guard magnitude >= 10_000 else { return "\(value)" }
        for (size, name) in units where magnitude >= size {
            return (value < 0 ? "-" : "") + String(fixed: magnitude / size, decimals: 1) + name
        }
        return "\(value)"
    }

    /// "1 key", "12.3k keys".
    static func count(_ value: some BinaryInteger, _ noun: String) -> String {
        "\(count(Int64(value))) \(noun)\(value == 1 ? "" : "s")"
    }

    /// "0.4%", "37%".
    static func share(_ part: Int64, of whole: Int64) -> String {
        let percent = Double(part) * 100 / Double(max(whole, 1))
        return String(fixed: percent, decimals: percent < 0.1 && part > 0 ? 2 : percent < 10 ? 1 : 0) + "%"
    }

    /// "0%", "37%".
    static func percent(_ part: Int64, of whole: Int64) -> String {
        String(fixed: Double(part) * 100 / Double(max(whole, 1)), decimals: 0) + "%"
    }

    static func bytes(_ value: Int64) -> String { String(humanBytes: Int(value)) }
}

extension ViewNumber {
    private static let units: Set<String> = ["ms", "s", "m", "h", "d", "B", "KB", "MB", "GB", "TB"]

    /// Splits a text into the words between which it may be wrapped. A number and its unit are one word.
    static func words(of text: String) -> [String] {
        var words: [String] = []
        for word in text.split(separator: " ") {
            if words.last?.last?.isNumber == true, units.contains(String(word.prefix { $0.isLetter })) {
                words[words.count - 1] += " " + word
            } else {
                words.append(String(word))
            }
        }
        return words
    }

    /// "2026-11-28 15:31:02.123Z".
    static func moment(unixMilliseconds: Int64) -> String {
        String(String(unixMilliseconds: unixMilliseconds).map { $0 == "T" ? " " : $0 })
    }

    /// "15:31:02", UTC.
    static func timeOfDay(unixMilliseconds: Int64) -> String {
        String(moment(unixMilliseconds: unixMilliseconds).dropFirst(11).prefix(8))
    }

    /// The time of day, with month and day if it is more than twelve hours before `now`.
    static func time(unixMilliseconds: Int64, now: Int64) -> String {
        let day =
            unixMilliseconds < now - 43_200_000 ? moment(unixMilliseconds: unixMilliseconds).dropFirst(5).prefix(6) : ""
        return day + timeOfDay(unixMilliseconds: unixMilliseconds)
    }
}
