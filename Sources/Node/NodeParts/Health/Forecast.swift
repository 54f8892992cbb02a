/// Predicts when a resource runs out. A bulk load, a snapshot or a burst must not look like a trend, so the free amount
/// has to shrink in each of several periods, and the slowest of those rates is used. Short periods find a fast leak,
/// and long ones a slow leak.
import A2Base

public struct Forecast: Sendable {
    public enum Resource: String, CaseIterable, Sendable {
        case memory, disk, connections, descriptors

        public var isInBytes: Bool { self == .memory || self == .disk }
    }

    public struct Shortage: Sendable {
        public let lossPerMinute: Int
        public let leftMilliseconds: Int64
    }

    private struct Series {
        let periodMilliseconds: Int64
        /// A shortage that is further away than this is not reported, because these periods are too short to predict
        /// it.
        let horizonMilliseconds: Int64
        /// The most that was free in each period, oldest first. The last one is unfinished.
        var periods: [(start: MonotonicTime, peak: Int)] = []

        static let finishedCount = 4

        mutating func note(_ free: Int, _ now: MonotonicTime) {
            guard let open = periods.last, now - open.start < periodMilliseconds else {
                periods = periods.suffix(Self.finishedCount) + [(now, free)]
                return
            }
            periods[periods.count - 1].peak = max(open.peak, free)
        }

        func shortage(free: Int) -> Shortage? {
            let finished = periods.dropLast()
            guard finished.count == Self.finishedCount, 1..<max(finished[finished.count - 1].peak, 1) ~= free else {
                return nil
            }
            let rates = zip(finished, finished.dropFirst()).map {
                Double($0.peak - $1.peak) / Double($1.start - $0.start)
            }
            guard let rate = rates.min(), rate > 0, case let left = Double(free) / rate,
                left < Double(horizonMilliseconds)
            else { return nil }
            return Shortage(
                lossPerMinute: Int(min(rate * 60_000, 1e18).rounded()), leftMilliseconds: Int64(left.rounded()))
        }
    }

    private var series: [Series]
    private var free = 0

    /// Applications load data for minutes, but open their connections within seconds. So the shortest periods predict
    /// only five minutes ahead for memory and disk, and an hour for connections and descriptors.
    public init(of resource: Resource) {
        series = [
            Series(periodMilliseconds: 3000, horizonMilliseconds: resource.isInBytes ? 300_000 : 3_600_000),
            Series(periodMilliseconds: 30_000, horizonMilliseconds: 3 * 3_600_000),
            Series(periodMilliseconds: 240_000, horizonMilliseconds: 86_400_000),
        ]
    }

    /// Records the free amount. Nil clears the history: the resource cannot run out, or its present use shows no trend.
    public mutating func note(free: Int?, now: MonotonicTime) {
        self.free = max(free ?? 0, 0)
        for index in series.indices {
            if free == nil { series[index].periods = [] } else { series[index].note(self.free, now) }
        }
    }

    public var shortage: Shortage? { series.lazy.compactMap { $0.shortage(free: free) }.first }
}
