/// Reads the arguments of a search command from left to right.
import A2Base

struct WordReader {
    private let words: [[UInt8]]
    private(set) var position = 0

    /// The largest integer argument. It is small enough that sums of a few such numbers cannot overflow.
    static var integerMax: Int { 1 << 48 }

    init(_ words: some Sequence<[UInt8]>) { self.words = Array(words) }

    var isAtEnd: Bool { position == words.count }
    var next: [UInt8]? { isAtEnd ? nil : words[position] }

    mutating func take() -> [UInt8]? {
        defer { if !isAtEnd { position += 1 } }
        return next
    }

    /// Consumes the next word if it is this keyword.
    mutating func skip(_ keyword: String) -> Bool {
        guard next?.keyword == keyword else { return false }
        position += 1
        return true
    }

    mutating func word(for option: String) throws(SearchError) -> [UInt8] {
        guard let word = take() else { throw .badArgument(option, "Expected an argument, but none provided") }
        return word
    }

    mutating func integer(for option: String) throws(SearchError) -> Int {
        guard let integer = try word(for: option).integer else { throw .unconvertible(option) }
        guard integer >= 0 else { throw .badArgument(option, "Value is outside acceptable bounds") }
        return integer
    }

    mutating func number(for option: String) throws(SearchError) -> Double {
        guard let number = try word(for: option).number, number.isFinite else { throw .unconvertible(option) }
        return number
    }

    /// A count, and as many words.
    mutating func list(for option: String) throws(SearchError) -> [[UInt8]] {
        let count = try integer(for: option)
        guard count <= words.count - position else {
            throw .badArgument(option, "Expected an argument, but none provided")
        }
        position += count
        return Array(words[(position - count)..<position])
    }
}

extension SearchError {
    static func badArgument(_ option: String, _ reason: String) -> SearchError {
        SearchError("Bad arguments for \(option): \(reason)")
    }

    static func unconvertible(_ option: String) -> SearchError {
        .badArgument(option, "Could not convert argument to expected type")
    }
}

extension [UInt8] {
    /// The word as an integer, clamped to ±`WordReader.integerMax`; nil if it is not one.
    var integer: Int? {
        withView(\.canonicalInteger).map {
            Swift.max(Swift.min(Int($0), WordReader.integerMax), -WordReader.integerMax)
        }
    }

    var number: Double? { withView { Double(text: $0) }.flatMap { $0.isNaN ? nil : $0 } }
}
