/// The age of the oldest write of a peer that this node may lack. All times are milliseconds of the monotonic clock.
///
/// A heartbeat follows all writes that its sender made before it. So the lag is known exactly when a heartbeat is
/// applied, and grows with the time once the next one is overdue.

public struct StreamLag: Equatable, Sendable {
    /// This node has all writes that the peer made before this time.
    public let coveredMilliseconds: Int64
    private let measuredMilliseconds: Int64
    private let dueMilliseconds: Int64

    /// For a peer whose heartbeats have not arrived yet.
    public init(coveredMilliseconds: Int64) {
        self.coveredMilliseconds = coveredMilliseconds
        measuredMilliseconds = 0
        dueMilliseconds = .min
    }

    /// A heartbeat that was made at `coveredMilliseconds` is applied now.
    public init(coveredMilliseconds: Int64, intervalMilliseconds: Int64, _ now: Moment) {
        self.coveredMilliseconds = coveredMilliseconds
        measuredMilliseconds = max(now.monotonicMilliseconds - coveredMilliseconds, 0)
        dueMilliseconds = now.monotonicMilliseconds + intervalMilliseconds * 3 / 2
    }

    public func milliseconds(at present: Int64) -> Int64 {
        present <= dueMilliseconds ? measuredMilliseconds : max(present - coveredMilliseconds, 0)
    }
}
