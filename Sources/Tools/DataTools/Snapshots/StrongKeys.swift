/// The keys of strong keyspaces in a snapshot.
///
/// Each key is stored with its hash partition, in a slice after the CRDT keys. So every tool that reads a snapshot
/// sees them as ordinary keys. Only a restore into a data directory separates them again, by the catalog.
import A2Base
import A2CRDT
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RedisLink
import A2Storage
import A2Strong
import A2ToolSupport

struct OpenKeyspace: Equatable {
    let id: KeyspaceID
    let definition: KeyspaceDefinition
    /// The catalog's RELEASE order, if any. An export compares the keyspaces before and after it runs, and this field
    /// reveals a release that has begun and failed meanwhile.
    var release: ConversionOrder?

    static let catalogPartition = Slots.partition(of: KeyspaceCatalog.key)

    /// The open keyspaces in a state of `catalogPartition`.
    static func all(in state: [UInt8], refusesConversion: Bool = false) throws(ToolFailure) -> [OpenKeyspace] {
        let catalog = try KeyspaceCatalog(in: state)
        // During a conversion the keys exist twice, and only the keyspace's log says which copy is valid.
        if refusesConversion, let entry = catalog.entries.first(where: { $0.isLive && $0.isConverting }) {
            throw .refused(
                "keyspace \(entry.definition?.name ?? "") is being converted, which ends once all members run and it has a quorum"
            )
        }
        return catalog.entries.filter(\.holdsKeys).compactMap { entry in
            entry.definition.map { OpenKeyspace(id: entry.id, definition: $0, release: entry.release) }
        }
    }

    /// A conversion may have left CRDT keys under its prefix, which no client sees.
    var mayHideKeys: Bool { release != nil || definition.adoption != nil }

    func contains(_ place: CellPlace) -> Bool {
        place.database == definition.database && definition.contains(place.key)
    }
}

extension KeyspaceCatalog {
    /// `state` is that of `OpenKeyspace.catalogPartition`.
    init(in state: [UInt8]) throws(ToolFailure) {
        var catalog = KeyspaceCatalog()
        try state.readingRecords { visit in
            visit.key(KeyspaceCatalog.key, database: StoredUsers.database).peekCollection()?.forEach { field in
                field.withBytes { catalog.add(field: field.name, value: $0) }
            }
        }
        self = catalog
    }
}

/// The encoded cells of one slice.
private final class Cells {
    var bytes = ByteBuffer()
}

/// Adds the keys of strong keyspaces to the states of their hash partitions.
struct StrongKeys {
    private var cells: [Int: Cells] = [:]
    private var versions = VersionVector()
    /// The keyspaces under whose prefixes CRDT keys are left out.
    var hiding: [OpenKeyspace] = []

    /// Takes the exported state of a whole keyspace, and sorts its cells by the hash partition of their keys.
    mutating func add(keyspace state: [UInt8]) throws(ToolFailure) {
        try state.withView { (state) throws(ToolFailure) in try add(state) }
    }

    private mutating func add(_ state: ByteView) throws(ToolFailure) {
        let head = try CollectionHorizons.forEachEntry(in: state, partition: 0) { entry in
            guard let partition = entry.place.map({ Slots.partition(of: $0.key) }) else { return }
            let slice = cells[partition] ?? Cells()
            cells[partition] = slice
            entry.encode(to: &slice.bytes)
        }
        versions.formUnion(head.context.versions)
    }

    /// Replays the keyspace's folder up to its commit. Nil if the directory has no copy of it.
    static func state(of keyspace: OpenKeyspace, in directory: String) throws -> [UInt8]? {
        guard try StrongFolder.list(in: directory, on: SystemDisk()).contains(keyspace.id) else { return nil }
        let folder = try StrongFolder(keyspace.id, in: directory, on: SystemDisk())
        return try state(of: keyspace.definition, in: folder, path: directory)
    }

    static func state(of definition: KeyspaceDefinition, in folder: StrongFolder, path: String) throws
        -> [UInt8]?
    {
        guard folder.isConsistent, folder.commit > 0 || folder.restoredBytes != nil else { return nil }
        let state = KeyspaceState(definition)
        var context = ExecutionContext(random: SeededRandom(seed: 1))
        var failure: ReplayFailure?
        try folder.replay { order in
            guard failure == nil else { return }
            do throws(ReplayFailure) { try state.follow(order, &context) } catch { failure = error }
        }
        if let failure {
            throw ToolFailure.corrupt("\(path): keyspace \(definition.name) contains \(failure)")
        }
        return try state.exportInUnixTime(offset: state.offsetMilliseconds)
    }

    /// A state with only the strong keys of a hash partition. Nil if it has none.
    func state(of partition: Int) -> [UInt8]? {
        cells[partition] == nil
            ? nil : appended(to: StateExport.ofOneMoment(.empty, .zero, partition: 0), of: partition)
    }

    /// The state of a string, as `KeyStates` gives it for a CRDT key.
    func keyState(database: Int, key: [UInt8]) -> KeyState? {
        let empty = StateExport.ofOneMoment(.empty, .zero, partition: 0)
        var found: KeyState?
        appended(to: empty, of: key.withView { Slots.partition(of: $0) }).withView { state in
            _ = try? CollectionHorizons.forEachEntry(in: state, partition: 0) { entry in
                guard let place = entry.place, place.database == database, !place.isInCollection, place.key.array == key
                else { return }
                if case .plain(let plain) = entry { found = plain.state(settledUpTo: plain.stamp) }
                if case .general(_, let state) = entry { found = state }
            }
        }
        return found
    }

    func added(to state: [UInt8], of partition: Int) throws(ToolFailure) -> [UInt8] {
        if hiding.isEmpty { return appended(to: state, of: partition) }
        let visible = try state.withView { (state) throws(ToolFailure) in
            try hiding.separate(state, partition) { _, _, _ in }.array
        }
        return appended(to: visible, of: partition)
    }

    private func appended(to state: [UInt8], of partition: Int) -> [UInt8] {
        guard let slice = cells[partition] else { return state }
        var whole = ByteBuffer(capacity: state.count + slice.bytes.count + 64)
        // Copies the state without its last byte, the tag that ends it.
        state.withView { whole.append($0.slice(0, $0.count - 1)) }
        StateExport.beginSlice(
            versions: versions, fences: VersionVector(), settleCut: versions.stamps.max() ?? .zero, into: &whole)
        whole.append(slice.bytes.view)
        StateExport.endSlice(into: &whole)
        StateExport.endState(into: &whole)
        return whole.array
    }
}

/// A snapshot without its strong keys, which it keeps for the folders of their keyspaces.
final class SeparatedSnapshot: SnapshotSource {
    let keyspaces: [OpenKeyspace]
    /// The number of strong keys that were separated. Known after `forEachSection`.
    private(set) var strongKeyCount = 0
    private let source: any SnapshotSource
    private var cells: [Cells] = []
    private var latestStamp = Stamp.zero

    /// The encoded size of the strong keys. Known after `forEachSection`.
    var strongByteCount: Int { cells.reduce(0) { $0 + $1.bytes.count } }
    var name: String { source.name }
    var description: SnapshotDescription {
        get throws(ToolFailure) { SnapshotDescription(header: try source.description.header, footer: nil) }
    }

    /// Nil if the snapshot has no keyspace. `converted` are keyspaces that hold their keys even if the catalog does not
    /// list them as open.
    init?(_ source: any SnapshotSource, converted: [OpenKeyspace] = []) throws(ToolFailure) {
        self.source = source
        let open = try OpenKeyspace.all(in: try source.state(OpenKeyspace.catalogPartition))
        keyspaces = open + converted.filter { other in !open.contains { $0.id == other.id } }
        if keyspaces.isEmpty { return nil }
    }

    func forEachSection(_ body: SectionBody) throws(ToolFailure) -> SnapshotFooter {
        var digest = StateDigest(beforeMilliseconds: .min, key: try description.clusterKey)
        var strongDigest = digest
        cells = keyspaces.map { _ in Cells() }
        var footer = try source.forEachSection { (partition, _, state) throws(ToolFailure) in
            let rest = try keyspaces.separate(state, partition) { index, entry, context in
                entry.encode(to: &cells[index].bytes)
                strongDigest.add(entry)
                latestStamp = max(latestStamp, context.versions.stamps.max() ?? .zero)
            }
            do throws(StateFailure) { try digest.add(state: rest.view) } catch {
                throw .state(error, partition: partition)
            }
            try body(partition, [rest.count], rest.view)
        }
        strongKeyCount = strongDigest.keys
        footer.digest = digest.sum
        footer.keyCount = UInt64(digest.keysAndSystemRecords)
        return footer
    }

    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        try source.state(partition).withView { (state) throws(ToolFailure) in
            try keyspaces.separate(state, partition) { _, _, _ in }.array
        }
    }

    /// Writes a folder for each keyspace with its keys. Call it after `forEachSection`, which collects them.
    func writeKeyspaces(into directory: String) throws {
        let createdMilliseconds = try description.header.createdUnixMilliseconds
        for (keyspace, cells) in zip(keyspaces, cells) {
            let state = StateExport.ofOneMoment(cells.bytes.view, latestStamp, partition: 0)
            let chunk = state.withView {
                KeyspaceState.snapshot(ofState: $0, at: KeyspaceTime(milliseconds: createdMilliseconds))
            }
            try StrongFolder.writeRestored(
                keyspace.id, label: keyspace.definition.encoded,
                chunks: [chunk], in: directory,
                on: SystemDisk())
        }
    }
}

extension [OpenKeyspace] {
    /// Returns the state without the cells that it passes to `take`, with the index of their keyspace.
    fileprivate func separate(
        _ state: ByteView, _ partition: Int, _ take: (Int, StateEntry, StateContext) -> Void
    ) throws(ToolFailure) -> ByteBuffer {
        var rest = ByteBuffer(capacity: state.count)
        do throws(StateFailure) {
            var reader = try StateReader(state)
            reader.head.encode(to: &rest)
            var context = reader.head.context
            var isSliceOpen = false
            while let item = try reader.next() {
                switch item {
                case .slice(let next): context = next
                case .entry(let entry):
                    if let place = entry.place, let index = firstIndex(where: { $0.contains(place) }) {
                        take(index, entry, context)
                        continue
                    }
                    // A slice of strong keys alone is left out: its version vector is not that of the CRDT partition.
                    if !isSliceOpen {
                        StateExport.beginSlice(
                            versions: context.versions, fences: context.fences, settleCut: context.settleCut,
                            into: &rest)
                    }
                    isSliceOpen = true
                    entry.encode(to: &rest)
                case .endOfSlice:
                    if isSliceOpen { StateExport.endSlice(into: &rest) }
                    isSliceOpen = false
                }
            }
        } catch { throw .state(error, partition: partition) }
        StateExport.endState(into: &rest)
        return rest
    }
}

extension StateEntry {
    var place: CellPlace? {
        switch self {
        case .plain(let entry): entry.place
        case .general(let place, _): place
        case .name: nil
        }
    }
}
