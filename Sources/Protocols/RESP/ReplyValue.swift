/// A reply as a tree, for code that reads replies, such as the tools, the gRPC services and a migration.
import A2Base

public indirect enum ReplyValue: Equatable, Sendable {
    case simple([UInt8])
    /// Simple and bulk errors alike, code included.
    case error([UInt8])
    case integer(Int64)
    case bulk([UInt8])
    /// RESP3's null and RESP2's null bulk.
    case null
    case nullArray
    case array([ReplyValue])
    case map([ReplyPair])
    case set([ReplyValue])
    case push([ReplyValue])
    case attributed([ReplyPair], ReplyValue)
    case double(Double)
    case boolean(Bool)
    case bigNumber([UInt8])
    case verbatim(format: [UInt8], text: [UInt8])
}

public struct ReplyPair: Equatable, Sendable {
    public var key: ReplyValue
    public var value: ReplyValue

    public init(key: ReplyValue, value: ReplyValue) {
        self.key = key
        self.value = value
    }
}

public enum ReplyFailure: Equatable, Sendable {
    case unknownType(UInt8)
    case malformedNumber
    case malformedLine
    case missingLineEnd
    case tooLong
    case tooDeep
    /// The replies are valid so far, but need more memory than the reader allows.
    case lacksMemory
}
