/// The values that the library takes and returns.
import A2RESP
import A2RESPClient

/// The bytes of a key, a value or an argument. A string literal stands for its UTF-8.
public struct Bytes: Hashable, Sendable, ExpressibleByStringInterpolation, CustomStringConvertible {
    /// The bytes themselves.
    public var array: [UInt8]

    /// Any bytes.
    public init(_ bytes: some Sequence<UInt8>) { array = Array(bytes) }
    /// The UTF-8 of a string.
    public init(_ text: some StringProtocol) { array = Array(text.utf8) }
    /// The decimal digits of a number.
    public init(_ number: some BinaryInteger) { array = Array(String(number).utf8) }
    /// The UTF-8 of a literal.
    public init(stringLiteral text: String) { array = Array(text.utf8) }

    /// The bytes as text, with U+FFFD in place of invalid UTF-8.
    public var description: String { String(decoding: array, as: UTF8.self) }
}

/// The reply to a Redis command.
public enum Reply: Hashable, Sendable {
    /// A missing value.
    case null
    /// A short confirmation, such as OK.
    case status(String)
    /// A string value.
    case bytes(Bytes)
    /// A count, a length or a counter.
    case integer(Int64)
    /// Several replies. A map is its keys and values in turn.
    case array([Reply])
    /// The failure of one command of a pipeline or transaction, beginning with its code.
    case error(String)

    /// The text of a status or a string value.
    public var string: String? {
        switch self {
        case .status(let text): text
        case .bytes(let bytes): bytes.description
        default: nil
        }
    }

    /// An integer, or a string value that is one.
    public var integer: Int64? { if case .integer(let number) = self { number } else { string.flatMap { Int64($0) } } }

    /// The elements of an array.
    public var elements: [Reply]? { if case .array(let elements) = self { elements } else { nil } }

    init(_ value: ReplyValue) {
        switch value.plain {
        case .simple(let text): self = .status(Bytes(text).description)
        case .error(let text): self = .error(Bytes(text).description)
        case .integer(let number): self = .integer(number)
        case .map(let pairs): self = .array(pairs.flatMap { [Reply($0.key), Reply($0.value)] })
        default:
            self = value.elements.map { .array($0.map(Reply.init)) } ?? value.bytes.map { .bytes(Bytes($0)) } ?? .null
        }
    }

    func successful() throws(DatabaseError) -> Reply {
        if case .error(let text) = self { throw DatabaseError(errorReply: text) }
        return self
    }
}

/// A key of a strong keyspace with its value.
public struct Entry: Hashable, Sendable {
    /// The name of the key.
    public let key: Bytes
    /// The key's string value.
    public let value: Bytes
    /// The version of its last write. Versions rise throughout a keyspace, so one can serve as a fencing token.
    public let version: Int64
}

/// How current a read of a strong keyspace must be.
public enum ReadMode: String, Sendable {
    /// Sees every write that was acknowledged before the read began. Needs a quorum.
    case consistent
    /// Reads a voter in the node's region, which may lag behind.
    case local
    /// Reads the voter with the lowest round trip, which may lag behind.
    case nearest
}

/// One step of `Database.batch`.
public enum Operation: Hashable, Sendable {
    /// Reads a key.
    case get(Bytes)
    /// Writes a key, if it has the given version. Version 0 means that it must not exist.
    case put(Bytes, Bytes, ifVersion: Int64? = nil)
    /// Deletes a key, if it has the given version.
    case delete(Bytes, ifVersion: Int64? = nil)
}

/// The result of one `Operation`.
public enum OperationResult: Hashable, Sendable {
    /// The result of a read: nil if the key does not exist.
    case read(Entry?)
    /// The new version after a write.
    case written(version: Int64)
    /// Whether the deleted key existed.
    case deleted(existed: Bool)
    /// This operation was refused, for example a read of a hash. The others were applied.
    case failed(String)
}

/// A message on a pub/sub channel.
public struct Message: Hashable, Sendable {
    /// The channel on which it was published.
    public let channel: Bytes
    /// The published message.
    public let payload: Bytes
}

/// Why a call failed. Only after `outcomeUnknown` may a write have been applied, apart from a script's own errors.
public enum DatabaseError: Error, Hashable, Sendable {
    /// An address, a certificate or an argument is invalid.
    case invalidArgument(String)
    /// The node refused the user or the password.
    case authentication(String)
    /// No node could serve the call in time.
    case unavailable(String)
    /// The command was sent, but the connection broke, the call timed out or was cancelled, or its keyspace lost its owner.
    case outcomeUnknown(String)
    /// A condition failed. The current version is 0 if the key does not exist.
    case versionMismatch(current: Int64)
    /// Any other error reply, beginning with its code, such as WRONGTYPE or NOPERM.
    case server(String)
    /// The task was cancelled, or the client closed, before anything was changed.
    case cancelled

    init(errorReply text: String) {
        let words = text.split(separator: " ")
        switch words.first {
        case "VERMISMATCH": self = .versionMismatch(current: words.last.flatMap { Int64($0) } ?? 0)
        case "UNCERTAIN": self = .outcomeUnknown(text)
        case "NOQUORUM", "TRYAGAIN", "LOADING": self = .unavailable(text)
        case "NOAUTH", "WRONGPASS": self = .authentication(text)
        default: self = .server(text)
        }
    }
}
