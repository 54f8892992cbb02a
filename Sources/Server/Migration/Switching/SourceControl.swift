/// Connections to all servers of the source, opened before a switch holds any client.
import A2NodeState
import A2RESPClient

struct SourceControl {
    let shards: [SourceShard]
    let primaries: [SourceServer]
    private var replicas: [SourceServer] = []
    private let databases: DatabaseMap
    /// Other databases of the source are in use, so it has to stay open.
    private let isShared: Bool
    private(set) var warnings: [String] = []

    init(_ dialler: SourceDialler) throws {
        databases = dialler.order.databases
        shards = try dialler.currentShards()
        primaries = try shards.map { SourceServer(try dialler.connect(to: $0.endpoint)) }
        isShared = try primaries.contains { try $0.isShared(beside: dialler.order.databases) }
        for endpoint in try primaries.flatMap({ try $0.replicas() }) where !isShared {
            do { replicas.append(SourceServer(try dialler.connect(to: endpoint))) } catch { warn(ofReplica: endpoint) }
        }
    }

    private mutating func warn(ofReplica endpoint: Endpoint) {
        warnings.append(
            "the replica \(endpoint) was not changed: give it its primary's min-replicas-to-write before a failover")
    }

    /// The replication id and offset of each shard.
    func positions() throws -> [StreamPosition?] {
        try primaries.map { server in
            let info = try server.info("replication")
            guard info["role"] == "master" else {
                throw FollowFailure.stop("\(server.connection.endpoint) is not a primary")
            }
            return StreamPosition(
                replicationID: (info["master_replid"] ?? "")[...], offset: (info["master_repl_offset"] ?? "")[...])
        }
    }

    func requireNoClient() throws { for server in primaries { try server.requireNoClient(in: databases) } }

    /// `isForced`: a source that stays open is no reason to fail.
    mutating func close(isForced: Bool) throws {
        if isShared {
            if !isForced { try requireNoClient() }
            return warnings.append(
                "the source stays open for its other databases: let no client return to the moved ones")
        }
        // The replicas come first, so that no failover opens the source again.
        for replica in replicas where (try? replica.close()) != true { warn(ofReplica: replica.connection.endpoint) }
        for replica in replicas { _ = try? replica.persist() }
        for server in primaries {
            let name = "\(server.connection.endpoint)"
            if try server.close() {
                if try server.persist() { continue }
                warnings.append(
                    "\(name) cannot rewrite its configuration, and accepts writes after a restart: do not start it again"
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

    mutating func open() throws {
        for server in primaries {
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
