/// A script as clients have sent it, and the hash that they call it by.
import Base
import CIntrinsics

/// SHA-1 of the text.
public struct ScriptHash: Hashable, Sendable {
    private let high: UInt128
    private let low: UInt32

    public init(of text: ByteView) {
        var high: UInt128 = 0
        var low: UInt32 = 0
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 20) { sum in
            guard let start = sum.baseAddress else { return }
            a2_sha1(text.start, text.count, start)
            for index in 0..<16 { high = high << 8 | UInt128(sum[index]) }
            for index in 16..<20 { low = low << 8 | UInt32(sum[index]) }
        }
        self.high = high
        self.low = low
    }

    /// Nil for what are not 40 hexadecimal digits.
    public init?(digits: ByteView) {
        guard digits.count == 40 else { return nil }
        var high: UInt128 = 0
        var low: UInt32 = 0
        for index in 0..<40 {
            let digit = digits[index] | 0x20
            let value: UInt8
            switch digits[index] {
            case 48...57: value = digits[index] - 48
            default:
                guard 97...102 ~= digit else { return nil }
                value = digit - 87
            }
            if index < 32 { high = high << 4 | UInt128(value) } else { low = low << 4 | UInt32(value) }
        }
        self.high = high
        self.low = low
    }

    public var digits: [UInt8] {
        let alphabet = Array("0123456789abcdef".utf8)
        return (0..<40).map { index in
            let nibble =
                index < 32
                ? UInt8(truncatingIfNeeded: high >> UInt128(124 - 4 * index))
                : UInt8(truncatingIfNeeded: low >> UInt32(28 - 4 * (index - 32)))
            return alphabet[Int(nibble & 15)]
        }
    }
}

public struct ScriptRules: OptionSet, Sendable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The text says what it does: it begins with `#!lua`.
    public static let isDeclared = ScriptRules(rawValue: 1)
    public static let noWrites = ScriptRules(rawValue: 2)
    public static let allowOutOfMemory = ScriptRules(rawValue: 4)
    /// What Redis Cluster and its replicas look at.
    public static let forClusters = ScriptRules(rawValue: 8)

    init?(word: Substring) {
        switch word {
        case "no-writes": self = .noWrites
        case "allow-oom": self = .allowOutOfMemory
        case "allow-stale", "no-cluster", "allow-cross-slot-keys": self = .forClusters
        default: return nil
        }
    }
}

public final class Script: Sendable {
    public let hash: ScriptHash
    public let text: [UInt8]
    public let rules: ScriptRules
    /// Where the code begins: at the end of the first line, if that says what the script does, so that lines keep their numbers.
    public let codeStart: Int

    init(_ text: ByteView, _ hash: ScriptHash) throws(CommandError) {
        self.hash = hash
        self.text = text.array
        guard text.count >= 2, text[0] == UInt8(ascii: "#"), text[1] == UInt8(ascii: "!") else {
            (rules, codeStart) = ([], 0)
            return
        }
        guard let end = text.firstIndex(of: 10) else { throw .fixed("ERR Invalid script shebang") }
        rules = try Self.rules(text.slice(0, end).string)
        codeStart = end
    }

    private static func rules(_ line: String) throws(CommandError) -> ScriptRules {
        let words = line.split(separator: " ")
        guard let engine = words.first else { throw .fixed("ERR Invalid engine in script shebang") }
        guard engine == "#!lua" else { throw .built("ERR Unexpected engine in script shebang: \(engine)") }
        var rules = ScriptRules.isDeclared
        for word in words.dropFirst() {
            guard word.hasPrefix("flags=") else { throw .built("ERR Unknown lua shebang option: \(word)") }
            for flag in word.dropFirst(6).split(separator: ",", omittingEmptySubsequences: false) {
                guard let rule = ScriptRules(word: flag) else {
                    throw .built("ERR Unexpected flag in script shebang: \(flag)")
                }
                rules.formUnion(rule)
            }
        }
        return rules
    }
}
