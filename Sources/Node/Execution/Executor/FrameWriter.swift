/// Encodes a partition's draft as a frame, once, into the backlog.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2PeerWire

/// The frames of a strong keyspace's next entry.
public final class FrameBatch {
    public var bytes = ByteBuffer(capacity: 4096)

    public init() {}
}

struct FrameWriter: ~Copyable {
    /// Set for a strong keyspace, whose frames go into this batch instead of the backlog.
    private let batch: FrameBatch?
    private let backlog: Backlog
    private var header = ByteBuffer(capacity: 256)
    /// The frames of a group: one entry of the backlog, so that the log has all of them or none.
    private var group = ByteBuffer(capacity: 256)
    /// The group needs more than one entry of the backlog.
    private var isLargeGroup = false

    private let recordBytesMax: Int

    init(backlog: Backlog, batch: FrameBatch?) {
        self.backlog = backlog
        self.batch = batch
        // With a batch, every frame takes the path for large frames. Such frames need no checksum of their own, and
        // CRDT writes are spared an extra test for the batch.
        recordBytesMax = batch != nil ? -1 : min(backlog.frameBytesMax - 4096, Limits.backlogFrameBytesMax)
    }

    @inline(__always)
    mutating func commit(
        _ partition: UnsafeMutablePointer<Partition>, _ context: UnsafeMutablePointer<ExecutionContext>,
        isGrouped: Bool
    ) {
        if partition.pointee.draftStamp.isZero { return partition.pointee.closeEmptyDraft() }
        assert(partition.pointee.phase.takesClients || partition.pointee.phase == .leaving, "a write without a base")
        partition.pointee.finishRecords(&context.pointee)
        partition.pointee.commitClaims(&context.pointee)
        assert(
            partition.pointee.causal.breaksRules || RecordCodec.namesEachCellOnce(context.pointee.records.view),
            "a frame with two records of one cell")
        partition.pointee.commitDeletions(&context.pointee)
        write(partition, context, isGrouped)
    }

    @inline(__always)
    private mutating func write(
        _ partition: UnsafeMutablePointer<Partition>, _ context: UnsafeMutablePointer<ExecutionContext>,
        _ isGrouped: Bool
    ) {
        let isLarge = context.pointee.hasOmittedRecord || context.pointee.records.count > recordBytesMax
        let hasNews = partition.pointee.causal.hasDependenciesToTell
        let tellsAll = hasNews && partition.pointee.causal.tellsAllDependencies
        let dependencies = hasNews ? partition.pointee.causal.takeDependencies() : FewStamps()
        FrameCodec.encodeHeader(
            partition: partition.pointee.index, stamp: partition.pointee.draftStamp,
            prev: partition.pointee.latestOwnStamp, cut: partition.pointee.announcedCut,
            dependencies: dependencies, hasAllDependencies: tellsAll, isLarge: isLarge,
            isGrouped: isGrouped, level: backlog.formatLevel, records: context.pointee.records.view, into: &header)
        context.pointee.framesWritten &+= 1
        context.pointee.frameBytes &+= UInt64(header.count + context.pointee.records.count)
        if isLarge {
            appendLarge(context, isGrouped: isGrouped, isForPeers: !partition.pointee.isStandalone)
        } else if isGrouped {
            appendToGroup(context.pointee.records.view)
        } else {
            backlog.append(header.view, context.pointee.records.view)
        }
        context.pointee.records.removeAll()
        partition.pointee.closeDraft()
    }

    /// Appends a large frame: to the `batch` if there is one, and otherwise by passing the record buffer to the backlog
    /// without a copy.
    @inline(never)
    private mutating func appendLarge(
        _ context: UnsafeMutablePointer<ExecutionContext>, isGrouped: Bool, isForPeers: Bool
    ) {
        assert(!context.pointee.hasOmittedRecord || !isForPeers && backlog.log == nil, "a needed record was omitted")
        context.pointee.hasOmittedRecord = false
        if let batch {
            batch.bytes.append(header.view)
            batch.bytes.append(context.pointee.records.view)
            context.pointee.records.removeAll()
            return context.pointee.records.shrink(to: 1 << 20)
        }
        if isGrouped {
            beginLargeGroup()
            // The frames of a group keep their order: see `commitHeld`.
            appendPiece()
        }
        var records = ByteBuffer(capacity: 4096)
        swap(&records, &context.pointee.records)
        backlog.append(header.view, largeRecords: LargeBody(records), isForPeers: isForPeers)
    }

    // MARK: groups

    private mutating func appendToGroup(_ records: ByteView) {
        if group.count + header.count + records.count > backlog.frameBytesMax {
            // Peers receive a large group in pieces; the log writes everything between its two markers as one batch.
            beginLargeGroup()
            appendPiece()
        }
        group.append(header.view)
        group.append(records)
    }

    private mutating func beginLargeGroup() {
        if isLargeGroup { return }
        isLargeGroup = true
        backlog.append(.empty, .empty, .groupBegins)
    }

    private mutating func appendPiece() {
        if group.isEmpty { return }
        backlog.append(group.view, .empty)
        group.removeAll()
    }

    /// Appends the rest of a group to the backlog. Call after the group's last commit, with all its partitions still
    /// locked.
    mutating func endGroup() {
        appendPiece()
        group.shrink(to: 1 << 20)
        guard isLargeGroup else { return }
        isLargeGroup = false
        backlog.append(.empty, .empty, .groupEnds)
    }
}
