/// How a node holds a partition. In a cluster that is not spread, every node has every partition confirmed.
///
///     absent → filling → serving → confirmed ⇄ leaving → absent

public enum HoldingPhase: UInt8, CaseIterable, Sendable {
    case absent
    /// The node receives frames, and waits for the state of a complete holder: its base.
    case filling
    /// The node has its base. Some members have not confirmed yet that it has their writes too.
    case serving
    case confirmed
    /// The plan names other holders. The partition is dropped once they have everything that this node gave out.
    case leaving

    public var isHeld: Bool { self != .absent }
    public var takesClients: Bool { self == .serving || self == .confirmed }
    /// Whether the node's fences and its stable and settle cuts are valid for this partition, so that its state can be
    /// another node's base.
    public var isComplete: Bool { self == .confirmed || self == .leaving }

    /// The copy has all earlier writes, so a tool may read it.
    public var hasData: Bool { takesClients || isComplete }

    public var name: String {
        switch self {
        case .absent: "absent"
        case .filling: "filling"
        case .serving: "serving"
        case .confirmed: "confirmed"
        case .leaving: "leaving"
        }
    }
}
