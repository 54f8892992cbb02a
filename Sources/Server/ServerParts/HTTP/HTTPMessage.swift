/// HTTP/1.1 requests and responses. The parser is strict, to prevent request smuggling through a proxy.
import A2Base
import A2RESP

public struct HTTPRequest {
    public let method: String
    /// The path segments, percent-decoded.
    let path: [[UInt8]]
    /// Alternating names and values, percent-decoded.
    let query: [[UInt8]]
    /// Names in lower case.
    public private(set) var fields: [String: String] = [:]
    public private(set) var closes: Bool
    public private(set) var bodyBytes = 0
    public var body: [UInt8] = []

    public static let headBytesMax = 16 << 10
    private static let bodyBytesMax = 1 << 20
    private static let fieldsMax = 64
    private static let singleFields = ["content-length", "host", "authorization", "origin"]

    /// Consumes the request head from `input`; nil while it is incomplete.
    public static func takeHead(_ input: inout ByteBuffer) throws(HTTPResponse) -> HTTPRequest? {
        var rest = input.view
        var lines = [ByteView]()
        while true {
            let end = rest.firstIndex(of: 10)
            guard input.count - rest.count + (end ?? rest.count) <= headBytesMax, lines.count <= fieldsMax + 1 else {
                throw HTTPResponse(.headTooLarge, error: "the request header is limited to 16 KB and 64 fields")
            }
            guard let end else { return nil }
            guard end > 0, rest[end - 1] == 13, !rest.slice(0, end - 1).raw.contains(where: { $0 < 32 && $0 != 9 })
            else { throw .malformed }
            if end == 1 { break }
            lines.append(rest.slice(0, end - 1))
            rest = rest.dropFirst(end + 1)
        }
        defer { input.consume(input.count - rest.count + 2) }
        return try HTTPRequest(lines)
    }

    private init(_ lines: [ByteView]) throws(HTTPResponse) {
        let words = (lines.first?.array ?? []).split(separator: 32, omittingEmptySubsequences: false)
        guard words.count == 3, words[1].first == UInt8(ascii: "/") else { throw .malformed }
        closes = words[2].elementsEqual("HTTP/1.0".utf8)
        guard closes || words[2].elementsEqual("HTTP/1.1".utf8) else { throw .malformed }
        method = String(decoding: words[0], as: UTF8.self)
        let target = words[1].dropFirst().split(
            separator: UInt8(ascii: "?"), maxSplits: 1, omittingEmptySubsequences: false)
        path =
            target[0].isEmpty
            ? [] : try target[0].split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).map(Self.decoded)
        query =
            target.count == 1
            ? []
            : try target[1].split(separator: UInt8(ascii: "&"))
                .flatMap { $0.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false) }.map(
                    Self.decoded)
        for line in lines.dropFirst() { try add(line) }
        guard closes || fields["host"] != nil else { throw .malformed }
        if fields["connection"]?.lowercased() == "close" { closes = true }
        if fields["transfer-encoding"] != nil {
            throw fields["content-length"] == nil
                ? HTTPResponse(.lengthRequired, error: "send a Content-Length") : .malformed
        }
        guard let length = fields["content-length"] else { return }
        guard length.utf8.allSatisfy({ $0 &- 48 < 10 }), let bytes = Int(length) else { throw .malformed }
        guard bytes <= Self.bodyBytesMax else {
            throw HTTPResponse(.tooLarge, error: "the request body is limited to 1 MB")
        }
        bodyBytes = bytes
    }

    private mutating func add(_ line: ByteView) throws(HTTPResponse) {
        guard let colon = line.firstIndex(of: UInt8(ascii: ":")), colon > 0,
            line.slice(0, colon).raw.allSatisfy({ 33..<127 ~= $0 })
        else { throw .malformed }
        let name = String(decoding: line.slice(0, colon).raw.map(asciiLowercased), as: UTF8.self)
        var value = line.dropFirst(colon + 1).raw.drop { $0 <= 32 }
        while let last = value.last, last <= 32 { value.removeLast() }
        let former = fields.updateValue(String(decoding: value, as: UTF8.self), forKey: name)
        if former != nil, Self.singleFields.contains(name) { throw .malformed }
    }

    private static func decoded(_ text: ArraySlice<UInt8>) throws(HTTPResponse) -> [UInt8] {
        let parts = text.split(separator: UInt8(ascii: "%"), omittingEmptySubsequences: false)
        var bytes = Array(parts[0])
        for part in parts.dropFirst() {
            guard part.count >= 2, let byte = UInt8("0" + String(decoding: part.prefix(2), as: UTF8.self), radix: 16)
            else { throw .malformed }
            bytes += [byte] + part.dropFirst(2)
        }
        return bytes
    }
}

public struct HTTPResponse: Error {
    public enum Status: String, Sendable {
        case ok = "200 OK"
        case badRequest = "400 Bad Request"
        case unauthorized = "401 Unauthorized"
        case forbidden = "403 Forbidden"
        case notFound = "404 Not Found"
        case wrongMethod = "405 Method Not Allowed"
        case lengthRequired = "411 Length Required"
        case tooLarge = "413 Content Too Large"
        case headTooLarge = "431 Request Header Fields Too Large"
        case unavailable = "503 Service Unavailable"
    }

    let status: Status
    let type: String
    let body: [UInt8]
    /// The reply of A2.TOKEN, for a request with one of `Gateway.tokenFields`.
    var token: (field: String, value: String)?

    static let malformed = HTTPResponse(.badRequest, error: "not a valid HTTP/1.1 request")

    public init(_ status: Status = .ok, type: String = "application/json", _ body: some Sequence<UInt8>) {
        self.status = status
        self.type = type
        self.body = Array(body)
    }

    init(_ json: some Sequence<UInt8>) { self.init(.ok, json) }

    public init(_ status: Status, error: String) { self.init(status, ReplyJSON().outcome(.error(Array(error.utf8)))) }

    public func write(to output: inout ByteBuffer, closes: Bool, withBody: Bool) {
        for text in ["HTTP/1.1 ", status.rawValue, "\r\nContent-Type: ", type, "\r\nContent-Length: "] {
            output.append(text)
        }
        output.append(decimal: body.count)
        output.append("\r\nCache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n")
        if type == StatusPage.response.type { output.append(StatusPage.policyField) }
        // Not Basic: a browser would keep the password, and add it to requests that other sites cause.
        if status == .unauthorized { output.append("WWW-Authenticate: Bearer\r\n") }
        if let token { output.append("\(token.field): \(token.value)\r\n") }
        if closes { output.append("Connection: close\r\n") }
        output.append("\r\n")
        if withBody { output.append(body) }
    }
}
