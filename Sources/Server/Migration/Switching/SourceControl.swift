/// Closes all servers of the source to writes, and opens them again. It connects before a switch holds any client.
import A2NodeState
import A2RESPClient

final class SourceControl {
    let shards: [SourceShard]
    let primaries: [SourceServer]
    private var replicas: [SourceServer] = []
    /// The other server of a pair of active replicas.
    private var peer: SourceServer?
    private var peerEndOffset: Int64?
    private let databases: DatabaseMap
    /// Other databases of the source are in use, so it has to stay open.
    private let isShared: Bool
    private(set) var warnings: [String] = []

    init(_ dialler: SourceDialler) throws {
        databases = dialler.order.databases
        shards = try dialler.currentShards()
        primaries = try shards.map { SourceServer(try dialler.connect(to: $0.endpoint)) }
        isShared = try primaries.contains { try $0.isShared(beside: dialler.order.databases) }
        for endpoint in try primaries.flatMap({ try $0.replicas() }) {
            let server = (try? dialler.connect(to: endpoint)).map(SourceServer.init)
            if peer == nil, try server?.isActiveReplica() == true {
                peer = server
            } else if let server, !isShared {
                replicas.append(server)
            } else if !isShared {
                warn(ofReplica: endpoint)
            }
        }
    }

    private func warn(ofReplica endpoint: Endpoint) {
        warnings.append(
            "the replica \(endpoint) was not changed: give it its primary's min-replicas-to-write before a failover")
    }

    /// The replication id and offset of each shard.
    func positions() throws -> [StreamPosition?] {
        try primaries.map { server in
            let info = try server.info("replication")
            guard info["role"] == "master" || info["role"] == "active-replica" else {
                throw FollowFailure.stop("\(server.connection.endpoint) is not a primary")
            }
            return StreamPosition(
                replicationID: (info["master_replid"] ?? "")[...], offset: (info["master_repl_offset"] ?? "")[...])
        }
    }

    func requireNoClient() throws { for server in writers { try server.requireNoClient(in: databases) } }

    private var writers: [SourceServer] { (peer.map { [$0] } ?? []) + primaries }

    /// The reason to wait while the followed active replica lacks writes of its peer; nil once it has them all, and for
    /// any other server. Call once the source is closed.
    func lagBehindPeer() throws -> String? {
        guard try primaries[0].isActiveReplica() else { return nil }
        peerEndOffset = try peerEndOffset ?? peer?.info("replication").integer("master_repl_offset")
        guard let end = peerEndOffset else {
            throw FollowFailure.stop("the other active replica cannot be reached, and may have further writes")
        }
        let info = try primaries[0].info("replication")
        let isComplete = info["master_link_status"] == "up" && (info.integer("slave_repl_offset") ?? -1) >= end
        return isComplete ? nil : "the source is behind its active replica"
    }

    /// Closes the source to writes. With `isForced`, a source that stays open is no reason to fail.
    func close(isForced: Bool) throws {
        if isShared {
            if !isForced { try requireNoClient() }
            return warnings.append(
                "the source stays open for its other databases: let no client return to the moved ones")
        }
        // Close the replicas first, or a failover could promote one that still accepts writes.
        for replica in replicas where (try? replica.close()) != true { warn(ofReplica: replica.connection.endpoint) }
        for replica in replicas { _ = try? replica.persist() }
        for server in writers {
            let name = "\(server.connection.endpoint)"
            if try server.close() {
                if try server.persist() { continue }
                warnings.append(
                    "\(name) is closed only until it restarts, because its configuration cannot keep that: shut it down soon"
                )
            } else if try server.pauseWrites() {
                warnings.append("\(name) refuses CONFIG, and only pauses writes until it restarts: shut it down soon")
            } else {
                guard isForced else {
                    throw FollowFailure.stop(
                        "\(name) refuses CONFIG and CLIENT PAUSE: move its writers, then add --writers-stopped")
                }
                warnings.append("\(name) still accepts writes: shut it down soon")
            }
        }
    }

    func open() throws {
        for server in writers {
            try server.open()
            if !isShared { try server.persist() }
        }
        for replica in replicas {
            do {
                try replica.open()
                try replica.persist()
            } catch { warn(ofReplica: replica.connection.endpoint) }
        }
    }
}
