/// The parsed arguments of EVAL, EVALSHA and FCALL.
import A2Base
import A2NodeState

public struct ScriptCall {
    /// The kind of the first argument.
    public enum Source {
        case text(ScriptHash)
        case hash(ScriptHash)
        case function
    }

    public let source: Source
    /// Arguments that are KEYS; ARGV follows them.
    public let keys: Range<Int>
    /// One of the _RO variants.
    public let isReadOnly: Bool

    public static let noSuchScript = CommandError.fixed("NOSCRIPT No matching script. Please use EVAL.")

    public init(_ command: Command.Reference, _ arguments: Arguments) throws(CommandError) {
        let name = ByteView(command.pointee.name)
        isReadOnly = command.pointee.flags.contains(.readOnly)
        if name[0] == UInt8(ascii: "F") {
            source = .function
            if arguments[2].canonicalInteger == nil { throw .fixed("ERR Bad number of keys provided") }
        } else if name.count > 4, name[4] == UInt8(ascii: "S") {
            guard let hash = ScriptHash(digits: arguments[1]) else { throw Self.noSuchScript }
            source = .hash(hash)
        } else {
            source = .text(ScriptHash(of: arguments[1]))
        }
        let keyCount = try arguments.integer(2)
        if keyCount > arguments.count - 3 { throw .fixed("ERR Number of keys can't be greater than number of args") }
        if keyCount < 0 { throw .fixed("ERR Number of keys can't be negative") }
        keys = 3..<3 + Int(keyCount)
    }

    public var kind: ScriptKind { if case .function = source { .function } else { .script } }

    /// Calls `body` with the script's name as error messages show it: its SHA-1, or the function's name.
    @inline(__always)
    func withName<Result>(_ arguments: Arguments, _ body: (ByteView) -> Result) -> Result {
        guard case .text(let hash) = source else { return body(arguments[1]) }
        return hash.withDigits(body)
    }
}
