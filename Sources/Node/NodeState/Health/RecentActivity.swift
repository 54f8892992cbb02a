/// The errors, delays and load of a node in the last ten seconds, and its usual load over the last ten minutes.
import A2Base

/// An error reply to an application.
public struct CommandFailure: Equatable, Sendable {
    public let code: [UInt8]
    /// The index of the command's row, if it is known.
    public let row: Int?
    public let user: [UInt8]?
}

/// A connection that the node has refused or closed, or a login that has failed.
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
        case forks, supersededContacts, framesAhead, divergedKeys, clusterConflicts, blockingLoadMicroseconds
        case outsiderContacts, hits, misses, evictions, commandTicks, clientBytes
    }

    public struct Period: Sendable {
        public var milliseconds: Int64 = 0
        public var counts: [Counter: UInt64] = [:]
        /// The execution times of the commands of applications.
        public var latency = LoopStatistics.Row()
        /// How long the clients of applications have waited for replies. `longWaits` has the long waits by cause.
        public var waits = LoopStatistics.Row()
        public var longWaits = FrequentValues<WaitCause>()
        /// The number of one-second periods in which more than one wait in a hundred was long.
        public fileprivate(set) var slowPeriodCount = 0
        public var failures = FrequentValues<CommandFailure>()
        public var refusals = FrequentValues<ConnectionFailure>()
        public var failedHandshakes = FrequentValues<ConnectionFailure>()
        /// The `reason` of each failure holds the user's name.
        public var failedLogins = FrequentValues<ConnectionFailure>()
        public var droppedClients = FrequentValues<ConnectionFailure>()
        public fileprivate(set) var samples: [LoadSample] = []
        /// The number of one-second periods that ended much too late. `lateMilliseconds` is the sum of their delays.
        public fileprivate(set) var lateCount = 0
        public fileprivate(set) var lateMilliseconds: Int64 = 0

        public subscript(counter: Counter) -> Int { Int(clamping: counts[counter] ?? 0) }

        fileprivate mutating func add(_ other: Period) {
            milliseconds += other.milliseconds
            counts.merge(other.counts, uniquingKeysWith: &+)
            latency.add(other.latency)
            waits.add(other.waits)
            longWaits.merge(other.longWaits)
            slowPeriodCount += other.slowPeriodCount
            samples += other.samples
            lateCount += other.lateCount
            lateMilliseconds += other.lateMilliseconds
            failedLogins.merge(other.failedLogins)
            droppedClients.merge(other.droppedClients)
            failures.merge(other.failures)
            refusals.merge(other.refusals)
            failedHandshakes.merge(other.failedHandshakes)
        }
    }

    /// The median rates of ten seconds, which a short burst does not change. All are per second.
    public struct Level: Sendable {
        public let requests: Double
        public let ticks: Double
        public let bytes: Double
        public let errors: Double
        public let hits: Double
        public let misses: Double
        public let busiestClient: ClientOrigin?

        fileprivate init<Source>(of sources: [Source], busiestClient: ClientOrigin?, _ rates: (Source) -> [Double]) {
            let all = sources.map(rates)
            let medians = (0..<6).map { place in all.map { $0[place] }.sorted()[all.count / 2] }
            requests = medians[0]
            ticks = medians[1]
            bytes = medians[2]
            errors = medians[3]
            hits = medians[4]
            misses = medians[5]
            self.busiestClient = busiestClient
        }
    }

    public var open = Period()
    /// The levels of the last ten minutes, oldest first.
    private var levels: [Level] = []
    private var closedCount = 0
    /// Oldest first.
    private var closed: [Period] = []
    private var start:
        (milliseconds: Int64, totals: [Counter: UInt64], latency: LoopStatistics.Row, waits: LoopStatistics.Row)?

    private static let periodsMax = 10
    private static let levelsMax = 60
    private static let samplesPerPeriodMax = 512

    public var sum: Period { closed.reduce(into: open) { $0.add($1) } }

    public mutating func add(_ sample: LoadSample) {
        if open.samples.count < Self.samplesPerPeriodMax { open.samples.append(sample) }
    }

    /// The present load, and the usual load before the last minute. A node that has just started uses its first seconds
    /// as the usual load. Nil until there are two levels.
    public var change: (usual: Level, present: Level)? {
        guard levels.count >= 2 else { return nil }
        let earlier = Array(levels.prefix(max(levels.count - 6, min(levels.count - 1, 3))))
        let usual = Level(of: earlier, busiestClient: earlier.last { $0.busiestClient != nil }?.busiestClient) {
            [$0.requests, $0.ticks, $0.bytes, $0.errors, $0.hits, $0.misses]
        }
        return (usual, level)
    }

    private var level: Level {
        Level(of: closed, busiestClient: closed.flatMap(\.samples).largest(.requests, by: \.client)) { period in
            [
                period[.commands] &+ period[.forwardedRequests], period[.commandTicks], period[.clientBytes],
                period.failures.total, period[.hits], period[.misses],
            ].map { Double($0) * 1000 / Double(max(period.milliseconds, 1)) }
        }
    }

    /// Call once a second, with the counts since the node started.
    public mutating func closePeriod(
        totals: [Counter: UInt64], latency: LoopStatistics.Row, waits: LoopStatistics.Row, nowMilliseconds now: Int64
    ) {
        guard let start = exchange(&start, with: (now, totals, latency, waits)) else { return }
        open.milliseconds = now - start.milliseconds
        open.counts = totals.merging(start.totals, uniquingKeysWith: growth)
        open.latency = latency.growth(since: start.latency)
        open.waits = waits.growth(since: start.waits)
        open.slowPeriodCount = open.longWaits.total > open.waits.calls / 100 ? 1 : 0
        if open.milliseconds >= 1800 {
            open.lateCount = 1
            open.lateMilliseconds = open.milliseconds - 1000
        }
        closed = closed.suffix(Self.periodsMax - 1) + [exchange(&open, with: Period())]
        closedCount += 1
        if closedCount.isMultiple(of: Self.periodsMax) { levels = levels.suffix(Self.levelsMax - 1) + [level] }
    }
}

/// The increase of a counter. If the counter has fallen, CONFIG RESETSTAT has reset it, and its whole value is the
/// increase.
private func growth(_ current: UInt64, _ former: UInt64) -> UInt64 { current >= former ? current - former : current }

extension LoopStatistics.Row {
    fileprivate mutating func add(_ other: Self) {
        calls &+= other.calls
        histogram = zip(histogram, other.histogram).map(&+)
    }

    fileprivate func growth(since former: Self) -> Self {
        var row = Self()
        row.histogram = zip(histogram, former.histogram).map(A2NodeState.growth)
        row.calls = row.histogram.reduce(0, &+)
        return row
    }
}
