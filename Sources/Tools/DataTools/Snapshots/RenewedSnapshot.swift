/// A snapshot with all stamps replaced, as if one node had written everything now.
///
/// For a cluster whose stamps are ahead of its wall clocks. A hybrid clock never goes back before a stamp it has
/// observed, and passes it on to peers, so the only remedy is a directory with no old stamps.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2Migration
import A2NodeState
import A2OS
import A2Options
import A2Storage
import A2ToolSupport

struct RenewedSnapshot: SnapshotSource {
    private let source: any SnapshotSource
    private let header: SnapshotHeader
    private let replica: Replica
    private let now: Int64

    var name: String { source.name }
    var description: SnapshotDescription { SnapshotDescription(header: header, footer: nil) }

    init(_ source: any SnapshotSource, nowMilliseconds now: Int64) throws(ToolFailure) {
        let description = try source.description
        guard let former = description.replica else {
            throw .corrupt("\(source.name) does not identify its source node")
        }
        self.source = source
        self.now = now
        replica = Replica(exactly: description.header.owner.node) ?? former
        var header = description.header
        header.createdUnixMilliseconds = now
        header.owner.replica = UInt32(replica.rawValue)
        self.header = header
    }

    private var stamp: Stamp {
        Stamp(tick: UInt64(max(now - Stamp.epochMilliseconds, 1)) << Stamp.counterBits, replica: replica)
    }

    func forEachSection(_ body: SectionBody) throws(ToolFailure) -> SnapshotFooter {
        var digest = StateDigest(beforeMilliseconds: .min, key: description.clusterKey)
        _ = try source.forEachSection { (partition, _, state) throws(ToolFailure) in
            let renewed = try renew(state, partition)
            try renewed.withView { (view) throws(ToolFailure) in
                do throws(StateFailure) { try digest.add(state: view) } catch {
                    throw .state(error, partition: partition)
                }
                try body(partition, [view.count], view)
            }
        }
        return SnapshotFooter(
            partitionCount: UInt32(Slots.partitionCount), keyCount: UInt64(digest.keysAndSystemRecords),
            digest: digest.sum, end: 0, versions: SnapshotOrigin(replica: replica, countsOthers: false).encoded)
    }

    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        let state = try source.state(partition)
        return try state.withView { (view) throws(ToolFailure) in try renew(view, partition) }
    }

    private func renew(_ state: ByteView, _ partition: Int) throws(ToolFailure) -> [UInt8] {
        let loaded = try LoadedState(state, partition: partition, at: now)
        let omitted = SystemRecord.allCases.map(\.row).filter { !$0.exports.contains(.directory) }.map(\.key)
        func isShown(_ place: CellPlace) -> Bool {
            if omitted.contains(where: { $0.database == place.database && $0.name == place.key.array }) { return false }
            // With equal stamps, a hidden type might win.
            return (loaded.shownType(at: place) ?? place.type) == place.type
        }
        var horizons = try CollectionHorizons(in: state, partition: partition, at: now)
        var entries = ByteBuffer(capacity: state.count + 128)
        _ = try CollectionHorizons.forEachEntry(in: state, partition: partition) {
            renew($0, &horizons, isShown)?.encode(to: &entries)
        }
        return StateExport.ofOneMoment(entries.view, stamp, partition: partition)
    }

    /// Nil for entries that are no longer visible.
    private func renew(
        _ entry: StateEntry, _ horizons: inout CollectionHorizons, _ isShown: (CellPlace) -> Bool
    ) -> StateEntry? {
        switch entry {
        case .plain(var plain):
            guard (plain.deadline ?? .max) > now, plain.stamp.unixMilliseconds >= horizons.horizon(of: plain.place)
            else {
                return nil
            }
            plain.stamp = stamp
            return isShown(plain.place) ? .plain(plain) : nil
        case .general(let place, let whole):
            guard isShown(place) else { return nil }
            let state = whole.hiding(before: horizons.horizon(of: place))
            if place.part == .deadline {
                return state.lifetime.deadline(of: nil).map {
                    .general(place, KeyState(collectionDeadline: $0, stamp: stamp))
                }
            }
            return state.visible(at: now).map {
                .general(place, KeyState(value: $0, stamp: stamp, deadline: state.deadline(at: now), isSettled: false))
            }
        case .name: return nil
        }
    }
}
