/// The JSON commands that edit a number, a string, a boolean or an array in place.
import A2Base
import A2CIntrinsics
import A2CRDT
import A2Commands
import A2JSON
import A2Keyspace
import A2NodeState
import A2RESP

private let editCost: StaticString = "O(N) for the N values that the path visits."
private let newValueConflict: StaticString = "the result is stored as a new value, and merges like JSON.SET"
private let insertConflict: StaticString =
    "the elements of all regions are kept, at their places and in the order of time"
private let removeConflict: StaticString =
    "two regions may remove the same element; concurrent changes of a removed element are discarded, and added elements survive"

let documentEditCommands: [Command] = [
    editing(
        "JSON.NUMINCRBY", arity: 4, "key path number", "Adds to each matching number and replies with the results.",
        conflict:
            "increments add up, unless the number is replaced concurrently; a result above 2^63, or a tiny one with more than 17 decimals, merges like JSON.SET",
        handler: { (call) throws(CommandError) in try compute(&call, .sum, event: "json.numincrby") }),
    editing(
        "JSON.NUMMULTBY", arity: 4, "key path number", "Multiplies each matching number and replies with the results.",
        conflict: newValueConflict,
        handler: { (call) throws(CommandError) in try compute(&call, .product, event: "json.nummultby") }),
    editing(
        "JSON.NUMPOWBY", arity: 4, "key path number",
        "Raises each matching number to a power and replies with the results.",
        conflict: newValueConflict,
        handler: { (call) throws(CommandError) in try compute(&call, .power, event: "json.numpowby") }),
    editing(
        "JSON.TOGGLE", arity: 3, "key path", "Inverts each matching boolean and replies with the results.",
        conflict: newValueConflict, handler: toggle),
    editing(
        "JSON.STRAPPEND", arity: -3, "key [path] value",
        "Appends a JSON string to each matching string and replies with the new sizes in bytes.",
        conflict: "the suffixes of all regions are kept, in the order of time", handler: appendToString),
    editing(
        "JSON.ARRAPPEND", arity: -4, "key path value [value ...]",
        "Adds values at the end of each matching array and replies with the new lengths.", conflict: insertConflict,
        handler: append),
    editing(
        "JSON.ARRINSERT", arity: -5, "key path index value [value ...]",
        "Adds values before an index of each matching array and replies with the new lengths.",
        conflict: insertConflict,
        handler: insert),
    Command(
        name: "JSON.ARRPOP", arity: -2, flags: [.write], claims: .takes, keys: [.one("RW ACCESS DELETE")],
        arguments: "key [path [index]]",
        summary: "Takes the element at an index, by default the last, out of each matching array and replies with it.",
        since: "8.0.0", group: "json", complexity: editCost, conflict: removeConflict, handler: pop),
    Command(
        name: "JSON.ARRTRIM", arity: 5, flags: [.write], keys: [.one("RW ACCESS DELETE")],
        arguments: "key path start stop",
        summary: "Keeps only an inclusive range of each matching array and replies with the new lengths.",
        since: "8.0.0", group: "json", complexity: "O(N) for arrays of N elements.", conflict: removeConflict,
        handler: trim),
]

private func editing(
    _ name: StaticString, arity: Int, _ arguments: StaticString, _ summary: StaticString, conflict: StaticString,
    handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: arity, flags: [.write, .denyOutOfMemory], keys: [.one("RW ACCESS UPDATE")],
        arguments: arguments, summary: summary, since: "8.0.0", group: "json", complexity: editCost, conflict: conflict,
        handler: handler)
}

// MARK: Scalars

private enum Arithmetic {
    case sum, product, power

    /// Two integers give an integer, and anything else a double. Redis lets an integer wrap around, which a2 refuses.
    func result(_ left: DocumentNumber, _ right: DocumentNumber) throws(CommandError) -> DocumentNumber {
        if case .integer(let left) = left, case .integer(let right) = right {
            if self == .power { return .integer(try Self.power(left, right)) }
            let (result, overflow) =
                self == .sum ? left.addingReportingOverflow(right) : left.multipliedReportingOverflow(by: right)
            guard !overflow else { throw .fixed("ERR numeric overflow") }
            return .integer(result)
        }
        let result =
            switch self {
            case .sum: left.asDouble + right.asDouble
            case .product: left.asDouble * right.asDouble
            case .power: a2_power(left.asDouble, right.asDouble)
            }
        guard result.isFinite else { throw .fixed("ERR result is not a number") }
        return .double(result)
    }

    /// Raises `base` to `exponent`. A negative exponent is an overflow, because Redis reads it as a very large one.
    private static func power(_ base: Int64, _ exponent: Int64) throws(CommandError) -> Int64 {
        guard exponent >= 0 else { throw .fixed("ERR numeric overflow") }
        var result: Int64 = 1
        // Beyond 64 factors every base overflows, or only the parity matters.
        for _ in 0..<min(exponent, 64 + exponent % 2) {
            let (product, overflow) = result.multipliedReportingOverflow(by: base)
            guard !overflow else { throw .fixed("ERR numeric overflow") }
            result = product
        }
        return result
    }
}

private func compute(_ call: inout Invocation, _ arithmetic: Arithmetic, event: StaticString) throws(CommandError) {
    let path = try call.path(2)
    // As in Redis, a bad operand is an error only if the path matches a number.
    let operand = Result { () throws(CommandError) in try call.valueWithErrorCode(3).withValue(\.number) }
    let results = try call.editMatches(of: path, event: event) {
        (match, editor) throws(CommandError) -> DocumentNumber? in
        guard let number = match.number else { return nil }
        guard let operand = try operand.get() else { throw .fixed("bad input number") }
        let result = try arithmetic.result(number, operand)
        if arithmetic == .sum { return try editor.increment(match, to: result) }
        try editor.replace(match, with: ParsedValue(result))
        return result
    }
    if call.reply.protocolVersion == 3 {
        call.reply.array(results.count)
        for result in results { if let result { call.reply.number(result) } else { call.reply.null() } }
        return
    }
    var builder = PackedBuilder(capacity: 64)
    if path.isLegacy {
        guard let last = results.compactMap(\.self).last else {
            throw .noMatch(path.standardText, " or does not contains a number")
        }
        builder.append(last)
    } else {
        let start = builder.beginContainer()
        for result in results { if let result { builder.append(result) } else { builder.append(.null) } }
        builder.endContainer(.array, at: start, count: results.count)
    }
    call.reply.bulk(bytes: builder.array.withView { PackedValue($0).text })
}

@Sendable
private func toggle(_ call: inout Invocation) throws(CommandError) {
    let path = try call.path(2)
    let results = try call.editMatches(of: path, event: "json.toggle") {
        (match, editor) throws(CommandError) -> Bool? in
        guard match.kind == .false || match.kind == .true else { return nil }
        try editor.replace(match, with: ParsedValue(match.kind == .false))
        return match.kind == .false
    }
    try call.reply(results, for: path, legacyError: .noMatch(path.standardText, " or not a bool")) { isTrue in
        if path.isLegacy {
            call.reply.bulk(isTrue ? "true" as StaticString : "false")
        } else {
            call.reply.integer(isTrue ? 1 : 0)
        }
    }
}

@Sendable
private func appendToString(_ call: inout Invocation) throws(CommandError) {
    try call.requireArguments(atMost: 4)
    let valueIndex = call.arguments.count - 1
    let path = valueIndex == 2 ? DocumentPath.legacyRoot : try call.path(2)
    // As in Redis, a bad operand is an error only if the path matches a string.
    let operand = Result { () throws(CommandError) in try call.valueWithErrorCode(valueIndex) }
    let lengths = try call.editMatches(of: path, event: "json.strappend") {
        (match, editor) throws(CommandError) -> Int? in
        guard match.kind == .string else { return nil }
        return try operand.get().withValue { (suffix) throws(CommandError) in
            guard suffix.kind == .string else {
                throw suffix.text.withView {
                    CommandError.quoting("WRONGTYPE wrong type of path value - expected string but found ", $0, "")
                }
            }
            try editor.append(suffix.body, to: match)
            return match.length + suffix.body.count
        }
    }
    try call.reply(lengths: lengths, for: path, legacyError: .noMatch(path.standardText, " or not a string"))
}

// MARK: Arrays

extension Invocation {
    fileprivate func values(from first: Int) throws(CommandError) -> [ParsedValue] {
        try (first..<arguments.count).map { (index) throws(CommandError) in
            try ParsedValue(text: arguments[index], grant: grant)
        }
    }
}

@Sendable
private func append(_ call: inout Invocation) throws(CommandError) {
    let path = try call.path(2)
    let values = try call.values(from: 3)
    let lengths = try call.editMatches(of: path, event: "json.arrappend") {
        (match, editor) throws(CommandError) -> Int? in
        guard match.kind == .array else { return nil }
        try editor.insert(values, into: match, at: nil)
        return match.count + values.count
    }
    try call.reply(lengths: lengths, for: path, legacyError: .noMatch(path.text, " or not an array"))
}

@Sendable
private func insert(_ call: inout Invocation) throws(CommandError) {
    let path = try call.path(2)
    let index = try call.arrayIndex(3)
    let values = try call.values(from: 4)
    let lengths = try call.editMatches(of: path, event: "json.arrinsert") {
        (match, editor) throws(CommandError) -> Int? in
        guard match.kind == .array else { return nil }
        let count = match.count
        guard -count...count ~= index else { throw .fixed("ERR index out of bounds") }
        try editor.insert(values, into: match, at: index < 0 ? index + count : index)
        return count + values.count
    }
    try call.reply(lengths: lengths, for: path, legacyError: .noMatch(path.standardText, " or not an array"))
}

@Sendable
private func pop(_ call: inout Invocation) throws(CommandError) {
    try call.requireArguments(atMost: 4)
    let path = try call.path(2)
    let index = call.arguments.count > 3 ? try call.arrayIndex(3) : -1
    var bytes = 0
    // For an empty array the result is `.some(nil)`: the path has matched, but nothing was popped.
    let texts = try call.editMatches(of: path, event: "json.arrpop") {
        (match, editor) throws(CommandError) -> [UInt8]?? in
        guard match.kind == .array else { return nil }
        let count = match.count
        guard let element = match.element(at: index < 0 ? max(index + count, 0) : min(index, count - 1)) else {
            return .some(nil)
        }
        let text = element.withValue(\.text)
        bytes += text.count
        try call.requireMemory(temporaryBytes: bytes)
        try editor.remove(element)
        return text
    }
    try call.reply(texts, for: path, legacyError: .noMatch(path.standardText, " or not an array")) {
        call.reply.bulk(bytes: $0)
    }
}

@Sendable
private func trim(_ call: inout Invocation) throws(CommandError) {
    let path = try call.path(2)
    let start = try call.arrayIndex(3)
    let stop = try call.arrayIndex(4)
    let lengths = try call.editMatches(of: path, event: "json.arrtrim") {
        (match, editor) throws(CommandError) -> Int? in
        guard match.kind == .array else { return nil }
        let count = match.count
        // Unlike LTRIM, a stop before the first element keeps that element.
        let kept = Range(from: Int64(start), through: Int64(stop < 0 ? max(stop + count, 0) : stop), of: count)
        var index = 0
        try match.forEachChild { (element) throws(CommandError) in
            if !kept.contains(index) { try editor.remove(element) }
            index += 1
        }
        return kept.count
    }
    try call.reply(lengths: lengths, for: path, legacyError: .noMatch(path.standardText, " or not an array"))
}
