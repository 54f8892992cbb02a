/// The entries of a node's log, in one piece.
import A2Base

public struct SimLog {
    public private(set) var entries: [SimEntry] = []

    public init() {}

    /// Takes what has been entered since the last time.
    public mutating func drain(_ node: SimNode) { entries += node.takeEntries() }
}
