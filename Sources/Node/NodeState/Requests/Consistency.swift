/// How many copies of a partition a command involves.
import A2Options

public enum Consistency: UInt8, Sendable, CaseIterable {
    /// Only that of the node that runs it.
    case local
    /// A majority of those in the region; see `QuorumExchange`.
    case quorum

    /// The level of connections that have not chosen one.
    public init(_ settings: Settings) { self = settings.text(.consistency) == Self.quorum.name ? .quorum : .local }

    public var name: String {
        switch self {
        case .local: "local"
        case .quorum: "quorum"
        }
    }
}
