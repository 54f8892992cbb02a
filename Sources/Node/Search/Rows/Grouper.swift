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
        /// Approximate in Redis, but a2 counts exactly.
        case roughDistinctCount = "COUNT_DISTINCTISH"
        case distinctList = "TOLIST"
        case deviation = "STDDEV"
        case quantile = "QUANTILE"
        case first = "FIRST_VALUE"
        case sample = "RANDOM_SAMPLE"
    }

    let function: Function
    /// The slot that the reducer reads; nil for COUNT.
    let input: Int?
    var output = 0
    /// The fraction of QUANTILE, or the size of RANDOM_SAMPLE.
    private(set) var parameter = 0.0
    /// BY of FIRST_VALUE.
    private(set) var order: SortKey?

    private static var sampleSizeMax: Double { 1000 }

    init(_ name: [UInt8], _ arguments: [[UInt8]], _ layout: inout RowLayout) throws(SearchError) {
        guard let known = Function(rawValue: name.keyword) else { throw .declined("the reducer \(name.shown)") }
        function = known
        var reader = WordReader(arguments)
        input = known == .count ? nil : try layout.slot(of: reader.word(for: known.rawValue))
        if known == .quantile || known == .sample {
            parameter = try reader.number(for: known.rawValue)
            guard 0...(known == .sample ? Self.sampleSizeMax : 1) ~= parameter else {
                throw .badArgument(known.rawValue, "Value is outside acceptable bounds")
            }
        } else if known == .first, reader.skip("BY") {
            let slot = try layout.slot(of: reader.word(for: "BY"))
            order = SortKey(slot: slot, isDescending: !reader.skip("ASC") && reader.skip("DESC"))
        }
        guard reader.isAtEnd else { throw .badArgument(known.rawValue, "wrong number of arguments") }
    }
}

final class Grouper {
    private struct Total {
        var count = 0
        var number = 0.0
        /// For STDDEV: the sum of the squared distances from the mean, which is kept in `number`.
        var squares = 0.0
        var numbers: [Double] = []
        var seen: Set<[UInt8]> = []
        var list: [Value] = []
    }

    let keySlots: [Int]
    private let reducers: [Reducer]
    /// The order of the results does not depend on the hash seed, so the random seed of the process can be used.
    private let groupKeys = TermTable(seed: HashSeed.secret(from: UInt64(truncatingIfNeeded: Hasher().finalize())))
    /// One row for each group, in the order in which the groups first appeared.
    private var rows = RowQueue()
    /// One for each reducer of each group.
    private var totals: [Total] = []
    private var scratch = ByteBuffer()
    /// A fixed seed makes a simulation replay.
    private var random = SeededRandom(seed: 1)
    private(set) var footprintBytes = 0

    init(keySlots: [Int], reducers: [Reducer]) {
        self.keySlots = keySlots
        self.reducers = reducers
    }

    /// The size of the values that `add` reads.
    func inputBytes(of row: Row) -> Int {
        func bytes(_ slot: Int?) -> Int { slot.flatMap { row.values[$0] }?.footprintBytes ?? 0 }
        let keyBytes = keySlots.reduce(0) { $0 + bytes($1) }
        return reducers.reduce(keyBytes) { $0 + bytes($1.input) + bytes($1.order?.slot) }
    }

    func add(_ row: Row) {
        scratch.removeAll()
        for slot in keySlots { scratch.append(row.values[slot] ?? .null) }
        let group = groupKeys.insert(scratch.view)
        if group == rows.addedCount { addGroup(scratch.array, of: row) }
        for (index, reducer) in reducers.enumerated() {
            add(row, to: &totals[group * reducers.count + index], reducer)
        }
    }

    private func addGroup(_ key: [UInt8], of row: Row) {
        var group = Row(key: key, values: row.values.map { _ in nil })
        for slot in keySlots { group.values[slot] = row.values[slot] ?? .null }
        rows.append(group)
        totals += reducers.map { _ in Total() }
        footprintBytes += group.footprintBytes + reducers.count * MemoryLayout<Total>.stride
    }

    private func add(_ row: Row, to total: inout Total, _ reducer: Reducer) {
        let value = reducer.input.flatMap { row.values[$0] }
        let function = reducer.function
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
        case .deviation:
            guard let number = value?.number else { return }
            total.count += 1
            let distance = number - total.number
            total.number += distance / Double(total.count)
            total.squares += distance * (number - total.number)
        case .quantile:
            guard let number = value?.number, !number.isNaN else { return }
            total.numbers.append(number)
            footprintBytes += 16
        case .first:
            let rank = reducer.order.flatMap { row.values[$0.slot] } ?? .null
            guard total.list.isEmpty || (reducer.order?.compare(rank, total.list[1]) ?? 0) < 0 else { return }
            footprintBytes -= total.list.reduce(0) { $0 + $1.footprintBytes }
            total.list = [value ?? .null, rank]
            footprintBytes += total.list.reduce(0) { $0 + $1.footprintBytes }
        case .sample:
            guard let value else { return }
            total.count += 1
            if total.list.count < Int(reducer.parameter) {
                total.list.append(value)
                footprintBytes += value.footprintBytes
            } else if case let place = random.below(total.count), place < total.list.count {
                footprintBytes += value.footprintBytes - exchange(&total.list[place], with: value).footprintBytes
            }
        case .distinctCount, .roughDistinctCount, .distinctList:
            guard let value else { return }
            scratch.removeAll()
            scratch.append(value)
            guard total.seen.insert(scratch.array).inserted else { return }
            if function == .distinctList { total.list.append(value) }
            footprintBytes += 2 * value.footprintBytes
        }
    }

    /// The row of the next group, with the results of its reducers; nil after the last group. Call only after the last
    /// `add`.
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
                case .deviation: .number((total.squares / Double(max(total.count - 1, 1))).squareRoot())
                case .quantile: .number(Self.quantile(reducer.parameter, of: total.numbers))
                case .first: total.list.first ?? .null
                case .distinctCount, .roughDistinctCount: .number(Double(total.seen.count))
                case .distinctList, .sample: .list(total.list)
                }
        }
        return row
    }

    /// The quantile by the nearest-rank method. It uses selection, because sorting a large group would stall other
    /// clients.
    private static func quantile(_ fraction: Double, of numbers: consuming [Double]) -> Double {
        var numbers = numbers
        let rank = max(Int((fraction * Double(numbers.count)).rounded(.up)) - 1, 0)
        var random = SeededRandom(seed: HashSeed.secret(from: UInt64(truncatingIfNeeded: Hasher().finalize())))
        var range = numbers.indices
        while !range.isEmpty {
            let pivot = numbers[range.lowerBound + random.below(range.count)]
            let equal = numbers[range].partition { $0 >= pivot }
            if rank < equal {
                range = range.lowerBound..<equal
                continue
            }
            range = numbers[equal..<range.upperBound].partition { $0 > pivot }..<range.upperBound
            if rank < range.lowerBound { return pivot }
        }
        return .nan
    }
}
