/// A row of the member table: the state of one replica under one incarnation.
///
/// Rows merge field by field, each by a maximum. The status only rises, so a late message cannot bring a departed node
/// back under the same incarnation. Of concurrent expels the later cut wins. Name, region, address and client port come
/// from the higher epoch. Only the node itself changes its placement options, so they have a version of their own.
import A2Base

public enum MemberStatus: UInt8, Comparable, Sendable, CaseIterable {
    /// Not yet counted by every member, so its initial state may not be taken yet.
    case joining = 1
    /// Acknowledged by every member.
    case member = 2
    /// Another incarnation has taken over the replica.
    case replaced = 3
    /// Left voluntarily, after its peers had received its writes.
    case left = 4
    /// Was expelled. Only its writes up to the entry's cut are valid.
    case expelled = 5

    public static func < (left: MemberStatus, right: MemberStatus) -> Bool { left.rawValue < right.rawValue }

    /// Whether the replica is gone for good under this incarnation.
    public var isGone: Bool { self >= .replaced }

    /// The status as a verb phrase such as "has left", for messages.
    public var phrase: String {
        switch self {
        case .joining: "is joining"
        case .member: "is a member"
        case .replaced: "was replaced"
        case .left: "has left"
        case .expelled: "was expelled"
        }
    }

    public var name: String {
        switch self {
        case .joining: "joining"
        case .member: "member"
        case .replaced: "replaced"
        case .left: "left"
        case .expelled: "expelled"
        }
    }
}

/// A flag that any member may switch. Of two versions, the one that was switched more often wins.
public struct MergedFlag: Equatable, Sendable {
    var switchCount: UInt64 = 0

    public var isSet: Bool {
        get { switchCount % 2 == 1 }
        set { if newValue != isSet { switchCount = MemberTable.next(switchCount) } }
    }

    mutating func formJoin(_ other: MergedFlag) { switchCount = max(switchCount, other.switchCount) }
}

public struct MemberEntry: Equatable, Sendable {
    public var replica: Replica
    public var node: UInt8
    public var incarnation: UInt128
    public var name: String
    public var region: String
    public var address: PeerAddress
    public var status: MemberStatus
    /// Grows with every change of name, region, address or client port, and from one incarnation of a replica to the next.
    public var epoch: UInt64
    /// The last valid stamp of a departed replica; zero if all are valid.
    public var cut: Stamp
    /// An expel that waits for no member's acknowledgement.
    public var isForced: Bool
    /// The replica has departed, every member has all its writes, and they have all settled.
    public var isClosed: Bool
    /// Every member knows that the replica is closed (`isClosed`), so another incarnation may reuse the replica id.
    public var isFree: Bool
    /// The client port on the same host; 0 if not advertised.
    public var clientPort: UInt16
    public var shares = MemberShares()
    public var formats = MemberFormats()
    public var placement = PlacementOptions()
    /// Grows with every statement of `placement` by the node.
    public var placementVersion: UInt64 = 0
    public var claims = Claims()
    /// The member has been dead for `replace-after`, so its partitions get substitutes.
    public var overdue = MergedFlag()
    /// If set, no node may join under this member's name after the member has departed.
    public var retired = MergedFlag()

    public init(
        replica: Replica, incarnation: UInt128, name: String, region: String, address: PeerAddress,
        status: MemberStatus = .joining, epoch: UInt64 = 1, cut: Stamp = .zero, isForced: Bool = false,
        isClosed: Bool = false, isFree: Bool = false, clientPort: UInt16 = 0
    ) {
        self.replica = replica
        node = replica.impliedNode
        self.incarnation = incarnation
        self.name = name
        self.region = region
        self.address = address
        self.status = status
        self.epoch = epoch
        self.cut = cut
        self.isForced = isForced
        self.isClosed = isClosed
        self.isFree = isFree
        self.clientPort = clientPort
    }

    public init(_ identity: PeerIdentity, status: MemberStatus = .joining, epoch: UInt64 = 1) {
        self.init(
            replica: identity.replica, incarnation: identity.incarnation, name: identity.name,
            region: identity.region, address: identity.address, status: status, epoch: epoch,
            clientPort: identity.clientPort)
        node = identity.node
    }

    /// The node's number and, if it has one, its name, for messages.
    public var label: String { name.isEmpty ? "node \(node)" : "node \(node) (\(name))" }

    /// The name to show to users. A node without --name has its peer address as its name, which a user would mistake
    /// for the client address, so it is shown as "node-N".
    public var shownName: String { name == address.description ? "node-\(node)" : name }

    /// The host of the peer address, with the client port; nil if no client port is advertised.
    public var clientAddress: PeerAddress? { try? PeerAddress(host: address.host, port: Int(clientPort)) }

    /// Whether the row has fields that format level 1 lacks.
    var hasAdditions: Bool { claims != Claims() || overdue != MergedFlag() || retired != MergedFlag() }

    /// Orders two incarnations of a replica.
    func isOlder(than other: MemberEntry) -> Bool { (epoch, incarnation) < (other.epoch, other.incarnation) }

    /// The join of two versions of one row.
    mutating func formJoin(_ other: MemberEntry) {
        precondition(replica == other.replica && incarnation == other.incarnation, "rows of different members")
        if isDetailsOlder(than: other) {
            name = other.name
            region = other.region
            address = other.address
            clientPort = other.clientPort
            epoch = other.epoch
        }
        status = max(status, other.status)
        cut = max(cut, other.cut)
        isForced = isForced || other.isForced
        isClosed = isClosed || other.isClosed
        isFree = isFree || other.isFree
        shares.formJoin(other.shares)
        formats.formJoin(other.formats)
        claims.formJoin(other.claims)
        overdue.formJoin(other.overdue)
        retired.formJoin(other.retired)
        if placementVersion == other.placementVersion
            ? placement.precedes(other.placement) : placementVersion < other.placementVersion
        {
            placement = other.placement
            placementVersion = other.placementVersion
        }
    }

    private func isDetailsOlder(than other: MemberEntry) -> Bool {
        if epoch != other.epoch { return epoch < other.epoch }
        // Break a tie between concurrent changes in the same way on every node.
        if address != other.address {
            return (address.host, address.port) < (other.address.host, other.address.port)
        }
        return (name, region, clientPort) < (other.name, other.region, other.clientPort)
    }
}
