/// A snapshot with all stamps replaced, as if one node had written everything now.
///
/// This repairs a cluster whose stamps are ahead of its wall clocks. A hybrid clock never goes back before a stamp that
/// it has observed, and passes that stamp on to peers, so the only remedy is a directory with no old stamps. Every new
/// cluster that is restored from another also starts from such a snapshot, so the shares of quotas and the votes of
/// keyspaces pass to that one node.
import A2Base
import A2CRDT
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2RedisLink
import A2Storage
import A2ToolSupport

struct RenewedSnapshot: SnapshotSource {
    private let source: any SnapshotSource
    private let header: SnapshotHeader
    private let replica: Replica
    private let now: Int64
    private let keyspaces: [OpenKeyspace]
    private let lostShares: LostShares
    /// Keyspaces that are being released. The caller adds their keys to the renewed states, as it does for `keyspaces`,
    /// but they are left out of the catalog.
    var releasedKeyspaces: [OpenKeyspace] = []

    var name: String { source.name }
    var description: SnapshotDescription { SnapshotDescription(header: header, footer: nil) }

    /// `keyspaces` are the strong keyspaces whose keys the caller adds to the renewed states; all others are removed
    /// from the catalog. `node` is the id of the node that writes the new stamps, by default the source's.
    init(
        _ source: any SnapshotSource, keyspaces: [OpenKeyspace], lostShares: LostShares = LostShares(),
        node: Int? = nil, nowMilliseconds now: Int64
    )
        throws(ToolFailure)
    {
        self.keyspaces = keyspaces
        self.lostShares = lostShares
        let description = try source.description
        guard let former = description.replica else {
            throw .corrupt("\(source.name) does not identify its source node")
        }
        self.source = source
        self.now = now
        var header = description.header
        if let node { header.owner.node = UInt32(node) }
        replica = Replica(exactly: header.owner.node) ?? former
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

    /// For a source that has the partition in memory, which saves loading its state again.
    func state(_ partition: Int, of node: ScratchNode) throws(ToolFailure) -> [UInt8] {
        defer { extendLifetime(node) }
        return try node.state(partition).withView { (view) throws(ToolFailure) in
            try renew(view, partition, PartitionReader(node.partitions[partition], at: now))
        }
    }

    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        let state = try source.state(partition)
        return try state.withView { (view) throws(ToolFailure) in try renew(view, partition) }
    }

    private func renew(_ state: ByteView, _ partition: Int, _ reader: PartitionReader? = nil) throws(ToolFailure)
        -> [UInt8]
    {
        let loaded = if let reader { reader } else { try LoadedState(state, partition: partition, at: now) }
        defer { extendLifetime(loaded) }
        let omitted = SystemDefinition.allCases.filter { !$0.row.exports.contains(.directory) || $0 == .keyspaces }.map(
            \.row.key)
        let replaced = keyspaces + releasedKeyspaces
        var quotas: [WaitedKey] = []
        func isShown(_ place: CellPlace) -> Bool {
            if place.database == QuotaLedger.database || replaced.contains(where: { $0.contains(place) }) {
                return false
            }
            if omitted.contains(where: { $0.database == place.database && $0.name == place.key.array }) { return false }
            if place.type == .quota, place.part == .element {
                quotas.append(WaitedKey(database: place.database, name: place.key.array))
            }
            // Drops the cells of a hidden type, which might win once all stamps are equal.
            return (loaded.shownType(at: place) ?? place.type) == place.type
        }
        var horizons = try CollectionHorizons(in: state, partition: partition, at: now)
        var entries = ByteBuffer(capacity: state.count + 128)
        _ = try CollectionHorizons.forEachEntry(in: state, partition: partition) {
            renew($0, &horizons, isShown)?.encode(to: &entries)
        }
        func addFields(_ fields: [(name: [UInt8], value: [UInt8])], to key: ByteView, database: Int) {
            for (name, value) in fields {
                name.withView { name in
                    let place = CellPlace(database: database, key: key, type: .hash, part: .element, element: name)
                    StateEntry.general(place, KeyState(value: value, stamp: stamp, deadline: nil, isSettled: false))
                        .encode(to: &entries)
                }
            }
        }
        for quota in quotas {
            quota.name.withView { name in
                addFields(
                    ledger(of: loaded.visit.key(name, database: quota.database)), to: name,
                    database: QuotaLedger.database)
            }
        }
        if partition == OpenKeyspace.catalogPartition {
            let catalog = try KeyspaceCatalog(in: state.array)
            addFields(
                keyspaces.flatMap { fields(of: catalog[$0.id]) }, to: KeyspaceCatalog.key,
                database: StoredUsers.database)
        }
        return StateExport.ofOneMoment(entries.view, stamp, partition: partition)
    }

    /// The cells of a quota's new ledger, with the same number of tokens left. For a budget, the restored node owns all
    /// of them. For a rate, the tokens in use are booked as spent by that node.
    private func ledger(of key: KeyHandle) -> [(name: [UInt8], value: [UInt8])] {
        guard let rule = key.quotaRule else { return [] }
        let node = UInt8(truncatingIfNeeded: header.owner.node)
        let former = key.quotaLedger
        let left = lostShares.left(of: rule, key, at: now)
        var cells: [(LedgerCell, [UInt8])] = []
        if rule.kind == .budget {
            cells = [(.opening, Array("\(rule.limit - left)".utf8)), (.deal([QuotaOwner(node)]), [])]
        } else if left < rule.size {
            var booking = QuotaBooking(rule)
            let last = former.bookings.flatMap(\.booking.runs).map(\.lastUnixMilliseconds).max() ?? now
            booking.runs = [QuotaBooking.Run(last: rule.kind == .bucket ? now : last, count: rule.size - left)]
            cells = [(.booking(node), booking.encoded)]
        }
        return cells.map { ($0.name(database: key.database), $1) }
    }

    /// The catalog fields that describe the keyspace as restored, and as if it had never been converted.
    private func fields(of entry: KeyspaceCatalog.Entry?) -> [(name: [UInt8], value: [UInt8])] {
        guard let entry, var definition = entry.definition, let voters = entry.firstVoters else { return [] }
        definition.adoption = nil
        let fields: [(KeyspaceCatalog.Field, [UInt8])] = [
            (.wish, [entry.creator] + definition.encoded), (.open, voters.encoded), (.restored, []),
        ]
        return fields.map { ($0.name(of: entry.id), $1) }
    }

    /// The entry with its stamps replaced; nil if it is no longer visible.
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
