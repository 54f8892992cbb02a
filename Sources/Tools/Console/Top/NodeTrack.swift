/// Turns a node's successive readings into rates, latency percentiles and the history that `:top` draws.
import A2RESPClient

/// A histogram of command durations. Each bucket is keyed by its upper bound, and begins at half of that bound.
struct LatencyHistogram: Equatable {
    private var counts: [Int64: Int64] = [:]

    init() {}

    /// Parses "512=10,1024=3": nanoseconds and calls.
    init(_ text: String) {
        for part in InfoText.parts(of: text).prefix(64) {
            guard let bound = Int64(part.name), let count = Int64(part.value), bound > 0, count > 0 else { continue }
            counts[min(bound, 1 << 50)] = min(count, 1 << 56)
        }
    }

    func subtracting(_ former: LatencyHistogram) -> LatencyHistogram {
        var result = LatencyHistogram()
        for (bound, count) in counts where count > (former.counts[bound] ?? 0) {
            result.counts[bound] = count - (former.counts[bound] ?? 0)
        }
        return result
    }

    /// Interpolated within a bucket; nil without any call.
    func nanoseconds(percentile: Double) -> Int64? {
        var wanted = Double(counts.values.reduce(0, +)) * percentile / 100
        for (bound, count) in counts.sorted(by: { $0.key < $1.key }) {
            if wanted <= Double(count) { return bound / 2 + Int64(Double(bound / 2) * wanted / Double(count)) }
            wanted -= Double(count)
        }
        return counts.keys.max()
    }
}

/// A node's counters at one reading.
struct NodeCounters {
    /// When the node replied, on the console's monotonic clock.
    let nanoseconds: Int64
    let commands: Int64
    let errors: Int64
    let peerWrites: Int64
    let latency: LatencyHistogram
    let information: [String: String]

    /// `ownCommands` is the number of commands that the console has sent to the node. It is subtracted if the server
    /// does not count application commands separately.
    init(_ node: NodeReading, ownCommands: Int64, nanoseconds: Int64) {
        func count(_ name: String) -> Int64 { max(node.number(name), 0) }
        self.nanoseconds = nanoseconds
        information = node.information
        let isCounted = node.information["a2_application_commands"] != nil
        commands =
            isCounted ? count("a2_application_commands") : max(count("total_commands_processed") - ownCommands, 0)
        errors = count("total_error_replies")
        peerWrites = count("a2_frames_applied")
        latency = LatencyHistogram(node.information["a2_application_latency_ns"] ?? "")
    }
}

/// A node's activity between two readings.
struct NodeLoad {
    var commandsPerSecond = 0.0
    var errorsPerSecond = 0.0
    var peerWritesPerSecond = 0.0
    var latency = LatencyHistogram()
    /// The error codes, the most frequent first.
    var errorCodes: [String] = []
}

extension NodeLoad {
    init(from former: NodeCounters, to latest: NodeCounters) {
        let seconds = Double(max(latest.nanoseconds - former.nanoseconds, 1_000_000)) / 1e9
        // Clamped at 0, because CONFIG RESETSTAT resets the counters.
        func rate(_ count: Int64, _ before: Int64) -> Double { min(Double(max(count - before, 0)) / seconds, 1e15) }
        commandsPerSecond = rate(latest.commands, former.commands)
        errorsPerSecond = rate(latest.errors, former.errors)
        peerWritesPerSecond = rate(latest.peerWrites, former.peerWrites)
        latency = latest.latency.subtracting(former.latency)
        guard errorsPerSecond > 0 else { return }
        func count(_ text: String?) -> Int64 { max(Int64(text?.dropFirst("count=".count) ?? "") ?? 0, 0) }
        errorCodes = latest.information.filter { $0.key.hasPrefix("errorstat_") }
            .map {
                (
                    code: ViewText.plain(String($0.key.dropFirst(10))),
                    count: count($0.value) - count(former.information[$0.key])
                )
            }
            .filter { $0.count > 0 }.sorted { ($1.count, $0.code) < ($0.count, $1.code) }.map(\.code)
    }
}

final class NodeTrack {
    /// The counters of the readings of the last seconds, oldest first. All are from one run of the node.
    private var counters: [NodeCounters] = []
    /// The history, oldest first: `merged` has periods that combine several old readings, and `recent` has one period
    /// for each later reading.
    private var merged: [PastPeriod] = []
    private var recent: [PastPeriod] = []
    private var readUnixMilliseconds: Int64 = 0
    private var keysRepaired: Int64?
    /// When the node last repaired keys, if that was seen.
    private(set) var repairUnixMilliseconds: Int64?
    /// The node's rates and latencies over the last seconds; nil before the second reading.
    private(set) var load: NodeLoad?

    /// The time over which rates are averaged. Replicated writes arrive in bursts, so a single second would make the
    /// rates jump.
    private static let windowNanoseconds: Int64 = 5_000_000_000
    private static let recentMax = 320
    private static let mergedAtOnce = 10

    /// Resets the counters of a node that does not answer, so that the time of its absence stays blank in the graphs.
    func noteSilence() {
        counters = []
        load = nil
    }

    func take(_ node: NodeReading, _ latest: NodeCounters, unixMilliseconds now: Int64) {
        if counters.last?.information["run_id"] != latest.information["run_id"] { noteSilence() }
        if let keysRepaired, node.keysRepaired > keysRepaired { repairUnixMilliseconds = now }
        defer {
            counters.append(latest)
            keysRepaired = node.keysRepaired
            readUnixMilliseconds = now
        }
        while counters.count > 1, latest.nanoseconds - counters[1].nanoseconds >= Self.windowNanoseconds * 9 / 10 {
            counters.removeFirst()
        }
        guard let first = counters.first, let last = counters.last else { return }
        load = NodeLoad(from: first, to: latest)
        let step = NodeLoad(from: last, to: latest)
        var behind: [Int: Int64] = [:]
        for peer in node.peers where peer.isPresent {
            behind[peer.id] = peer.lagMilliseconds ?? peer.silentMilliseconds
        }
        append(
            PastPeriod(
                unixMilliseconds: min(readUnixMilliseconds, now)...now,
                commandsPerSecond: Int64(step.commandsPerSecond.rounded()),
                peerFramesPerSecond: node.peers.isEmpty ? nil : Int64(step.peerWritesPerSecond.rounded()),
                usedBytes: node.usedBytes, clients: node.clients, behindMilliseconds: behind,
                errorsPerSecond: Int64(step.errorsPerSecond.rounded(.up)),
                p99Nanoseconds: step.latency.nanoseconds(percentile: 99)))
    }

    private func append(_ period: PastPeriod) {
        recent.append(period)
        guard recent.count > Self.recentMax else { return }
        var oldest = recent.removeFirst()
        // Merges only adjacent periods, so that a gap in the history stays visible.
        for _ in 1..<Self.mergedAtOnce where recent[0].unixMilliseconds.lowerBound <= oldest.unixMilliseconds.upperBound
        {
            oldest.extend(by: recent.removeFirst())
        }
        merged.append(oldest)
        let start = period.unixMilliseconds.upperBound - PastSurvey.hourMilliseconds
        merged.removeFirst(merged.prefix { $0.unixMilliseconds.upperBound < start }.count)
    }

    /// The periods that end after `start`: first those of `kept`, the node's own history, then those of the console's
    /// readings. If there are none, the latest period.
    func periods(after start: Int64, kept: [PastPeriod]) -> [PastPeriod] {
        func tail(_ periods: [PastPeriod]) -> ArraySlice<PastPeriod> {
            var first = periods.count
            while first > 0, periods[first - 1].unixMilliseconds.upperBound > start { first -= 1 }
            return periods[first...]
        }
        var read = Array(tail(merged)) + tail(recent)
        // The node's own history ends up to ten seconds before the first reading, so that reading is extended to close
        // the gap.
        if let end = kept.last?.unixMilliseconds.upperBound, let first = read.first?.unixMilliseconds,
            0...11_000 ~= first.lowerBound - end
        {
            read[0].unixMilliseconds = end...first.upperBound
        }
        let all = tail(kept) + read
        return Array(all.isEmpty ? recent.suffix(1) : all)
    }
}
