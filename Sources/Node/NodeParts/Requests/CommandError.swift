/// An error reply thrown by a handler. The text matches Redis' where Redis has the same error.
import A2Base

public enum CommandError: Error {
    case fixed(StaticString)
    case built(String)
    /// Includes client input, which need not be valid UTF-8.
    case bytes([UInt8])
    /// A `MemoryGrant` was refused. The handler has written nothing.
    case lacksMemory(neededBytes: Int, freeBytes: Int)

    /// An internal signal that no client sees. The handler has changed nothing, and is run again on a thread where
    /// `Invocation.mayTakeLong` is true.
    public static let takesLong = CommandError.fixed("ERR the command takes long")
    public static let syntax = CommandError.fixed("ERR syntax error")
    public static let notInteger = CommandError.fixed("ERR value is not an integer or out of range")
    public static let notFloat = CommandError.fixed("ERR value is not a valid float")
    public static let wrongType = CommandError.fixed(
        "WRONGTYPE Operation against a key holding the wrong kind of value")
    public static let noSuchKey = CommandError.fixed("ERR no such key")
    public static let overflow = CommandError.fixed("ERR increment or decrement would overflow")
    public static let stringTooLong = CommandError.fixed("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
    public static let databaseOutOfRange = CommandError.fixed("ERR DB index is out of range")

    public static let outOfInt32 = CommandError.fixed(
        "ERR value is out of range, value must between -2147483648 and 2147483647")
    public static let wrongPassword = CommandError.fixed(
        "WRONGPASS invalid username-password pair or user is disabled.")
    public static let badClientName = CommandError.fixed(
        "ERR Client names cannot contain spaces, newlines or special characters.")

    public static func wrongArity(_ name: String) -> CommandError {
        .built("ERR wrong number of arguments for '\(name)' command")
    }

    public static func notForSubscriber(_ name: String) -> CommandError {
        .built(
            "ERR Can't execute '\(name)': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        )
    }

    public static let authenticationRequired = CommandError.fixed("NOAUTH Authentication required.")
    public static let noMemoryForArgument = CommandError.fixed(
        "OOM the system has no memory for an argument of this size")
    public static let loading = CommandError.fixed("LOADING Redis is loading the dataset in memory")
    public static let outOfMemory = CommandError.fixed(
        "OOM command not allowed when used memory > 'maxmemory'.")
    public static let transactionAborted = CommandError.fixed(
        "EXECABORT Transaction discarded because of previous errors.")
    public static let notInTransaction = CommandError.fixed("ERR Command not allowed inside a transaction")

    public static let debuggingRefused = CommandError.fixed(
        "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it from a local connection, otherwise you need to set this option in the configuration file, and then restart the server."
    )

    public static let moduleNotAllowed = CommandError.fixed(
        "ERR MODULE command not allowed. If the enable-module-command option is set to \"local\", you can run it from a local connection, otherwise you need to set this option in the configuration file, and then restart the server."
    )

    public static func unknownCommand(_ arguments: Arguments) -> CommandError {
        var text = Array("ERR unknown command '".utf8) + shown(arguments[0], 128)
        text += Array("', with args beginning with: ".utf8)
        var length = 0
        for index in 1..<max(arguments.count, 1) where length < 128 {
            let part = shown(arguments[index], 128 - length)
            text += [UInt8(ascii: "'")] + part + Array("' ".utf8)
            length += part.count + 3
        }
        return .bytes(text)
    }

    public static func unknownSubcommand(_ row: CommandSpec, _ arguments: Arguments) -> CommandError {
        let name = row.name.description.uppercased()
        return .bytes(
            Array("ERR unknown subcommand '".utf8) + shown(arguments[1], 128) + Array("'. Try \(name) HELP.".utf8))
    }

    /// An error that quotes an argument.
    public static func quoting(_ before: String, _ argument: ByteView, _ after: String = "'") -> CommandError {
        .bytes(Array(before.utf8) + shown(argument, 128) + Array(after.utf8))
    }

    /// Truncates a client's argument as C's printf does: at a maximum length or a NUL.
    public static func shown(_ word: ByteView, _ countMax: Int) -> [UInt8] {
        Array(word.raw.prefix(max(countMax, 0)).prefix { $0 != 0 })
    }

    /// The error's text, code first.
    public var text: [UInt8] {
        switch self {
        case .fixed(let text): ByteView(text).array
        case .built(let text): Array(text.utf8)
        case .bytes(let text): text
        case .lacksMemory(let neededBytes, let freeBytes):
            Array(
                ("OOM the command needs about \(String(humanBytes: neededBytes)) of working memory, and memory-limit "
                    + "leaves \(String(humanBytes: max(freeBytes, 0))): work on fewer elements at a time, or raise "
                    + "that limit").utf8)
        }
    }
}
