/// The functions of expressions. Most give null for an argument of the wrong type, and mathematical ones give NaN.
import A2Base
import A2CIntrinsics

enum Function: String {
    case abs, ceil, floor, sqrt, log, log2, exp
    case lower, upper, strlen, startswith, contains, substr, format, split
    case toNumber = "to_number"
    case toText = "to_str"
    case timefmt, parsetime, minute, hour, day, month, dayofweek, dayofmonth, dayofyear, monthofyear, year
    case geodistance, `case`

    private static var pieceCountMax: Int { 1024 }

    var argumentCounts: ClosedRange<Int> {
        switch self {
        case .startswith, .contains, .parsetime: 2...2
        case .substr, .case: 3...3
        case .timefmt: 1...2
        case .split: 1...3
        case .geodistance: 2...4
        case .format: 1...Int.max
        default: 1...1
        }
    }

    func result(_ arguments: [Value]) throws(SearchError) -> Value {
        var number: Double { arguments[0].number ?? .nan }
        switch self {
        case .abs: return .number(number.magnitude)
        case .ceil: return .number(number.rounded(.up))
        case .floor: return .number(number.rounded(.down))
        case .sqrt: return .number(number.squareRoot())
        case .log: return .number(a2_logarithm(number))
        case .log2: return .number(a2_binary_logarithm(number))
        case .exp: return .number(a2_exponential(number))
        case .toNumber:
            guard let number = arguments[0].number else { throw SearchError("to_number: cannot convert the value") }
            return .number(number)
        case .case: return arguments[arguments[0].isTrue ? 1 : 2]
        case .geodistance: return Self.distance(arguments) ?? .null
        case .lower, .upper, .strlen, .startswith, .contains, .substr, .format, .split, .toText, .parsetime:
            guard let text = arguments[0].text else { return self == .startswith ? Value(false) : .null }
            return try result(of: text, arguments.dropFirst()) ?? .null
        case .timefmt, .minute, .hour, .day, .month, .dayofweek, .dayofmonth, .dayofyear, .monthofyear, .year:
            guard number.magnitude < 1e14 else { return .null }
            return result(at: Int64(number.rounded(.down)), format: arguments.dropFirst().first?.text) ?? .null
        }
    }

    // MARK: Text

    private func result(of text: [UInt8], _ rest: ArraySlice<Value>) throws(SearchError) -> Value? {
        switch self {
        case .lower: return .text(text.lowercased)
        case .upper: return .text(text.changingCase(toUpper: true))
        case .strlen: return .number(Double(text.count))
        case .startswith: return Value(rest[1].text.map { text.starts(with: $0) } ?? false)
        case .contains: return rest[1].text.map { .number(Double(Self.count(of: $0, in: text))) }
        case .format: return .text(try Self.format(text, rest))
        case .parsetime: return rest[1].text.flatMap { TimeFormat($0).seconds(in: text) }.map { .number(Double($0)) }
        case .substr:
            guard let offset = rest[1].number, let count = rest[2].number, !offset.isNaN, !count.isNaN else {
                return nil
            }
            func bounded(_ number: Double) -> Int { Int(max(min(number, 1e12), -1e12)) }
            let tail = offset < 0 ? text.suffix(-bounded(offset)) : text.dropFirst(bounded(offset))
            // A count of -1 reaches to the end.
            return .text(Array(count < 0 ? tail.dropLast(max(-bounded(count) - 1, 0)) : tail.prefix(bounded(count))))
        case .split:
            let separators = Set(rest.first?.text ?? Array(",".utf8))
            let stripped = Set(rest.dropFirst().first?.text ?? Array(" ".utf8))
            let pieces = text.split(maxSplits: Self.pieceCountMax - 1, whereSeparator: separators.contains)
            return .list(
                pieces.compactMap { piece in
                    var piece = piece.drop(while: stripped.contains)
                    while piece.last.map(stripped.contains) == true { piece.removeLast() }
                    return piece.isEmpty ? nil : .text(Array(piece))
                })
        default: return .text(text)
        }
    }

    /// Counts the occurrences of `needle` that do not overlap, so that the time stays linear.
    private static func count(of needle: [UInt8], in text: [UInt8]) -> Int {
        if needle.isEmpty { return text.count + 1 }
        return text.withView { text in
            var rest = text
            var count = 0
            while !rest.isEmpty, let found = a2_memory_search(rest.start, rest.count, needle, needle.count) {
                rest = rest.dropFirst(found - UnsafeRawPointer(rest.start) + needle.count)
                count += 1
            }
            return count
        }
    }

    private static func format(_ pattern: [UInt8], _ arguments: ArraySlice<Value>) throws(SearchError) -> [UInt8] {
        var result: [UInt8] = []
        var pattern = pattern[...]
        var arguments = arguments
        while let byte = pattern.popFirst() {
            switch byte == UInt8(ascii: "%") ? pattern.popFirst() ?? 0 : UInt8(ascii: "%") {
            case UInt8(ascii: "%"): result.append(byte)
            case UInt8(ascii: "s"):
                guard let argument = arguments.popFirst() else { throw SearchError("Not enough arguments for format") }
                result += argument.text ?? Array("(null)".utf8)
            default: throw SearchError("Unknown format specifier passed")
            }
        }
        return result
    }

    // MARK: Times and places

    private func result(at seconds: Int64, format: [UInt8]?) -> Value? {
        let time = CivilTime(unixSeconds: seconds)
        let midnight = seconds - time.secondOfDay
        if self == .timefmt { return TimeFormat(format ?? Array("%FT%TZ".utf8)).text(of: seconds).map(Value.text) }
        let result =
            switch self {
            case .minute: seconds - time.secondOfDay % 60
            case .hour: seconds - time.secondOfDay % 3600
            case .day: midnight
            case .month: midnight - 86400 * (time.day - 1)
            case .dayofweek: time.weekday
            case .dayofmonth: time.day
            case .dayofyear: time.dayOfYear
            case .monthofyear: time.month - 1
            default: time.year
            }
        return .number(Double(result))
    }

    /// Each of the two places is a text, or a longitude and a latitude. As in Redis, the meters have two decimals.
    private static func distance(_ arguments: [Value]) -> Value? {
        var rest = arguments[...]
        func place() -> Coordinates? {
            guard let first = rest.popFirst() else { return nil }
            guard let longitude = first.number else { return first.text.flatMap(Coordinates.init(text:)) }
            return rest.popFirst()?.number.flatMap { Coordinates(longitude: longitude, latitude: $0) }
        }
        guard let start = place(), let end = place(), rest.isEmpty else { return nil }
        return .number((start.meters(to: end) * 100).rounded() / 100)
    }
}

/// The common conversions of strftime and strptime, in UTC.
private struct TimeFormat {
    private enum Item {
        case byte(UInt8)
        /// A position in the list of year, month, day, hour, minute and second.
        case number(Int)
        case unknown
    }

    private var items: [Item] = []

    init(_ pattern: [UInt8]) {
        var rest = pattern.prefix(1024)
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%"), let letter = rest.popFirst() else {
                items.append(.byte(byte))
                continue
            }
            switch Unicode.Scalar(letter) {
            case "%": items.append(.byte(byte))
            case "F": items += TimeFormat(Array("%Y-%m-%d".utf8)).items
            case "T": items += TimeFormat(Array("%H:%M:%S".utf8)).items
            case "R": items += TimeFormat(Array("%H:%M".utf8)).items
            default: items.append(Array("YmdHMS".utf8).firstIndex(of: letter).map(Item.number) ?? .unknown)
            }
        }
    }

    func text(of seconds: Int64) -> [UInt8]? {
        let time = CivilTime(unixSeconds: seconds)
        let second = time.secondOfDay
        let numbers = [time.year, time.month, time.day, second / 3600, second / 60 % 60, second % 60]
        var text: [UInt8] = []
        for item in items {
            switch item {
            case .byte(let byte): text.append(byte)
            case .number(let place): text += ((0..<10 ~= numbers[place] ? "0" : "") + String(numbers[place])).utf8
            case .unknown: return nil
            }
        }
        return text
    }

    func seconds(in text: [UInt8]) -> Int64? {
        var numbers: [Int64] = [1900, 1, 1, 0, 0, 0]
        let ranges: [ClosedRange<Int64>] = [0...9999, 1...12, 1...31, 0...23, 0...59, 0...60]
        var rest = text[...]
        for item in items {
            switch item {
            case .byte(let byte): if rest.popFirst() != byte { return nil }
            case .number(let place):
                let digits = rest.prefix(place == 0 ? 4 : 2).prefix(while: \.isDigit)
                guard let number = Int64(Array(digits).shown), ranges[place] ~= number else { return nil }
                numbers[place] = number
                rest = rest.dropFirst(digits.count)
            case .unknown: return nil
            }
        }
        let days = CivilTime.unixDays(year: numbers[0], month: numbers[1], day: numbers[2])
        return days * 86400 + numbers[3] * 3600 + numbers[4] * 60 + numbers[5]
    }
}
