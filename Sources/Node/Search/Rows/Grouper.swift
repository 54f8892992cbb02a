/// GROUPBY: reduces the rows that agree in some values to one row.
import A2Base

struct Reducer {
    enum Function: String {
        case count = "COUNT"
        case sum = "SUM"
        case average = "AVG"
        case minimum = "MIN"
        case maximum = "MAX"
        case distinctCount = "COUNT_DISTINCT"
        case distinctList = "TOLIST"
    }

    let function: Function
    /// Nil for COUNT.
    let input: Int?
    let output: Int
}

final class Grouper {
    private struct Total {
        var count = 0
        var number = 0.0
        var seen: Set<[UInt8]> = []
        var list: [Value] = []
    }

    private let keySlots: [Int]
    private let reducers: [Reducer]
    /// No order depends on the seed, so the process' own will do.
    private let groupKeys = TermTable(seed: UInt64(truncatingIfNeeded: Hasher().finalize()))
    /// In the order of their first rows.
    private var rows = RowQueue()
    /// One for each reducer of each group.
    private var totals: [Total] = []
    private var scratch = ByteBuffer()
    private(set) var footprintBytes = 0

    init(keySlots: [Int], reducers: [Reducer]) {
        self.keySlots = keySlots
        self.reducers = reducers
    }

    func add(_ row: Row) {
        scratch.removeAll()
        for slot in keySlots { scratch.append(row.values[slot] ?? .null) }
        let group = groupKeys.insert(scratch.view)
        if group == rows.addedCount { addGroup(scratch.array, of: row) }
        for (index, reducer) in reducers.enumerated() {
            add(reducer.input.flatMap { row.values[$0] }, to: &totals[group * reducers.count + index], reducer.function)
        }
    }

    private func addGroup(_ key: [UInt8], of row: Row) {
        var group = Row(key: key, values: row.values.map { _ in nil })
        for slot in keySlots { group.values[slot] = row.values[slot] ?? .null }
        rows.append(group)
        totals += reducers.map { _ in Total() }
        footprintBytes += group.footprintBytes + reducers.count * MemoryLayout<Total>.stride
    }

    private func add(_ value: Value?, to total: inout Total, _ function: Reducer.Function) {
        switch function {
        case .count: total.count += 1
        case .sum, .average, .minimum, .maximum:
            guard let number = value?.number else { return }
            total.number =
                switch function {
                case .minimum where total.count > 0: min(total.number, number)
                case .maximum where total.count > 0: max(total.number, number)
                default: total.number + number
                }
            total.count += 1
        case .distinctCount, .distinctList:
            guard let value else { return }
            scratch.removeAll()
            scratch.append(value)
            guard total.seen.insert(scratch.array).inserted else { return }
            if function == .distinctList { total.list.append(value) }
            footprintBytes += 2 * value.footprintBytes
        }
    }

    /// The next group, after the last `add`.
    func takeRow() -> Row? {
        let first = rows.takenCount * reducers.count
        guard var row = rows.take() else { return nil }
        for (index, reducer) in reducers.enumerated() {
            let total = exchange(&totals[first + index], with: Total())
            row.values[reducer.output] =
                switch reducer.function {
                case .count: .number(Double(total.count))
                case .sum, .minimum, .maximum: .number(total.number)
                case .average: .number(total.number / Double(max(total.count, 1)))
                case .distinctCount: .number(Double(total.seen.count))
                case .distinctList: .list(total.list)
                }
        }
        return row
    }
}
