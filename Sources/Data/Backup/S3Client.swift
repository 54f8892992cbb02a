/// Signed requests to one bucket, configured by the usual AWS variables, and repeated after a passing failure.
import A2Base
import A2CCurl
import A2OS

final class S3Client {
    struct Response {
        let status: Int
        let etag: String
        let body: [UInt8]

        /// The contents of all XML elements with this name.
        func texts(of element: String) -> [String] {
            body.split(separator: UInt8(ascii: "<")).filter { $0.starts(with: "\(element)>".utf8) }
                .map { String(decoding: $0.dropFirst(element.utf8.count + 1), as: UTF8.self) }
        }
    }

    private let bucket: String
    private let handle: OpaquePointer
    private let environment = Environment.all.filter { !$0.value.isEmpty }

    private static let pausesMilliseconds: [UInt32] = [100, 500, 2000]

    init(bucket: String) throws {
        guard let handle = a2_http_open() else {
            throw BackupFailure.refused("S3 needs libcurl 7.88 or later: install the package libcurl4")
        }
        self.bucket = bucket
        self.handle = handle
    }

    deinit { a2_http_close(handle) }

    /// Fails unless the store reports success, or one of the `tolerated` error codes.
    @discardableResult
    func request(
        _ method: String, _ key: String, query: [String: String] = [:], headers: [String] = [], body: [UInt8]? = nil,
        tolerated: [String] = []
    ) throws -> Response {
        // libcurl 7.88 signs the query as it is given, so it has to be in canonical form.
        let pairs = query.sorted(by: <).map { "\($0.key)=\(Self.escaped($0.value))" }
        let target = key + (pairs.isEmpty ? "" : "?" + pairs.joined(separator: "&"))
        var pauses = Self.pausesMilliseconds[...]
        while true {
            let (response, error) = try send(method, target, headers: headers, body: body)
            // The completion of an upload can fail after its status has been sent.
            let failsLate = method == "POST" && response.status == 200 && !response.texts(of: "Code").isEmpty
            if 200..<300 ~= response.status, !failsLate { return response }
            let code = response.texts(of: "Code").first ?? ""
            if tolerated.contains(code) { return response }
            let isPassing =
                [0, 200, 408, 429].contains(response.status) || response.status >= 500 || code == "RequestTimeout"
            guard isPassing, let pause = pauses.popFirst() else {
                let message = response.texts(of: "Message").first?.prefix(200) ?? ""
                let reason = response.status == 0 ? error : "status \(response.status) \(code.prefix(50)) \(message)"
                throw BackupFailure.unavailable("\(method) s3://\(bucket)/\(key): \(reason)")
            }
            MachineFacts.pause(milliseconds: pause)
        }
    }

    private func send(_ method: String, _ target: String, headers: [String], body: [UInt8]?) throws -> (
        Response, String
    ) {
        let profile = readProfile()
        let login = environment["AWS_ACCESS_KEY_ID"] == nil ? profile : environment
        guard let keyID = login["AWS_ACCESS_KEY_ID"], let secret = login["AWS_SECRET_ACCESS_KEY"] else {
            throw BackupFailure.refused(
                "no login for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or write \(credentialsPath)")
        }
        let region =
            ["AWS_REGION", "AWS_DEFAULT_REGION"].compactMap { environment[$0] }.first ?? profile["REGION"]
            ?? "us-east-1"
        let endpoint =
            ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"].compactMap { environment[$0] }.first ?? profile["ENDPOINT_URL"]
        a2_http_begin(
            handle, method, bucketURL(endpoint: endpoint, region: region) + target, "aws:amz:\(region):s3", keyID,
            secret,
            environment["AWS_CA_BUNDLE"] ?? "")
        var headers = headers + ["x-amz-content-sha256: " + (body ?? []).withView(SHA256.digest).hexadecimal]
        if body != nil { headers.append("Content-Type: application/octet-stream") }
        if let token = login["AWS_SESSION_TOKEN"] { headers.append("x-amz-security-token: " + token) }
        for header in headers { a2_http_add_header(handle, header) }
        let raw = body?.withView { a2_http_send(handle, $0.start, $0.count) } ?? a2_http_send(handle, nil, 0)
        let received = Array(UnsafeRawBufferPointer(start: raw.body, count: raw.body_count))
        return (
            Response(status: raw.status, etag: String(cString: raw.etag), body: received), String(cString: raw.error)
        )
    }

    private func bucketURL(endpoint: String?, region: String) -> String {
        if let endpoint { return "\(endpoint)\(endpoint.hasSuffix("/") ? "" : "/")\(bucket)/" }
        // Amazon's wildcard certificate does not match a name with dots.
        let host = "s3.\(region).amazonaws.com"
        return bucket.contains(".") ? "https://\(host)/\(bucket)/" : "https://\(bucket).\(host)/"
    }

    private var credentialsPath: String {
        environment["AWS_SHARED_CREDENTIALS_FILE"] ?? (environment["HOME"] ?? "") + "/.aws/credentials"
    }

    /// By the names in capitals.
    private func readProfile() -> [String: String] {
        let text = String(decoding: (try? Files.read(credentialsPath)) ?? [], as: UTF8.self)
        let lines = text.split(whereSeparator: \.isNewline).map { $0.filter { !$0.isWhitespace } }
        let section = lines.drop { $0 != "[\(environment["AWS_PROFILE"] ?? "default")]" }.dropFirst()
        let pairs = section.prefix { !$0.hasPrefix("[") }.map { $0.split(separator: "=", maxSplits: 1) }
        return Dictionary(pairs.filter { $0.count == 2 }.map { ($0[0].uppercased(), String($0[1])) }) { $1 }
    }

    private static func escaped(_ text: String) -> String {
        text.utf8.map { byte in
            let isPlain = asciiLowercased(byte) &- 97 < 26 || byte &- 48 < 10 || "-_.~".utf8.contains(byte)
            return isPlain ? String(UnicodeScalar(byte)) : "%" + [byte].hexadecimal.uppercased()
        }.joined()
    }
}
