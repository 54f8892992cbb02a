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
    /// This and `lease` are empty below `FormatLevel.third`.
    public var takeovers = TakeoverNotice()
    public var lease = LeaseStatement()

    private static let offFlag: UInt8 = 1
    private static let extensionFlag: UInt8 = 2

    public init() {}

    init(_ reader: inout ByteReader) {
        func time() -> Int64 { QuotaLedger.bounded(Int64(clamping: reader.varint())) }
        forgotMilliseconds = time()
        admittedMilliseconds = time()
        restsFromMilliseconds = time()
        retiredMilliseconds = time()
        let flags = reader.byte()
        isOff = flags & Self.offFlag != 0
        guard flags & Self.extensionFlag != 0 else { return }
        takeovers = TakeoverNotice(tick: reader.varint(), unaware: reader.view(Int(reader.byte())).array)
        lease = LeaseStatement(lengthMilliseconds: time(), statedMilliseconds: time())
    }

    func encode(to out: inout ByteBuffer) {
        for time in [forgotMilliseconds, admittedMilliseconds, restsFromMilliseconds, retiredMilliseconds] {
            out.append(varint: UInt64(clamping: time))
        }
        let isExtended = takeovers != TakeoverNotice() || lease != LeaseStatement()
        out.append((isOff ? Self.offFlag : 0) | (isExtended ? Self.extensionFlag : 0))
        guard isExtended else { return }
        out.append(varint: takeovers.tick)
        out.append(UInt8(takeovers.unaware.count))
        out.append(takeovers.unaware)
        for time in [lease.lengthMilliseconds, lease.statedMilliseconds] { out.append(varint: UInt64(clamping: time)) }
    }

    public mutating func formJoin(_ other: MemberShares) {
        forgotMilliseconds = max(forgotMilliseconds, other.forgotMilliseconds)
        admittedMilliseconds = max(admittedMilliseconds, other.admittedMilliseconds)
        restsFromMilliseconds = max(restsFromMilliseconds, other.restsFromMilliseconds)
        retiredMilliseconds = max(retiredMilliseconds, other.retiredMilliseconds)
        isOff = isOff || other.isOff
        takeovers.formJoin(other.takeovers)
        if (other.lease.statedMilliseconds, other.lease.lengthMilliseconds)
            > (lease.statedMilliseconds, lease.lengthMilliseconds)
        {
            lease = other.lease
        }
    }
}

/// Says that the row's replica has announced takeovers of rates in its frames up to `tick`. The later tick wins a merge.
public struct TakeoverNotice: Equatable, Sendable {
    public private(set) var tick: UInt64 = 0
    /// The nodes that may lack those frames, and so must not renew their leases. Each removes itself.
    public var unaware: [UInt8] = []

    public init() {}

    public init(tick: UInt64, unaware: [UInt8]) {
        self.tick = tick
        self.unaware = Set(unaware).sorted()
    }

    public mutating func formJoin(_ other: TakeoverNotice) {
        if other.tick > tick { self = other }
        if other.tick == tick { unaware.removeAll { !other.unaware.contains($0) } }
    }
}

/// The longest spending lease that the node takes. The others wait that long for it, even if they have been restarted
/// with a shorter `quota-isolation` since. The later statement wins a merge.
public struct LeaseStatement: Equatable, Sendable {
    public private(set) var lengthMilliseconds: Int64 = 0
    public private(set) var statedMilliseconds: Int64 = 0

    public init() {}

    public init(lengthMilliseconds: Int64, statedMilliseconds: Int64) {
        self.lengthMilliseconds = lengthMilliseconds
        self.statedMilliseconds = statedMilliseconds
    }
}
