/// How many copies of a partition a command involves.
import A2Options

public enum Consistency: UInt8, Sendable, CaseIterable {
    /// Only the copy on the node that runs the command.
    case local
    /// A majority of the copies in the region; see `QuorumExchange`.
    case quorum
    /// All copies in the region whose nodes are alive, however few.
    case reachable

    /// The level of connections that have not chosen one.
    public init(_ settings: Settings) {
        self = Self.allCases.first { $0.name == settings.text(.consistency) } ?? .local
    }

    public var name: String {
        switch self {
        case .local: "local"
        case .quorum: "quorum"
        case .reachable: "reachable"
        }
    }
}
