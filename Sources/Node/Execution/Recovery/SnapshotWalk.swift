/// Writes a partition to a snapshot in slices, while commands keep running in between.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2PeerWire

/// The node metadata in a snapshot, which determines how its contents are loaded.
public struct SnapshotOrigin: Equatable, Sendable {
    /// The node's replica when the snapshot began.
    public var replica: Replica
    /// The node was not standalone then, so its own writes were not stable at once.
    public var countsOthers: Bool
    /// Nil for an import or a restore as new writes: the node that serves it founds a cluster.
    public var clusterID: ClusterID?
    /// The partitions that the node held; the snapshot's sections for the others are meaningless. Not encoded if it
    /// held all.
    public var holding = Holding.everything

    private static let version: UInt8 = 2

    public init(replica: Replica, countsOthers: Bool, clusterID: ClusterID? = nil, holding: Holding = .everything) {
        self.holding = holding
        self.replica = replica
        self.countsOthers = countsOthers
        self.clusterID = clusterID
    }

    public var encoded: [UInt8] {
        var bytes = ByteBuffer(capacity: 20)
        bytes.append([Self.version, countsOthers ? 1 : 0])
        bytes.append(littleEndian: replica.rawValue)
        bytes.append(littleEndian: clusterID?.rawValue ?? 0)
        if !holding.isEverything { holding.encode(to: &bytes) }
        return bytes.array
    }

    /// Nil for malformed input.
    public init?(_ bytes: ByteView) {
        guard bytes.count >= 20, bytes[0] == Self.version, bytes[1] < 2 else { return nil }
        var reader = ByteReader(bytes.dropFirst(2))
        let number = reader.littleEndian(UInt16.self)
        guard number < Replica.countMax, number & 0xFF > 0 else { return nil }
        self.init(
            replica: Replica(rawValue: number), countsOthers: bytes[1] == 1,
            clusterID: ClusterID(rawValue: reader.littleEndian(UInt128.self)))
        if reader.isAtEnd { return }
        guard let holding = Holding(&reader), reader.isAtEnd else { return nil }
        self.holding = holding
    }
}

extension Holding {
    /// The holding given by the phases of loaded partitions. It takes no locks, so no other thread may be using them
    /// yet.
    public init(of partitions: PartitionArray) {
        self = .everything
        for index in 0..<Slots.partitionCount where partitions[index].pointee.phase != .confirmed {
            self[index] = partitions[index].pointee.phase
        }
    }
}

public struct SnapshotWalk {
    private let partitions: PartitionArray
    private let locking: PartitionLocks
    private let bucketsMax: Int
    private let clusterID: ClusterID?
    private let slices = Slices()

    /// One buffer serves all partitions, because the allocator would retain every buffer that has held a large string.
    private final class Slices {
        var buffer = ByteBuffer(capacity: 256 * 1024)
    }

    public init(_ node: Node, locking: PartitionLocks, bucketsMax: Int = workLimit(256, small: 1)) {
        partitions = node.partitions
        clusterID = node.cluster.withLock { $0.clusterID }
        self.locking = locking
        self.bucketsMax = bucketsMax
    }

    /// The metadata for the snapshot; read it before the first partition is written. It comes from the last partition,
    /// because partitions leave standalone mode in index order.
    public var origin: SnapshotOrigin {
        let last = Slots.partitionCount - 1
        locking.acquire(last)
        defer { locking.release(last) }
        return SnapshotOrigin(
            replica: partitions[last].pointee.replica, countsOthers: !partitions[last].pointee.isStandalone,
            clusterID: clusterID)
    }

    /// Whether the node has met its first peer since `origin` was read. The snapshot must then be written again: only
    /// some of its partitions may have been written in standalone mode, and a reader could not determine which.
    public func isOutdated(_ origin: SnapshotOrigin) -> Bool {
        locking.acquire(0)
        defer { locking.release(0) }
        return !origin.countsOthers && !partitions[0].pointee.isStandalone
    }

    /// Exports a whole partition, as for an empty peer. `write` receives the head first, then the slices.
    public func write<Failure: Error>(
        _ partition: Int, _ write: (_ bytes: ByteView, _ isSlice: Bool) throws(Failure) -> Void
    ) throws(Failure) {
        var export = StateExport(.everything, readsAhead: true)
        var buffer = exchange(&slices.buffer, with: ByteBuffer())
        locking.acquire(partition)
        invariant(partitions[partition].pointee.draftStamp.isZero, "a snapshot would contain an unfinished frame")
        partitions[partition].pointee.causal.beginWalk()
        export.writeHead(partitions[partition], into: &buffer)
        locking.release(partition)
        var isDone = false
        defer {
            locking.acquire(partition)
            partitions[partition].pointee.causal.endWalk()
            locking.release(partition)
        }
        try write(buffer.view, false)
        buffer.removeAll()
        while !isDone {
            locking.acquire(partition)
            isDone = export.writeSlice(
                partitions[partition], bucketsMax: bucketsMax, bytesWanted: 1 << 20, into: &buffer)
            locking.release(partition)
            try write(buffer.view, true)
            export.fetchAhead()
            buffer.removeAll()
        }
        slices.buffer = buffer
    }
}
