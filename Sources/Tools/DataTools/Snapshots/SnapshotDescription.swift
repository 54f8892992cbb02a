/// A snapshot's metadata, in any format.
import A2Base
import A2Execution
import A2Keyspace
import A2PeerWire
import A2Storage
import A2ToolSupport

public struct SnapshotDescription: Equatable {
    var header: SnapshotHeader
    /// Available at once for a binary file, but only at the end for a text.
    var footer: SnapshotFooter?

    var replica: Replica? {
        guard header.owner.node > 0, header.owner.node < 256 else { return nil }
        return Replica(exactly: header.owner.replica)
    }

    var clusterKey: (UInt64, UInt64) { header.clusterName.withBytes { Fingerprint.key(named: $0) } }

    static func origin(_ footer: SnapshotFooter) -> SnapshotOrigin? { footer.versions.withView { SnapshotOrigin($0) } }
}

/// One partition's state. `pieces` are the lengths it was written in.
public typealias SectionBody = (_ partition: Int, _ pieces: [Int], _ state: ByteView) throws(ToolFailure) -> Void

/// Yields a snapshot section by section.
public protocol SnapshotSource {
    /// For messages.
    var name: String { get }
    var description: SnapshotDescription { get throws(ToolFailure) }
    /// Yields every section in ascending order and returns the footer. Repeatable unless the source is a pipe.
    func forEachSection(_ body: SectionBody) throws(ToolFailure) -> SnapshotFooter
    /// One partition's state, out of order; empty if the snapshot has no section for it.
    func state(_ partition: Int) throws(ToolFailure) -> [UInt8]
    /// The partitions that its node held.
    func holding() throws(ToolFailure) -> Holding
}

/// A destination for a snapshot.
protocol SnapshotTarget {
    func section(_ partition: Int, pieces: [Int], _ state: ByteView) throws(ToolFailure)
    func finish(_ footer: SnapshotFooter) throws(ToolFailure)
}

extension SnapshotSource {
    /// `forEachSection` of a source that makes each state when it is asked for.
    func forEachState(origin: SnapshotOrigin, _ body: SectionBody) throws(ToolFailure) -> SnapshotFooter {
        var digest = StateDigest(beforeMilliseconds: .min, key: try description.clusterKey)
        for partition in 0..<Slots.partitionCount {
            try state(partition).withView { (view) throws(ToolFailure) in
                do throws(StateFailure) { try digest.add(state: view) } catch {
                    throw .state(error, partition: partition)
                }
                try body(partition, [view.count], view)
            }
        }
        return SnapshotFooter(
            partitionCount: UInt32(Slots.partitionCount), keyCount: UInt64(digest.keysAndSystemRecords),
            digest: digest.sum, end: 0, versions: origin.encoded)
    }

    func copy(to target: any SnapshotTarget) throws(ToolFailure) -> SnapshotFooter {
        let footer = try forEachSection { (partition, pieces, state) throws(ToolFailure) in
            try target.section(partition, pieces: pieces, state)
        }
        try target.finish(footer)
        return footer
    }
}

/// The file formats of a snapshot.
enum SnapshotFormat: String, CaseIterable {
    case binary = "bin"
    case json
    case lines = "ndjson"
    case resp

    /// Inferred from the file extension; nil if unknown.
    static func named(_ path: String) -> SnapshotFormat? {
        if path.hasSuffix(".json") { return .json }
        if path.hasSuffix(".ndjson") || path.hasSuffix(".jsonl") { return .lines }
        if path.hasSuffix(".resp") { return .resp }
        if path.hasSuffix(".a2s") { return .binary }
        return nil
    }
}
