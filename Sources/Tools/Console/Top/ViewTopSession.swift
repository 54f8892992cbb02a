/// The queries and state of `:top` between redraws. Only the visible pane queries, so `:top` costs a node about five
/// commands a second.
import A2Base
import A2OS
import A2Options
import A2RESPClient

final class ViewTopSession: FullScreenView {
    static let refreshChoices: [Int64] = [200, 500, 1000, 2000, 5000, 10_000, 30_000]

    let watch: ClusterWatch
    let context: ViewContext
    var choices = TopChoices()
    let clients = ClientSurvey()
    /// The command sent by a key press, until it is answered.
    var order: SurveyRun?
    /// The view that was drawn last. Key presses refer to its rows.
    private(set) var drawn: ViewTop?
    private let past = PastSurvey()
    private let pastRun: SurveyRun
    private let runs: [TopChoices.Pane: SurveyRun]
    private var search: DivergedKeySearch?
    /// The rates and history of each node, by address.
    private var tracks: [String: NodeTrack] = [:]
    /// For each level of `TopChoices.path`: its query, and the row and filter to return to.
    private var opened: [(run: SurveyRun, row: Int, filter: String)] = []
    private var seenNumber = 0
    private var readUnixMilliseconds: Int64 = 0
    private var hasCompared = false
    private var comparedAt: MonotonicTime?
    private var digest: ViewTop.Digest?

    init(_ watch: ClusterWatch, _ context: ViewContext) {
        self.watch = watch
        self.context = context
        let gatherer = watch.gatherer
        pastRun = SurveyRun(past, gatherer)
        runs = [
            .nodes: SurveyRun(IncidentSurvey(), gatherer, repeatMilliseconds: 3000),
            .memory: SurveyRun(
                MemorySurvey(address: context.namedAddress, database: context.database), gatherer,
                database: context.database),
            .hot: SurveyRun(HotSurvey(), gatherer, repeatMilliseconds: 1000),
            .clients: SurveyRun(clients, gatherer, repeatMilliseconds: 2000),
            .slow: SurveyRun(SlowSurvey(), gatherer, repeatMilliseconds: 2000),
            .events: SurveyRun(EventSurvey(), gatherer, repeatMilliseconds: 2000),
            .queues: SurveyRun(
                QueueSurvey(address: context.namedAddress, database: context.database), gatherer,
                database: context.database, repeatMilliseconds: 2000),
            .keyspaces: SurveyRun(KeyspaceSurvey(), gatherer, repeatMilliseconds: 1000),
            .placement: SurveyRun(PlacementSurvey(), gatherer, repeatMilliseconds: 2000),
        ]
    }

    private var shownRun: SurveyRun? { opened.last?.run ?? runs[choices.pane] }

    private var activeRuns: [SurveyRun] { (choices.isPaused ? [order] : [order, pastRun, shownRun]).compactMap { $0 } }

    var links: [ClusterLink] { (choices.isPaused ? [] : watch.links) + activeRuns.flatMap(\.links) }

    /// All data for non-interactive output has arrived.
    var isComplete: Bool { hasCompared && activeRuns.allSatisfy(\.isWhole) && (search == nil || search?.keys != nil) }

    func close() {
        search?.cancel()
        opened = []
        watch.close()
    }

    func open(_ level: TopLevel) {
        func run(_ survey: some Survey, _ database: Int, repeats: Bool = true) -> SurveyRun {
            SurveyRun(survey, watch.gatherer, database: database, repeatMilliseconds: repeats ? 1000 : nil)
        }
        let address = context.namedAddress
        let database = context.database
        let query =
            switch level {
            case .keys(let pattern, let largest):
                run(
                    KeyListSurvey(pattern: pattern, largest: largest, address: address, database: database), database,
                    repeats: false)
            case .value(let key): run(ValueSurvey(key: key.name, address: address), key.database)
            case .copies(let key): run(ValueSurvey(key: key.name, address: nil), key.database)
            case .history(let key): run(HistorySurvey(key), key.database)
            }
        opened.append((query, choices.row, choices.filter))
        choices.path.append(level)
        choices.row = 0
        choices.filter = ""
        choices.isPaused = false
    }

    func closeLevel() {
        guard let level = opened.popLast() else { return }
        choices.path.removeLast()
        choices.row = level.row
        choices.filter = level.filter
    }

    /// Makes progress without blocking. Returns whether the screen should be drawn again. In the nodes pane, new
    /// incidents and digests wait for the next reading, since drawing costs more than querying.
    func turn() -> Bool {
        if !choices.isPaused { watch.turn(SystemClock.monotonicTime) }
        var isNew = seenNumber != watch.readingNumber
        guard let reading = watch.reading else { return false }
        if watch.isComplete { hasCompared = true }
        if exchange(&seenNumber, with: watch.readingNumber) != watch.readingNumber { track(reading) }
        let compared = watch.digests?.monotonicTime
        if exchange(&comparedAt, with: compared) != compared {
            summarizeDigests(reading)
            searchKeys(reading)
        }
        for run in activeRuns where run.turn(reading) && (choices.pane != .nodes || run === order || seenNumber == 1) {
            isNew = true
        }
        if order?.isWhole == true, let list = order.take()?.list(reading, context.style) {
            choices.message = list.failures.first.map { "\($0.node): \($0.reason)" } ?? list.summary
        }
        return isNew
    }

    private func summarizeDigests(_ reading: ClusterReading) {
        digest = watch.digests.map { digests in
            let differing = digests.differing
            return ViewTop.Digest(
                inFlight: digests.count(.inFlight), diverged: digests.count(.diverged),
                byNode: reading.nodes.indices.map { differing[$0] })
        }
    }

    private func searchKeys(_ reading: ClusterReading) {
        let partitions = (watch.digests?.agreements ?? []).enumerated().filter { $0.element == .diverged }.map(\.offset)
        // Searches again if other partitions have diverged, or if the last search found no key and no script waits for
        // the result.
        guard partitions != search?.partitions || search?.keys?.isEmpty == true && !watch.isHurried else { return }
        search.take()?.cancel()
        if partitions.isEmpty { return }
        search = try? DivergedKeySearch(
            partitions: partitions, reading.answering.map { watch.gatherer.link($0).route }, watch.gatherer.limits)
    }

    private func track(_ reading: ClusterReading) {
        readUnixMilliseconds = SystemClock.wallMilliseconds
        let former = exchange(&tracks, with: [:])
        for (place, node) in reading.nodes.enumerated() {
            let track = former[node.address] ?? NodeTrack()
            tracks[node.address] = track
            guard !node.condition.isSilent else {
                track.noteSilence()
                continue
            }
            let own =
                node.isAnswering
                ? 0 : runs.values.reduce(watch.commandsSent(place)) { $0 + $1.commandsSent(to: node.address) }
            // A reading ends with the slowest node, so use each node's own reply time.
            let counters = NodeCounters(
                node, ownCommands: own, nanoseconds: watch.gatherer.link(place).firstReplyNanoseconds)
            track.take(node, counters, unixMilliseconds: readUnixMilliseconds)
        }
    }

    var due: MonotonicTime { choices.isPaused ? .distantFuture : watch.due }

    var exitStatus: Int32 { drawn?.status ?? ExitStatus.negative }

    func screen(height: Int, _ style: ViewStyle) -> [ViewLine]? {
        drawn = view(style)
        return drawn?.screen(height: height, style)
    }

    /// Nil: nothing has been read yet.
    func view(_ style: ViewStyle) -> ViewTop? {
        guard let reading = watch.reading else { return nil }
        let now = SystemClock.monotonicTime
        var top = ViewTop(reading: reading)
        let start = readUnixMilliseconds - choices.spanMilliseconds
        for address in reading.nodes.map(\.address) {
            top.past.append(tracks[address]?.periods(after: start, kept: past.found[address] ?? []) ?? [])
            top.loads.append(tracks[address]?.load)
            top.repairUnixMilliseconds.append(tracks[address]?.repairUnixMilliseconds)
        }
        top.digest = digest
        top.digest?.ageMilliseconds = max(now - (comparedAt ?? now), 0)
        top.divergedKeys = search?.keys ?? []
        top.list = shownRun?.list(reading, style)
        let filter = choices.filter.lowercased()
        if !filter.isEmpty {
            top.list?.rows.removeAll { row in !row.cells.contains { $0.text.lowercased().contains(filter) } }
        }
        top.choices = choices
        top.refreshMilliseconds = watch.refreshMilliseconds
        top.unixMilliseconds = readUnixMilliseconds
        return top
    }
}
