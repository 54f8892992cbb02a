/// What the clients and peers of a node have met in the last ten seconds.
import A2Base

/// An error reply to an application.
public struct CommandFailure: Equatable, Sendable {
    public let code: [UInt8]
    /// The index of the command's row, if it is known.
    public let row: Int?
    public let user: [UInt8]?
}

/// A connection that ended before its first command.
public struct ConnectionFailure: Equatable, Sendable {
    public let reason: String
    public let host: String

    public init(reason: String, address: String) {
        self.reason = reason
        host = String(address[..<(address.lastIndex(of: ":") ?? address.endIndex)])
    }
}

public struct RecentActivity: Sendable {
    public enum Counter: CaseIterable, Sendable {
        case commands, forwardedRequests, connections, loopCPUMicroseconds, writesWithoutMemory, uncertainWrites
        case forks, framesAhead, divergedKeys, clusterConflicts, blockingLoadMicroseconds
    }

    public struct Period: Sendable {
        public var milliseconds: Int64 = 0
        public var counts: [Counter: UInt64] = [:]
        /// The execution times of the commands of applications.
        public var latency = LoopStatistics.Row()
        public var failures = FrequentValues<CommandFailure>()
        public var refusals = FrequentValues<ConnectionFailure>()
        public var failedHandshakes = FrequentValues<ConnectionFailure>()

        public subscript(counter: Counter) -> Int { Int(clamping: counts[counter] ?? 0) }

        fileprivate mutating func add(_ other: Period) {
            milliseconds += other.milliseconds
            counts.merge(other.counts, uniquingKeysWith: &+)
            latency.calls &+= other.latency.calls
            latency.histogram = zip(latency.histogram, other.latency.histogram).map(&+)
            failures.merge(other.failures)
            refusals.merge(other.refusals)
            failedHandshakes.merge(other.failedHandshakes)
        }
    }

    public var open = Period()
    /// Oldest first.
    private var closed: [Period] = []
    private var start: (milliseconds: Int64, totals: [Counter: UInt64], latency: LoopStatistics.Row)?

    private static let periodsMax = 10

    public var sum: Period { closed.reduce(into: open) { $0.add($1) } }

    /// Call once a second, with the counts since the node started.
    public mutating func closePeriod(totals: [Counter: UInt64], latency: LoopStatistics.Row, nowMilliseconds now: Int64)
    {
        guard let start = exchange(&start, with: (now, totals, latency)) else { return }
        // CONFIG RESETSTAT resets some of them.
        func growth(_ current: UInt64, _ former: UInt64) -> UInt64 { current >= former ? current - former : current }
        open.milliseconds = now - start.milliseconds
        open.counts = totals.merging(start.totals, uniquingKeysWith: growth)
        open.latency.histogram = zip(latency.histogram, start.latency.histogram).map(growth)
        open.latency.calls = open.latency.histogram.reduce(0, &+)
        closed = closed.suffix(Self.periodsMax - 1) + [exchange(&open, with: Period())]
    }
}
