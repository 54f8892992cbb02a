/// Partitions in a tool's own memory, for a snapshot and a log to be replayed into.

import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2Storage
import A2Tier
import A2ToolSupport

final class ScratchNode {
    let partitions: PartitionArray
    /// The node's identity when the snapshot began.
    let origin: SnapshotOrigin
    private let snapshot: SnapshotReader?
    private var settings = Settings()
    private let memory: UnsafeMutableRawPointer
    private let backlogMemory: UnsafeMutableRawPointer

    private static let strideBytes = (MemoryLayout<Partition>.size + 63) & ~63
    private static let backlogBytes = 1 << 16

    /// Without a snapshot, the node starts at the beginning of its log. If `expectedBytes` may not fit into memory,
    /// values spill to a temporary file.
    init(_ identity: Identity, _ snapshot: SnapshotReader?, quarantine text: [UInt8], expectedBytes: UInt64 = 0)
        throws(ToolFailure)
    {
        let quarantine = Quarantine()
        guard quarantine.read(text) else { throw .corrupt("the node's file quarantine is damaged") }
        guard let node = UInt8(exactly: identity.owner.node), node > 0 else {
            throw .corrupt("the identity names no node")
        }
        self.snapshot = snapshot
        var origin =
            snapshot.flatMap { SnapshotDescription.origin($0.footer) }
            ?? SnapshotOrigin(replica: Replica(node: node), countsOthers: false)
        origin.clusterID = KeptReplication(identity.members)?.cluster.id
        self.origin = origin
        var pages = PageSource.heap
        if case let limitBytes = expectedBytes > 0 ? ProcessFacts.freeMemoryBytes / 2 : 0, limitBytes > 0,
            expectedBytes > limitBytes / 2
        {
            pages = .heap(coldStore: try Self.temporaryTier(cluster: identity.clusterName).store)
            settings.set(.maxmemory, .integer(limitBytes), from: .standard)
        }
        memory = .allocate(byteCount: Self.strideBytes * Slots.partitionCount, alignment: 64)
        backlogMemory = .allocate(byteCount: Self.backlogBytes, alignment: 64)
        backlogMemory.initializeMemory(as: UInt8.self, repeating: 0, count: Self.backlogBytes)
        for index in 0..<Slots.partitionCount {
            (memory + index * Self.strideBytes).bindMemory(to: Partition.self, capacity: 1).initialize(
                to: Partition(
                    index: index, replica: origin.replica, hashSeed: HashSeed.secret(from: Entropy.seed), pages: pages))
        }
        partitions = PartitionArray(first: memory, strideBytes: Self.strideBytes)
        for index in 0..<Slots.partitionCount { quarantine.watch(partitions[index]) }
    }

    /// Creates a tier in TMPDIR or /var/tmp; not in /tmp, which is often in memory. Its file has no name, so it is gone
    /// when the tool ends.
    private static func temporaryTier(cluster: String) throws(ToolFailure) -> Tier {
        var configuration = Tier.Configuration(
            directory: Environment.all["TMPDIR"] ?? "/var/tmp",
            fingerprintKey: Array(cluster.utf8).withView { Fingerprint.key(named: $0) })
        configuration.fileName = "a2-\(Entropy.seed).a2t"
        do {
            let tier = try Tier(configuration) { failure in
                Terminal.printError("a2: the temporary file has failed: \(failure)\n")
                ProcessEnd.now(ExitStatus.negative)
            }
            tier.removeFile()
            try tier.start {}
            return tier
        } catch {
            throw .refused("the data may not fit into memory, and \(error); set TMPDIR to a directory with room for it")
        }
    }

    deinit {
        for index in 0..<Slots.partitionCount { partitions[index].deinitialize(count: 1) }
        memory.deallocate()
        backlogMemory.deallocate()
    }

    /// Loads these partitions of the snapshot, and returns a replayer for their log.
    func load(_ range: Range<Int>, nowMilliseconds: Int64, _ progress: Progress) throws(ToolFailure) -> LogReplayer {
        let node = Node(
            replica: origin.replica, commands: .shared, databaseCount: Limits.storedDatabases, partitions: partitions,
            backlog: Backlog(capacity: Self.backlogBytes, memory: backlogMemory), statistics: [], settings: settings)
        var replayer = LogReplayer(
            node: node, share: range.lowerBound, of: 1, below: range.upperBound,
            countsOthers: origin.countsOthers, nowMilliseconds: nowMilliseconds)
        guard let snapshot else { return replayer }
        replayer.hold(origin.holding)
        for partition in range {
            let state = try BinarySnapshot(snapshot).state(partition)
            if state.isEmpty { continue }
            do throws(ReplayFailure) {
                try state.withView { (view) throws(ReplayFailure) in try replayer.reload(partition, view) }
            } catch { throw .corrupt("\(snapshot.path): partition \(partition) holds \(error)") }
            progress.show("partition \(partition + 1) of the snapshot")
        }
        return replayer
    }

    func state(_ partition: Int) -> [UInt8] { StateExport.whole(partitions[partition]) }
}

extension StateExport {
    static func whole(_ partition: UnsafeMutablePointer<Partition>) -> [UInt8] {
        var state = ByteBuffer()
        var export = StateExport(.everything)
        export.writeHead(partition, into: &state)
        while !export.writeSlice(partition, bucketsMax: .max, into: &state) {}
        return state.array
    }
}
