/// Since when a node has been ready for clients. Sentinel clients are sent to the node with the earliest time.
///
/// Nodes compare the times that they have announced to each other, so they agree whatever their clocks say. A node that
/// has probably lost its clients to another resets its time, so that it attracts no clients when it returns.
import A2Base

public struct Seniority: Sendable {
    /// The size of a node's side of a network partition, compared with the other side.
    public enum Side: Sendable {
        case larger, equal, smaller

        /// Each element says whether another member is reachable. The region decides, and on a tie the whole cluster.
        public init(region: [Bool], elsewhere: [Bool]) {
            func lead(_ others: [Bool]) -> Int { others.reduce(1) { $0 + ($1 ? 1 : -1) } }
            let deciding = lead(region) != 0 ? lead(region) : lead(region + elsewhere)
            self = deciding > 0 ? .larger : deciding == 0 ? .equal : .smaller
        }
    }

    private enum Episode {
        case none
        /// The sides are equal. The node waits to see whether clients still reach it.
        case undecided(since: MonotonicTime, clientBytes: UInt64)
        case decided
    }

    /// The Unix time since which the node counts as ready; 0 while it is not ready.
    public private(set) var readyUnixMilliseconds: UInt64 = 0
    private var episode = Episode.none

    private static let decisionMilliseconds: Int64 = 1000

    public init() {}

    /// Updates the ready time. `clientBytes` is the running total of input from clients; in an even split, its growth
    /// shows that clients still reach this node.
    public mutating func update(isReady: Bool, side: Side, clientBytes: UInt64, _ now: Moment) {
        var startsAgain = readyUnixMilliseconds == 0
        switch (side, episode) {
        case (.larger, _): episode = .none
        case (_, .decided): break
        case (.smaller, _):
            episode = .decided
            startsAgain = true
        case (.equal, .none):
            episode = .undecided(since: now.monotonic, clientBytes: clientBytes)
        case (.equal, .undecided(let since, let bytes)):
            guard now.monotonic - since >= Self.decisionMilliseconds else { break }
            episode = .decided
            startsAgain = startsAgain || bytes == clientBytes
        }
        if !isReady {
            readyUnixMilliseconds = 0
        } else if startsAgain {
            readyUnixMilliseconds = UInt64(max(now.unixMilliseconds, 1))
        }
    }

    /// Raises this node's ready time above `other`, a peer's ready time, so that a slow clock cannot make a newcomer
    /// older than a node that was ready before it.
    public mutating func rank(after other: UInt64) {
        if readyUnixMilliseconds != 0, other < .max { readyUnixMilliseconds = max(readyUnixMilliseconds, other + 1) }
    }
}
