/// The options of HEXPIRE, HGETEX and HSETEX, which may come before or after the fields. Errors are those of Redis 8.8.
import A2Base
import A2Commands
import A2NodeState

/// The unit and origin of a time argument.
enum FieldTime {
    case seconds, milliseconds, unixSeconds, unixMilliseconds

    var isRelative: Bool { self == .seconds || self == .milliseconds }
    var unitMilliseconds: Int64 { self == .seconds || self == .unixSeconds ? 1000 : 1 }

    /// Converts the time at an argument index to Unix milliseconds.
    func deadline(_ call: borrowing Invocation, at index: Int) throws(CommandError) -> Int64 {
        let time = try call.arguments.integer(index)
        if time < 0 { throw .fixed("ERR invalid expire time, must be >= 0") }
        let (milliseconds, overflow) = time.multipliedReportingOverflow(by: unitMilliseconds)
        let start = call.timeOrigin(isRelative: isRelative)
        if overflow || milliseconds > Limits.fieldDeadlineMillisecondsMax - start { throw .invalidExpireTime(call) }
        return max(start + milliseconds, 0)
    }
}

struct FieldOptions {
    enum Family {
        case expire, get, set
    }

    enum Expiry {
        case none, keep, persist
        case at(Int64)
    }

    private let family: Family
    /// The argument indexes of the fields. For HSETEX, fields and values alternate.
    private(set) var fields = 0..<0
    private(set) var expiry = Expiry.none
    private(set) var deadlineConditions: ExpiryConditions = []
    /// True for FXX, false for FNX, nil for neither.
    private(set) var fieldsMustExist: Bool?
    /// True for XX of HSETEX, false for NX, nil for neither.
    private(set) var keyMustExist: Bool?

    init(_ call: borrowing Invocation, of family: Family) throws(CommandError) {
        self.family = family
        var index = family == .expire ? 3 : 2
        while index < call.arguments.count {
            if call.arguments.isWord(index, "fields") {
                if family != .expire, index + 1 == call.arguments.count { throw .wrongArity(call.commandName) }
                try readFields(call.arguments, index)
                index = fields.upperBound
                continue
            }
            let length = try readCondition(call.arguments, index) ? 1 : readExpiry(call, index)
            guard length > 0 else { throw .quoting("ERR unknown argument: ", call.arguments[index], "") }
            index += length
        }
        guard !fields.isEmpty else { throw .fixed("ERR missing FIELDS argument") }
        guard deadlineConditions.rawValue.nonzeroBitCount <= 1 else {
            throw .fixed("ERR Multiple condition flags specified")
        }
    }

    private mutating func readFields(_ arguments: Arguments, _ index: Int) throws(CommandError) {
        guard fields.isEmpty else { throw .fixed("ERR FIELDS keyword specified multiple times") }
        let wrongCount = CommandError.fixed("ERR wrong number of arguments")
        guard index + 2 < arguments.count else {
            throw family == .expire
                ? .fixed("ERR FIELDS requires at least numfields and one field argument") : wrongCount
        }
        guard let count = arguments[index + 1].canonicalInteger, 1...Int64(Int32.max) ~= count else {
            throw family == .expire
                ? .fixed("ERR Parameter `numFields` should be greater than 0") : .fixed("ERR invalid number of fields")
        }
        fields = index + 2..<index + 2 + Int(count) * (family == .set ? 2 : 1)
        guard fields.upperBound <= arguments.count else { throw wrongCount }
    }

    /// Returns whether the argument is a condition of this command.
    private mutating func readCondition(_ arguments: Arguments, _ index: Int) throws(CommandError) -> Bool {
        switch family {
        case .get: return false
        case .expire:
            let condition = ExpiryConditions(word: arguments, index)
            deadlineConditions.formUnion(condition)
            return !condition.isEmpty
        case .set where arguments.isWord(index, "fnx") || arguments.isWord(index, "fxx"):
            guard fieldsMustExist == nil else { throw .fixed("ERR Only one of FXX or FNX arguments can be specified") }
            fieldsMustExist = arguments.isWord(index, "fxx")
            return true
        case .set:
            let mustExist = arguments.isWord(index, "xx")
            guard mustExist || arguments.isWord(index, "nx") else { return false }
            guard keyMustExist != !mustExist else { throw .syntax }
            keyMustExist = mustExist
            return true
        }
    }

    /// Returns the number of arguments consumed; 0 if this is not an expiration option of the command.
    private mutating func readExpiry(_ call: borrowing Invocation, _ index: Int) throws(CommandError) -> Int {
        let arguments = call.arguments
        let time: FieldTime? =
            if arguments.isWord(index, "ex") {
                .seconds
            } else if arguments.isWord(index, "px") {
                .milliseconds
            } else if arguments.isWord(index, "exat") {
                .unixSeconds
            } else {
                arguments.isWord(index, "pxat") ? .unixMilliseconds : nil
            }
        let alternative: StaticString = family == .get ? "persist" : "keepttl"
        guard family != .expire, time != nil || arguments.isWord(index, alternative) else { return 0 }
        guard case .none = expiry else {
            let word = alternative.description.uppercased()
            throw .built("ERR Only one of EX, PX, EXAT, PXAT or \(word) arguments can be specified")
        }
        guard let time else {
            expiry = family == .get ? .persist : .keep
            return 1
        }
        guard index + 1 < arguments.count else { throw .fixed("ERR missing expire time") }
        expiry = .at(try time.deadline(call, at: index + 1))
        return 2
    }
}
