/// The screen contents of `:top` for a width and a height: alerts, then one pane.
///
/// Pure: `ViewTopSession` handles keys and queries, `FullScreenView` the terminal and the clock.
import A2Base

struct ViewTop: ClusterView {
    enum Sort: Int, CaseIterable {
        case name, state, lag, operations, latency, queue, digest

        var word: String {
            switch self {
            case .name: "name"
            case .state: "state"
            case .lag: "lag"
            case .operations: "commands"
            case .latency: "latency"
            case .queue: "unsent bytes"
            case .digest: "differences"
            }
        }

        var next: Sort { Sort(rawValue: (rawValue + 1) % Sort.allCases.count) ?? .name }
    }

    /// The result of the last digest comparison.
    struct Digest: Equatable {
        var inFlight = 0
        var diverged = 0
        /// By node: partitions that differ from the majority; nil if it was not compared.
        var byNode: [(inFlight: Int, diverged: Int)?] = []
        var ageMilliseconds: Int64 = 0

        static func == (left: Digest, right: Digest) -> Bool {
            left.inFlight == right.inFlight && left.diverged == right.diverged
                && left.ageMilliseconds == right.ageMilliseconds && left.byNode.count == right.byNode.count
                && zip(left.byNode, right.byNode).allSatisfy {
                    $0?.inFlight == $1?.inFlight && $0?.diverged == $1?.diverged
                }
        }
    }

    var reading: ClusterReading
    /// The history of each node of the reading, oldest period first.
    var past: [[PastPeriod]] = []
    var divergedKeys: [DivergedKeySearch.Key] = []
    /// The pane's list; in the nodes pane, the incidents.
    var list: ViewList?
    var digest: Digest?
    /// Each node's load over the last seconds; nil before its second reading.
    var loads: [NodeLoad?] = []
    /// By node: the last repair seen since the view was opened.
    var repairUnixMilliseconds: [Int64?] = []
    var choices = TopChoices()
    var refreshMilliseconds: Int64 = 1000
    var unixMilliseconds: Int64 = 0

    init(reading: ClusterReading) { self.reading = reading }

    var asked: [NodeReading] { reading.nodes }
    var isNegative: Bool { !reading.isHealthy || (digest?.diverged ?? 0) > 0 }

    var span: PastSpan { PastSpan(endMilliseconds: unixMilliseconds, lengthMilliseconds: choices.spanMilliseconds) }

    func periods(_ node: Int) -> [PastPeriod] { node < past.count ? past[node] : [] }

    func load(_ node: Int) -> NodeLoad? { node < loads.count ? loads[node] : nil }

    var selectedNode: NodeReading? { nodeOrder.prefix(choices.row + 1).last.map { reading.nodes[$0] } }

    var selectedRow: ViewList.Row? { list?.rows.prefix(choices.row + 1).last }

    // MARK: Screen

    /// Exactly `height` lines.
    func screen(height: Int, _ style: ViewStyle) -> [ViewLine] {
        let (top, foot, room) = frame(height: height, style)
        let body =
            text(style).map { Array($0.dropFirst(min(choices.row, max($0.count - room, 0)))) }
            ?? (choices.pane == .nodes ? nodesPane(room: room, style) : listPane(room: room, style))
        return Array((top + body.filled(to: room) + foot).prefix(height))
    }

    /// The highest value of `choices.row`: the last row of a table, or the last scroll position of a text.
    func rowMax(height: Int, _ style: ViewStyle) -> Int {
        text(style).map { $0.count - frame(height: height, style).room }
            ?? (choices.pane == .nodes ? reading.nodes.count : list?.rows.count ?? 0) - 1
    }

    func lines(_ style: ViewStyle) -> [ViewLine] {
        let sentences = sentences(hasKeys: false)
        let head = [ViewLine([verdict(sentences)])] + marked(sentences).wrapped(style)
        return head + [.empty] + nodeTable(style).lines(style)
            + (reading.keyspaceLines + reading.relayRemarks).wrapped(style)
            + incidentLines(room: 12, style)
    }

    private func frame(height: Int, _ style: ViewStyle) -> (top: [ViewLine], foot: [ViewLine], room: Int) {
        let alerts = sentences(hasKeys: true)
        let sentences = marked(alerts)
        // The pane keeps more than half of the screen.
        let most = max(height / 3, 1)
        var shown = sentences.wrapped(style)
        // Keeps as many of the worst alerts as possible in full, with their advice. The others get one line each.
        for wholeCount in (0..<min(sentences.count, most)).reversed() where shown.count > most {
            shown = Array(sentences[..<wholeCount]).wrapped(style) + sentences[wholeCount...]
        }
        if shown.count > most {
            shown = shown.prefix(most) + [ViewLine("  and \(shown.count - most) more: :status lists them", .dim)]
        }
        let top = [head(verdict(alerts), style)] + shown + (height > 12 ? [.empty] : [])
        let foot = (notice.map { [ViewLine($0, .strong)] } ?? []) + keys(style)
        return (top, foot, max(height - top.count - foot.count, 0))
    }

    private func head(_ verdict: ViewCell, _ style: ViewStyle) -> ViewLine {
        let names = Set(reading.nodes.map { $0.condition.isForeign ? $0.version : $0.cluster }).subtracting([
            "", "default", "a2",
        ]).sorted()
        var parts =
            names + [
                ViewNumber.count(reading.nodes.count, "node"),
                ViewNumber.timeOfDay(unixMilliseconds: unixMilliseconds) + "Z",
            ]
        if refreshMilliseconds != 1000 {
            parts.append("every " + ViewNumber.interval(milliseconds: refreshMilliseconds))
        }
        let right = ViewLine([ViewCell(choices.isPaused ? " PAUSED " : " ", .warning), verdict])
        var left: ViewLine {
            ViewLine([ViewCell("a2 top", .strong)] + parts.map { ViewCell(style.sign(" · ", " | ") + $0, .dim) })
        }
        while left.width + right.width > style.width, !parts.isEmpty { parts.removeLast() }
        return [left].beside([right], width: style.width - right.width)[0]
    }

    private var notice: String? {
        if case .confirming(let order) = choices.mode { return "run \(order.text)? (y/n)" }
        return choices.message ?? (choices.mode == .filtering || !choices.filter.isEmpty ? "/" + choices.filter : nil)
    }

    /// The key bindings to list at the bottom while a node or a drill-down level is open; otherwise nil.
    private func keysOfLevel(_ style: ViewStyle) -> [String]? {
        if choices.mode == .opened {
            return ["Esc back", "c its clients", "e its events", "r repair it", "b save a snapshot", "t time"]
        }
        guard let level = choices.path.last else { return nil }
        let enter = style.sign("↵ ", "Enter ")
        return ["Esc back", enter + (level.next?.title ?? "open"), "/ filter", "w save", "q quit", "? help"]
    }

    private func keys(_ style: ViewStyle) -> [ViewLine] {
        if case .commanding(let bar) = choices.mode { return bar.lines(style) }
        if var keys = keysOfLevel(style) {
            while ViewText.width(keys.joined(separator: "  ")) > style.width, keys.count > 1 { keys.removeLast() }
            return [ViewLine(keys.joined(separator: "  "), .dim)]
        }
        let panes = TopChoices.Pane.allCases.enumerated().flatMap { number, pane in
            let isShown = pane == choices.pane
            let name = style.width < Self.fullPaneNamesWidth ? pane.shortName : pane.rawValue
            let hasName = isShown || style.width >= Self.paneNamesWidth
            return (number == 0 ? [] : [ViewCell(" ")])
                + [ViewCell("\((number + 1) % 10)" + (hasName ? " " + name : ""), isShown ? .marked : .dim)]
        }
        let own =
            choices.pane == .clients
            ? ["k kill", "s sort", "b blocked"] : reading.directions.isEmpty ? [] : ["r repair"]
        var keys =
            [style.sign("↵", "Enter") + " open", ": command", "q quit"] + own + ["/ filter", "t time", "w save"]
        if choices.pane == .clients { keys = own + keys.filter { !own.contains($0) } }
        let hasTwoLines = Self.paneNamesWidth..<120 ~= style.width
        let lead = hasTwoLines ? [] : panes + [ViewCell("  ")]
        var line: ViewLine { ViewLine(lead + [ViewCell((keys + ["? help"]).joined(separator: "  "), .dim)]) }
        while line.width > style.width, !keys.isEmpty { keys.removeLast() }
        return hasTwoLines ? [ViewLine(panes), line] : [line]
    }

    private static let paneNamesWidth = 80
    private static let fullPaneNamesWidth = 88

    // MARK: Panes

    /// The scrollable text, if the pane has no rows to select.
    private func text(_ style: ViewStyle) -> [ViewLine]? {
        if choices.mode == .help { return Self.help.map { ViewLine($0) }.wrapped(style) }
        if case .reading(let row) = choices.mode {
            return row.members.map { member in
                if case .text(let text) = member.value { return ViewLine("\(member.name): \(ViewText.plain(text))") }
                return ViewLine("\(member.name): \(member.value.text)")
            }.wrapped(style)
        }
        guard choices.pane == .lag else { return nil }
        return reading.directions.isEmpty
            ? [ViewLine("no two a2 nodes to compare", .dim)] : lagPane(style)
    }

    /// The titles, and the page of rows that has the selected one.
    private func selecting(in whole: ViewTable, room: Int, _ style: ViewStyle) -> [ViewLine] {
        guard !whole.rows.isEmpty else { return [] }
        let selected = min(choices.row, whole.rows.count - 1)
        let page = max(whole.rows.count < room ? room - 1 : room - 2, 1)
        var table = whole
        table.rows = Array(whole.rows.dropFirst(selected / page * page).prefix(page))
        table.indent = 2
        var lines = table.lines(style)
        lines[1 + selected % page].cells[0] = ViewCell("> ", .strong)
        return lines + (whole.rows.count > page ? [ViewLine("  \(selected + 1) of \(whole.rows.count)", .dim)] : [])
    }

    /// The node table, the selected node's details, the charts and the incidents. If room is short, the table has
    /// priority, then a few incidents, the details, the charts, and more incidents.
    private func nodesPane(room: Int, _ style: ViewStyle) -> [ViewLine] {
        guard let node = nodeOrder.prefix(choices.row + 1).last else { return [] }
        let isOpened = choices.mode == .opened
        var lines = selecting(in: nodeTable(style), room: isOpened ? min(room, 4) : room, style)
        lines += (reading.keyspaceLines + reading.relayRemarks).wrapped(style)
        let reserved = isOpened ? 0 : incidentLines(room: 5, style).count
        lines += detail(of: node, isOpened: isOpened, room: room - lines.count - reserved, style)
        lines += charts(of: isOpened ? node : nil, room: room - lines.count - reserved, style)
        return isOpened ? lines : lines + incidentLines(room: room - lines.count, style)
    }

    /// The latest first, after an empty line and the titles.
    private func incidentLines(room: Int, _ style: ViewStyle) -> [ViewLine] {
        guard let list, room > 2, !list.rows.isEmpty else { return [] }
        var table = list.table([])
        table.rows = Array(ViewList.wrapped(list.rows.prefix(room - 2).map(\.cells), style).prefix(room - 2))
        return [.empty] + table.lines(style)
    }

    private func listPane(room: Int, _ style: ViewStyle) -> [ViewLine] {
        guard let list else { return [] }
        let trail = ([choices.pane.rawValue] + choices.path.map(\.title)).joined(separator: style.sign(" › ", " > "))
        let head =
            (choices.path.isEmpty ? [] : [ViewLine(trail, .strong)])
            + ([ViewLine(list.summary)] + list.remarks).wrapped(style)
        return head + selecting(in: list.table(list.rows), room: room - head.count, style)
    }

    private static let help = [
        "q, Esc      quit; Esc first goes back from what Enter has opened", "0 to 9, Tab choose a pane",
        ":           a pane, a view or any line of the console: health, @us INFO",
        "Up, Down    select a row", "Enter       on a node: its graphs and actions",
        "            on a prefix: its keys, a value, the value on each node, its history",
        "/           filter the list", "s           change the order", "p, space    pause",
        "+, -        refresh more or less often", "t           draw the last minute, ten minutes or hour",
        "r           compare and repair the nodes now (A2.SYNC)",
        "k, b        of clients: close one, show only the blocked", "w           save the screen as text and as JSON",
        "",
        "Rates and latency cover the last five seconds, without administrative commands. Latency is the time from the "
            + "arrival of a request to its reply. Times are UTC.",
    ]
}

extension ViewNumber {
    /// "1s", "0.5s".
    static func interval(milliseconds: Int64) -> String {
        milliseconds.isMultiple(of: 1000)
            ? "\(milliseconds / 1000)s" : String(fixed: Double(milliseconds) / 1000, decimals: 1) + "s"
    }
}
