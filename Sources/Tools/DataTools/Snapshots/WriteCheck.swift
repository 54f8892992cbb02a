/// Finds out whether the keys that a tool has written are still there. A node that evicts accepts every write.
import A2Base
import A2CRDT
import A2OS
import A2RESP
import A2RESPClient
import A2RedisLink
import A2ToolSupport

struct CheckedKey {
    let database: Int
    let name: [UInt8]
    /// The key's expiry time, after which it may rightly be missing.
    let deadline: Int64?

    var shown: String { DatabaseKey(database: database, key: name).shown }
    /// Whether the key has expired, or does so within a second. The margin is for the difference between the clocks of
    /// tool and node.
    var hasExpired: Bool { (deadline ?? .max) < SystemClock.wallMilliseconds + 1000 }
}

extension CheckedKey {
    init(_ key: VisibleKey) {
        let deadlines = [key.deadline, key.fieldDeadlines.values.max()].compactMap(\.self)
        self.init(database: key.database, name: key.name.array, deadline: deadlines.min())
    }
}

final class WriteCheck {
    private let connection: Connection
    /// The session that reaches all members of an a2 cluster; nil for Redis.
    private let session: ClusterSession?
    private var evictionCountsAtStart: [String: Int64] = [:]
    private var unchecked = ByteBuffer()
    /// Some keys were checked early and dropped from memory, so their later eviction would go unnoticed.
    private var hasForgotten = false
    private var missingCount = 0
    private var examples: [String] = []

    private static let uncheckedBytesMax = 32 << 20
    private static let keysPerCommand = 512

    init(_ connection: Connection) {
        self.connection = connection
        session = try? ClusterSession(connection)
        for (name, info) in readInfos() { evictionCountsAtStart[name] = info.integer("evicted_keys") }
    }

    func note(_ key: CheckedKey) {
        unchecked.append(UInt8(key.database))
        unchecked.append(zigzag: key.deadline ?? 0)
        unchecked.append(varint: key.name.count)
        unchecked.append(key.name)
    }

    /// Checks and forgets the noted keys if they take too much memory. Call while no reply is awaited. The connection
    /// is in the database `selected` before and afterwards.
    func makeRoom(selected: Int) throws(ToolFailure) {
        guard unchecked.count > Self.uncheckedBytesMax else { return }
        hasForgotten = true
        try lookUpKeys(thenSelecting: selected)
    }

    /// The nodes that have evicted since the start, or are about to.
    var evictingNodes: [String] {
        readInfos().filter { name, info in
            info.isAboutToEvict || (info.integer("evicted_keys") ?? 0) > (evictionCountsAtStart[name] ?? .max)
        }.map(\.name)
    }

    /// Call after the last write. Fails if a node evicts and written keys are missing, or may be. If no node evicts,
    /// missing keys count as deleted by clients.
    func finish(_ tool: Tool) throws(ToolFailure) {
        if !evictingNodes.isEmpty { MachineFacts.pause(milliseconds: 1000) }
        try lookUpKeys(thenSelecting: 0)
        guard missingCount > 0 || hasForgotten else { return }
        let missing = "\(missingCount) of the written keys are missing, such as \(examples.joined(separator: " "))"
        guard let node = evictingNodes.first else {
            if missingCount > 0 { tool.note("\(missing). No node has evicted, so clients have deleted them") }
            return
        }
        throw .refused(
            "\(node) evicts keys, because its maxmemory is too low, and "
                + (missingCount > 0 ? missing : "written keys may be missing"))
    }

    private func lookUpKeys(thenSelecting last: Int) throws(ToolFailure) {
        var reader = ByteReader(unchecked.view)
        var batch: [CheckedKey] = []
        do {
            while !reader.isAtEnd {
                let database = Int(reader.byte())
                let deadline = reader.zigzag()
                if batch.count == Self.keysPerCommand || batch.last.map({ $0.database != database }) == true {
                    try lookUp(exchange(&batch, with: []))
                }
                let name = reader.lengthPrefixed().array
                batch.append(CheckedKey(database: database, name: name, deadline: deadline == 0 ? nil : deadline))
            }
            try lookUp(batch)
            _ = try connection.ask("SELECT", "\(last)")
        } catch { throw .refused("the written keys could not be checked: \(error)") }
        unchecked.removeAll()
    }

    private func lookUp(_ keys: [CheckedKey]) throws {
        guard let database = keys.first?.database else { return }
        let exists = Array("EXISTS".utf8)
        _ = try connection.ask("SELECT", "\(database)")
        let found = try connection.call([exists] + keys.map(\.name), timeoutMilliseconds: 60_000)
        if found.integer == Int64(keys.count) { return }
        for (key, reply) in zip(
            keys, try connection.pipeline(keys.map { [exists, $0.name] }, timeoutMilliseconds: 60_000))
        {
            if let error = reply.errorText { throw ToolFailure.refused(error) }
            guard reply.integer == 0, !key.hasExpired else { continue }
            missingCount += 1
            if examples.count < 3 { examples.append(key.shown) }
        }
    }

    /// The information of an unreachable node is empty.
    private func readInfos() -> [(name: String, info: InfoText)] {
        guard let session else {
            return [("\(connection.endpoint)", InfoText((try? connection.call("INFO"))?.text ?? ""))]
        }
        return session.members.map {
            ($0.name, InfoText((try? session.ask($0, "INFO", "memory", "stats"))?.text ?? ""))
        }
    }
}

extension InfoText {
    /// Whether the server is above maxmemory with an eviction policy. It evicts in the background, so it may not have
    /// begun when the last key is written.
    fileprivate var isAboutToEvict: Bool {
        guard self["maxmemory_policy"] != "noeviction", let limit = integer("maxmemory"), limit > 0 else {
            return false
        }
        return (integer("used_memory") ?? 0) > limit
    }
}
