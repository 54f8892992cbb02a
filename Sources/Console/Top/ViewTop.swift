/// The screen contents of `:top` for a width and a height: alerts, then one pane.
///
/// Pure: `ViewTopSession` handles keys and queries, `ViewTopScreen` the terminal and the clock.
import Base

struct ViewTop: ClusterView {
    enum Sort: Int, CaseIterable {
        case name, state, lag, operations, queue, digest

        var word: String {
            switch self {
            case .name: "name"
            case .state: "state"
            case .lag: "lag"
            case .operations: "commands"
            case .queue: "queue"
            case .digest: "digest"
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

    struct Repair: Equatable {
        var keys: Int64
        var ageMilliseconds: Int64
    }

    var reading: ClusterReading
    /// By node of the reading, oldest first.
    var past: [[PastPeriod]] = []
    var divergedKeys: [DivergedKeySearch.Key] = []
    /// The pane's list; in the nodes pane, the events.
    var list: ViewList?
    var digest: Digest?
    /// By node: the last repair seen since the view was opened.
    var repairs: [Repair?] = []
    var choices = TopChoices()
    var refreshMilliseconds: Int64 = 1000
    var unixMilliseconds: Int64 = 0

    init(reading: ClusterReading) { self.reading = reading }

    var asked: [NodeReading] { reading.nodes }
    var isNegative: Bool { !reading.isHealthy || (digest?.diverged ?? 0) > 0 }

    var span: PastSpan { PastSpan(endMilliseconds: unixMilliseconds, lengthMilliseconds: choices.spanMilliseconds) }

    func periods(_ node: Int) -> [PastPeriod] { node < past.count ? past[node] : [] }

    var selectedRow: ViewList.Row? { list?.rows.prefix(choices.row + 1).last }

    // MARK: Screen

    /// From this width, the selected node is shown on the right.
    private static let wideColumns = 180
    private static let detailColumns = 66

    /// Exactly `height` lines.
    func screen(height: Int, _ style: ViewStyle) -> [ViewLine] {
        let (top, foot, room) = frame(height: height, style)
        let body =
            text(style).map { Array($0.dropFirst(min(choices.row, max($0.count - room, 0)))) }
            ?? (choices.pane == .nodes ? nodesPane(room: room, style) : listPane(room: room, style))
        return Array((top + (body + repeatElement(.empty, count: room)).prefix(room) + foot).prefix(height))
    }

    /// The last selectable row.
    func rowMax(height: Int, _ style: ViewStyle) -> Int {
        text(style).map { $0.count - frame(height: height, style).room }
            ?? (choices.pane == .nodes ? reading.nodes.count : list?.rows.count ?? 0) - 1
    }

    func lines(_ style: ViewStyle) -> [ViewLine] {
        let head =
            [ViewLine([verdict])] + sentences(hasKeys: false).map { ViewLine("! " + $0.text, $0.tone) }.wrapped(style)
        return head + [.empty] + nodeTable(style).lines(style) + eventLines(room: 9, style)
    }

    private func frame(height: Int, _ style: ViewStyle) -> (top: [ViewLine], foot: [ViewLine], room: Int) {
        let sentences = sentences(hasKeys: true).map { ViewLine("! " + $0.text, $0.tone) }
        // The pane keeps more than half of the screen.
        let most = max(height / 3, 1)
        var shown = sentences.wrapped(style).count > most ? sentences : sentences.wrapped(style)
        if shown.count > most {
            shown = shown.prefix(most) + [ViewLine("  and \(shown.count - most) more: ':top | cat' lists them", .dim)]
        }
        let top = [head(style)] + shown + (height > 12 ? [.empty] : [])
        let foot = (notice.map { [ViewLine($0, .strong)] } ?? []) + [keys(style)]
        return (top, foot, max(height - top.count - foot.count, 0))
    }

    private func head(_ style: ViewStyle) -> ViewLine {
        let names = Set(reading.nodes.map { $0.condition.isForeign ? $0.version : $0.cluster }).subtracting([
            "", "default",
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

    private func keys(_ style: ViewStyle) -> ViewLine {
        let panes = TopChoices.Pane.allCases.enumerated().flatMap { number, pane in
            let isShown = pane == choices.pane
            return [
                ViewCell(
                    "\(number + 1)" + (isShown || style.width >= 70 ? " " + pane.rawValue : ""),
                    isShown ? .marked : .dim), ViewCell(" "),
            ]
        }
        let own =
            choices.pane == .clients
            ? ["k kill", "s sort", "b blocked"] : reading.directions.isEmpty ? [] : ["r repair"]
        var keys = own + ["q quit", style.sign("↵", "Enter") + " open", "/ filter", "t time", "w save"]
        var line: ViewLine { ViewLine(panes + [ViewCell(" " + (keys + ["? help"]).joined(separator: "  "), .dim)]) }
        while line.width > style.width, !keys.isEmpty { keys.removeLast() }
        return line
    }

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
            ? [ViewLine("no two a2 nodes to compare", .dim)] : ViewLag(reading: reading).matrixOrList(style)
    }

    /// The titles, and the page of rows that has the selected one.
    private func selecting(in whole: ViewTable, room: Int, _ style: ViewStyle) -> [ViewLine] {
        guard !whole.rows.isEmpty else { return [] }
        let (selected, page) = (
            min(choices.row, whole.rows.count - 1), max(whole.rows.count < room ? room - 1 : room - 2, 1)
        )
        var table = whole
        (table.rows, table.indent) = (Array(whole.rows.dropFirst(selected / page * page).prefix(page)), 2)
        var lines = table.lines(style)
        lines[1 + selected % page].cells[0] = ViewCell("> ", .strong)
        return lines + (whole.rows.count > page ? [ViewLine("  \(selected + 1) of \(whole.rows.count)", .dim)] : [])
    }

    private func nodesPane(room: Int, _ style: ViewStyle) -> [ViewLine] {
        guard let node = nodeOrder.prefix(choices.row + 1).last else { return [] }
        let isOpened = choices.mode == .opened
        let isWide = style.width >= Self.wideColumns && !isOpened && !reading.directions.isEmpty
        var (left, right) = (style, style)
        if isWide { (left.width, right.width) = (style.width - Self.detailColumns - 3, Self.detailColumns) }
        let table = selecting(in: nodeTable(left), room: isOpened ? min(room, 4) : room, left)
        let detail = detail(of: node, isOpened: isOpened, right)
        let lines = isWide ? table.beside(detail, width: left.width + 3) : table + [.empty] + detail
        return lines + eventLines(room: room - lines.count, style)
    }

    private func eventLines(room: Int, _ style: ViewStyle) -> [ViewLine] {
        guard let list, room > 1, !list.rows.isEmpty else { return [] }
        var table = list.table(list.rows.prefix(room - 1).reversed())
        table.hasTitles = false
        return [.empty] + table.lines(style)
    }

    private func listPane(room: Int, _ style: ViewStyle) -> [ViewLine] {
        guard let list else { return [] }
        let head = ([ViewLine(list.summary)] + list.remarks).wrapped(style)
        return head + selecting(in: list.table(list.rows), room: room - head.count, style)
    }

    private static let help = [
        "q, Esc    leave             1 to 7, Tab  choose a pane", "Up, Down  select a row      Enter        open it",
        "/         filter the list   s            sort otherwise",
        "p, space  pause             + -          refresh rate",
        "t         draw the last minute, ten minutes, or hour", "r         repair now: A2.SYNC on all nodes",
        "k, b      of clients: close one, show the blocked", "w         save the screen as text and as JSON", "",
        "CMDS/S    client commands; APPLY/S: replicated writes",
        "BEHIND    replication lag, or time unreachable",
        "UNSENT    bytes the slowest peer has not acknowledged",
        "DIGEST    = as most; partitions in flight (~), diverged",
        "UNDO      how far back a2 snapshot restore --until goes", "CLOCK     lead over this machine's clock",
        "STABLE    every member has all writes older than this",
        "lag       lag of the row behind the column, +n frames",
    ]
}

extension ViewNumber {
    /// "1s", "0.5s".
    static func interval(milliseconds: Int64) -> String {
        milliseconds.isMultiple(of: 1000)
            ? "\(milliseconds / 1000)s" : String(fixed: Double(milliseconds) / 1000, decimals: 1) + "s"
    }
}
