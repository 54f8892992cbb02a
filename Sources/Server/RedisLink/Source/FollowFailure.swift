/// Why following a Redis server has stopped.

public enum FollowFailure: Error, CustomStringConvertible {
    /// Connecting again may help.
    case link(String)
    /// The operator has to act.
    case stop(String)
    case cancelled

    public var description: String {
        switch self {
        case .link(let reason), .stop(let reason): reason
        case .cancelled: "another command has replaced the order"
        }
    }

    /// The advice in error messages that tells the operator how to resume a follower that has stopped.
    public static let remedy = "Remove the cause, then repeat REPLICAOF with FORCE, or a2 migrate with --force"

    public static func linking<Value, Failure: Error>(_ body: () throws(Failure) -> Value) throws(FollowFailure)
        -> Value
    {
        do { return try body() } catch { throw .link("\(error)") }
    }
}
