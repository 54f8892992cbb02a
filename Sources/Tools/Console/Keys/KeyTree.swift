/// The loaded keys of `:keys` as a tree by prefix, with what is open, marked and selected.

struct KeyTree {
    struct Row: Equatable {
        /// A key, or a prefix with its separator.
        let name: [UInt8]
        /// The length of the parent's name.
        let inheritedBytes: Int
        let depth: Int
        /// The indices in `keys` that this row covers. A prefix covers at least two keys.
        let range: Range<Int>

        var isPrefix: Bool { range.count > 1 }
    }

    /// In byte order.
    private(set) var keys: [[UInt8]] = []
    private(set) var rows: [Row] = []
    private(set) var selectedIndex = 0
    var marked: Set<[UInt8]> = []
    /// For each prefix that the user has opened or closed, whether it is open.
    private var choices: [[UInt8]: Bool] = [:]
    /// The row that the user has moved to, which stays selected while keys arrive.
    private var chosenRow: Row?

    var selected: Row? { rows.isEmpty ? nil : rows[selectedIndex] }

    /// The keys that a change applies to: the marked ones, or else those of the selected row.
    var chosenKeys: [[UInt8]] {
        marked.isEmpty
            ? selected.map { Array(keys[$0.range]) } ?? [] : marked.sorted { $0.lexicographicallyPrecedes($1) }
    }

    /// Whether the row is a prefix whose children are shown. Until the user chooses, only a prefix that covers all keys
    /// is open.
    func isOpen(_ row: Row) -> Bool { row.isPrefix && choices[row.name] ?? (row.range.count == keys.count) }

    mutating func replaceKeys(_ names: some Sequence<[UInt8]>) {
        keys = names.sorted { $0.lexicographicallyPrecedes($1) }
        layOut()
    }

    mutating func move(by count: Int) {
        selectedIndex = max(min(selectedIndex + count, rows.count - 1), 0)
        chosenRow = selected
    }

    /// Opens or closes the selected prefix. Closing a row that is not open selects its parent.
    mutating func setOpen(_ opens: Bool) {
        guard let row = selected else { return }
        if !opens, !isOpen(row) {
            return move(
                by: (rows[..<selectedIndex].lastIndex { $0.depth < row.depth } ?? selectedIndex) - selectedIndex)
        }
        if row.isPrefix { choices[row.name] = opens }
        chosenRow = row
        layOut()
    }

    mutating func toggleMarks(_ range: Range<Int>) {
        if marked.isSuperset(of: keys[range]) { marked.subtract(keys[range]) } else { marked.formUnion(keys[range]) }
    }

    private mutating func layOut() {
        rows = []
        addRows(for: keys.indices, after: 0, depth: 0)
        guard let chosenRow else {
            selectedIndex = 0
            return
        }
        selectedIndex =
            rows.firstIndex { $0.name == chosenRow.name && $0.isPrefix == chosenRow.isPrefix }
            ?? rows.lastIndex { $0.name.lexicographicallyPrecedes(chosenRow.name) } ?? 0
    }

    private mutating func addRows(for range: Range<Int>, after inheritedBytes: Int, depth: Int) {
        var start = range.lowerBound
        while start < range.upperBound {
            var name = keys[start]
            var end = start + 1
            if let separator = name[inheritedBytes...].firstIndex(where: PrefixTree.isSeparator) {
                while end < range.upperBound, keys[end].starts(with: name[...separator]) { end += 1 }
            }
            if end - start > 1 {
                // Levels with a single child are joined.
                let common = name.prefix(zip(name, keys[end - 1]).prefix { $0 == $1 }.count)
                name = Array(common[...(common.lastIndex(where: PrefixTree.isSeparator) ?? 0)])
            }
            let row = Row(name: name, inheritedBytes: inheritedBytes, depth: depth, range: start..<end)
            rows.append(row)
            if isOpen(row) { addRows(for: row.range, after: name.count, depth: depth + 1) }
            start = end
        }
    }
}
