/// A node's report to its peers about a quota that is running short somewhere. Advisory: it cannot violate a limit.
import A2Base

public struct QuotaOffer: Equatable, Sendable {
    /// Tokens that the sender can spare.
    public var tokens: Double
    /// Recent client demand at the sender, in tokens per period.
    public var demand: Double
    public var spent: Int64
    /// The sender recently ran short and wants offers.
    public var isShort: Bool

    /// The smallest amount of tokens that is worth the frame that transfers it.
    public static let tokensMin = 0.002
    private static let steps = 4096.0

    public init(tokens: Double, demand: Double, spent: Int64, isShort: Bool) {
        self.tokens = tokens
        self.demand = demand
        self.spent = spent
        self.isShort = isShort
    }

    public init(_ reader: inout ByteReader) {
        func bounded(_ number: UInt64) -> Double { min(Double(number) / Self.steps, Double(QuotaRule.tokensMax)) }
        tokens = bounded(reader.varint())
        demand = bounded(reader.varint())
        let last = reader.varint()
        spent = QuotaLedger.bounded(Int64(last >> 1))
        isShort = last & 1 == 1
    }

    public func encode(to out: inout ByteBuffer) {
        for number in [tokens, demand] {
            out.append(varint: UInt64((min(max(number, 0), Double(QuotaRule.tokensMax)) * Self.steps).rounded(.up)))
        }
        out.append(varint: UInt64(max(spent, 0)) << 1 | (isShort ? 1 : 0))
    }
}
