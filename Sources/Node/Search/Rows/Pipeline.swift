/// Passes rows through the steps of a plan as they arrive, so that only sorting, grouping and the result hold any.
enum Step {
    case apply(Expression, slot: Int)
    case filter(Expression)
    case group(keySlots: [Int], [Reducer])
    /// Sorts if it has keys, and keeps the rows at these positions.
    case arrange([SortKey], Range<Int>)
}

struct Pipeline {
    private enum Stage {
        case apply(Expression, slot: Int)
        case filter(Expression)
        case group(Grouper)
        case sort(Sorter)
        case page(Range<Int>)
    }

    private var stages: [Stage] = []
    /// How many rows have entered each stage.
    private var counts: [Int]
    private var result: [Row] = []
    private var heldBytes = 0
    private let bytesMax: Int

    init(_ steps: [Step], bytesMax: Int) {
        self.bytesMax = bytesMax
        for step in steps {
            switch step {
            case .apply(let expression, let slot): stages.append(.apply(expression, slot: slot))
            case .filter(let expression): stages.append(.filter(expression))
            case .group(let keySlots, let reducers):
                stages.append(.group(Grouper(keySlots: keySlots, reducers: reducers)))
            case .arrange(let keys, let page):
                if !keys.isEmpty { stages.append(.sort(Sorter(keys: keys, countMax: page.upperBound))) }
                stages.append(.page(page))
            }
        }
        counts = stages.map { _ in 0 }
    }

    /// If the first stage sorts, a row that it would drop need not be loaded.
    var firstSorter: Sorter? { if case .sort(let sorter) = stages.first { sorter } else { nil } }

    mutating func add(_ row: Row, toStage first: Int = 0) throws(SearchError) {
        var row = row
        for index in first..<stages.count {
            counts[index] += 1
            switch stages[index] {
            case .apply(let expression, let slot): row.values[slot] = try expression.value(in: row)
            case .filter(let expression): if try !expression.value(in: row).isTrue { return }
            case .page(let page): if !page.contains(counts[index] - 1) { return }
            case .group(let grouper):
                let before = grouper.footprintBytes
                grouper.add(row)
                return try hold(bytes: grouper.footprintBytes - before)
            case .sort(let sorter):
                let before = sorter.footprintBytes
                sorter.add(row)
                return try hold(bytes: sorter.footprintBytes - before)
            }
        }
        result.append(row)
        try hold(bytes: row.footprintBytes)
    }

    private mutating func hold(bytes: Int) throws(SearchError) {
        heldBytes += bytes
        if heldBytes > bytesMax { throw .tooLarge }
    }

    /// Call after the last row.
    mutating func takeResult() throws(SearchError) -> [Row] {
        for (index, stage) in stages.enumerated() {
            var rows: [Row] = []
            if case .group(let grouper) = stage {
                heldBytes -= grouper.footprintBytes
                rows = grouper.takeRows()
            } else if case .sort(let sorter) = stage {
                heldBytes -= sorter.footprintBytes
                rows = sorter.takeRows()
            }
            for row in rows { try add(row, toStage: index + 1) }
        }
        return result
    }

    /// The number of results without the last sort and page. `matchCount` includes the rows that were never loaded.
    func totalCount(matchCount: Int, skippedStages: Int) -> Int {
        var total = result.count
        for index in (skippedStages..<stages.count).reversed() {
            switch stages[index] {
            case .group, .filter: return total
            case .sort, .page: total = index == 0 ? matchCount : counts[index]
            case .apply: break
            }
        }
        return total
    }
}
