/// A snapshot of a node that holds only some partitions. No verb takes it for all data unless --partial says so.
import A2Base
import A2Execution
import A2Keyspace
import A2Options
import A2PeerWire
import A2RESPClient
import A2Storage
import A2ToolSupport

/// Replaces the state of each partition outside `partitions` by an empty one, because the source may have an incomplete
/// copy of it.
private struct PartialSnapshot: SnapshotSource {
    let source: any SnapshotSource
    let partitions: PartitionSet

    var name: String { source.name }
    var description: SnapshotDescription { get throws(ToolFailure) { try source.description } }

    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        partitions.contains(partition) ? try source.state(partition) : StateExport.empty(partition)
    }

    func forEachSection(_ body: SectionBody) throws(ToolFailure) -> SnapshotFooter {
        try source.forEachSection { (partition, pieces, state) throws(ToolFailure) in
            if partitions.contains(partition) { return try body(partition, pieces, state) }
            try StateExport.empty(partition).withView { (view) throws(ToolFailure) in
                try body(partition, [view.count], view)
            }
        }
    }
}

extension SnapshotSource {
    /// The partitions that the snapshot's node held. They are recorded in the footer, so a snapshot in text format has
    /// to be read to its end.
    func holding() throws(ToolFailure) -> Holding {
        if let footer = try description.footer { return footer.holding }
        return try forEachSection { _, _, _ in }.holding
    }

    /// The partitions whose data it has. Fails if those are not all, unless the operator has accepted that.
    func partitions(_ tool: Tool) throws(ToolFailure) -> PartitionSet {
        let partitions = try holding().withData
        try tool.accept(partitions, of: name)
        return partitions
    }

    func restricted(to partitions: PartitionSet) -> any SnapshotSource {
        partitions == .all ? self : PartialSnapshot(source: self, partitions: partitions)
    }
}

extension Tool {
    /// Whether a node of a spread cluster stands for all data, rather than for its own partitions.
    var readsCluster: Bool { has("cluster") || !has("partial") }

    func accept(_ partitions: PartitionSet, of name: String) throws(ToolFailure) {
        guard partitions != .all else { return }
        let fact = "\(name) has only \(partitions.count) of the \(Slots.partitionCount) partitions of a spread cluster"
        guard has("partial") else {
            throw .refused(
                "\(fact). For all data, name a running node; to continue with this part, add --partial")
        }
        warn(fact)
    }
}

extension SnapshotFooter {
    var holding: Holding { SnapshotDescription.origin(self)?.holding ?? .everything }
}

extension Holding {
    var withData: PartitionSet { takingClients.union(complete) }
}

extension StateExport {
    static func empty(_ partition: Int) -> [UInt8] { ofOneMoment(.empty, .zero, partition: partition) }
}
