/// Turns keys into the commands that create them again, on a2 or on Redis. A value is read in parts, so that it stalls no
/// server; the parts of a key that is being written may therefore be of different moments.
import A2OS
import A2RESP
import A2RESPClient

struct KeyExport {
    /// Sends a command to the server and returns its reply. Throws on an error reply.
    let ask: ([[UInt8]]) throws(CallFailure) -> ReplyValue
    let emit: ([[UInt8]]) throws -> Void

    private static let bytesPerPart = 256 << 10
    private static let elementsPerPart = 200

    func add(_ key: [UInt8]) throws {
        let type = try ask(request("TYPE", key)).text
        guard type != "none", let life = try ask(request("PTTL", key)).integer, life != -2 else { return }
        let deadline = SystemClock.wallMilliseconds &+ life
        try emit(request("UNLINK", key))
        switch type {
        case "string": try addString(key)
        case "list": try addList(key)
        case "set": try scan("SSCAN", key) { try emit(request("SADD", key) + $0) }
        case "zset":
            try scan("ZSCAN", key) { words in try emit(request("ZADD", key) + Self.pairs(words).flatMap { [$1, $0] }) }
        case "hash": try addHash(key)
        default:
            // No other command restores a stream with its groups, or the type of a module.
            guard let payload = try ask(request("DUMP", key)).bytes else { return }
            try emit(request("RESTORE", key) + request("0", payload))
        }
        if life >= 0 { try emit(request("PEXPIREAT", key) + request("\(deadline)")) }
    }

    private func addString(_ key: [UInt8]) throws {
        for start in stride(from: 0, to: Int.max, by: Self.bytesPerPart) {
            let part =
                try ask(request("GETRANGE", key) + request("\(start) \(start + Self.bytesPerPart - 1)")).bytes ?? []
            if start == 0 || !part.isEmpty { try emit(request(start == 0 ? "SET" : "APPEND", key, part)) }
            if part.count < Self.bytesPerPart { return }
        }
    }

    private func addList(_ key: [UInt8]) throws {
        for start in stride(from: 0, to: Int.max, by: Self.elementsPerPart) {
            let part =
                try ask(request("LRANGE", key) + request("\(start) \(start + Self.elementsPerPart - 1)")).elements ?? []
            if !part.isEmpty { try emit(request("RPUSH", key) + part.compactMap(\.bytes)) }
            if part.count < Self.elementsPerPart { return }
        }
    }

    private func addHash(_ key: [UInt8]) throws {
        try scan("HSCAN", key) { words in
            try emit(request("HSET", key) + words)
            let fields = Self.pairs(words).map(\.0)
            for (field, deadline) in zip(fields, try deadlines(of: fields, in: key)) where deadline > 0 {
                try emit(request("HPEXPIREAT", key) + request("\(deadline) FIELDS 1", field))
            }
        }
    }

    /// The expiry time of each field in Unix milliseconds, negative if it has none. Empty for a server whose fields
    /// cannot expire.
    private func deadlines(of fields: [[UInt8]], in key: [UInt8]) throws(CallFailure) -> [Int64] {
        do {
            let reply = try ask(request("HPEXPIRETIME", key) + request("FIELDS \(fields.count)") + fields)
            return (reply.elements ?? []).map { $0.integer ?? -1 }
        } catch {
            guard case .client(.refused(let text)) = error, text.hasPrefix("ERR unknown command") else { throw error }
            return []
        }
    }

    private func scan(_ command: String, _ key: [UInt8], _ take: ([[UInt8]]) throws -> Void) throws {
        let first = Array("0".utf8)
        var cursor = first
        repeat {
            let parts = try ask(request(command, key, cursor) + request("COUNT \(Self.elementsPerPart)")).elements ?? []
            cursor = parts.first?.bytes ?? first
            if let words = parts.last?.elements?.compactMap(\.bytes), !words.isEmpty { try take(words) }
        } while cursor != first
    }

    private static func pairs(_ words: [[UInt8]]) -> [([UInt8], [UInt8])] {
        stride(from: 1, to: words.count, by: 2).map { (words[$0 - 1], words[$0]) }
    }
}
