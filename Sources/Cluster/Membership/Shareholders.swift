/// Derives from the member table which nodes hold a share of every rate quota.
///
/// A share belongs to a node id, whichever replica writes. A node counts from its first row until all its rows are retired.
import A2Base
import A2CRDT
import A2PeerWire

/// All rows of one node id.
public struct Shareholder: Sendable {
    public enum Presence: Equatable, Sendable {
        case present(Replica)
        /// The node has departed, but may not know that and keep spending tokens. `isOff`: it is known to have stopped
        /// spending.
        case gone(isOff: Bool)
        case retired
    }

    public let node: UInt8
    public let presence: Presence
    /// The node's quota state, merged over the rows of its current data directory, or over all rows for a departed
    /// node.
    public private(set) var record = MemberShares()
    /// The node had another data directory before, and its present row does not record the loss of that directory yet.
    public let hasUnnotedLoss: Bool
    /// The node left by A2.LEAVE, and its share never had unrecorded spending.
    public let hasLeftInOrder: Bool

    /// `rows` are the rows of one node id, and must not be empty. `incarnation` is the calling process's own if that is
    /// its node id, and nil otherwise.
    public init(_ rows: [MemberEntry], incarnation: UInt128?) {
        let present = rows.last { !$0.status.isGone && $0.incarnation == (incarnation ?? $0.incarnation) }
        let own = rows.filter { Incarnation.isOfOneDirectory($0.incarnation, present?.incarnation ?? $0.incarnation) }
        let open = rows.filter { $0.shares.retiredMilliseconds == 0 }
        node = rows[0].node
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
    /// The identity under which the node holds quota tokens. After a data loss it has a new one, without a share in
    /// earlier budgets, because its former process may have spent tokens without a record.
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
        Dictionary(grouping: entries, by: \.node).sorted { $0.key < $1.key }.map {
            Shareholder($0.value, incarnation: $0.key == own.node ? own.incarnation : nil)
        }
    }

    /// Raises fields of the quota state of the selected rows. Returns whether any changed.
    @discardableResult
    public mutating func raiseShares(where isMeant: (MemberEntry) -> Bool, _ raise: (inout MemberShares) -> Void)
        -> Bool
    {
        self.raise(where: isMeant) { raise(&$0.shares) }
    }
}

extension [Shareholder] {
    /// Whether `nodes` are all shareholders or a majority of them; a tie goes to the half with the lowest id. A joiner
    /// counts in the total at once, but votes only when admitted. An expelled node counts in the total until it is
    /// retired.
    public func hasMajority(of nodes: [UInt8]) -> Bool {
        let all = filter { $0.presence != .retired }
        let voices = all.filter { $0.isAdmitted && nodes.contains($0.node) }
        return all.allSatisfy { nodes.contains($0.node) } || 2 * voices.count > all.count
            || 2 * voices.count == all.count && voices.first?.node == all.first?.node
    }
}
