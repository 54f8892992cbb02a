/// The expiration option of SET, GETEX, MSETEX and INCREX.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState

struct ExpiryOption {
    enum Kind {
        case none
        /// Relative to now.
        case seconds, milliseconds
        /// Absolute Unix time.
        case unixSeconds, unixMilliseconds
        case keep, persist
    }

    private(set) var kind = Kind.none
    private var timeIndex = 0

    /// Consumes the option at `index` and its time. An option may be repeated (the last one counts) but not combined
    /// with another. `alternative` is the command's option that takes no time.
    mutating func take(
        _ arguments: Arguments, _ index: inout Int, alternative: (word: StaticString, kind: Kind)
    ) throws(CommandError) {
        let named: Kind
        if arguments.isWord(index, "ex") {
            named = .seconds
        } else if arguments.isWord(index, "px") {
            named = .milliseconds
        } else if arguments.isWord(index, "exat") {
            named = .unixSeconds
        } else if arguments.isWord(index, "pxat") {
            named = .unixMilliseconds
        } else if arguments.isWord(index, alternative.word) {
            named = alternative.kind
        } else {
            throw .syntax
        }
        guard kind == .none || kind == named else { throw .syntax }
        kind = named
        if named == alternative.kind { return }
        guard index + 1 < arguments.count else { throw .syntax }
        index += 1
        timeIndex = index
    }

    /// The deadline change for SET.
    func change(_ call: borrowing Invocation) throws(CommandError) -> DeadlineChange {
        switch kind {
        case .none, .persist: .none
        case .keep: .keep
        case .seconds, .milliseconds, .unixSeconds, .unixMilliseconds: .at(milliseconds: try deadline(call))
        }
    }

    func deadline(_ call: borrowing Invocation) throws(CommandError) -> Int64 {
        try Self.deadline(call, at: timeIndex, kind)
    }

    /// Converts the time at an argument index to Unix milliseconds.
    static func deadline(
        _ call: borrowing Invocation, at index: Int, _ kind: Kind
    ) throws(CommandError) -> Int64 {
        let time = try call.arguments.integer(index)
        guard time > 0 else { throw .invalidExpireTime(call) }
        var milliseconds = time
        if kind == .seconds || kind == .unixSeconds {
            let (product, overflow) = time.multipliedReportingOverflow(by: 1000)
            if overflow { throw .invalidExpireTime(call) }
            milliseconds = product
        }
        let origin = call.timeOrigin(isRelative: kind == .seconds || kind == .milliseconds)
        let (deadline, overflow) = milliseconds.addingReportingOverflow(origin)
        if overflow { throw .invalidExpireTime(call) }
        // Stay below Int64.max, which means "never" in a record.
        return min(max(deadline, 1), .max - 1)
    }
}
