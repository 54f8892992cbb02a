/// HTTP requests through libcurl, for S3 and for the services that issue the keys of a role.
import A2Base
import A2CCurl
import A2OS

final class HTTPClient {
    struct Response {
        /// The HTTP status; 0 if no response has arrived.
        let status: Int
        let etag: String
        let body: [UInt8]
        fileprivate let transportError: String

        /// The contents of all XML elements with this name.
        func texts(of element: String) -> [String] {
            body.split(separator: UInt8(ascii: "<")).filter { $0.starts(with: "\(element)>".utf8) }
                .map { String(decoding: $0.dropFirst(element.utf8.count + 1), as: UTF8.self) }
        }

        var errorCode: String { texts(of: "Code").first ?? "" }
        var text: String { String(decoding: body, as: UTF8.self) }
        var firstLine: String { String(text.prefix { !$0.isNewline }) }

        var failure: String {
            status == 0
                ? transportError
                : "status \(status) \(errorCode.prefix(50)) \(texts(of: "Message").first?.prefix(200) ?? "")"
                    .split(whereSeparator: \.isNewline).joined(separator: " ")
        }
    }

    private let handle: OpaquePointer
    private let authorityPath = Environment.all["AWS_CA_BUNDLE"] ?? ""

    init() throws {
        guard let handle = a2_http_open() else {
            throw BackupFailure.refused(
                "S3 needs libcurl 7.88 or later: install the package libcurl4, or libcurl in an RPM system")
        }
        self.handle = handle
    }

    deinit { a2_http_close(handle) }

    func send(
        _ method: String, _ url: String, headers: [String], body: [UInt8]?, bypassesProxy: Bool = false,
        signing: (keys: S3Keys, region: String)? = nil
    ) -> Response {
        a2_http_begin(handle, method, url, authorityPath, bypassesProxy)
        if let (keys, region) = signing { a2_http_sign(handle, "aws:amz:\(region):s3", keys.id, keys.secret) }
        for header in headers { a2_http_add_header(handle, header) }
        let raw = body?.withView { a2_http_send(handle, $0.start, $0.count) } ?? a2_http_send(handle, nil, 0)
        return Response(
            status: raw.status, etag: String(cString: raw.etag),
            body: Array(UnsafeRawBufferPointer(start: raw.body, count: raw.body_count)),
            transportError: String(cString: raw.error))
    }

    /// Encodes the fields as a query string in AWS's canonical form, because libcurl 7.88 signs a query as it is given.
    static func encoded(_ fields: [String: String]) -> String {
        fields.sorted(by: <).map { "\($0.key)=\(escaped($0.value))" }.joined(separator: "&")
    }

    private static func escaped(_ text: String) -> String {
        text.utf8.map { byte in
            let isPlain = asciiLowercased(byte) &- 97 < 26 || byte &- 48 < 10 || "-_.~".utf8.contains(byte)
            return isPlain ? String(UnicodeScalar(byte)) : "%" + [byte].hexadecimal.uppercased()
        }.joined()
    }
}
