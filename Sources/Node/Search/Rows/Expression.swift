/// The expressions of APPLY and FILTER.
import A2Base
import A2CIntrinsics

indirect enum Expression {
    case constant(Value)
    case property(slot: Int, name: [UInt8])
    case exists(slot: Int)
    case not(Expression)
    case binary(Expression, Operator, Expression)
    case call(Function, [Expression])

    /// If one operator is a prefix of another, the longer one is listed first.
    enum Operator: String, CaseIterable {
        case or = "||"
        case and = "&&"
        case equal = "=="
        case notEqual = "!="
        case lessOrEqual = "<="
        case greaterOrEqual = ">="
        case less = "<"
        case greater = ">"
        case plus = "+"
        case minus = "-"
        case times = "*"
        case divided = "/"
        case remainder = "%"
        case power = "^"

        var precedence: Int {
            switch self {
            case .or: 1
            case .and: 2
            case .equal, .notEqual, .lessOrEqual, .greaterOrEqual, .less, .greater: 3
            case .plus, .minus: 4
            case .times, .divided, .remainder: 5
            case .power: 6
            }
        }
    }

    func value(in row: Row, _ work: inout RowWork) throws(SearchError) -> Value {
        let value = try evaluate(in: row, &work)
        try work.add(bytes: value.footprintBytes)
        return value
    }

    private func evaluate(in row: Row, _ work: inout RowWork) throws(SearchError) -> Value {
        switch self {
        case .constant(let value): return value
        case .property(let slot, let name):
            guard let value = row.values[slot] else {
                throw SearchError(
                    "Could not find the value for a parameter name, consider using EXISTS if applicable for \(name.shown)"
                )
            }
            return value
        case .exists(let slot): return Value(row.values[slot] != nil)
        case .not(let inner): return Value(try !inner.value(in: row, &work).isTrue)
        case .binary(let left, let operation, let right):
            let first = try left.value(in: row, &work)
            if operation == .or && first.isTrue || operation == .and && !first.isTrue { return Value(first.isTrue) }
            return try operation.result(first, right.value(in: row, &work))
        case .call(.case, let arguments):
            return try arguments[arguments[0].value(in: row, &work).isTrue ? 1 : 2].value(in: row, &work)
        case .call(let function, let arguments):
            return try function.result(
                arguments.map { (argument) throws(SearchError) in try argument.value(in: row, &work) })
        }
    }
}

/// Counts the values that expressions and groups read and compute for one row. A row is never interrupted, so without a
/// limit a short query could multiply a field until the node has neither time nor memory left.
struct RowWork {
    private(set) var bytes = 0
    private let bytesMax: Int

    init(for row: Row, bytesMax: Int = .max) { self.bytesMax = min((1 << 20) + 16 * row.footprintBytes, bytesMax) }

    mutating func add(bytes: Int) throws(SearchError) {
        self.bytes += bytes
        if self.bytes > bytesMax { throw .tooLarge }
    }
}

extension Value {
    init(_ isTrue: Bool) { self = .number(isTrue ? 1 : 0) }

    var isTrue: Bool {
        switch self {
        case .null: false
        case .number(let number): number != 0
        case .text(let text): !text.isEmpty
        case .list(let values): !values.isEmpty
        }
    }

    /// Two texts compare by their bytes. Nil for values without an order.
    fileprivate func order(against other: Value) -> Int? {
        if case (.null, .null) = (self, other) { return 0 }
        if case (.text(let left), .text(let right)) = (self, other) {
            return left == right ? 0 : left.precedes(right) ? -1 : 1
        }
        guard let left = number, let right = other.number, !left.isNaN, !right.isNaN else { return nil }
        return left == right ? 0 : left < right ? -1 : 1
    }
}

extension Expression.Operator {
    /// Applies the operator. For `||` and `&&`, it is called only if the left value alone has not decided the result.
    fileprivate func result(_ left: Value, _ right: Value) throws(SearchError) -> Value {
        func compare(_ holds: (Int) -> Bool) -> Value { Value(left.order(against: right).map(holds) ?? false) }
        func compute(_ operation: (Double, Double) -> Double) throws(SearchError) -> Value {
            guard let left = left.number, let right = right.number else {
                throw SearchError("Could not convert value to a number")
            }
            return .number(operation(left, right))
        }
        return switch self {
        case .or, .and: Value(right.isTrue)
        case .equal: compare { $0 == 0 }
        case .notEqual: Value(left.order(against: right) != 0)
        case .lessOrEqual: compare { $0 <= 0 }
        case .greaterOrEqual: compare { $0 >= 0 }
        case .less: compare { $0 < 0 }
        case .greater: compare { $0 > 0 }
        case .plus: try compute(+)
        case .minus: try compute(-)
        case .times: try compute(*)
        case .divided: try compute(/)
        case .remainder: try compute { $0.truncatingRemainder(dividingBy: $1) }
        case .power: try compute(a2_power)
        }
    }
}
