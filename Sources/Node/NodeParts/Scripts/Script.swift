/// A script's source text and its SHA-1 hash.
import A2Base

/// SHA-1 of the text.
public struct ScriptHash: Hashable, Sendable {
    private var bytes = InlineArray<20, UInt8>(repeating: 0)

    public init(of text: ByteView) {
        withUnsafeMutablePointer(to: &bytes) { SHA1.digest(text, into: $0) }
    }

    /// Nil unless the input is 40 hexadecimal digits.
    public init?(digits: ByteView) {
        guard digits.count == 40 else { return nil }
        var wrong: UInt8 = 0
        for index in 0..<40 {
            let digit = digits.start[index]
            wrong |= (digit &- 48 < 10 ? 0 : 1) & ((digit | 0x20) &- 97 < 6 ? 0 : 1)
        }
        if wrong != 0 { return nil }
        func value(_ digit: UInt8) -> UInt8 { (digit & 15) &+ (digit >> 6) &* 9 }
        for index in 0..<20 { bytes[index] = value(digits.start[2 * index]) << 4 | value(digits.start[2 * index + 1]) }
    }

    private var words: (UInt64, UInt64, UInt32) {
        withUnsafeBytes(of: bytes) { $0.loadUnaligned(as: (UInt64, UInt64, UInt32).self) }
    }

    public static func == (left: ScriptHash, right: ScriptHash) -> Bool { left.words == right.words }

    public func hash(into hasher: inout Hasher) { hasher.combine(words.2) }

    public func withDigits<Result>(_ body: (ByteView) -> Result) -> Result {
        let alphabet = ByteView("0123456789abcdef")
        let digits = InlineArray<40, UInt8> { alphabet[Int($0 % 2 == 0 ? bytes[$0 / 2] >> 4 : bytes[$0 / 2] & 15)] }
        return withUnsafePointer(to: digits) {
            body(ByteView(start: UnsafeRawPointer($0).assumingMemoryBound(to: UInt8.self), count: 40))
        }
    }
}

public struct ScriptRules: OptionSet, Sendable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The script declares its flags in a `#!lua` line.
    public static let isDeclared = ScriptRules(rawValue: 1)
    public static let noWrites = ScriptRules(rawValue: 2)
    public static let allowOutOfMemory = ScriptRules(rawValue: 4)

    /// In the order of their bits. The last three are for Redis Cluster and its replicas.
    private static let allWords = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"]

    public init?(word: Substring) {
        guard let index = Self.allWords.firstIndex(of: String(word)) else { return nil }
        rawValue = 2 << index
    }

    public var words: [String] { Self.allWords.indices.filter { rawValue & (2 << $0) != 0 }.map { Self.allWords[$0] } }
}

public final class Script: Sendable {
    public let hash: ScriptHash
    public let text: [UInt8]
    public let rules: ScriptRules
    /// The offset of the code: the end of the `#!lua` line if there is one, so that line numbers are preserved.
    public let codeStart: Int

    public init(_ text: ByteView, _ hash: ScriptHash) throws(CommandError) {
        self.hash = hash
        self.text = text.array
        guard text.count >= 2, text[0] == UInt8(ascii: "#"), text[1] == UInt8(ascii: "!") else {
            rules = []
            codeStart = 0
            return
        }
        guard let end = Self.endOfFirstLine(text) else { throw .fixed("ERR Invalid script shebang") }
        rules = try Self.rules(text.slice(0, end).string)
        codeStart = end
    }

    /// The offset of the first line break; nil if the first 4096 bytes have none. The length is limited because the
    /// line is parsed outside any time limit, and for a library on every node.
    static func endOfFirstLine(_ text: ByteView) -> Int? { text.slice(0, min(text.count, 4096)).firstIndex(of: 10) }

    private static func rules(_ line: String) throws(CommandError) -> ScriptRules {
        let words = line.split(separator: " ")
        guard let engine = words.first else { throw .fixed("ERR Invalid engine in script shebang") }
        guard engine == "#!lua" else { throw .built("ERR Unexpected engine in script shebang: \(engine)") }
        var rules = ScriptRules.isDeclared
        for word in words.dropFirst() {
            guard word.hasPrefix("flags=") else { throw .built("ERR Unknown lua shebang option: \(word)") }
            for flag in word.dropFirst(6).split(separator: ",") {
                guard let rule = ScriptRules(word: flag) else {
                    throw .built("ERR Unexpected flag in script shebang: \(flag)")
                }
                rules.formUnion(rule)
            }
        }
        return rules
    }
}
