/// Finds reply boundaries without building values.
///
/// The scanner keeps its state within a reply, so nothing is read twice. The caller keeps an incomplete line and passes
/// it again with its rest. Nesting needs no stack: an aggregate only adds to the number of elements remaining.
import A2Base

public struct ReplyScanner {
    public enum Outcome {
        case reply
        case incomplete
        case malformed
    }

    /// Longest line: an error's.
    public static let lineBytesMax = 1 << 20

    /// The remaining elements of the reply being read; 0 between replies.
    private var elementsLeft = 0
    /// Remaining bytes of a bulk string, including its line end.
    private var bulkBytesLeft = 0
    private var bulkBytesRead = 0
    /// The first byte of the reply read last.
    public private(set) var type: UInt8 = 0
    /// The reply read last was a null, and not merely an aggregate that contains one.
    public private(set) var isNull = false
    /// Whether the bulk string has so far matched the argument `expected` of `scan`.
    public private(set) var isAsExpected = true
    /// The reply read last is or contains an error, as that of EXEC may.
    public private(set) var containsError = false
    /// The position of an error's text in the input.
    public private(set) var line = 0..<0
    /// The length of a bulk string.
    public private(set) var bulkBytes = 0

    public init() {}

    /// Scans `bytes` from `at` up to `end`, and advances `at`. If `expected` is not nil, a bulk string is compared with
    /// it; see `isAsExpected`.
    @inline(__always)
    public mutating func scan(
        _ bytes: UnsafePointer<UInt8>, _ at: inout Int, _ end: Int, expected: UnsafePointer<UInt8>?
    ) -> Outcome {
        while true {
            if bulkBytesLeft > 0 {
                guard takeBulk(bytes, at: &at, end: end, expected: expected) else { return .incomplete }
                elementsLeft -= 1
            } else {
                guard at < end else { return .incomplete }
                var lineEnd = at
                while lineEnd < end, bytes[lineEnd] != 13 { lineEnd += 1 }
                guard lineEnd + 1 < end else {
                    return end - at > Self.lineBytesMax ? .malformed : .incomplete
                }
                guard bytes[lineEnd + 1] == 10, takeLine(bytes, at, lineEnd) else { return .malformed }
                at = lineEnd + 2
            }
            // Pushes are not replies.
            if elementsLeft == 0, bulkBytesLeft == 0, type != UInt8(ascii: ">") { return .reply }
        }
    }

    @inline(__always)
    private mutating func takeBulk(
        _ bytes: UnsafePointer<UInt8>, at: inout Int, end: Int, expected: UnsafePointer<UInt8>?
    ) -> Bool {
        let taken = min(bulkBytesLeft, end - at)
        if let expected, type == UInt8(ascii: "$") {
            let compared = max(min(taken, bulkBytes - bulkBytesRead), 0)
            let view = ByteView(start: bytes + at, count: compared)
            if view != ByteView(start: expected + bulkBytesRead, count: compared) { isAsExpected = false }
        }
        at += taken
        bulkBytesRead += taken
        bulkBytesLeft -= taken
        return bulkBytesLeft == 0
    }

    /// Parses a line without its terminator; false if it is invalid RESP.
    @inline(__always)
    private mutating func takeLine(_ bytes: UnsafePointer<UInt8>, _ start: Int, _ end: Int) -> Bool {
        let type = bytes[start]
        if elementsLeft == 0 {
            elementsLeft = 1
            self.type = type
            let isNegative = start + 1 < end && bytes[start + 1] == UInt8(ascii: "-")
            isNull = type == UInt8(ascii: "_") || isNegative && (type == UInt8(ascii: "$") || type == UInt8(ascii: "*"))
            containsError = false
            isAsExpected = true
            bulkBytes = 0
        }
        switch type {
        case UInt8(ascii: "+"), UInt8(ascii: ":"), UInt8(ascii: ","), UInt8(ascii: "#"), UInt8(ascii: "("):
            elementsLeft -= 1
        case UInt8(ascii: "-"):
            elementsLeft -= 1
            containsError = true
            line = start + 1..<end
        case UInt8(ascii: "_"): elementsLeft -= 1
        default: return takeLength(type, bytes: bytes, start: start + 1, end: end)
        }
        return true
    }

    private mutating func takeLength(_ type: UInt8, bytes: UnsafePointer<UInt8>, start: Int, end: Int) -> Bool {
        let digits = ByteView(start: bytes + start, count: end - start)
        guard let length = digits.canonicalInteger, length >= -1, length < 1 << 40 else { return false }
        if length < 0 {
            elementsLeft -= 1
            return type == UInt8(ascii: "$") || type == UInt8(ascii: "*")
        }
        switch type {
        case UInt8(ascii: "$"), UInt8(ascii: "="), UInt8(ascii: "!"):
            bulkBytes = Int(length)
            bulkBytesLeft = Int(length) + 2
            bulkBytesRead = 0
            if type == UInt8(ascii: "!") { line = 0..<0 }
        case UInt8(ascii: "*"), UInt8(ascii: "~"), UInt8(ascii: ">"): elementsLeft += Int(length) - 1
        case UInt8(ascii: "%"): elementsLeft += 2 * Int(length) - 1
        case UInt8(ascii: "|"): elementsLeft += 2 * Int(length)
        default: return false
        }
        return true
    }

    public var isError: Bool { type == UInt8(ascii: "-") || type == UInt8(ascii: "!") }
}
