/// A query to all nodes that yields a list: clients, events, hot keys. A survey serves both as a view and as a pane of
/// `:top`, so it must not block.
import A2Base
import A2OS
import A2RESPClient

protocol Survey: AnyObject {
    /// The next requests; none for a node that is not involved.
    func requests(to node: NodeReading) -> [[[UInt8]]]
    /// Takes a node's replies to `requests(to:)`. Returns the milliseconds until the node's next request; nil when its
    /// answer is complete.
    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64?
    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList
    /// Nil for a survey that does not scan the keys.
    var progress: ScanProgress? { get }
    /// Whether `list` is worth showing before the survey is complete.
    var hasEstimate: Bool { get }
}

extension Survey {
    var progress: ScanProgress? { nil }
    var hasEstimate: Bool { false }
}

struct SurveyFailure: Error {
    let reason: String
}

extension ClusterReply {
    @discardableResult
    func checked() throws(SurveyFailure) -> ClusterReply {
        if let error { throw SurveyFailure(reason: error) }
        return self
    }
}

/// Queries each node independently on its own connection, so a hung node delays no other.
final class SurveyRun {
    private final class Asked {
        let link: ClusterLink
        var isAwaited = false
        var due: MonotonicTime = .zero
        var isWhole = false
        /// The number of setup requests that precede the survey's own requests.
        var setupCount = 0
        var failure: String?

        init(_ route: NodeRoute) { link = ClusterLink(route) }
    }

    private let survey: any Survey
    private let gatherer: ClusterGatherer
    private let select: [[[UInt8]]]
    private let repeatMilliseconds: Int64?
    /// The connection and progress of each node, by address.
    private var asked: [String: Asked] = [:]
    /// No turn before this monotonic time has anything to do.
    private var due: MonotonicTime = .zero

    init(_ survey: any Survey, _ gatherer: ClusterGatherer, database: Int = 0, repeatMilliseconds: Int64? = nil) {
        self.survey = survey
        self.gatherer = gatherer
        self.repeatMilliseconds = repeatMilliseconds
        select = database == 0 ? [] : [request("SELECT \(database)")]
    }

    var links: [ClusterLink] { asked.values.filter(\.isAwaited).map(\.link) }

    /// Whether every node has completed the survey once, or has failed. Meaningful only after the first `turn`.
    var isWhole: Bool { asked.values.allSatisfy(\.isWhole) }

    func commandsSent(to address: String) -> Int64 { asked[address]?.link.commandsSent ?? 0 }

    /// Sends the requests that are due and takes the replies, without blocking. Returns whether there are new results.
    @discardableResult
    func turn(_ reading: ClusterReading) -> Bool {
        guard SystemClock.monotonicTime >= due else { return false }
        var isNew = false
        let former = exchange(&asked, with: [:])
        // Looks again within a second at the latest, because nodes appear, return and change their routes between
        // turns.
        due = SystemClock.monotonicTime + 1000
        for (place, node) in reading.nodes.enumerated() {
            let now = SystemClock.monotonicTime
            let route = gatherer.link(place).route
            let one = former[node.address].flatMap { $0.link.route == route ? $0 : nil } ?? Asked(route)
            defer { due = min(due, one.isAwaited ? .zero : one.due) }
            asked[node.address] = one
            one.link.advance(now)
            if one.isAwaited, let outcome = one.link.outcome {
                take(outcome, of: one, node: node, now: now)
                isNew = true
            }
            guard !one.isAwaited, now >= one.due else { continue }
            let requests = node.condition.isSilent ? [] : survey.requests(to: node)
            one.isAwaited = !requests.isEmpty
            if requests.isEmpty {
                one.isWhole = true
                one.due = now + 1000
                continue
            }
            let setup = select + (node.listsOwnSlots && node.relay == nil ? [request("A2.FORWARD")] : [])
            one.setupCount = setup.count
            // A scan lasts long enough to meet a pause of the node, which must not end it.
            let limits = gatherer.limits
            one.link.ask(
                setup + requests, connectMilliseconds: limits.connectMilliseconds,
                silenceMilliseconds: survey.progress == nil ? limits.silenceMilliseconds : limits.scanMilliseconds,
                now: now)
        }
        return isNew
    }

    private func take(_ outcome: ClusterLink.Outcome, of one: Asked, node: NodeReading, now: MonotonicTime) {
        one.isAwaited = false
        one.failure = nil
        var pause: Int64?
        switch outcome {
        case .failure(let reason): one.failure = reason
        case .replies(let replies):
            do {
                for reply in replies.prefix(one.setupCount) { try reply.checked() }
                pause = try survey.take(Array(replies.dropFirst(one.setupCount)), from: node)
            } catch { one.failure = error.reason }
        }
        if pause == nil { one.isWhole = true }
        // A refused command is not repeated, because the server counts each attempt as an error.
        let isRefused = ["NOPERM", "ERR unknown", "ERR '"].contains { one.failure?.hasPrefix($0) == true }
        one.due = isRefused ? .distantFuture : (pause ?? repeatMilliseconds).map { now + $0 } ?? .distantFuture
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        var list = survey.list(reading, style)
        list.asked = reading.nodes
        list.failures = failures(reading)
        return list
    }

    func failures(_ reading: ClusterReading) -> [(node: String, reason: String)] {
        reading.nodes.filter { !$0.condition.isSilent }.compactMap { node in
            asked[node.address]?.failure.map { (node.label, $0) }
        }
    }
}

extension ClusterReading {
    /// Pairs each node that is not silent with its result in `found`, which is keyed by address.
    func paired<Found>(with found: [String: Found]) -> [(node: NodeReading, found: Found)] {
        nodes.filter { !$0.condition.isSilent }.compactMap { node in found[node.address].map { (node, $0) } }
    }

    /// Empty for a single node, which hides the column.
    func nameCell(_ node: NodeReading) -> ViewCell { ViewCell(nodes.count > 1 ? node.label : "") }
}
