/// The options in a node's row of the member table that decide which partitions it should hold.
import A2Base

public struct PlacementOptions: Equatable, Sendable {
    /// The number of holders of each partition in the node's region. Nil leaves that number to the region's other
    /// nodes.
    public var copies: UInt8?
    /// The failure domain; empty for none.
    public var zone: String
    /// The node's share of the copies, relative to the other nodes of its region. With 0, the node's partitions move to
    /// the others.
    public var weight: UInt16
    /// Set by A2.LEAVE. The node's partitions then move to the other nodes, even if these all have the weight 0.
    public var isLeaving = false

    public init(copies: UInt8? = nil, zone: String = "", weight: UInt16 = 100) {
        precondition(copies != 0, "a partition needs a holder")
        self.copies = copies
        self.zone = zone
        self.weight = weight
    }

    /// An arbitrary order that is the same on every node, to decide between statements of one version.
    func precedes(_ other: PlacementOptions) -> Bool {
        (copies ?? 0, zone, weight, isLeaving ? 1 : 0)
            < (other.copies ?? 0, other.zone, other.weight, other.isLeaving ? 1 : 0)
    }
}

extension MemberTable {
    /// Whether a member limits the number of copies, so that a node may lack partitions.
    public var isSpread: Bool { present.contains { $0.placement.copies != nil } }

    /// Makes a node's own row state these options. Returns whether the row has changed.
    @discardableResult
    public mutating func state(_ options: PlacementOptions, of replica: Replica, incarnation: UInt128) -> Bool {
        guard var entry = entry(of: replica, incarnation: incarnation), !entry.status.isGone,
            entry.placement != options
        else { return false }
        entry.placement = options
        entry.placementVersion = Self.next(entry.placementVersion)
        return merge([entry])
    }
}
