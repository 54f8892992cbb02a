/// The state of one direction of a link between two nodes, as A2.PEERS reports it. The worst is first.
public enum LinkState: String, CaseIterable, Sendable {
    case down, connecting
    /// The link is open, and its receiving node is fetching the writes that it has missed.
    case syncing
    case up

    /// Whether the link carries data.
    public var isOpen: Bool { self == .up || self == .syncing }
}
