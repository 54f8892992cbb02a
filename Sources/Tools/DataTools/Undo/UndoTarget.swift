/// The running node that an undo writes to. Checks that it can accept the keys, and waits for its peers.

import A2Base
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2Storage
import A2ToolSupport

struct UndoTarget {
    let connection: Connection
    let present: NodeSnapshot
    private let info: InfoText

    private static let patienceMilliseconds = 10_000

    init(_ address: String, _ tool: Tool) throws {
        connection = try NodeAccess.connect(address, tool.arguments)
        guard connection.endpoint.database == 0 else {
            throw UsageError(
                "keys are restored into their original databases: omit the number from the URI, and select databases with --db"
            )
        }
        info = try connection.info("default")
        guard info["a2_undo_reach_seconds"] != nil else {
            throw ToolFailure.refused(
                "\(connection.endpoint) is not an a2 node that supports undo; for Redis, restore with --data-dir, then export-rdb"
            )
        }
        try connection.requestWholeKeyspace()
        present = try NodeSnapshot(connection, tool, readsCluster: true)
    }

    var cluster: String { present.description.header.clusterName }
    var title: String {
        "\(connection.endpoint), node \(present.description.header.owner.node) of cluster '\(cluster)'"
    }
    /// How far back the node's log reaches.
    var reachMilliseconds: Int64? {
        info.integer("a2_undo_reach_seconds").flatMap { 0..<1 << 40 ~= $0 ? $0 * 1000 : nil }
    }
    private var keepsLog: Bool { info["aof_enabled"] == "1" }

    /// Waits for the node's log, because the write to undo may be milliseconds old and not in the files yet.
    func waitForLog() throws {
        guard keepsLog, info["a2_disk_full"] != "1" else { return }
        _ = try connection.ask("WAITAOF", "1", "0", "\(Self.patienceMilliseconds)")
    }

    /// An error message if the node's disk is full; otherwise nil. Callers check this before they read the history,
    /// because a node with a full disk may have deleted its history.
    var fullDisk: String? { fullDisk(in: info) }

    private func fullDisk(in info: InfoText) -> String? {
        info["a2_disk_full"] == "1"
            ? "the disk of \(connection.endpoint) is full: free space, or choose another node" : nil
    }

    /// The reason the undo would fail partway, or nil.
    func obstacle(to plan: UndoPlan, isForced: Bool) throws -> String? {
        let info = try connection.info()
        let name = "\(connection.endpoint)"
        if let fullDisk = fullDisk(in: info) { return fullDisk }
        if info["loading"] == "1" { return "\(name) is still loading: wait, or choose another node" }
        if let gate = info["a2_write_gate"], !gate.isEmpty { return "\(name) rejects writes: \(gate)" }
        if try connection.call("SELECT", "\(plan.highestDatabase)", timeoutMilliseconds: 30_000).isError {
            return "\(name) has no database \(plan.highestDatabase): choose another with --db"
        }
        if !isForced, try mayRepeatUnsentWrites(info) {
            return
                "an earlier undo has not reached all copies, and a member that is unreachable may have some of its keys. Lists would "
                + "get their elements twice when it returns: bring it back or remove it first, or add --force"
        }
        // The memory is not checked in a spread cluster, where the keys go to many nodes.
        guard !isForced, !present.isSpread, let limit = info.integer("maxmemory"), limit > 0 else { return nil }
        let tierBytes = (info.integer("a2_tier_max_bytes") ?? 0) - (info.integer("a2_tier_bytes") ?? 0)
        let room =
            max(Int(limit - (info.integer("used_memory") ?? 0)), 0)
            + min(max(Int(tierBytes), 0), spillableBytes(of: plan.addedBytes, keyCount: plan.addedCount))
        if plan.addedBytes <= room { return nil }
        return
            "the keys need about \(String(humanBytes: plan.addedBytes)), and \(name) has \(String(humanBytes: room)) left "
            + "below maxmemory: it would refuse writes or evict newer keys. Raise maxmemory, narrow --key, or add --force"
    }

    private var nodeText: String { "\(present.description.header.owner.node)" }

    private func mayRepeatUnsentWrites(_ info: InfoText) throws -> Bool {
        guard let writer = try connection.call("A2.RECORDS", "GET")[ClusterRecords.undoField]?.text else {
            return false
        }
        return (present.isSpread || writer != nodeText) && info["a2_peers_up"] != info["a2_peers"]
    }

    /// Lets a later undo know whether this one was interrupted. A node of release 0.11 refuses the record.
    func noteUndo(isUnderWay: Bool) throws {
        _ = try connection.call("A2.RECORDS", "SET", ClusterRecords.undoField, isUnderWay ? nodeText : "")
        guard isUnderWay else { return }
        _ = try connection.call("WAIT", try connection.info("a2")["a2_peers_up"] ?? "0", "1000")
    }

    /// Lets the members stop advising an undo of their last flush. A node of release 0.12 refuses the record.
    func noteUndoOfAllKeys() throws {
        _ = try connection.call("A2.RECORDS", "SET", ClusterRecords.undoneField, "\(SystemClock.wallMilliseconds)")
    }

    /// Waits up to ten seconds each for the node's log, if it can write one, and for the reachable peers; with spread
    /// data, for the other copies. Returns how many peers have confirmed, and out of how many.
    func confirmations() throws -> (confirmed: Int, peers: Int) {
        try waitForLog()
        if present.isSpread {
            let peers = try connection.placement().copies - 1
            let reply = try connection.ask("WAIT", "\(peers)", "\(Self.patienceMilliseconds)")
            return (min(Int(reply.integer ?? 0), peers), peers)
        }
        let info = try connection.info("a2")
        let reply = try connection.ask("WAIT", info["a2_peers_up"] ?? "0", "\(Self.patienceMilliseconds)")
        return (Int(reply.integer ?? 0), Int(info.integer("a2_peers") ?? 0))
    }
}
