/// The objects under one prefix of a bucket.

struct S3Store: ObjectStore {
    let client: S3Client
    let prefix: String

    func write(_ name: String, next: () throws -> [UInt8]?) throws {
        let key = prefix + name
        var waiting = try [next(), next()].compactMap { $0 }
        guard waiting.count == 2 else {
            _ = try client.request("PUT", key, body: waiting.first ?? [])
            return
        }
        let started = try client.request("POST", key, query: ["uploads": ""], body: [])
        guard let upload = started.texts(of: "UploadId").first else {
            throw BackupFailure.unavailable("the store has not started the upload of \(key)")
        }
        do {
            var parts: [String] = []
            while let part = waiting.isEmpty ? try next() : waiting.removeFirst() {
                let number = "\(parts.count + 1)"
                let etag = try client.request(
                    "PUT", key, query: ["partNumber": number, "uploadId": upload], body: part
                ).etag
                parts.append("<Part><PartNumber>\(number)</PartNumber><ETag>\(etag)</ETag></Part>")
            }
            let list = "<CompleteMultipartUpload>\(parts.joined())</CompleteMultipartUpload>"
            try client.request("POST", key, query: ["uploadId": upload], body: Array(list.utf8))
        } catch {
            _ = try? client.request("DELETE", key, query: ["uploadId": upload])
            throw error
        }
    }

    func read(_ name: String, _ range: Range<Int>) throws -> [UInt8]? {
        let response = try client.request(
            "GET", prefix + name, headers: ["Range: bytes=\(range.lowerBound)-\(range.upperBound - 1)"],
            tolerated: ["NoSuchKey", "InvalidRange"])
        return switch response.status {
        case 206: response.body
        case 200: Array(response.body.dropFirst(range.lowerBound).prefix(range.count))
        case 416: []
        default: nil
        }
    }

    func list(_ folder: String) throws -> [String] {
        let start = prefix + folder + "/"
        var query = ["list-type": "2", "prefix": start]
        var names: [String] = []
        var tokens: Set<String> = []
        while true {
            let page = try client.request("GET", "", query: query)
            // S3 can report an error after status 200, and a proxy can cut or replace the body. Stores differ in the
            // full name of the root element.
            guard page.body.split(separator: UInt8(ascii: "<")).last?.starts(with: "/List".utf8) == true else {
                throw BackupFailure.unavailable("the store has not listed all of \(start): \(page.failure)")
            }
            names += page.texts(of: "Key").filter { $0.hasPrefix(start) }.map { String($0.dropFirst(start.count)) }
            guard page.texts(of: "IsTruncated") == ["true"] else { return names }
            guard let token = page.texts(of: "NextContinuationToken").first, tokens.insert(token).inserted else {
                throw BackupFailure.unavailable("the store has not listed all of \(start)")
            }
            query["continuation-token"] = token
        }
    }

    func remove(_ name: String) throws { try client.request("DELETE", prefix + name, tolerated: ["NoSuchKey"]) }
}
