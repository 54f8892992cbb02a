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
    private var groupsByKey: [[UInt8]: Int] = [:]
    /// In the order of their first rows.
    private var rows: [Row] = []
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
        let key = scratch.array
        let group = groupsByKey[key] ?? addGroup(key, of: row)
        for (index, reducer) in reducers.enumerated() {
            add(reducer.input.flatMap { row.values[$0] }, to: &totals[group * reducers.count + index], reducer.function)
        }
    }

    private func addGroup(_ key: [UInt8], of row: Row) -> Int {
        var group = Row(key: key, values: row.values.map { _ in nil })
        for slot in keySlots { group.values[slot] = row.values[slot] ?? .null }
        groupsByKey[key] = rows.count
        rows.append(group)
        totals += reducers.map { _ in Total() }
        footprintBytes += group.footprintBytes + reducers.count * MemoryLayout<Total>.stride
        return rows.count - 1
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

    func takeRows() -> [Row] {
        var result = exchange(&rows, with: [])
        for (index, total) in exchange(&totals, with: []).enumerated() {
            let reducer = reducers[index % reducers.count]
            result[index / reducers.count].values[reducer.output] =
                switch reducer.function {
                case .count: .number(Double(total.count))
                case .sum, .minimum, .maximum: .number(total.number)
                case .average: .number(total.number / Double(max(total.count, 1)))
                case .distinctCount: .number(Double(total.seen.count))
                case .distinctList: .list(total.list)
                }
        }
        groupsByKey = [:]
        footprintBytes = 0
        return result
    }
}
