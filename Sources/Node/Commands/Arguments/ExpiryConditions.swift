/// The options NX, XX, GT and LT of the commands that set a TTL on a key or a field.
import A2Base
import A2Keyspace
import A2NodeState
import A2RESP

public struct ExpiryConditions: OptionSet, Sendable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) { self.rawValue = rawValue }

    static let onlyIfNone = ExpiryConditions(rawValue: 1)
    static let onlyIfSome = ExpiryConditions(rawValue: 2)
    static let onlyIfLater = ExpiryConditions(rawValue: 4)
    static let onlyIfEarlier = ExpiryConditions(rawValue: 8)

    public init(_ arguments: Arguments) throws(CommandError) {
        var conditions: ExpiryConditions = []
        for index in 3..<max(arguments.count, 3) {
            if arguments.isWord(index, "nx") {
                conditions.insert(.onlyIfNone)
            } else if arguments.isWord(index, "xx") {
                conditions.insert(.onlyIfSome)
            } else if arguments.isWord(index, "gt") {
                conditions.insert(.onlyIfLater)
            } else if arguments.isWord(index, "lt") {
                conditions.insert(.onlyIfEarlier)
            } else {
                // Cut the option at its first NUL byte, because Redis prints it as a C string.
                let word = arguments[index]
                throw .built("ERR Unsupported option \(word.slice(0, word.firstIndex(of: 0) ?? word.count).string)")
            }
        }
        if conditions.contains(.onlyIfNone), conditions != .onlyIfNone {
            throw .fixed("ERR NX and XX, GT or LT options at the same time are not compatible")
        }
        if conditions.isSuperset(of: [.onlyIfLater, .onlyIfEarlier]) {
            throw .fixed("ERR GT and LT options at the same time are not compatible")
        }
        self = conditions
    }

    /// Parses HEXPIRE's single condition; empty for any other word.
    public init(word arguments: Arguments, _ index: Int) {
        if arguments.isWord(index, "nx") {
            self = .onlyIfNone
        } else if arguments.isWord(index, "xx") {
            self = .onlyIfSome
        } else if arguments.isWord(index, "gt") {
            self = .onlyIfLater
        } else {
            self = arguments.isWord(index, "lt") ? .onlyIfEarlier : []
        }
    }

    /// Whether the conditions let `deadline` replace `present`. Nil means no TTL, which counts as an infinite deadline.
    public func allow(_ deadline: Int64, after present: Int64?) -> Bool {
        if contains(.onlyIfNone), present != nil { return false }
        if contains(.onlyIfSome), present == nil { return false }
        if contains(.onlyIfLater), deadline <= (present ?? .max) { return false }
        if contains(.onlyIfEarlier), let present, deadline >= present { return false }
        return true
    }
}
