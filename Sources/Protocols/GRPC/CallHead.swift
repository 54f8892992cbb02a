/// The request headers of a call. Only those that matter are kept.
import A2Base

public struct CallHead {
    public private(set) var authorization: [UInt8]?
    public private(set) var timeoutMilliseconds: Int64?
    private var method: MethodReference?
    private var isPost = false
    private var hasContentType = false
    private var failure: CallStatus?
    private var bytes = 0

    /// Counted as HTTP/2 does, with 32 bytes added to each field.
    public static let bytesMax = 16 << 10

    public init() {}

    public mutating func take(_ name: ByteView, _ value: ByteView) {
        bytes += name.count + value.count + 32
        if bytes > Self.bytesMax {
            failure = CallStatus(.resourceExhausted, "metadata is limited to 16 KB")
        } else if name == ByteView(":path") {
            method = Method.at(path: value)
        } else if name == ByteView(":method") {
            isPost = value == ByteView("POST")
        } else if name == ByteView("content-type") {
            hasContentType = value == ByteView("application/grpc") || value == ByteView("application/grpc+proto")
        } else if name == ByteView("authorization") {
            if authorization != nil { failure = CallStatus(.unauthenticated, "authorization is given twice") }
            authorization = value.array
        } else if name == ByteView("grpc-timeout") {
            timeoutMilliseconds = Self.milliseconds(value)
            if timeoutMilliseconds == nil { failure = CallStatus(.internalError, "grpc-timeout is malformed") }
        }
    }

    /// The HTTP status with which to refuse a request that is not a gRPC call; otherwise nil. Refusing protects against
    /// cross-site requests, since a browser cannot send a gRPC call to another site without that site's consent.
    public var httpRefusal: StaticString? {
        if bytes > Self.bytesMax || isPost && hasContentType { return nil }
        return isPost ? "415" : "405"
    }

    public func resolve() throws(CallStatus) -> MethodReference {
        if let failure { throw failure }
        guard let method else { throw CallStatus(.unimplemented, "unknown method; 'a2 generate proto' lists them") }
        return method
    }

    /// Parses the header grpc-timeout, which has up to eight digits and a unit; nil if it is malformed. Rounds up, so
    /// that no call ends early.
    private static func milliseconds(_ text: ByteView) -> Int64? {
        guard 2...9 ~= text.count else { return nil }
        var number: Int64 = 0
        for digit in text.slice(0, text.count - 1).raw {
            guard digit &- 48 < 10 else { return nil }
            number = number * 10 + Int64(digit - 48)
        }
        switch text[text.count - 1] {
        case UInt8(ascii: "H"): return number * 3_600_000
        case UInt8(ascii: "M"): return number * 60_000
        case UInt8(ascii: "S"): return number * 1000
        case UInt8(ascii: "m"): return number
        case UInt8(ascii: "u"): return (number + 999) / 1000
        case UInt8(ascii: "n"): return (number + 999_999) / 1_000_000
        default: return nil
        }
    }
}
