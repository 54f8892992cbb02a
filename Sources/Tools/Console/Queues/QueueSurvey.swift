/// `:queues`: the lists, sorted sets and consumer groups that serve as queues, on a2, Redis or Valkey.
import A2Base
import A2Health
import A2OS

final class QueueSurvey: Survey {
    private enum Stage {
        case searching, measuring
    }

    private final class State {
        let server = QueueServer()
        var stage: Stage?
        var roundCount = 0
        var keyCount: Int64 = 0
        var asked: [QueueServer.Question] = []
    }

    private let address: String
    private let database: Int
    private let searchesAll: Bool
    /// The state of the survey on each server, by address.
    private var states: [String: State] = [:]
    /// By address, the keys for which clients are blocked. Only a2 names them.
    private var awaitedKeys: [String: [String]] = [:]

    private static let firstStepCount = 100
    private static let laterStepCount = 5
    /// The pause between rounds of measuring. Rates are computed from the difference between rounds.
    private static let pauseMilliseconds: Int64 = 1500

    init(address: String, database: Int, searchesAll: Bool = false) {
        self.address = address
        self.database = database
        self.searchesAll = searchesAll
    }

    var hasEstimate: Bool { states.values.contains { $0.server.queues.contains { !$0.samples.isEmpty } } }

    var progress: ScanProgress? {
        let limit = searchesAll ? .max : Int64(Self.firstStepCount) * QueueServer.keysPerStep
        return states.values.filter { $0.stage != nil }.reduce(
            into: ScanProgress(activity: "searching for queues", done: 0, total: 0)
        ) { sum, state in
            let total = min(state.keyCount, limit)
            let isSearching = state.stage == .searching && state.roundCount == 0
            sum.done += isSearching ? min(state.server.searchedKeyCount, total) : total
            sum.total += total
        }
    }

    func requests(to node: NodeReading) -> [[[UInt8]]] {
        let holdsKeys = node.holdsKeys(forConsoleAt: address)
        let state = states[node.address] ?? State()
        states[node.address] = state
        state.keyCount = node.keys
        state.server.now = SystemClock.wallMilliseconds + node.clockLeadMilliseconds
        guard state.asked.isEmpty else { return state.asked.map(\.words) }
        if node.isAnswering, node.number("blocked_clients") > 0 {
            state.asked = [
                QueueServer.Question(words: request("CLIENT LIST")) { [unowned self] in noteWaits($0, at: node) }
            ]
        } else {
            awaitedKeys[node.address] = nil
        }
        if holdsKeys {
            let firstStepCount = searchesAll ? Int.max : Self.firstStepCount
            state.stage = .searching
            state.server.search(stepCount: state.roundCount == 0 ? firstStepCount : Self.laterStepCount)
            state.asked += state.server.takeQuestions()
        }
        return state.asked.map(\.words)
    }

    private func noteWaits(_ reply: ClusterReply, at node: NodeReading) {
        let blocked = ClientReading.list(reply.bytes ?? []).filter {
            $0.number("db") == database && !$0["cmd"].hasPrefix("x")
        }
        awaitedKeys[node.address] = blocked.flatMap { $0["waits-for"].split(separator: ",").map(String.init) }
    }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        guard let state = states[node.address] else { return nil }
        let server = state.server
        for (question, reply) in zip(exchange(&state.asked, with: []), replies) {
            if question.words.first == Array("SCAN".utf8) { try reply.checked() }
            question.take(reply)
        }
        state.asked = server.takeQuestions()
        if state.asked.isEmpty, state.stage == .searching {
            state.stage = .measuring
            let named = node.healthReports.flatMap(\.findings).filter { $0.code == .consumersStopped }.compactMap(
                \.key)
            // CLIENT LIST shortens long names, and replaces unprintable bytes.
            let awaited = Set(awaitedKeys.values.joined()).filter { $0.utf8.count < 64 && !$0.contains("?") }.sorted()
            for key in named + awaited.prefix(32).map({ Array($0.utf8) }) { server.examine(key) }
            server.measure()
            state.asked = server.takeQuestions()
        }
        guard state.asked.isEmpty else { return 0 }
        state.roundCount += 1
        return state.roundCount == 1 && state.stage != nil ? Self.pauseMilliseconds : nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let servers = reading.paired(with: states).filter { $0.found.stage != nil }.map(\.found.server)
        let queues = servers.flatMap(\.queues).filter { !$0.samples.isEmpty }.sorted { left, right in
            (left.outlook, right.depth) == (right.outlook, left.depth)
                ? left.key.lexicographicallyPrecedes(right.key)
                : (left.outlook, right.depth) < (right.outlook, left.depth)
        }
        let depth = queues.reduce(0) { $0 + $1.depth }
        let stuckCount = queues.count { $0.outlook == .stuck }
        let isWhole = servers.allSatisfy(\.hasSearchedAll)
        var notes = isWhole ? [] : ["not all keys were searched for queues: :queues --all does that"]
        if servers.contains(where: \.isFull) {
            notes.append("the server has more queues than the 100 that are watched")
        }
        let summary =
            "\(ViewNumber.count(queues.count, "queue")) with \(ViewNumber.count(depth, "job"))"
            + (stuckCount > 0 ? "; \(stuckCount) stuck" : "")
        return ViewList(
            name: "queues", summary: queues.isEmpty ? "no queue was found in database \(database)" : summary,
            columns: Self.columns, rows: queues.map(row),
            facts: ["jobs": .integer(depth), "stuck": .number(stuckCount), "searched_all": .boolean(isWhole)],
            notes: notes)
    }

    private func row(_ queue: WatchedQueue) -> ViewList.Row {
        let waitingCount = Int64(awaitedKeys.values.joined().count { $0.utf8.elementsEqual(queue.key) })
        let consumerCount = queue.consumerCount ?? (waitingCount > 0 ? waitingCount : nil)
        let outlook = queue.outlook
        var emptySeconds: Int64?
        if case .draining(let seconds) = outlook { emptySeconds = seconds }
        let figures = [
            queue.kind.rawValue, ViewNumber.count(queue.depth), queue.rates.map { ViewNumber.rate($0.added) },
            queue.rates.map { ViewNumber.rate($0.taken) },
            queue.oldestMilliseconds.map { ViewNumber.duration(seconds: $0 / 1000) },
            consumerCount.map { "\($0)" },
        ]
        let tone: ViewTone =
            outlook == .stuck ? .bad : outlook <= .growing ? .warning : outlook >= .scheduled ? .dim : .plain
        let name = ViewText.key(queue.key) + (queue.group.map { " " + ViewText.key($0) } ?? "")
        return ViewList.Row(
            cells: [ViewCell(name, .name)] + figures.map { ViewCell($0 ?? "") }
                + [ViewCell(emptySeconds.map { ViewNumber.duration(seconds: $0) } ?? outlook.name, tone)],
            json: [
                "key": .bytes(queue.key), "group": queue.group.map(JSONValue.bytes) ?? .null,
                "type": .text(queue.kind.rawValue),
                "depth": .integer(queue.depth), "in_per_second": queue.rates.map { .number($0.added) } ?? .null,
                "out_per_second": queue.rates.map { .number($0.taken) } ?? .null,
                "oldest_ms": .number(queue.oldestMilliseconds),
                "consumers": .number(consumerCount), "state": .text(outlook.name),
                "empty_in_seconds": .number(emptySeconds),
            ], opens: queue.depth > 0 ? .value(NamedKey(name: queue.key, database: database)) : nil)
    }

    private static let columns = [
        ViewColumn(title: "QUEUE", sufficientWidth: 20), ViewColumn(title: "TYPE", rank: 4),
        ViewColumn(title: "DEPTH", isRight: true), ViewColumn(title: "IN/S", isRight: true, rank: 2),
        ViewColumn(title: "OUT/S", isRight: true, rank: 2), ViewColumn(title: "OLDEST", isRight: true, rank: 1),
        ViewColumn(title: "WORKERS", isRight: true, rank: 3), ViewColumn(title: "EMPTY IN", isWhole: true),
    ]
}
