/// Replies as tables: two columns for a map, a column per key for a list of maps, and numbered rows for other lists.
import A2RESP
import A2RESPClient

struct TableFormat {
    let output: Output
    let style: ReplyStyle
    /// For `PrettyFormat`: blanks and colours separate the columns, and huge cells are truncated.
    var isLight = false

    private static let lightCellBytesMax = 1024

    func write(_ reply: ReplyValue) {
        switch reply.plain {
        case .map(let pairs):
            rows(["key", "value"], pairs.map { [cell($0.key), cell($0.value)] })
        case .array(let elements), .set(let elements), .push(let elements):
            list(elements)
        case .error: output.append(painted: style.error("(error) " + cell(reply)) + "\n")
        default: output.append(cell(reply) + "\n")
        }
    }

    private func list(_ elements: [ReplyValue]) {
        var keys: [String] = []
        var maps: [[ReplyPair]] = []
        for element in elements {
            guard case .map(let pairs) = element.plain else { break }
            maps.append(pairs)
            for pair in pairs where !keys.contains(cell(pair.key)) { keys.append(cell(pair.key)) }
        }
        guard maps.count == elements.count, !maps.isEmpty else {
            return rows(["#", "value"], elements.enumerated().map { [String($0.offset + 1), cell($0.element)] })
        }
        rows(
            keys,
            maps.map { pairs in keys.map { key in pairs.first { cell($0.key) == key }.map { cell($0.value) } ?? "" } })
    }

    /// Nested values in one line.
    func cell(_ value: ReplyValue) -> String {
        switch value.plain {
        case .null, .nullArray: return "(nil)"
        case .array(let elements), .set(let elements), .push(let elements):
            return "[" + elements.map(cell).joined(separator: ", ") + "]"
        case .map(let pairs):
            return "{" + pairs.map { cell($0.key) + ": " + cell($0.value) }.joined(separator: ", ") + "}"
        default:
            let bytes = value.bytes ?? []
            if isLight, bytes.count > Self.lightCellBytesMax {
                // Cut at a character boundary.
                let end = bytes[157...160].lastIndex { !UTF8.isContinuation($0) } ?? 160
                return cell(.bulk(Array(bytes[..<end])))
                    + "\(style.view.sign("…", "...")) (\(ViewNumber.bytes(Int64(bytes.count))))"
            }
            guard let text = String(validating: bytes, as: UTF8.self),
                !text.unicodeScalars.contains(where: ViewText.isHidden)
            else { return ViewText.quoted(bytes) }
            let misleads =
                bytes.isEmpty || bytes.first == 0x20 || bytes.last == 0x20 || bytes.first == 0x22 || text == "(nil)"
            return isLight && misleads ? ViewText.quoted(bytes) : text
        }
    }

    func rows(_ head: [String], _ rows: [[String]]) {
        if rows.isEmpty { return output.append("(empty)\n") }
        var widths = head.map(displayWidth)
        for row in rows {
            for (index, text) in row.enumerated() { widths[index] = max(widths[index], displayWidth(text)) }
        }
        // The last column may take several lines, as long as it has half of the terminal.
        let columnsBefore = widths.dropLast().reduce(0) { $0 + $1 + separator.count }
        if style.isTerminal, columnsBefore + (widths.last ?? 0) > style.width {
            if columnsBefore > style.width / 2 { return records(head, rows) }
            widths[widths.count - 1] = style.width - columnsBefore
        }
        line(head, widths, isHead: true)
        if !isLight { output.append(widths.map { String(repeating: "-", count: $0) }.joined(separator: "-+-") + "\n") }
        for row in rows {
            if output.isStopped { return }
            line(row, widths)
        }
    }

    /// Prints an overwide table as one record per row.
    private func records(_ head: [String], _ rows: [[String]]) {
        let names = min(head.map(displayWidth).max() ?? 0, style.width / 2)
        for (index, row) in rows.enumerated() {
            if output.isStopped { return }
            output.append(painted: style.dim("-[ \(index + 1) ]" + String(repeating: "-", count: names)) + "\n")
            for (name, text) in zip(head, row) where !isLight || !text.isEmpty {
                line([name, text], [names, max(style.width - names - separator.count, 1)])
            }
        }
    }

    private var separator: String { isLight ? "  " : " | " }

    private func line(_ cells: [String], _ widths: [Int], isHead: Bool = false) {
        guard let last = cells.last, let room = widths.last else { return }
        func tone(_ column: Int) -> ViewTone { !isLight ? .plain : isHead ? .dim : column == 0 ? .name : .plain }
        var before = cells.dropLast().enumerated().map { column, cell in
            style.paint(cell, tone(column)) + String(repeating: " ", count: max(widths[column] - displayWidth(cell), 0))
                + separator
        }.joined()
        for piece in Self.pieces(last, columns: room) {
            output.append(painted: before + style.paint(piece, tone(cells.count - 1)) + "\n")
            before = widths.dropLast().map { String(repeating: " ", count: $0) + separator }.joined()
        }
    }

    /// Splits a text into rows that are no wider than `columns`. Returns at least one row.
    private static func pieces(_ text: String, columns: Int) -> [String] {
        if displayWidth(text) <= columns { return [text] }
        var pieces = [String]()
        var piece = ""
        var width = 0
        for character in text {
            let more = displayWidth(String(character))
            if width + more > columns, !piece.isEmpty {
                pieces.append(piece)
                piece = ""
                width = 0
            }
            piece.append(character)
            width += more
        }
        return pieces + [piece]
    }
}
