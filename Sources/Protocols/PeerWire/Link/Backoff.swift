/// Exponential backoff with full jitter for redialling, so that nodes that lost the same peer do not all reconnect at
/// once.
import A2Base

public struct Backoff: Equatable, Sendable {
    public let millisecondsMin: Int64
    public let millisecondsMax: Int64
    /// The upper bound of the next delay.
    public private(set) var boundMilliseconds: Int64

    public init(millisecondsMin: Int64 = 100, millisecondsMax: Int64 = 5000) {
        precondition(millisecondsMin > 0 && millisecondsMax >= millisecondsMin, "a back-off of no time")
        self.millisecondsMin = millisecondsMin
        self.millisecondsMax = millisecondsMax
        boundMilliseconds = millisecondsMin
    }

    /// Records a failed attempt: returns the milliseconds to wait before the next one, and doubles the bound.
    public mutating func failed(_ random: inout SeededRandom) -> Int64 {
        let delay = 1 + Int64(random.below(Int(boundMilliseconds)))
        boundMilliseconds = min(boundMilliseconds * 2, millisecondsMax)
        return delay
    }

    /// The delay after the peer has refused the link. Only an operator can fix that, so it uses the longest bound.
    public mutating func refused(_ random: inout SeededRandom) -> Int64 {
        boundMilliseconds = millisecondsMax
        return failed(&random)
    }

    /// Resets the delay to its minimum. Call after a completed handshake, not on connect: a peer that accepts and then
    /// drops the connection would otherwise be redialled without a pause.
    public mutating func succeeded() { boundMilliseconds = millisecondsMin }
}
