/// The cells of a terminal of 24 rows, as far as the console and libedit steer one. Every letter takes one cell.
struct TerminalScreen {
    private typealias Cell = (letter: Unicode.Scalar, style: String)

    private let columns: Int
    private var cells: [[Cell]]
    private(set) var row = 0
    /// The cursor's column. After a letter in the last column it equals `columns`, until the next letter begins a new
    /// row.
    private(set) var column = 0
    private var style = "0"
    private var escape: String?
    private var followedBytes = 0

    init(columns: Int) {
        self.columns = columns
        cells = Array(repeating: Array(repeating: (" ", "0"), count: columns), count: 24)
    }

    var text: String {
        let rows = cells.map {
            String(String.UnicodeScalarView($0.map(\.letter).reversed().drop { $0 == " " }.reversed()))
        }
        return rows.reversed().drop(while: \.isEmpty).reversed().joined(separator: "\n")
    }

    /// The letters that were written after ESC [ `style` m.
    func letters(in style: String) -> String {
        String(String.UnicodeScalarView(cells.joined().filter { $0.style == style }.map(\.letter)))
    }

    /// Applies the part of `output` that is new since the last call. `output` is all that the program has written, and
    /// its last character may be incomplete.
    mutating func follow(_ output: String) {
        for letter in String(decoding: output.utf8.dropFirst(followedBytes), as: UTF8.self).unicodeScalars {
            if letter == "\u{FFFD}" { return }
            followedBytes += letter.utf8.count
            take(letter)
        }
    }

    private mutating func take(_ letter: Unicode.Scalar) {
        if let begun = escape {
            escape = begun.isEmpty || letter < "@" ? begun + String(letter) : nil
            if escape == nil { steer(letter, String(begun.dropFirst())) }
            return
        }
        switch letter {
        case "\u{1B}": escape = ""
        case "\r": column = 0
        case "\u{8}": steer("D", "")
        case "\n" where row < 23: row += 1
        case "\n": cells = cells.dropFirst() + [blanks(columns)]
        case ..<" ": break
        default:
            if column == columns { for control in "\r\n".unicodeScalars { take(control) } }
            cells[row][column] = (letter, style)
            column += 1
        }
    }

    private func blanks(_ count: Int) -> [Cell] { Array(repeating: (" ", "0"), count: count) }

    private mutating func steer(_ command: Unicode.Scalar, _ argument: String) {
        if command == "m" {
            style = argument
            return
        }
        let count = Int(argument) ?? 1
        column = min(column, columns - 1)
        switch command {
        case "A": row = max(row - count, 0)
        case "B": row = min(row + count, 23)
        case "C": column = min(column + count, columns - 1)
        case "D": column = max(column - count, 0)
        case "G": column = count - 1
        case "H":
            row = 0
            column = 0
        case "@": cells[row].insert(contentsOf: blanks(count), at: column)
        case "P": cells[row].removeSubrange(column..<min(column + count, columns))
        case "K", "J": cells[row].removeSubrange(column...)
        default: break
        }
        cells[row] = Array((cells[row] + blanks(columns)).prefix(columns))
        if command == "J" { for below in row + 1..<24 { cells[below] = blanks(columns) } }
    }
}
