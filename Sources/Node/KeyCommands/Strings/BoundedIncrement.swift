/// INCREX: an increment with bounds and a TTL. It is written as an increment, so that those of other regions add to it.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let boundedIncrementCommands: [Command] = [
    Command(
        name: "INCREX", arity: -2, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW ACCESS UPDATE")],
        arguments:
            "key [BYFLOAT float | BYINT integer] [SATURATE] [LBOUND lowerbound] [UBOUND upperbound] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX]",
        summary:
            "Adds to a counter unless the result is out of bounds, and sets its TTL. Replies with the value and the amount added. SATURATE stops at the bound; ENX keeps an existing TTL.",
        since: "8.8.0", group: "string",
        conflict:
            "increments add up, so the bounds hold on this node only; use a quota for a limit that holds across regions",
        handler: incrementWithinBounds)
]

private struct IncrementRequest {
    /// The argument indexes of the increment, LBOUND and UBOUND; nil where the option is absent.
    private var amount: Int?, lowest: Int?, highest: Int?
    private(set) var isFloat = false
    private(set) var saturates = false
    private var keepsExistingDeadline = false
    private var expiry = ExpiryOption()
    private var deadline: Int64?

    init(_ call: borrowing Invocation) throws(CommandError) {
        let arguments = call.arguments
        var index = 2
        while index < arguments.count {
            let hasValue = index + 1 < arguments.count
            if hasValue, amount == nil, arguments.isWord(index, "byint") || arguments.isWord(index, "byfloat") {
                isFloat = arguments.isWord(index, "byfloat")
                amount = index + 1
                index += 1
            } else if hasValue, lowest == nil, arguments.isWord(index, "lbound") {
                lowest = index + 1
                index += 1
            } else if hasValue, highest == nil, arguments.isWord(index, "ubound") {
                highest = index + 1
                index += 1
            } else if !saturates, arguments.isWord(index, "saturate") {
                saturates = true
            } else if !keepsExistingDeadline, arguments.isWord(index, "enx") {
                keepsExistingDeadline = true
            } else {
                guard expiry.kind == .none else { throw .syntax }
                try expiry.take(arguments, &index, alternative: ("persist", .persist))
            }
            index += 1
        }
        if keepsExistingDeadline, expiry.kind == .persist { throw .syntax }
        if keepsExistingDeadline, expiry.kind == .none { throw .fixed("ERR ENX flag requires an expiration") }
        if case .at(let milliseconds) = try expiry.change(call) { deadline = milliseconds }
    }

    /// Parses the increment and the bounds. If `parse` rejects an argument, the error reads "ERR name is not " and then
    /// `failure`.
    func numbers<Number: ExpressibleByIntegerLiteral & Comparable>(
        _ arguments: Arguments, within limits: ClosedRange<Number>, _ failure: StaticString,
        parse: (ByteView) -> Number?
    ) throws(CommandError) -> (amount: Number, bounds: ClosedRange<Number>) {
        func number(_ index: Int?, _ name: StaticString) throws(CommandError) -> Number? {
            guard let index else { return nil }
            guard let value = parse(arguments[index]) else { throw .built("ERR \(name) is not \(failure)") }
            return value
        }
        let step = try number(amount, "Increment") ?? 1
        let low = try number(lowest, "LBOUND") ?? limits.lowerBound
        let high = try number(highest, "UBOUND") ?? limits.upperBound
        guard low <= high else { throw .fixed("ERR LBOUND can't be greater than UBOUND") }
        return (step, low...high)
    }

    /// Whether the command writes the same cell twice: once for the increment and once for the TTL.
    var writesTwice: Bool { expiry.kind != .none }

    func changeDeadline(of key: KeyHandle) {
        if expiry.kind == .persist, key.persist() { key.notify(.generic, "persist") }
        guard let deadline, !keepsExistingDeadline || key.deadlineMilliseconds == nil else { return }
        if deadline <= key.nowMilliseconds {
            key.deleteAndNotify()
        } else {
            key.setDeadline(milliseconds: deadline)
            key.notify(.generic, "expire")
        }
    }
}

private let appliedOverflow = CommandError.fixed("ERR applied increment would overflow")

@Sendable
private func incrementWithinBounds(_ call: inout Invocation) throws(CommandError) {
    let request = try IncrementRequest(call)
    if request.isFloat { try addFloat(&call, request) } else { try addInteger(&call, request) }
}

private func addInteger(_ call: inout Invocation, _ request: IncrementRequest) throws(CommandError) {
    let (amount, bounds) = try request.numbers(
        call.arguments, within: Int64.min...Int64.max, "an integer or out of range"
    ) { $0.canonicalInteger }
    let key = call.key(1)
    let value = key.peek()
    guard let present = value.isMissing ? 0 : try key.text(of: value).canonicalInteger else { throw .notInteger }
    let sum = Int128(present) + Int128(amount)
    var result = present
    var applied = Int64(0)
    let bounded = min(max(sum, Int128(bounds.lowerBound)), Int128(bounds.upperBound))
    if bounded == sum || request.saturates {
        guard let step = Int64(exactly: bounded - Int128(present)) else { throw appliedOverflow }
        if request.writesTwice { key.openDraft() }
        do {
            result = try key.increment(by: step)
            applied = step
        } catch { throw CommandError(error) }
        key.notify(.string, "incrby")
        request.changeDeadline(of: key)
    }
    call.reply.array(2)
    call.reply.integer(result)
    call.reply.integer(applied)
}

private func addFloat(_ call: inout Invocation, _ request: IncrementRequest) throws(CommandError) {
    let largest = LongDouble.greatestFiniteMagnitude
    let (amount, bounds) = try request.numbers(call.arguments, within: -largest...largest, "a valid float") {
        LongDouble(text: $0)
    }
    guard amount.isFinite else { throw .fixed("ERR BYFLOAT increment cannot be Infinity") }
    let key = call.key(1)
    let value = key.peek()
    guard let present = value.isMissing ? 0 : LongDouble(text: try key.text(of: value)) else { throw .notFloat }
    guard present.isFinite else { throw .fixed("ERR value cannot be Infinity") }
    let bounded = min(max(present + amount, bounds.lowerBound), bounds.upperBound)
    let isWithin = bounded == present + amount && bounded.isFinite
    let isApplied = isWithin || request.saturates
    let step = isWithin ? amount : isApplied ? bounded - present : 0
    guard var result = (isApplied ? bounded : present).humanText, let applied = step.humanText else {
        throw appliedOverflow
    }
    if isApplied {
        if request.writesTwice { key.openDraft() }
        if (present + step).humanText == result {
            do { result = try key.incrementFloat(by: step).array } catch { throw appliedOverflow }
        } else {
            // The value is so far from the bound that no increment reaches it exactly.
            result.withView { key.set(.bytes($0), deadline: .keep) }
        }
        key.notify(.string, "incrbyfloat")
        request.changeDeadline(of: key)
    }
    call.reply.array(2)
    for text in [result, applied] { text.withView { call.reply.double(text: $0) } }
}
