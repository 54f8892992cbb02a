/// A running node as a snapshot, fetched partition by partition over its client port. For a spread cluster it is
/// either that node's part, or all data, which it then fetches from the holders.
import A2Base
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2RESP
import A2RESPClient
import A2Storage
import A2ToolSupport

final class NodeSnapshot: SnapshotSource {
    let connection: Connection
    private let header: SnapshotHeader
    private let origin: SnapshotOrigin
    private let progress: Progress
    private let holders: PartitionHolders?
    let isSpread: Bool
    private var exportedStrong: (keyspaces: [OpenKeyspace], keys: StrongKeys)?

    private static let quorumWaitMillisecondsMax: Int64 = 60_000

    var name: String { "\(connection.endpoint)" }
    var description: SnapshotDescription { SnapshotDescription(header: header, footer: nil) }

    init(_ connection: Connection, _ tool: Tool, readsCluster: Bool) throws {
        self.connection = connection
        progress = Progress(tool, "exporting \(connection.endpoint)")
        let info = try connection.info()
        guard info["a2_version"] != nil else {
            throw ToolFailure.refused(
                "\(connection.endpoint) is not an a2 node; use `a2 snapshot import-rdb` to read from Redis")
        }
        guard let id = info.integer("a2_node_id"), 1...255 ~= id else {
            throw ToolFailure.refused("\(connection.endpoint) does not report a node id")
        }
        let replica = info["a2_replica"].flatMap { StampText.replica($0) } ?? Replica(node: UInt8(id))
        let incarnation = info["a2_incarnation"].flatMap { UInt128($0, radix: 16) } ?? 0
        let peers = PeerReading.all(in: try connection.ask(PeerReading.command))
        let clusterID = info["a2_cluster_id"].flatMap { UInt128($0, radix: 16) }.flatMap { ClusterID(rawValue: $0) }
        isSpread = info["a2_spread"] == "1"
        holders = isSpread && readsCluster ? try PartitionHolders(connection, clusterID: info["a2_cluster_id"]) : nil
        var holding = Holding.everything
        if isSpread, !readsCluster {
            let placement = try connection.placement()
            for (index, partition) in placement.partitions.enumerated() {
                holding[index] = partition.phases[placement.node].flatMap { $0.hasData ? $0 : nil } ?? .absent
            }
        }
        origin = SnapshotOrigin(replica: replica, countsOthers: !peers.isEmpty, clusterID: clusterID, holding: holding)
        header = SnapshotHeader(
            createdUnixMilliseconds: SystemClock.wallMilliseconds,
            owner: LogOwner(
                node: UInt32(id), replica: UInt32(replica.rawValue), incarnation: incarnation),
            clusterName: try connection.setting("cluster") ?? "", databaseCount: UInt32(Limits.storedDatabases),
            start: 0, formatLevel: try Self.formatLevel(info, of: connection.endpoint))
    }

    private static func formatLevel(_ info: InfoText, of endpoint: Endpoint) throws(ToolFailure) -> FormatLevel {
        let number = info.integer("a2_format_level") ?? 1
        if let level = FormatLevel(rawValue: number), level <= .newest { return level }
        throw .refused(
            "\(endpoint) writes format level \(number), and this a2 reads up to level \(FormatLevel.newest): use the newer release"
        )
    }

    /// A partition's state as the node has it now. The strong keys are fetched only once, at the first call.
    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        try strong().keys.added(to: try crdtState(partition), of: partition)
    }

    func crdtState(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        if let holders { return try holders.state(partition) }
        return origin.holding[partition].hasData ? try connection.export("\(partition)") : StateExport.empty(partition)
    }

    func holding() -> Holding { origin.holding }

    /// The open strong keyspaces. Waits for the end of any conversion, during which the keys exist twice. A conversion
    /// that makes no progress ends by itself unless its keyspace has no quorum, so the wait fails only after a minute
    /// in which a keyspace has no owner.
    func keyspaces() throws(ToolFailure) -> [OpenKeyspace] {
        var end = SystemClock.monotonicTime + Self.quorumWaitMillisecondsMax
        while true {
            let catalog = try crdtState(OpenKeyspace.catalogPartition)
            do throws(ToolFailure) { return try OpenKeyspace.all(in: catalog, refusesConversion: true) } catch {
                let listed = (try? connection.call("A2.KEYSPACE", "LIST"))?.elements ?? []
                if !listed.isEmpty, listed.allSatisfy({ $0["owner"]?.integer != nil }) {
                    end = SystemClock.monotonicTime + Self.quorumWaitMillisecondsMax
                }
                guard SystemClock.monotonicTime < end else { throw error }
                progress.show("waiting for the conversion of a keyspace")
                MachineFacts.pause(milliseconds: 200)
            }
        }
    }

    /// Each keyspace is exported at one moment, by its owner.
    private func strong() throws(ToolFailure) -> (keyspaces: [OpenKeyspace], keys: StrongKeys) {
        if let exportedStrong { return exportedStrong }
        var strong = (keyspaces: try keyspaces(), keys: StrongKeys())
        strong.keys.hiding = strong.keyspaces.filter(\.mayHideKeys)
        for keyspace in strong.keyspaces {
            try strong.keys.add(
                keyspace: try KeyspaceDownload(definition: keyspace.definition, connection: connection).state())
        }
        exportedStrong = strong
        return strong
    }

    func forEachSection(_ body: SectionBody) throws(ToolFailure) -> SnapshotFooter {
        var digest = StateDigest(beforeMilliseconds: .min, key: description.clusterKey)
        for partition in 0..<Slots.partitionCount {
            let bytes = try state(partition)
            try bytes.withView { (view) throws(ToolFailure) in
                do throws(StateFailure) { try digest.add(state: view) } catch {
                    throw .state(error, partition: partition)
                }
                try body(partition, [view.count], view)
            }
            progress.show("partition \(partition + 1) of \(Slots.partitionCount), \(digest.keys) keys")
        }
        progress.end()
        // A restore tells strong keys from CRDT keys by the exported catalog, so that catalog must list exactly the
        // keyspaces that were exported.
        guard try keyspaces() == strong().keyspaces else {
            throw .refused("a strong keyspace was created or dropped during the export: run it again")
        }
        return SnapshotFooter(
            partitionCount: UInt32(Slots.partitionCount), keyCount: UInt64(digest.keysAndSystemRecords),
            digest: digest.sum, end: 0, versions: origin.encoded)
    }
}
