/// The age of the oldest write of a peer that this node may lack. All times are milliseconds of the monotonic clock.
///
/// A heartbeat follows all writes that its sender made before it. So the lag is known exactly when a heartbeat is
/// applied, and grows with the time once the next one is overdue.
import A2Base

public struct StreamLag: Equatable, Sendable {
    /// This node has all writes that the peer made before this time.
    public let coveredAt: MonotonicTime
    private let measuredMilliseconds: Int64
    private let due: MonotonicTime

    /// For a peer whose heartbeats have not arrived yet.
    public init(coveredAt: MonotonicTime) {
        self.coveredAt = coveredAt
        measuredMilliseconds = 0
        due = .distantPast
    }

    /// A heartbeat that was made at `coveredAt` is applied now.
    public init(coveredAt: MonotonicTime, intervalMilliseconds: Int64, _ now: Moment) {
        self.coveredAt = coveredAt
        measuredMilliseconds = max(now.monotonic - coveredAt, 0)
        due = now.monotonic + intervalMilliseconds * 3 / 2
    }

    public func milliseconds(at present: MonotonicTime) -> Int64 {
        present <= due ? measuredMilliseconds : max(present - coveredAt, 0)
    }
}
