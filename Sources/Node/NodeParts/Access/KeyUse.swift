/// How a call uses a key, as distinguished by %R~ and %W~. EXISTS neither reads nor writes.
import A2Base

public struct KeyUse: OptionSet, Sendable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) { self.rawValue = rawValue }

    public static let read = KeyUse(rawValue: 1)
    public static let write = KeyUse(rawValue: 2)
    public static let both: KeyUse = [.read, .write]
}

extension KeyUse {
    /// Derives the use from a key spec's flags; nil if it depends on the arguments.
    init?(flags: StaticString) {
        let words = Set(flags.description.split(separator: " "))
        if words.contains("VARIABLE_FLAGS") { return nil }
        self = words.contains("ACCESS") ? .read : []
        if !words.isDisjoint(with: ["INSERT", "UPDATE", "DELETE"]) { insert(.write) }
    }
}

extension CommandSpec {
    public func use(of spec: KeySpec, in arguments: Arguments) -> KeyUse {
        if let use = spec.use { return use }
        guard ByteView(name) == ByteView("SET") else { return onlyReadsBits(arguments) ? .read : .both }
        return (3..<max(arguments.count, 3)).contains { arguments.isWord($0, "get") } ? .both : .write
    }

    /// Whether a BITFIELD call has only GET operations. A malformed call counts as a write.
    private func onlyReadsBits(_ arguments: Arguments) -> Bool {
        var index = 2
        while index < arguments.count {
            let following = arguments.count - index - 1
            if arguments.isWord(index, "get"), following >= 2 {
                index += 3
            } else if arguments.isWord(index, "overflow"), following >= 1 {
                index += 2
            } else {
                return false
            }
        }
        return true
    }
}

extension KeySpec {
    public var readsValue: Bool { use?.contains(.read) ?? true }
}
