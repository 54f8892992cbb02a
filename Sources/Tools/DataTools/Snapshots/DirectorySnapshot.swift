/// A data directory as a snapshot: its newest snapshot plus the later log, replayed as at startup. The directory is not
/// changed. If its node runs, the log is read as far as it is written.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Storage
import A2ToolSupport

final class DirectorySnapshot: SnapshotSource {
    let path: String
    private let node: ScratchNode
    private let header: SnapshotHeader
    private var origin: SnapshotOrigin
    private var strongKeys = StrongKeys()
    private(set) var framesReplayed = 0
    private(set) var tornBytes = 0

    var name: String { path }
    var description: SnapshotDescription { SnapshotDescription(header: header, footer: nil) }

    /// `only`: the one key that the caller reads, so that other keyspaces are not replayed.
    init(_ path: String, _ tool: Tool, only: (database: Int, key: [UInt8])? = nil) throws {
        self.path = path
        var isInUse = false
        let directory = try DataDirectory.forInspection(path, tool, isInUse: &isInUse)
        let identity = try IdentityFile.read(from: directory)
        let start = try StartingPoint.find(in: directory, try Manifest.read(from: directory))
        let manifest = try Manifest.read(from: directory)
        let log = try LogRecovery.open(
            directory, from: start.from, durable: max(identity.logPosition, manifest.durablePosition),
            owner: identity.owner)
        tornBytes = isInUse ? 0 : log.tornBytes
        let own = SnapshotDescription(
            header: SnapshotHeader(
                createdUnixMilliseconds: SystemClock.wallMilliseconds, owner: identity.owner,
                clusterName: identity.clusterName, databaseCount: UInt32(Limits.storedDatabases), start: 0,
                formatLevel: identity.formatLevel))
        guard let latest = own.replica else { throw ToolFailure.corrupt("\(path): the identity names no node") }
        header = own.header
        // Estimates the data's size from the log, through which every value has passed unless it came from a snapshot.
        let expectedBytes = max(log.segments.last?.end ?? 0, (start.snapshot?.footer.keyCount ?? 0) &* 1024)
        node = try ScratchNode(
            identity, start.snapshot, quarantine: directory.readQuarantine(), expectedBytes: expectedBytes)
        origin = node.origin
        try replay(start, log: log, as: latest, identity: identity, tool: tool)
        for keyspace in try OpenKeyspace.all(in: node.state(OpenKeyspace.catalogPartition), refusesConversion: true) {
            if let (database, key) = only, !key.withView({ keyspace.contains(CellPlace(database: database, key: $0)) })
            {
                continue
            }
            guard let state = try StrongKeys.state(of: keyspace, in: path) else {
                throw ToolFailure.refused(
                    "\(path) has no copy of the strong keyspace \(keyspace.definition.name): use the directory of one of its voters, or a running node"
                )
            }
            try strongKeys.add(keyspace: state)
            if keyspace.mayHideKeys { strongKeys.hiding.append(keyspace) }
        }
    }

    private func replay(
        _ start: StartingPoint, log: RecoveredLog, as latest: Replica, identity: Identity, tool: Tool
    ) throws {
        let progress = Progress(tool, "reading \(path)")
        var replayer = try node.load(0..<Slots.partitionCount, nowMilliseconds: SystemClock.wallMilliseconds, progress)
        for segment in log.segments where segment.end > start.from {
            for batch in segment.batches where batch.end > start.from {
                for entry in batch.entries {
                    do throws(ReplayFailure) { try replayer.replay(kind: entry.kind, entry.content) } catch {
                        throw ToolFailure.corrupt(
                            "\(segment.segment.path), byte \(batch.fileOffset): the log batch contains \(error)")
                    }
                }
                progress.show("\(replayer.framesReplayed) frames of the log")
            }
        }
        progress.end()
        framesReplayed = replayer.framesReplayed
        replayer.finish(as: latest, leaseMilliseconds: Int64(identity.leaseUnixMilliseconds))
        origin = SnapshotOrigin(
            replica: latest, countsOthers: origin.countsOthers || !node.partitions[0].pointee.isStandalone,
            clusterID: origin.clusterID, holding: Holding(of: node.partitions))
    }

    func forEachSection(_ body: SectionBody) throws(ToolFailure) -> SnapshotFooter {
        try forEachState(origin: origin, body)
    }

    func holding() -> Holding { origin.holding }

    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        try strongKeys.added(to: node.state(partition), of: partition)
    }

    /// The full state of a key, or nil.
    func keyState(database: Int, key: [UInt8]) -> KeyState? {
        let partition = key.withView { Slots.partition(of: $0) }
        if let state = strongKeys.keyState(database: database, key: key) { return state }
        var states = ByteBuffer()
        KeyStates.write([(database: database, name: key)], of: node.partitions[partition].pointee, into: &states)
        var reader = KeyStates(states.view)
        return reader.next()?.state
    }
}
