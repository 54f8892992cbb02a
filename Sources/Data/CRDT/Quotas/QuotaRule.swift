/// A quota's limit, stored in the only cell of a key of type `quota`. Of concurrent rules the last writer wins.
///
///     "sliding 100 60000 0 strict"     kind, limit, window in milliseconds, burst, mode
import A2Base

public struct QuotaRule: Equatable, Sendable {
    public enum Kind: String, Sendable, CaseIterable {
        /// A token is replenished one window after its use.
        case sliding
        /// All tokens are replenished at the start of the next window.
        case fixed
        /// Tokens are replenished at a constant rate, up to `burst`.
        case bucket
        /// Tokens are never replenished.
        case budget
    }

    public let kind: Kind
    public let limit: Int64
    public let windowMilliseconds: Int64
    /// 0 for all kinds but a bucket.
    public let burst: Int64
    public let isApproximate: Bool

    public static var cellName: ByteView { ByteView("rule") }
    public static let tokensMax: Int64 = 1 << 50
    public static let periodMillisecondsMax: Int64 = 3660 * 86_400_000
    /// The longest period for which usage is not persisted in a `QuotaBooking`. With such a period, a node instead
    /// waits out the period after a crash.
    public static let unbookedMillisecondsMax: Int64 = 10_000
    /// Allows for two clocks that each drift by 500 ppm, with a safety factor of two.
    public static let driftFactor = 1.0021

    /// Nil where a number is out of range.
    public init?(_ kind: Kind, limit: Int64, windowMilliseconds: Int64, burst: Int64 = 0, isApproximate: Bool = false) {
        guard 0...Self.tokensMax ~= limit, 0...Self.tokensMax ~= burst,
            0...Self.periodMillisecondsMax ~= windowMilliseconds,
            (kind == .budget) == (windowMilliseconds == 0), kind == .bucket ? burst > 0 && limit > 0 : burst == 0
        else { return nil }
        self.kind = kind
        self.limit = limit
        self.windowMilliseconds = windowMilliseconds
        self.burst = burst
        self.isApproximate = isApproximate
        if periodMilliseconds > Double(Self.periodMillisecondsMax) { return nil }
    }

    public init?(text: ByteView) {
        let words = text.raw.split(separator: UInt8(ascii: " "), maxSplits: 5).map {
            String(decoding: $0, as: UTF8.self)
        }
        guard words.count == 5, let kind = Kind(rawValue: words[0]), let limit = Int64(words[1]),
            let window = Int64(words[2]), let burst = Int64(words[3])
        else { return nil }
        self.init(kind, limit: limit, windowMilliseconds: window, burst: burst, isApproximate: words[4] == "approx")
    }

    public var text: [UInt8] { Array("\(kind.rawValue) \(limit) \(windowMilliseconds) \(burst) \(mode)".utf8) }
    public var mode: String { isApproximate ? "approx" : "strict" }

    /// The capacity in tokens.
    public var size: Int64 { kind == .bucket ? burst : limit }

    /// The idle time after which all tokens are replenished.
    public var periodMilliseconds: Double {
        Double(windowMilliseconds) * (kind == .bucket ? Double(burst) / Double(limit) : 1)
    }

    public var isBooked: Bool { periodMilliseconds > Double(Self.unbookedMillisecondsMax) }

    /// The end of the fixed window that contains the time.
    public func windowEnd(at unixMilliseconds: Int64) -> Int64 {
        (unixMilliseconds / windowMilliseconds + 1) * windowMilliseconds
    }

    // MARK: parts

    /// A rate is owned in fractions (parts), so a new limit needs no redistribution. A budget is owned in tokens.
    public static let wholeParts: Int64 = 1 << 40
    /// Added before parts are converted to tokens, to make up for shares that were rounded down. Summed over 255 nodes
    /// it stays below one token.
    private static let slack: Int128 = 1 << 29

    public func tokens(inParts parts: Int64) -> Int64 {
        if kind == .budget || parts <= 0 { return max(parts, 0) }
        return Int64(min((Int128(parts) * Int128(size) + Self.slack) >> 40, Int128(size)))
    }

    public func fractionalTokens(inParts parts: Int64) -> Double {
        Double(parts) * (kind == .budget ? 1 : Double(size) / Double(Self.wholeParts))
    }

    /// The fewest parts that amount to `tokens`.
    public func leastParts(forTokens tokens: Int64) -> Int64 {
        if kind == .budget || tokens <= 0 { return max(tokens, 0) }
        if tokens > size { return Self.wholeParts }
        return Int64((Int128(tokens) << 40 - Self.slack + Int128(size) - 1) / Int128(size))
    }

    /// The parts that a node keeps in order to have `tokens` when it donates the rest. Unlike `leastParts`, it does not
    /// rely on `slack`, so that rounding loses no transferred token.
    public func parts(forTokens tokens: Int64) -> Int64 {
        if kind == .budget || size == 0 { return max(tokens, 0) }
        return max(Int64(Int128(min(tokens, size)) << 40 / Int128(size)), leastParts(forTokens: tokens))
    }
}
