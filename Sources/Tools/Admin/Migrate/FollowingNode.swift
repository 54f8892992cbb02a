/// The node that follows a source, as `a2 migrate` sees it through INFO.
import A2Base
import A2Migration
import A2OS
import A2RESPClient
import A2ToolSupport

struct FollowingNode {
    let connection: Connection
    /// The source's primaries, in the order of the node's shards.
    let sources: [Connection]

    private static let unlinkedMillisecondsMax: Int64 = 15_000

    private struct Shard {
        let fields: [InfoText.Field]

        subscript(name: String) -> String { fields.first { $0.name == name }?.value ?? "" }

        func number(_ name: String) -> Int64 { min(max(Int64(self[name]) ?? 0, 0), 1 << 52) }
    }

    init(_ connection: Connection, sources: [Connection]) {
        self.connection = connection
        self.sources = sources
    }

    /// Reads the state of each shard, and sets `linkedMilliseconds` to the current time if the node's link has no
    /// error. Throws if the node has stopped following, or if `linkedMilliseconds` is too long ago.
    private func shards(_ linkedAt: inout MonotonicTime) throws -> [Shard] {
        let info = try connection.info("replication")
        guard let failure = info["a2_source_failure"] else {
            throw ToolFailure.refused("\(connection.endpoint) no longer follows the source")
        }
        guard failure.isEmpty else {
            throw ToolFailure.refused("\(connection.endpoint) has stopped following: \(failure)")
        }
        let linkError = info["a2_source_link_error"] ?? ""
        let now = SystemClock.monotonicTime
        if linkError.isEmpty { linkedAt = now }
        guard now - linkedAt < Self.unlinkedMillisecondsMax else {
            throw ToolFailure.unreachable(
                "\(connection.endpoint) keeps trying, but has no link to the source: \(linkError). If it knows the "
                    + "source by another address, give --source-address")
        }
        return sources.indices.map { Shard(fields: InfoText.parts(of: info["a2_source_shard\($0)"] ?? "")) }
    }

    /// Waits until the initial copy of every shard is complete, and returns the number of keys that were loaded.
    func awaitTransfer(_ progress: Progress) throws -> Int64 {
        defer { progress.end() }
        var linked = SystemClock.monotonicTime
        while true {
            let shards = try shards(&linked)
            func sum(_ name: String) -> Int64 { shards.reduce(0) { $0 + $1.number(name) } }
            guard let slowest = shards.first(where: { $0["state"] != "following" }) else { return sum("loaded_keys") }
            let filled = Int(min(30 * sum("loaded_bytes") / max(sum("dump_bytes"), 1), 30))
            let bar = String(repeating: "#", count: filled) + String(repeating: ".", count: 30 - filled)
            let state = slowest["state"] == "waiting" ? "waiting for all nodes of the cluster" : slowest["state"]
            progress.show(
                "[\(bar)] \(sum("loaded_keys")) keys, \(String(humanBytes: Int(sum("dump_bytes")))) received, \(state)")
            MigrationHost.sleep(milliseconds: 50)
        }
    }

    /// A sentence for each shard on how the node follows it.
    func methods() throws -> [String] {
        var linked = SystemClock.monotonicTime
        return zip(sources, try shards(&linked)).map { source, shard in
            shard["method"] == "scan"
                ? "\(source.endpoint) refuses PSYNC, and is followed by its keyspace notifications"
                : "\(source.endpoint) is followed by its replication stream (PSYNC)"
        }
    }

    /// Returns when the node has applied every write that the source has made so far.
    func catchUp(withinMilliseconds limit: Int64, _ progress: Progress? = nil) throws {
        defer { progress?.end() }
        var linked = SystemClock.monotonicTime
        let end = linked + limit
        let offsets = try sources.map { try $0.info("replication").integer("master_repl_offset") ?? 0 }
        // A node that scans counts rounds, and the current one may have begun before now.
        let targets = zip(try shards(&linked), offsets).map { $0["method"] == "scan" ? $0.number("offset") + 2 : $1 }
        var round = 0
        while true {
            let missing = zip(try shards(&linked), targets).map { shard, target in
                shard["state"] == "following" ? min(max(target, 0), 1 << 52) - shard.number("offset") : 1
            }
            if missing.allSatisfy({ $0 <= 0 }) { return }
            guard SystemClock.monotonicTime < end else {
                throw ToolFailure.refused(
                    "\(connection.endpoint) has not caught up with the source in \(limit / 1000) s")
            }
            round += 1
            progress?.show("\(String(humanBytes: Int(missing.reduce(0) { $0 + max($1, 0) }))) behind")
            MigrationHost.sleep(milliseconds: round < 200 ? 2 : 20)
        }
    }
}
