/// The keys that anti-entropy cannot repair, because their copies have equal stamps and no value has a majority.
import A2CRDT

public struct DisputeReport: Equatable, Sendable {
    public struct Difference: Equatable, Sendable {
        /// The holder whose copy differs from that of this node.
        public let node: UInt8
        public let tie: CellTie

        public init(node: UInt8, tie: CellTie) {
            self.node = node
            self.tie = tie
        }
    }

    public private(set) var keyCount = 0
    /// The differences of the first `listedKeysMax` keys.
    public private(set) var differences: [Difference] = []

    public static let listedKeysMax = 100

    public init() {}

    /// Adds the differences of one key, if it has any.
    public mutating func add(_ ofKey: [Difference]) {
        guard !ofKey.isEmpty else { return }
        keyCount += 1
        if keyCount <= Self.listedKeysMax { differences += ofKey }
    }
}
