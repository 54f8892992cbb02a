/// The width-aware lines and tables that all views print.
///
/// A line is a row of cells, each with a tone. Colour is added on output, so truncation and padding see only text. A
/// table that does not fit drops its least important columns, then truncates its widest texts.

/// A cell's highlighting. The text must also be clear without colour.
enum ViewTone: Equatable {
    case plain, dim, strong, good, warning, bad
    /// `name` is for a key or field, `keyword` for a keyword or number, and `marked` for a changed value.
    case name, keyword, marked

    func paint(_ text: String) -> String { self == .plain ? text : escape + text + "\u{1B}[0m" }

    private var escape: String {
        switch self {
        case .plain: ""
        case .dim: "\u{1B}[2m"
        case .strong: "\u{1B}[1m"
        case .good: "\u{1B}[32m"
        // Orange, because the standard yellow is hardly readable on a light background.
        case .warning: "\u{1B}[38;5;172m"
        case .bad: "\u{1B}[1;31m"
        case .name: "\u{1B}[36m"
        case .keyword: "\u{1B}[35m"
        case .marked: "\u{1B}[7m"
        }
    }
}

struct ViewStyle: Equatable {
    var width = 80
    var usesColour = false
    var isUnicode = true

    /// A Unicode symbol, or its ASCII fallback.
    func sign(_ unicode: String, _ ascii: String) -> String { isUnicode ? unicode : ascii }

    var none: String { sign("—", "-") }
}

struct ViewCell: Equatable {
    var text: String
    var tone: ViewTone

    init(_ text: String, _ tone: ViewTone = .plain) {
        self.text = text
        self.tone = tone
    }
}

struct ViewLine: Equatable {
    var cells: [ViewCell]
    /// A command to paste, which the terminal may wrap but the view must not cut.
    var isCommand = false

    init(_ cells: [ViewCell]) { self.cells = cells }

    init(_ text: String, _ tone: ViewTone = .plain) { cells = [ViewCell(text, tone)] }

    static let empty = ViewLine([])

    var width: Int { cells.reduce(0) { $0 + ViewText.width($1.text) } }

    func written(_ style: ViewStyle) -> String {
        var text = ""
        var room = isCommand ? .max : style.width
        for cell in cells where !cell.text.isEmpty {
            guard room > 0 else { break }
            let kept = ViewText.cut(ViewText.plain(cell.text), to: room, isUnicode: style.isUnicode)
            room -= ViewText.width(kept)
            text += style.usesColour ? cell.tone.paint(kept) : kept
        }
        // Spaces at the end of a line would be copied with it.
        guard !style.usesColour else { return text }
        while text.hasSuffix(" ") { text.removeLast() }
        return text
    }
}

extension [ViewLine] {
    /// Each line with its newline.
    func written(_ style: ViewStyle) -> String { map { $0.written(style) + "\n" }.joined() }

    /// These lines in `width` columns, and others at their right.
    func beside(_ others: [ViewLine], width: Int) -> [ViewLine] {
        (0..<Swift.max(count, others.count)).map { row in
            let left = row < count ? self[row] : .empty
            guard row < others.count else { return left }
            return ViewLine(left.cells + [ViewCell(ViewText.padded("", to: width - left.width))] + others[row].cells)
        }
    }

    /// Sentences are broken between words instead of being cut; what continues one is indented.
    func wrapped(_ style: ViewStyle) -> [ViewLine] { flatMap { $0.wrapped(style) } }
}

extension ViewLine {
    fileprivate func wrapped(_ style: ViewStyle) -> [ViewLine] {
        guard width > style.width, cells.count == 1, let cell = cells.first else { return [self] }
        var lines = [""]
        var words = ViewNumber.words(of: cell.text)
        // A suggested command is not wrapped, because its first line alone may mean something else when it is pasted.
        if let advice = cell.text.firstRange(of: "Next: "),
            let next = cell.text[advice.upperBound...].firstRange(of: ": a2 ")
        {
            let start = cell.text.index(next.lowerBound, offsetBy: 2)
            words = ViewNumber.words(of: String(cell.text[..<start]))
            words.append(String(cell.text[start...]))
        }
        for word in words {
            let last = lines[lines.count - 1]
            if ViewText.width(last) + 1 + ViewText.width(word) <= style.width || last.isEmpty {
                lines[lines.count - 1] += last.isEmpty ? word : " \(word)"
            } else {
                lines.append("  \(word)")
            }
        }
        return lines.map { ViewLine($0, cell.tone) }
    }
}

struct ViewColumn {
    var title: String
    var isRight = false
    /// Whether the column is never truncated. Set it for names with a common prefix, which would become
    /// indistinguishable.
    var isWhole = false
    /// The order in which columns are dropped if the table is too wide: the highest rank first. Rank 0 is never
    /// dropped.
    var rank = 0
    /// Other columns are dropped to give this column up to this width. Beyond that, it is truncated instead.
    var sufficientWidth = Int.max
}

struct ViewTable {
    var columns: [ViewColumn]
    var rows: [[ViewCell]] = []
    var hasTitles = true
    var hidesEmptyColumns = false
    var indent = 0

    private static let gap = 2
    private static let cutWidthMin = 6

    init(_ columns: [ViewColumn], indent: Int = 0) {
        self.columns = columns
        self.indent = indent
    }

    func lines(_ style: ViewStyle) -> [ViewLine] {
        var shown = Array(columns.indices)
        if hidesEmptyColumns {
            shown.removeAll { column in rows.allSatisfy { column >= $0.count || $0[column].text.isEmpty } }
        }
        var widths = columns.indices.map(naturalWidth)
        func total() -> Int { shown.reduce(0) { $0 + widths[$1] } + max(shown.count - 1, 0) * Self.gap + indent }
        func spare() -> Int { shown.reduce(0) { $0 + max(widths[$1] - columns[$1].sufficientWidth, 0) } }
        while total() - spare() > style.width, let rank = shown.map({ columns[$0].rank }).max(), rank > 0,
            let leaving = shown.last(where: { columns[$0].rank == rank })
        {
            shown.removeAll { $0 == leaving }
        }
        while total() > style.width {
            // A truncated number would be misread.
            let cuttable = shown.filter { column in
                !columns[column].isRight && !columns[column].isWhole && widths[column] > Self.cutWidthMin
            }
            guard let most = cuttable.map({ widths[$0] }).max() else { break }
            // Shrink only to the next widest, so that equal columns stay equal.
            let widest = cuttable.filter { widths[$0] == most }
            let next = cuttable.map { widths[$0] }.filter { $0 < most }.max() ?? 0
            let share = (total() - style.width + widest.count - 1) / widest.count
            for column in widest { widths[column] = max(most - share, next, Self.cutWidthMin) }
        }
        var lines: [ViewLine] = []
        if hasTitles {
            lines.append(line(columns.map { ViewCell($0.title, .dim) }, shown: shown, widths: widths, style: style))
        }
        for row in rows { lines.append(line(row, shown: shown, widths: widths, style: style)) }
        return lines
    }

    private func naturalWidth(_ column: Int) -> Int {
        let texts = rows.compactMap { column < $0.count ? ViewText.width($0[column].text) : nil }
        return max(texts.max() ?? 0, hasTitles ? ViewText.width(columns[column].title) : 0)
    }

    private func line(_ row: [ViewCell], shown: [Int], widths: [Int], style: ViewStyle) -> ViewLine {
        var cells = indent > 0 ? [ViewCell(String(repeating: " ", count: indent))] : []
        for (place, column) in shown.enumerated() where column < row.count {
            if place > 0 { cells.append(ViewCell(String(repeating: " ", count: Self.gap))) }
            let text = ViewText.cut(row[column].text, to: widths[column], isUnicode: style.isUnicode)
            let padded = ViewText.padded(text, to: widths[column], isRight: columns[column].isRight)
            cells.append(ViewCell(padded, row[column].tone))
        }
        return ViewLine(cells)
    }
}
