/// The errors, delays and load of a node in the last ten seconds, and its usual load over the last ten minutes.
import A2Base

/// An error reply to an application.
public struct CommandFailure: Equatable, Sendable {
    public enum Command: Equatable, Sendable {
        case row(Int)
        /// The name as the client has sent it, which may be a secret that was typed in the wrong place.
        case unknown(name: [UInt8])
        /// The error has replaced the reply of a command that was to run on another node.
        case forwarded
    }

    public let code: [UInt8]
    /// The whole error if it is a constant, which holds no data of a client. Otherwise empty.
    public let text: [UInt8]
    public let command: Command
    public let client: ClientOrigin?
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
        case outsiderContacts, hits, misses, evictions, commandTicks, clientBytes, oversleptMicroseconds
    }

    public struct Period: Sendable {
        public var milliseconds: Int64 = 0
        public var counts: [Counter: UInt64] = [:]
        /// The execution times of the commands of applications.
        public var latency = LoopStatistics.Row()
        /// How long the clients of applications have waited for replies. A cause without waits is left out.
        public var waits: [WaitCause: LoopStatistics.Row] = [:]
        public var failures = FrequentValues<CommandFailure>()
        public var refusals = FrequentValues<ConnectionFailure>()
        public var failedHandshakes = FrequentValues<ConnectionFailure>()
        /// The `reason` of each failure holds the user's name.
        public var failedLogins = FrequentValues<ConnectionFailure>()
        public var droppedClients = FrequentValues<ConnectionFailure>()
        public fileprivate(set) var samples: [LoadSample] = []
        /// The number of one-second periods in which the process has run much too late. `lateMilliseconds` is the sum of their delays.
        public fileprivate(set) var lateCount = 0
        public fileprivate(set) var lateMilliseconds: Int64 = 0

        public subscript(counter: Counter) -> Int { Int(clamping: counts[counter] ?? 0) }

        /// The commands of applications, including those that have failed or have run on another node.
        public var requestCount: Int {
            self[.commands] &+ self[.forwardedRequests]
                &+ failures.count { if case .unknown = $0.command { true } else { false } }
        }

        public func waitSum(where isIncluded: (WaitCause) -> Bool = { _ in true }) -> LoopStatistics.Row {
            waits.reduce(into: LoopStatistics.Row()) { if isIncluded($1.key) { $0.add($1.value) } }
        }

        fileprivate mutating func add(_ other: Period) {
            milliseconds += other.milliseconds
            counts.merge(other.counts, uniquingKeysWith: &+)
            latency.add(other.latency)
            for (cause, row) in other.waits { waits[cause, default: LoopStatistics.Row()].add(row) }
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
        public let evictions: Double
        public let hits: Double
        public let misses: Double
        public let busiestClient: ClientOrigin?

        fileprivate init<Source>(of sources: [Source], busiestClient: ClientOrigin?, _ rates: (Source) -> [Double]) {
            let all = sources.map(rates)
            let medians = (0..<6).map { place in all.map { $0[place] }.sorted()[all.count / 2] }
            requests = medians[0]
            ticks = medians[1]
            bytes = medians[2]
            evictions = medians[3]
            hits = medians[4]
            misses = medians[5]
            self.busiestClient = busiestClient
        }
    }

    /// The counts since the node started.
    public struct Totals: Sendable {
        let counts: [Counter: UInt64]
        let latency: LoopStatistics.Row
        let waits: [WaitCause: LoopStatistics.Row]

        public init(counts: [Counter: UInt64], latency: LoopStatistics.Row, waits: [WaitCause: LoopStatistics.Row]) {
            self.counts = counts
            self.latency = latency
            self.waits = waits
        }
    }

    public var open = Period()
    /// The levels of the last ten minutes, oldest first.
    private var levels: [Level] = []
    private var closedCount = 0
    /// Oldest first.
    private var closed: [Period] = []
    private var start: (time: MonotonicTime, totals: Totals)?

    private static let periodsMax = 10
    private static let lateMillisecondsMin: Int64 = 200
    private static let levelsMax = 60
    private static let samplesPerPeriodMax = 512

    public init() {}

    public var sum: Period { closed.reduce(into: open) { $0.add($1) } }

    public var lastSecond: Period { closed.last ?? Period() }

    public mutating func add(_ sample: LoadSample) {
        if open.samples.count < Self.samplesPerPeriodMax { open.samples.append(sample) }
    }

    /// The present load, and the usual load before the last minute. A node that has just started uses its first seconds
    /// as the usual load. Nil until there are two levels.
    public var change: (usual: Level, present: Level)? {
        guard levels.count >= 2 else { return nil }
        let earlier = Array(levels.prefix(max(levels.count - 6, min(levels.count - 1, 3))))
        let usual = Level(of: earlier, busiestClient: earlier.last { $0.busiestClient != nil }?.busiestClient) {
            [$0.requests, $0.ticks, $0.bytes, $0.evictions, $0.hits, $0.misses]
        }
        return (usual, level)
    }

    private var level: Level {
        Level(of: closed, busiestClient: closed.flatMap(\.samples).largest(.requests, by: \.client)) { period in
            [
                period[.commands] &+ period[.forwardedRequests], period[.commandTicks], period[.clientBytes],
                period[.evictions], period[.hits], period[.misses],
            ].map { Double($0) * 1000 / Double(max(period.milliseconds, 1)) }
        }
    }

    /// Call once a second.
    public mutating func closePeriod(_ totals: Totals, now: MonotonicTime) {
        guard let start = exchange(&start, with: (now, totals)) else { return }
        open.milliseconds = now - start.time
        open.counts = totals.counts.merging(start.totals.counts, uniquingKeysWith: growth)
        open.latency = totals.latency.growth(since: start.totals.latency)
        for (cause, row) in totals.waits where row.calls != start.totals.waits[cause]?.calls {
            open.waits[cause] = row.growth(since: start.totals.waits[cause] ?? LoopStatistics.Row())
        }
        // A busy loop never oversleeps, and the timer of this call may fall into the moments in which the process runs.
        let late = max(open.milliseconds - 1000, Int64(open[.oversleptMicroseconds] / 1000))
        if late >= Self.lateMillisecondsMin {
            open.lateCount = 1
            open.lateMilliseconds = late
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
    mutating func add(_ other: Self) {
        calls &+= other.calls
        ticks &+= other.ticks
        histogram = zip(histogram, other.histogram).map(&+)
    }

    fileprivate func growth(since former: Self) -> Self {
        var row = Self()
        row.histogram = zip(histogram, former.histogram).map(A2NodeParts.growth)
        row.ticks = A2NodeParts.growth(ticks, former.ticks)
        row.calls = row.histogram.reduce(0, &+)
        return row
    }
}
