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
    private var result = RowQueue()
    /// The stages before this one have passed on all their rows.
    private var emptiedStageCount = 0
    /// The size of the rows that the stages and the result hold.
    private(set) var heldBytes = 0
    let bytesMax: Int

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

    var firstSorter: Sorter? { if case .sort(let sorter) = stages.first { sorter } else { nil } }

    /// Passes a row through the stages from `first` on. Returns the bytes of the row and of the work on it.
    mutating func add(_ row: Row, toStage first: Int = 0) throws(SearchError) -> Int {
        var work = RowWork(for: row, bytesMax: bytesMax)
        try pass(row, from: first, &work)
        return row.footprintBytes + work.bytes
    }

    private mutating func pass(_ row: Row, from first: Int, _ work: inout RowWork) throws(SearchError) {
        var row = row
        for index in first..<stages.count {
            counts[index] += 1
            switch stages[index] {
            case .apply(let expression, let slot): row.values[slot] = try expression.value(in: row, &work)
            case .filter(let expression): if try !expression.value(in: row, &work).isTrue { return }
            case .page(let page): if !page.contains(counts[index] - 1) { return }
            case .group(let grouper): return try add(row, expanding: grouper.keySlots[...], to: grouper, &work)
            case .sort(let sorter):
                let before = sorter.footprintBytes
                sorter.add(row)
                return try hold(bytes: sorter.footprintBytes - before)
            }
        }
        result.append(row)
        try hold(bytes: row.footprintBytes)
    }

    /// A row that is grouped by lists joins a group for each combination of their elements.
    private mutating func add(
        _ row: Row, expanding slots: ArraySlice<Int>, to grouper: Grouper, copies: Int = 1, _ work: inout RowWork
    )
        throws(SearchError)
    {
        for (place, slot) in zip(slots.indices, slots) {
            guard case .list(let elements) = row.values[slot] else { continue }
            guard copies * elements.count <= 4096, place < 16 else { throw .tooLarge }
            var row = row
            for element in elements {
                row.values[slot] = element
                try add(row, expanding: slots[(place + 1)...], to: grouper, copies: copies * elements.count, &work)
            }
            return
        }
        if copies > 1 { try work.add(bytes: grouper.inputBytes(of: row)) }
        let before = grouper.footprintBytes
        grouper.add(row)
        try hold(bytes: grouper.footprintBytes - before)
    }

    private mutating func hold(bytes: Int) throws(SearchError) {
        heldBytes += bytes
        if heldBytes > bytesMax { throw .tooLarge }
    }

    /// Does one slice of the work that remains after the last `add`. Returns an empty array until the result is
    /// complete, then its rows in portions, and nil after its end.
    mutating func takeRows() throws(SearchError) -> [Row]? {
        var budget = RowBudget()
        var rows: [Row] = []
        while !budget.isSpent {
            if emptiedStageCount < stages.count {
                budget.spend(bytes: try passOnRow())
                continue
            }
            guard let row = result.take() else { return rows.isEmpty ? nil : rows }
            budget.spend(bytes: row.footprintBytes)
            rows.append(row)
        }
        return rows
    }

    /// Takes one step in the first stage that may still hold rows. Returns the bytes that it has handled.
    private mutating func passOnRow() throws(SearchError) -> Int {
        var row: Row?
        switch stages[emptiedStageCount] {
        case .group(let grouper): row = grouper.takeRow()
        case .sort(let sorter):
            if sorter.sortOne() { return 0 }
            row = sorter.takeRow()
        case .apply, .filter, .page: break
        }
        guard let row else {
            emptiedStageCount += 1
            return 0
        }
        heldBytes -= row.footprintBytes
        return try add(row, toStage: emptiedStageCount + 1)
    }

    /// The number of results without the last sort and page. `matchCount` includes the rows that were never loaded.
    func totalCount(matchCount: Int, skippedStages: Int) -> Int {
        var total = result.addedCount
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
