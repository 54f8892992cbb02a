/// Which nodes have a share of every rate, as the member table says it.
///
/// A share belongs to a node id, whichever generation writes. A node counts from its first row until all its rows are retired.
import Base
import CRDT

/// A row's part in that. Times are Unix milliseconds and 0 for never; two versions merge by the maximum of each.
public struct ShareRecord: Equatable, Sendable {
    /// When the node found that it had lost what an earlier process knew: its directory is new, or a copy.
    public var forgotMilliseconds: Int64 = 0
    /// When every other node had made room for it.
    public var admittedMilliseconds: Int64 = 0
    /// The last time before that at which a node forgot or retired: tokens of its share may have been spent unseen until then.
    public var restsFromMilliseconds: Int64 = 0
    /// From when on it surely spends nothing.
    public var retiredMilliseconds: Int64 = 0
    /// It has left by itself, or an operator has said that it is dead.
    public var isOff = false

    public init() {}

    init(_ reader: inout ByteReader) {
        func time() -> Int64 { QuotaLedger.bounded(Int64(clamping: reader.varint())) }
        (forgotMilliseconds, admittedMilliseconds, restsFromMilliseconds, retiredMilliseconds) = (
            time(), time(), time(), time()
        )
        isOff = reader.byte() != 0
    }

    func encode(to out: inout ByteBuffer) {
        for time in [forgotMilliseconds, admittedMilliseconds, restsFromMilliseconds, retiredMilliseconds] {
            out.append(varint: UInt64(clamping: time))
        }
        out.append(UInt8(isOff ? 1 : 0))
    }

    mutating func formJoin(_ other: ShareRecord) {
        forgotMilliseconds = max(forgotMilliseconds, other.forgotMilliseconds)
        admittedMilliseconds = max(admittedMilliseconds, other.admittedMilliseconds)
        restsFromMilliseconds = max(restsFromMilliseconds, other.restsFromMilliseconds)
        retiredMilliseconds = max(retiredMilliseconds, other.retiredMilliseconds)
        isOff = isOff || other.isOff
    }
}

/// All rows of one node id.
public struct Shareholder: Sendable {
    public enum Presence: Equatable, Sendable {
        case present(Replica)
        /// It may not know that, and go on spending.
        case gone(isOff: Bool)
        case retired
    }

    public let node: UInt8
    public let presence: Presence
    /// Over the rows of its present directory; of a node that is gone, over all.
    public private(set) var record = ShareRecord()
    /// It had another directory before, and has not noticed yet.
    public let hasUnnotedLoss: Bool
    /// By A2.LEAVE, and its share has never rested.
    public let hasLeftInOrder: Bool

    /// `rows` are not empty. `incarnation` is of the process that asks about itself.
    init(_ rows: [MemberEntry], incarnation: UInt128?) {
        let present = rows.last { !$0.status.isGone && $0.incarnation == incarnation ?? $0.incarnation }
        let own = rows.filter { Incarnation.isOfOneDirectory($0.incarnation, present?.incarnation ?? $0.incarnation) }
        let open = rows.filter { $0.shares.retiredMilliseconds == 0 }
        node = rows[0].replica.node
        presence =
            present.map { .present($0.replica) }
            ?? (open.isEmpty ? .retired : .gone(isOff: open.allSatisfy(\.shares.isOff)))
        for row in own { record.formJoin(row.shares) }
        hasLeftInOrder = rows.allSatisfy {
            $0.status == .left && $0.shares.isOff && $0.shares.restsFromMilliseconds == 0
        }
        hasUnnotedLoss = own.count < rows.count && record.forgotMilliseconds == 0
    }

    public var replica: Replica? { if case .present(let replica) = presence { replica } else { nil } }
    /// A newcomer that is admitted after a loss has no part in budgets made before: the lost node may have sold without counting it.
    public var owner: QuotaOwner {
        QuotaOwner(node, life: max(record.forgotMilliseconds, record.restsFromMilliseconds))
    }

    public var isAdmitted: Bool {
        replica != nil && !hasUnnotedLoss && record.admittedMilliseconds > record.forgotMilliseconds
    }
}

extension MemberTable {
    /// Ascending by node id.
    public func shareholders(own: PeerIdentity) -> [Shareholder] {
        Dictionary(grouping: entries, by: \.replica.node).sorted { $0.key < $1.key }.map {
            Shareholder($0.value, incarnation: $0.key == own.replica.node ? own.incarnation : nil)
        }
    }

    /// Raises parts of the standing of some rows. Returns whether that changed one.
    @discardableResult
    public mutating func raiseShares(where isMeant: (MemberEntry) -> Bool, _ raise: (inout ShareRecord) -> Void)
        -> Bool
    {
        var rows = entries.filter(isMeant)
        for index in rows.indices { raise(&rows[index].shares) }
        return merge(rows)
    }
}

extension [Shareholder] {
    /// Whether these nodes are all, or more than half; of two halves the one with the lowest id. A newcomer counts in the total
    /// at once, and as a voice when it is admitted. An expelled node counts in the total until it is retired.
    public func hasMajority(of nodes: [UInt8]) -> Bool {
        let all = filter { $0.presence != .retired }
        let voices = all.filter { $0.isAdmitted && nodes.contains($0.node) }
        return all.allSatisfy { nodes.contains($0.node) } || 2 * voices.count > all.count
            || 2 * voices.count == all.count && voices.first?.node == all.first?.node
    }
}
