/// The entries of a node's log, in one piece.
import A2Base

public struct SimLog {
    public private(set) var entries: [SimEntry] = []

    public init() {}

    /// Appends the entries that `node` has logged since they were last taken.
    public mutating func drain(_ node: SimNode) { entries += node.takeEntries() }
}
