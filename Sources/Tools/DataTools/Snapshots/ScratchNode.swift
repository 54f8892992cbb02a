/// Partitions in a tool's own memory, for a snapshot and a log to be replayed into.

import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Storage
import A2ToolSupport

/// Single-threaded, so no locking.
struct Undisturbed: PartitionLocking {
    func acquire(_ partition: Int) {}
    func release(_ partition: Int) {}
    func ticks() -> UInt64 { 0 }
}

final class ScratchNode {
    let partitions: PartitionArray
    /// The node's identity when the snapshot began.
    let origin: SnapshotOrigin
    private let snapshot: SnapshotReader?
    private let cluster: String
    private let memory: UnsafeMutableRawPointer
    private let backlogMemory: UnsafeMutableRawPointer

    private static let strideBytes = (MemoryLayout<Partition>.size + 63) & ~63
    private static let backlogBytes = 1 << 16

    /// Without a snapshot, the node starts at the beginning of its log.
    init(_ identity: Identity, _ snapshot: SnapshotReader?) throws(ToolFailure) {
        guard let node = UInt8(exactly: identity.owner.node), node > 0 else {
            throw .corrupt("the identity names no node")
        }
        self.snapshot = snapshot
        cluster = identity.clusterName
        var origin =
            snapshot.flatMap { SnapshotDescription.origin($0.footer) }
            ?? SnapshotOrigin(replica: Replica(node: node), countsOthers: false)
        origin.clusterID = KeptReplication(identity.members)?.cluster.id
        self.origin = origin
        memory = .allocate(byteCount: Self.strideBytes * Slots.partitionCount, alignment: 64)
        backlogMemory = .allocate(byteCount: Self.backlogBytes, alignment: 64)
        backlogMemory.initializeMemory(as: UInt8.self, repeating: 0, count: Self.backlogBytes)
        for index in 0..<Slots.partitionCount {
            (memory + index * Self.strideBytes).bindMemory(to: Partition.self, capacity: 1).initialize(
                to: Partition(index: index, replica: origin.replica, hashSeed: Entropy.seed))
        }
        partitions = PartitionArray(first: memory, strideBytes: Self.strideBytes)
    }

    deinit {
        for index in 0..<Slots.partitionCount { partitions[index].deinitialize(count: 1) }
        memory.deallocate()
        backlogMemory.deallocate()
    }

    /// Loads these partitions of the snapshot, and returns a replayer for their log.
    func load(_ range: Range<Int>, nowMilliseconds: Int64, _ progress: Progress) throws(ToolFailure) -> LogReplayer<
        Undisturbed
    > {
        let node = Node(
            replica: origin.replica, commands: .shared, databaseCount: Limits.storedDatabases, partitions: partitions,
            backlog: Backlog(capacity: Self.backlogBytes, memory: backlogMemory), statistics: [])
        var replayer = LogReplayer<Undisturbed>(
            node: node, cluster: cluster, share: range.lowerBound, of: 1, below: range.upperBound,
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
