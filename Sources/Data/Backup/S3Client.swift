/// Sends signed requests to one bucket, and retries them after a transient failure.
import A2Base
import A2OS

final class S3Client {
    private let bucket: String
    private let http: HTTPClient
    private let login: S3Login

    private static let pausesMilliseconds: [UInt32] = [100, 500, 2000]

    init(bucket: String) throws {
        self.bucket = bucket
        http = try HTTPClient()
        login = S3Login(http)
    }

    /// Fails unless the store reports success, or one of the `tolerated` error codes.
    @discardableResult
    func request(
        _ method: String, _ key: String, query: [String: String] = [:], headers: [String] = [], body: [UInt8]? = nil,
        tolerated: [String] = []
    ) throws -> HTTPClient.Response {
        let target = key + (query.isEmpty ? "" : "?" + HTTPClient.encoded(query))
        var pauses = Self.pausesMilliseconds[...]
        while true {
            let response = try send(method, target, headers: headers, body: body)
            // The completion of an upload can fail after its status has been sent.
            let failsLate = method == "POST" && response.status == 200 && !response.errorCode.isEmpty
            if 200..<300 ~= response.status, !failsLate { return response }
            let code = response.errorCode
            if tolerated.contains(code) { return response }
            let isPassing =
                [0, 200, 408, 429].contains(response.status) || response.status >= 500 || code == "RequestTimeout"
                || ["ExpiredToken", "InvalidToken", "InvalidAccessKeyId"].contains(code) && login.discardKeys()
            guard isPassing, let pause = pauses.popFirst() else {
                throw BackupFailure.unavailable("\(method) s3://\(bucket)/\(key): \(response.failure)")
            }
            MachineFacts.pause(milliseconds: pause)
        }
    }

    private func send(_ method: String, _ target: String, headers: [String], body: [UInt8]?) throws
        -> HTTPClient.Response
    {
        let keys = try login.keys()
        let region = login.region
        var headers = headers + ["x-amz-content-sha256: " + (body ?? []).withView(SHA256.digest).hexadecimal]
        if body != nil { headers.append("Content-Type: application/octet-stream") }
        if let token = keys.token { headers.append("x-amz-security-token: " + token) }
        return http.send(
            method, bucketURL(region: region) + target, headers: headers, body: body, signing: (keys, region))
    }

    private func bucketURL(region: String) -> String {
        if let endpoint = login.endpoint(of: "S3") {
            return "\(endpoint)\(endpoint.hasSuffix("/") ? "" : "/")\(bucket)/"
        }
        // Put a bucket name with dots in the path, because Amazon's wildcard certificate would not match it as a host
        // name.
        let host = "s3.\(region).amazonaws.com"
        return bucket.contains(".") ? "https://\(host)/\(bucket)/" : "https://\(bucket).\(host)/"
    }
}
