/// Quota messages between nodes. The transfers of tokens themselves are frames, not messages.
import A2Base
import A2CRDT

/// A message about one quota. It is delivered after every frame that its sender had written before it.
public struct QuotaMessage: Equatable, Sendable {
    public enum Content: Equatable, Sendable {
        case offer(QuotaOffer)
        /// The sender asks for `wanted` tokens, of which a blocked client needs `needed`.
        case question(life: Int64, wanted: Int64, needed: Int64)
        /// The reply to a `question`, after the sender has transferred as many tokens as it could.
        case answer(QuotaOffer)
    }

    public let key: DatabaseKey
    public let content: Content

    public static let perMessageMax = 256

    public init(_ key: DatabaseKey, _ content: Content) {
        self.key = key
        self.content = content
    }

    init?(_ reader: inout ByteReader) {
        key = DatabaseKey(database: Int(reader.byte()), key: reader.lengthPrefixed().array)
        func number() -> Int64 { QuotaLedger.bounded(Int64(clamping: reader.varint())) }
        switch reader.byte() {
        case 0: content = .offer(QuotaOffer(&reader))
        case 1: content = .question(life: number(), wanted: number(), needed: number())
        case 2: content = .answer(QuotaOffer(&reader))
        default: return nil
        }
        guard key.database < Limits.databasesMax else { return nil }
    }

    func encode(to out: inout ByteBuffer) {
        key.key.withView { out.appendKeyName(database: UInt8(key.database), $0) }
        switch content {
        case .offer(let offer), .answer(let offer):
            out.append(UInt8(content == .offer(offer) ? 0 : 2))
            offer.encode(to: &out)
        case .question(let life, let wanted, let needed):
            out.append(UInt8(1))
            for number in [life, wanted, needed] { out.append(varint: UInt64(clamping: number)) }
        }
    }
}

/// A node's statement about its shares of rate quotas. It is part of a heartbeat, so it arrives after all of the
/// sender's earlier transfers and bookings.
public struct ShareReport: Equatable, Sendable {
    /// The sender divides every rate among at least these nodes.
    public var nodes: [UInt8] = []
    /// The sender may have spent tokens recently that it has not booked.
    public var hasUnbookedUse = false
    /// The sender retires no node sooner than this after its last acknowledgement to that node.
    public var isolationMilliseconds: Int64 = 0

    public init() {}

    init(_ reader: inout ByteReader) {
        nodes = reader.view(Int(reader.byte())).array
        hasUnbookedUse = reader.byte() != 0
        isolationMilliseconds = QuotaLedger.bounded(Int64(clamping: reader.varint()))
    }

    func encode(to out: inout ByteBuffer) {
        out.append(UInt8(nodes.count))
        out.append(nodes)
        out.append(UInt8(hasUnbookedUse ? 1 : 0))
        out.append(varint: UInt64(isolationMilliseconds))
    }
}
