/// The part of a member's row from which the nodes derive their shares of a quota.
import A2Base
import A2CRDT

/// A row's quota state. Times are Unix milliseconds, or 0 for never; two versions merge by the maximum of each.
public struct MemberShares: Equatable, Sendable {
    /// When the node detected that it had lost the state of an earlier process, because its directory is new or a copy.
    public var forgotMilliseconds: Int64 = 0
    /// When every other node had reduced its own share to make room for this node's.
    public var admittedMilliseconds: Int64 = 0
    /// The latest time, as of this node's admission, at which any node lost its state or retired. Until then, that
    /// node's share may have been spent without a record.
    public var restsFromMilliseconds: Int64 = 0
    /// The time from which the node is certain to spend no more tokens.
    public var retiredMilliseconds: Int64 = 0
    /// The node left voluntarily, or an operator declared it dead.
    public var isOff = false

    public init() {}

    init(_ reader: inout ByteReader) {
        func time() -> Int64 { QuotaLedger.bounded(Int64(clamping: reader.varint())) }
        forgotMilliseconds = time()
        admittedMilliseconds = time()
        restsFromMilliseconds = time()
        retiredMilliseconds = time()
        isOff = reader.byte() != 0
    }

    func encode(to out: inout ByteBuffer) {
        for time in [forgotMilliseconds, admittedMilliseconds, restsFromMilliseconds, retiredMilliseconds] {
            out.append(varint: UInt64(clamping: time))
        }
        out.append(UInt8(isOff ? 1 : 0))
    }

    public mutating func formJoin(_ other: MemberShares) {
        forgotMilliseconds = max(forgotMilliseconds, other.forgotMilliseconds)
        admittedMilliseconds = max(admittedMilliseconds, other.admittedMilliseconds)
        restsFromMilliseconds = max(restsFromMilliseconds, other.restsFromMilliseconds)
        retiredMilliseconds = max(retiredMilliseconds, other.retiredMilliseconds)
        isOff = isOff || other.isOff
    }
}
