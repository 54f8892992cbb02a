/// The queries and state of `:top` between redraws. Only the visible pane queries, so `:top` costs a node under five
/// commands a second.
import Client
import OS

final class ViewTopSession {
    /// Of one node, by its address.
    private struct Track {
        var commands: Int64
        var frames: Int64
        var repaired: Int64
        var milliseconds: Int64
        var repliedNanoseconds: Int64
        var periods: [PastPeriod] = []
        var repair: (keys: Int64, milliseconds: Int64)?
    }

    static let refreshChoices: [Int64] = [200, 500, 1000, 2000, 5000, 10_000, 30_000]

    let watch: ClusterWatch
    let context: ViewContext
    var choices = TopChoices()
    let clients = ClientSurvey()
    /// The command sent by a key press, until it is answered.
    var order: SurveyRun?
    private let past = PastSurvey()
    private let pastRun: SurveyRun
    private let runs: [TopChoices.Pane: SurveyRun]
    private var search: DivergedKeySearch?
    private var tracks: [String: Track] = [:]
    private var seenNumber = 0
    private var readUnixMilliseconds: Int64 = 0
    private var hasCompared = false
    private var comparedMilliseconds: Int64?

    init(_ watch: ClusterWatch, _ context: ViewContext) {
        (self.watch, self.context) = (watch, context)
        let gatherer = watch.gatherer
        pastRun = SurveyRun(past, gatherer)
        runs = [
            .memory: SurveyRun(
                MemorySurvey(address: context.endpoints.first?.description ?? ""), gatherer, database: context.database),
            .hot: SurveyRun(HotSurvey(), gatherer, repeatMilliseconds: 1000),
            .clients: SurveyRun(clients, gatherer, repeatMilliseconds: 2000),
            .slow: SurveyRun(SlowSurvey(), gatherer, repeatMilliseconds: 2000),
            .events: SurveyRun(EventSurvey(), gatherer, repeatMilliseconds: 2000),
        ]
    }

    private var shownRun: SurveyRun? { runs[choices.pane == .nodes ? .events : choices.pane] }

    private var activeRuns: [SurveyRun] { (choices.isPaused ? [order] : [order, pastRun, shownRun]).compactMap { $0 } }

    var links: [ClusterLink] { (choices.isPaused ? [] : watch.links) + activeRuns.flatMap(\.links) }

    /// All data for non-interactive output has arrived.
    var isComplete: Bool { hasCompared && activeRuns.allSatisfy(\.isWhole) && (search == nil || search?.keys != nil) }

    func close() {
        search?.cancel()
        watch.close()
    }

    /// Makes progress without blocking. Returns whether there is new data.
    func turn() -> Bool {
        var isNew = !choices.isPaused && watch.turn(SystemClock.monotonicMilliseconds)
        guard let reading = watch.reading else { return false }
        if watch.isComplete { hasCompared = true }
        if exchange(&seenNumber, with: watch.readingNumber) != watch.readingNumber { track(reading) }
        let compared = watch.digests?.monotonicMilliseconds
        if exchange(&comparedMilliseconds, with: compared) != compared { searchKeys(reading) }
        for run in activeRuns where run.turn(reading) { isNew = true }
        if order?.isWhole == true, let list = order.take()?.list(reading, context.style) {
            choices.message = list.failures.first.map { "\($0.node): \($0.reason)" } ?? list.summary
        }
        return isNew
    }

    private func searchKeys(_ reading: ClusterReading) {
        let partitions = (watch.digests?.agreements ?? []).enumerated().filter { $0.element == .diverged }.map(\.offset)
        // An empty search is retried, unless a script is waiting.
        guard partitions != search?.partitions || search?.keys?.isEmpty == true && !watch.isHurried else { return }
        search.take()?.cancel()
        if partitions.isEmpty { return }
        search = try? DivergedKeySearch(
            partitions: partitions, reading.answering.map { watch.gatherer.link($0).endpoint }, watch.gatherer.limits)
    }

    private func track(_ reading: ClusterReading) {
        let (now, wall) = (watch.readMilliseconds, SystemClock.wallMilliseconds)
        readUnixMilliseconds = wall
        for (place, node) in reading.nodes.enumerated() {
            guard !node.condition.isSilent else {
                // The time in which it was away stays blank.
                tracks[node.address]?.milliseconds = now
                tracks[node.address]?.commands = .max
                tracks[node.address]?.frames = .max
                continue
            }
            // Exclude this view's own commands from the load.
            let own = runs.values.reduce(watch.commandsSent(place)) { $0 + $1.commandsSent(to: node.address) }
            var track = Track(
                commands: node.commandsTotal - own, frames: node.number("a2_frames_applied"),
                repaired: node.keysRepaired, milliseconds: now,
                repliedNanoseconds: watch.gatherer.link(place).firstReplyNanoseconds)
            if let former = tracks[node.address] {
                let elapsed = max(now - former.milliseconds, 1)
                // A reading ends with the slowest node, so use each node's own reply time.
                let counted = max((track.repliedNanoseconds - former.repliedNanoseconds) / 1_000_000, 1)
                // A restarted node counts from 0.
                func rate(_ count: Int64, _ before: Int64) -> Int64 {
                    count > before ? (count - before) * 1000 / counted : 0
                }
                let behind = node.peers.filter(\.isPresent).compactMap { peer in
                    (peer.lagMilliseconds ?? peer.silentMilliseconds).map { (peer.id, $0) }
                }
                track.periods = Array(
                    former.periods.drop { $0.unixMilliseconds.upperBound < wall - PastSurvey.hourMilliseconds })
                track.periods.append(
                    PastPeriod(
                        unixMilliseconds: wall - elapsed...wall,
                        commandsPerSecond: rate(track.commands, former.commands),
                        peerFramesPerSecond: node.peers.isEmpty ? nil : rate(track.frames, former.frames),
                        usedBytes: node.usedBytes,
                        clients: node.clients, behindMilliseconds: Dictionary(behind, uniquingKeysWith: max)))
                track.repair =
                    track.repaired > former.repaired ? (track.repaired - former.repaired, now) : former.repair
            }
            tracks[node.address] = track
        }
    }

    /// The node's history, then local readings. A gap between them is added to the first reading.
    private func periods(of node: NodeReading) -> [PastPeriod] {
        let kept = past.found[node.address] ?? []
        var read = tracks[node.address]?.periods ?? []
        if let end = kept.last?.unixMilliseconds.upperBound, let first = read.first?.unixMilliseconds,
            0...11_000 ~= first.lowerBound - end
        {
            read[0].unixMilliseconds = end...first.upperBound
        }
        return kept + read
    }

    /// Nil: nothing has been read yet.
    func view(_ style: ViewStyle) -> ViewTop? {
        guard let reading = watch.reading else { return nil }
        let now = SystemClock.monotonicMilliseconds
        var top = ViewTop(reading: reading)
        top.past = reading.nodes.map(periods)
        top.repairs = reading.nodes.map { node in
            tracks[node.address]?.repair.map {
                ViewTop.Repair(keys: $0.keys, ageMilliseconds: max(now - $0.milliseconds, 0))
            }
        }
        top.digest = watch.digests.map { digests in
            ViewTop.Digest(
                inFlight: digests.count(.inFlight), diverged: digests.count(.diverged),
                byNode: reading.nodes.indices.map { digests.differing($0) },
                ageMilliseconds: max(now - digests.monotonicMilliseconds, 0))
        }
        top.divergedKeys = search?.keys ?? []
        top.list = shownRun?.list(reading, style)
        let filter = choices.filter.lowercased()
        if !filter.isEmpty {
            top.list?.rows.removeAll { row in !row.cells.contains { $0.text.lowercased().contains(filter) } }
        }
        (top.choices, top.refreshMilliseconds, top.unixMilliseconds) = (
            choices, watch.refreshMilliseconds, readUnixMilliseconds
        )
        return top
    }
}
