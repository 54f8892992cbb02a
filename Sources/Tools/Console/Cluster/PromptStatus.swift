/// A short cluster status for the prompt: down nodes, broken links, findings, lag and digest agreement.
///
/// Refreshed from the prompt's poll loop at most once a second, without blocking. A server other than a2 is queried
/// only once.
import A2Base
import A2Health
import A2OS
import A2RESPClient

final class PromptStatus {
    private let watch: ClusterWatch
    private var latest: [String] = []

    init(_ endpoints: [Endpoint], memory: ClusterMemory = ClusterMemory()) {
        let limits = ClusterLimits(connectMilliseconds: 1500, silenceMilliseconds: 1500, scanMilliseconds: 10_000)
        watch = ClusterWatch(ClusterGatherer(endpoints, limits: limits, memory: memory))
    }

    /// Descriptors for the caller to poll.
    var interests: [Readiness] { watch.links.compactMap(\.interest) }

    /// Whether polling has stopped because no node is a2. Other servers have no status, and would show each query in
    /// MONITOR and their statistics.
    private var isOver = false

    /// The poll timeout; -1 for none.
    var timeoutMilliseconds: Int64 {
        isOver ? -1 : min(max(watch.due - SystemClock.monotonicTime, 0), 1000)
    }

    /// Makes progress. Returns whether the text may have changed.
    func turn() -> Bool {
        if isOver { return false }
        defer {
            isOver = watch.reading.map { $0.nodes.allSatisfy { $0.condition.isForeign || $0.isShard } } ?? false
            if isOver { watch.close() }
        }
        guard watch.turn(SystemClock.monotonicTime), let reading = watch.reading else { return false }
        let before = exchange(&latest, with: Self.cells(reading, watch.digests))
        return latest != before
    }

    func close() { watch.close() }

    /// Empty until something is known, and where there is no cluster.
    var cells: [String] { isOver ? [] : latest }

    /// Problems come first, because a narrow terminal shows only the beginning.
    static func cells(_ reading: ClusterReading, _ digests: ClusterWatch.Digests?) -> [String] {
        let refusing = reading.nodes.filter(\.isRefusing)
        let down = reading.nodes.filter { $0.condition.isSilent && !$0.isRefusing }
        let count = reading.answering.count + down.count + refusing.count
        guard count > 1 else { return [] }
        var cells: [String] = []
        if !down.isEmpty {
            cells.append(away(down, down.contains(where: \.isOutOfReach) ? "unreachable" : "down", reading))
        }
        if !refusing.isEmpty {
            cells.append("no access to " + (refusing.count == 1 ? refusing[0].label : "\(refusing.count) nodes"))
        }
        let cutOff = reading.nodes.filter(\.isCutOff)
        if !cutOff.isEmpty {
            cells.append(away(cutOff, "isolated", reading))
        } else if !reading.cuts.isEmpty {
            cells.append("link down" + duration(reading.cuts.compactMap(\.silentMilliseconds).max()))
        }
        let problems = reading.problemTitles
        if let worst = problems.first { cells.append(worst) }
        if problems.count > 1 { cells.append("\(problems.count - 1) more in :status") }
        let diverged = digests?.count(.diverged) ?? 0
        if diverged > 0 { cells.append("\(diverged) diverged") }
        if cells.isEmpty { cells.append("\(count) nodes") }
        // A lag under 100 ms is normal network delay, and a constantly changing number would distract.
        if let lag = reading.lagMaxMilliseconds, lag >= 100 { cells.append("lag" + duration(lag)) }
        if let digests, diverged == 0 { cells.append(digests.count(.inFlight) > 0 ? "in flight" : "equal") }
        return cells
    }

    /// "node-3 down 1m5s", "2 nodes isolated".
    private static func away(_ nodes: [NodeReading], _ word: String, _ reading: ClusterReading) -> String {
        guard nodes.count == 1, let node = nodes.first else { return "\(nodes.count) nodes \(word)" }
        let place = reading.nodes.firstIndex(of: node)
        return "\(node.label) \(word)" + duration(place.flatMap { reading.silentMilliseconds(of: $0) })
    }

    /// " 212ms", " 12s", " 1m5s".
    private static func duration(_ milliseconds: Int64?) -> String {
        guard let milliseconds else { return "" }
        if 1000..<60_000 ~= milliseconds { return " \(milliseconds / 1000)s" }
        return " " + ViewNumber.duration(milliseconds: max(milliseconds, 0)).filter { $0 != " " }
    }

    /// Returns as much of the status as fits into `columns`.
    func text(columns: Int) -> String { Self.text(cells, columns: columns) }

    static func text(_ cells: [String], columns: Int) -> String {
        var shown = cells
        while ViewText.width(shown.joined(separator: ", ")) > columns, !shown.isEmpty { shown.removeLast() }
        return shown.joined(separator: ", ")
    }
}
