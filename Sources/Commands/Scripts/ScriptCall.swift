/// What EVAL and EVALSHA are called with.
import Base

public struct ScriptCall {
    public let hash: ScriptHash
    /// Arguments that are KEYS, and those that are ARGV.
    public let keys: Range<Int>
    public let arguments: Range<Int>
    /// EVAL_RO, EVALSHA_RO.
    public let isReadOnly: Bool
    /// The text came along.
    public let hasText: Bool

    public static let noSuchScript = CommandError.fixed("NOSCRIPT No matching script. Please use EVAL.")

    public init(_ command: Command, _ arguments: Arguments) throws(CommandError) {
        let name = ByteView(command.name)
        isReadOnly = name[name.count - 1] == UInt8(ascii: "O")
        hasText = !name.starts(with: "EVALSHA")
        if hasText {
            hash = ScriptHash(of: arguments[1])
        } else {
            guard let called = ScriptHash(digits: arguments[1]) else { throw Self.noSuchScript }
            hash = called
        }
        let keyCount = try arguments.integer(2)
        if keyCount > arguments.count - 3 { throw .fixed("ERR Number of keys can't be greater than number of args") }
        if keyCount < 0 { throw .fixed("ERR Number of keys can't be negative") }
        keys = 3..<3 + Int(keyCount)
        self.arguments = keys.upperBound..<arguments.count
    }

    /// The script of the call.
    public func script(_ text: ByteView, in store: ScriptStore) throws(CommandError) -> Script {
        if let known = store.find(hash) { return known }
        guard hasText else { throw Self.noSuchScript }
        return try Script(text, hash)
    }
}

extension ByteView {
    fileprivate func starts(with word: StaticString) -> Bool {
        count >= word.utf8CodeUnitCount && slice(0, word.utf8CodeUnitCount) == ByteView(word)
    }
}
