/// The scanner and the error that the JSON reader and the TOML reader share.

public struct SyntaxError: Error, Equatable, CustomStringConvertible {
    /// From 1; the column counts characters.
    public let line: Int
    public let column: Int
    public let message: String

    public var description: String { "\(line):\(column): \(message)" }
}

public struct TextScanner {
    public let bytes: [UInt8]
    public var at = 0

    /// Deeper nesting is an error.
    public static let depthMax = 64

    public init(_ text: String) { bytes = Array(text.utf8) }

    public var isAtEnd: Bool { at >= bytes.count }

    /// The byte here, 0 at the end: no caller accepts a NUL.
    public var current: UInt8 { at < bytes.count ? bytes[at] : 0 }

    public func byte(after distance: Int) -> UInt8 { at + distance < bytes.count ? bytes[at + distance] : 0 }

    public mutating func take(_ byte: Character) -> Bool {
        guard !isAtEnd, current == byte.asciiValue else { return false }
        at += 1
        return true
    }

    public mutating func take(word: StaticString) -> Bool {
        let length = word.utf8CodeUnitCount
        guard at + length <= bytes.count else { return false }
        for index in 0..<length where bytes[at + index] != word.utf8Start[index] { return false }
        at += length
        return true
    }

    public func error(_ message: String, at place: Int? = nil) -> SyntaxError {
        let place = min(place ?? at, bytes.count)
        var line = 1
        var column = 1
        for byte in bytes[..<place] {
            if byte == UInt8(ascii: "\n") {
                line += 1
                column = 1
            } else if byte & 0xC0 != 0x80 {
                column += 1
            }
        }
        return SyntaxError(line: line, column: column, message: message)
    }

    /// Describes the current character, for error messages.
    public var found: String {
        if isAtEnd { return "the end" }
        if current == 10 || current == 13 { return "the end of the line" }
        if current < 32 || current == 127 { return "a control character" }
        let rest = bytes[at..<min(at + 4, bytes.count)]
        return "'" + String(decoding: rest, as: UTF8.self).prefix(1) + "'"
    }

    /// The code point of `count` hexadecimal digits here.
    public mutating func hexadecimal(_ count: Int) -> UInt32? {
        var value: UInt32 = 0
        for _ in 0..<count {
            guard let digit = Character(UnicodeScalar(current)).hexDigitValue else { return nil }
            value = value << 4 | UInt32(digit)
            at += 1
        }
        return value
    }
}
