/// The folder of one strong keyspace as a snapshot of ordinary keys, such as a folder that a recovery has set aside.
import A2Base
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2PeerWire
import A2Storage
import A2ToolSupport

struct KeyspaceFolderSnapshot: SnapshotSource {
    let name: String
    let description: SnapshotDescription
    private var keys = StrongKeys()

    init(_ path: String) throws {
        name = path
        let folder = try StrongFolder(salvaging: path, on: SystemDisk())
        guard let definition = folder.label.withView({ KeyspaceDefinition(decoding: $0) }),
            let state = try StrongKeys.state(of: definition, in: folder, path: path)
        else {
            throw ToolFailure.refused("\(path) has no complete copy of its keyspace: use the folder of another voter")
        }
        // The folder does not name its cluster, and may have been moved out of its data directory.
        let identity = try? IdentityFile.read(from: DataDirectory(path + "/../..", on: SystemDisk(), for: .watching))
        description = SnapshotDescription(
            header: SnapshotHeader(
                createdUnixMilliseconds: SystemClock.wallMilliseconds,
                owner: LogOwner(node: 1, replica: 1, incarnation: 0), clusterName: identity?.clusterName ?? "a2",
                databaseCount: UInt32(Limits.storedDatabases), start: 0, formatLevel: identity?.formatLevel ?? .released
            ))
        try keys.add(keyspace: state)
    }

    func forEachSection(_ body: SectionBody) throws(ToolFailure) -> SnapshotFooter {
        try forEachState(origin: SnapshotOrigin(replica: Replica(node: 1), countsOthers: false), body)
    }

    func holding() -> Holding { .everything }

    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        let empty = StateExport.ofOneMoment(
            .empty, Stamp(tick: 0, replica: Replica(node: 1)), partition: partition)
        return try keys.added(to: empty, of: partition)
    }
}
