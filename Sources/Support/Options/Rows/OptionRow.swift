/// The definition of an option, and the parsing of its value.
///
/// Error texts match Redis, because CONFIG SET sends them to clients.

import A2Base

public enum OptionKind: Sendable, Equatable {
    case text
    case path
    /// yes or no.
    case flag
    case integer(ClosedRange<Int>)
    /// A number of bytes, with Redis' units: 100mb, 1gb, 512.
    case bytes(ClosedRange<Int>)
    /// One of a fixed set of words.
    case choice([String])
    /// Words.
    case list
    /// Class, hard limit, soft limit, seconds; for each of normal, slave, pubsub.
    case outputLimits
    /// Numbers from 0 to 100.
    case percentiles

    /// The value's placeholder in help.
    public var placeholder: String {
        switch self {
        case .text: "TEXT"
        case .path: "FILE"
        case .flag: "yes|no"
        case .integer: "N"
        case .bytes: "BYTES"
        case .choice(let words): words.count <= 4 ? words.joined(separator: "|") : "WORD"
        case .list: "WORD..."
        case .outputLimits: "LIMITS"
        case .percentiles: "N..."
        }
    }
}

public enum OptionValue: Sendable, Equatable {
    case text(String)
    case flag(Bool)
    case integer(Int)
    case list([String])

    /// The value as CONFIG GET prints it.
    public var text: String {
        switch self {
        case .text(let text): text
        case .flag(let on): on ? "yes" : "no"
        case .integer(let number): String(number)
        case .list(let words): words.joined(separator: " ")
        }
    }
}

/// An invalid value, with Redis' error text where one exists.
public struct ValueError: Error, Equatable, CustomStringConvertible {
    public let description: String

    public init(_ description: String) { self.description = description }
}

public struct OptionRow: Sendable {
    public let option: Option
    /// The flag without its dashes, the CONFIG parameter and the key in a file.
    public let name: String
    /// Redis' name where ours differs.
    public let alias: String?
    /// The option's table in the configuration file.
    public let section: String
    public let kind: OptionKind
    /// In flag syntax.
    public let defaultText: String
    public let isChangeable: Bool
    public let isSecret: Bool
    /// Meaningful on the command line only: not in a file, not in CONFIG.
    public let isCommandLineOnly: Bool
    public let summary: String

    init(
        _ option: Option, section: String, kind: OptionKind, defaultText: String, alias: String? = nil,
        changeable: Bool = false, secret: Bool = false, commandLineOnly: Bool = false, summary: String
    ) {
        self.option = option
        self.name = option.name
        self.alias = alias
        self.section = section
        self.kind = kind
        self.defaultText = defaultText
        self.isChangeable = changeable
        self.isSecret = secret
        self.isCommandLineOnly = commandLineOnly
        self.summary = summary
    }

    /// A2_MAXMEMORY_POLICY for maxmemory-policy.
    public var variable: String {
        "A2_" + String(name.map { $0 == "-" ? "_" : Character($0.uppercased()) })
    }

    public var defaultValue: OptionValue {
        guard let value = try? parse(defaultText) else { preconditionFailure("the default of \(name) is refused") }
        return value
    }

    /// Parses a value from a flag, an environment variable or CONFIG SET.
    public func parse(_ text: String) throws(ValueError) -> OptionValue {
        switch kind {
        case .text where option == .notifyKeyspaceEvents:
            guard let events = KeyEvents(letters: text) else {
                throw ValueError("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
            }
            return .text(events.description)
        case .text where option == .maxmemoryClients: return .text(try parseShareOfMemory(text))
        case .text where option == .unixsocketperm:
            guard let bits = UInt32(text, radix: 8), bits <= 0o777 else {
                throw ValueError("argument must be an octal number between 0 and 777")
            }
            return .text(String(bits, radix: 8))
        case .text where option == .copies: return .text(try parseCopies(text))
        case .text where option == .zone: return .text(try parseZone(text))
        case .text where option == .backupPublicKey && !text.isEmpty && PublicKey(text: text) == nil:
            throw ValueError("argument must be the 128 digits that 'a2 backup key' prints")
        case .text where option == .backupTo && !text.isEmpty && BackupLocation(text) == nil:
            throw ValueError("argument must be " + BackupLocation.syntax)
        case .text, .path: return .text(text)
        case .flag: return .flag(try parseFlag(text))
        case .integer(let range):
            guard let number = integer(text) else { throw ValueError("argument couldn't be parsed into an integer") }
            return .integer(try within(range, number))
        case .bytes where option == .maxmemory && text.hasSuffix("%"): return .text(try parseShareOfMemory(text))
        case .bytes(let range):
            guard let number = memoryBytes(text) else { throw ValueError("argument must be a memory value") }
            return .integer(try within(range, number))
        case .choice(let words): return .text(try parseChoice(text, words))
        case .list where option == .deletionWins: return .list(try parsePrefixes(text))
        case .list:
            for word in splitWords(text) where option == .strong { _ = try StrongDeclaration(word) }
            if [.skipWrite, .dropKey].contains(option),
                splitWords(text).contains(where: { Culprit(option: name, value: $0) == nil })
            {
                throw ValueError("argument must be as the log of the crash prints it; see a2 help crashes")
            }
            return .list(splitWords(text))
        case .outputLimits:
            return .text(try OutputLimits(changing: text, from: OutputLimits.standard).description)
        case .percentiles:
            return .list(try parsePercentiles(text))
        }
    }

    /// Bytes, or a percentage with its sign.
    private func parseShareOfMemory(_ text: String) throws(ValueError) -> String {
        if let bytes = memoryBytes(text) { return String(bytes) }
        guard text.hasSuffix("%"), let percent = integer(String(text.dropLast())), percent >= 0 else {
            throw ValueError("argument must be a memory or percent value")
        }
        guard percent <= 100 else { throw ValueError("percentage argument must be less or equal to 100") }
        return text
    }

    private func parseCopies(_ text: String) throws(ValueError) -> String {
        if text.lowercased() == "all" { return "all" }
        guard let number = integer(text), 1...255 ~= number else {
            throw ValueError("argument must be 'all' or a number between 1 and 255")
        }
        return text
    }

    /// A zone appears as a field of INFO, so it must not contain a separator.
    private func parseZone(_ text: String) throws(ValueError) -> String {
        guard text.utf8.count <= 64,
            text.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "._-/".contains($0)) })
        else { throw ValueError("argument must be at most 64 letters, digits, dots, dashes, underscores or slashes") }
        return text
    }

    private func parseFlag(_ text: String) throws(ValueError) -> Bool {
        switch text.lowercased() {
        case "yes", "true": return true
        case "no", "false": return false
        default: throw ValueError("argument must be 'yes' or 'no'")
        }
    }

    private func parseChoice(_ text: String, _ words: [String]) throws(ValueError) -> String {
        let word = text.lowercased()
        if words.contains(word) { return word }
        // Redis and the earlier systems have words of their own.
        if option == .logLevel, let same = ["verbose": "info", "nothing": "error", "warn": "warning"][word] {
            return same
        }
        if option == .logFormat, word == "text" { return "pretty" }
        throw ValueError("argument(s) must be one of the following: " + words.joined(separator: ", "))
    }

    private func parsePercentiles(_ text: String) throws(ValueError) -> [String] {
        let words = splitWords(text)
        for word in words {
            guard let number = Double(word), number.isFinite else {
                throw ValueError("Invalid \(name) parameters")
            }
            if number < 0 || number > 100 {
                throw ValueError("\(name) parameters should sit between [0.0,100.0]")
            }
        }
        return words.map { $0.hasSuffix(".0") && $0.count > 2 ? String($0.dropLast(2)) : $0 }
    }

    private func within(_ range: ClosedRange<Int>, _ number: Int) throws(ValueError) -> Int {
        if range.contains(number) { return number }
        throw ValueError("argument must be between \(range.lowerBound) and \(range.upperBound) inclusive")
    }
}

/// Splits at blanks and commas.
func splitWords(_ text: String) -> [String] {
    text.split { $0 == " " || $0 == "," || $0 == "\t" || $0.isNewline }.map(String.init)
}

/// A decimal integer in canonical form.
func integer(_ text: String) -> Int? {
    guard let number = Int(text), String(number) == text else { return nil }
    return number
}

/// Bytes with one of Redis' units: k, m and g are powers of 1000; kb, mb and gb of 1024.
public func memoryBytes(_ text: String) -> Int? {
    let digits = text.prefix { $0.isASCII && $0.isNumber }
    let unit: Int
    switch text.dropFirst(digits.count).lowercased() {
    case "", "b": unit = 1
    case "k": unit = 1000
    case "kb": unit = 1024
    case "m": unit = 1_000_000
    case "mb": unit = 1 << 20
    case "g": unit = 1_000_000_000
    case "gb": unit = 1 << 30
    default: return nil
    }
    guard let number = Int(digits) else { return nil }
    let (bytes, overflow) = number.multipliedReportingOverflow(by: unit)
    return overflow ? nil : bytes
}

private func parsePrefixes(_ text: String) throws(ValueError) -> [String] {
    let prefixes = splitWords(text).flatMap { $0.split(separator: ",").map(String.init) }
    guard !prefixes.contains(where: { $0.contains("*") }) else {
        throw ValueError("argument must list prefixes, not patterns: leave out the *")
    }
    return prefixes
}
