/// The outcome of a gRPC call, and which one each error of a command becomes.

public struct CallStatus: Error, Equatable, Sendable {
    public enum Code: UInt8, Sendable {
        case ok, cancelled, unknown, invalidArgument, deadlineExceeded, notFound, alreadyExists, permissionDenied
        case resourceExhausted, failedPrecondition, aborted, outOfRange, unimplemented, internalError, unavailable
        case dataLoss, unauthenticated
    }

    public let code: Code
    public let message: String

    public init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }

    public static let ok = CallStatus(.ok, "")
    public static let malformedMessage = CallStatus(.internalError, "the message is not valid protobuf for this method")
    static let unexpectedReply = CallStatus(.internalError, "the command gave an unexpected reply")

    /// The status for each prefix of an error reply. Clients repeat a call after UNAVAILABLE, so only the errors of
    /// commands that had no effect may map to it.
    private static let codes: KeyValuePairs<String, Code> = [
        "NOAUTH": .unauthenticated, "WRONGPASS": .unauthenticated, "NOPERM": .permissionDenied,
        "WRONGTYPE": .failedPrecondition, "CROSSKEYSPACE": .failedPrecondition,
        "NOTSTRONG": .failedPrecondition,
        "ERR value is not an integer": .failedPrecondition, "ERR increment or decrement would overflow": .outOfRange,
        "LOADING": .unavailable, "NOQUORUM": .unavailable, "TRYAGAIN": .unavailable, "BUSY ": .unavailable,
        "READONLY": .unavailable, "MISCONF": .unavailable, "OOM": .resourceExhausted, "VERMISMATCH": .aborted,
        "NOSCRIPT": .notFound, "ERR": .invalidArgument,
    ]

    public init(errorReply: [UInt8]) {
        let wrapper = "EXECABORT Transaction discarded because of: ".utf8
        let reason = errorReply.starts(with: wrapper) ? errorReply.dropFirst(wrapper.count) : errorReply[...]
        let code = Self.codes.first { reason.starts(with: $0.key.utf8) }?.value ?? .unknown
        // Clients limit the size of trailers, and a script's error may have any length.
        self.init(code, String(decoding: reason.prefix(1024), as: UTF8.self))
    }

    /// The value of the trailer grpc-message.
    var encodedMessage: [UInt8] {
        let digits = Array("0123456789ABCDEF".utf8)
        var encoded: [UInt8] = []
        for (index, byte) in message.utf8.enumerated() {
            // HTTP/2 forbids a space at either end of a value.
            let isInnerSpace = byte == 32 && index > 0 && index < message.utf8.count - 1
            if isInnerSpace || 33...126 ~= byte && byte != UInt8(ascii: "%") {
                encoded.append(byte)
            } else {
                encoded += [UInt8(ascii: "%"), digits[Int(byte >> 4)], digits[Int(byte & 15)]]
            }
        }
        return encoded
    }
}
