/// A snapshot of imported data, with all keys written at one time by one replica that no other node knows yet.
///
/// A dump is unordered, while a snapshot is ordered by partition. A file is read in several passes, each for as many
/// partitions as fit a memory bound, so any size works. Input that can be read only once is held in memory.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2JSON
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Storage
import A2ToolSupport

struct ImportedSnapshot {
    private let source: any ImportSource
    private let rules: ImportRules
    private let replica: Replica
    private let cluster: String
    /// The stamp of all writes.
    private let stamp: Stamp
    private let boundBytes: Int

    static let boundBytesDefault = 256 << 20

    init(_ source: any ImportSource, _ rules: ImportRules, _ tool: Tool, boundBytes: Int = boundBytesDefault) throws {
        let node = try tool.arguments.integer("node-id", in: 1...255) ?? 1
        self.init(
            source, rules, replica: Replica(node: UInt8(node)), cluster: tool.value("cluster-name") ?? "a2",
            boundBytes: boundBytes)
    }

    init(
        _ source: any ImportSource, _ rules: ImportRules, replica: Replica, cluster: String,
        boundBytes: Int = boundBytesDefault
    ) {
        self.source = source
        self.rules = rules
        self.replica = replica
        self.cluster = cluster
        self.boundBytes = boundBytes
        let tick = UInt64(max(rules.now - Stamp.epochMilliseconds, 1)) << Stamp.counterBits
        stamp = Stamp(tick: tick, replica: replica)
    }

    func write(to path: String) throws(ToolFailure) -> ImportReport {
        let header = SnapshotHeader(
            createdUnixMilliseconds: rules.now,
            owner: LogOwner(
                node: UInt32(replica.impliedNode), replica: UInt32(replica.rawValue),
                incarnation: Entropy.bytes(16).reduce(UInt128(0)) { $0 << 8 | UInt128($1) }),
            clusterName: cluster, databaseCount: UInt32(Limits.storedDatabases), start: 0, formatLevel: .released)
        let target = try BinaryTarget(path, header)
        var digest = StateDigest(
            beforeMilliseconds: .min, key: cluster.withBytes { Fingerprint.key(named: $0) })
        var report = ImportReport()
        for range in try ranges() {
            report = ImportReport()
            let sections = try gather(range, &report)
            for partition in range {
                let state = sections.finish(partition, stamp)
                try state.withView { (view) throws(ToolFailure) in
                    do throws(StateFailure) { try digest.add(state: view) } catch {
                        throw .state(error, partition: partition)
                    }
                    try target.section(partition, pieces: [view.count], view)
                }
            }
        }
        let footer = SnapshotFooter(
            partitionCount: UInt32(Slots.partitionCount), keyCount: UInt64(digest.keysAndSystemRecords),
            digest: digest.sum, end: 0, versions: SnapshotOrigin(replica: replica, countsOthers: false).encoded)
        try target.finish(footer)
        report.counters = digest.unsettledKeys
        return report
    }

    /// The memory that a node would use for the keys.
    func usedBytes(_ report: inout ImportReport) throws(ToolFailure) -> Int {
        let sections = try gather(0..<Slots.partitionCount, &report)
        var context = ExecutionContext(random: SeededRandom(seed: 1))
        let partition = UnsafeMutablePointer<Partition>.allocate(capacity: 1)
        defer { partition.deallocate() }
        return (0..<Slots.partitionCount).reduce(0) { sum, index in
            partition.initialize(
                to: Partition(index: index, replica: replica, hashSeed: HashSeed.secret(from: Entropy.seed)))
            defer { partition.deinitialize(count: 1) }
            _ = sections.finish(index, stamp).withView { partition.pointee.reload($0, &context) }
            return sum + partition.pointee.usedBytes
        }
    }

    /// Runs of partitions that each fit the bound.
    private func ranges() throws(ToolFailure) -> [Range<Int>] {
        guard source.isRepeatable else { return [0..<Slots.partitionCount] }
        var sizes = [Int](repeating: 0, count: Slots.partitionCount)
        var report = ImportReport()
        try source.forEachKey(&report) { (key) throws(ToolFailure) in
            sizes[Slots.partition(of: key.name)] += key.name.count + key.value.count + 64
        }
        var ranges: [Range<Int>] = []
        var first = 0
        var sum = 0
        for partition in 0..<Slots.partitionCount {
            if sum > 0, sum + sizes[partition] > boundBytes {
                ranges.append(first..<partition)
                first = partition
                sum = 0
            }
            sum += sizes[partition]
        }
        ranges.append(first..<Slots.partitionCount)
        return ranges
    }

    private func gather(_ range: Range<Int>, _ report: inout ImportReport) throws(ToolFailure) -> ImportedSections {
        let sections = ImportedSections(range)
        let rules = rules
        let stamp = stamp
        try source.forEachKey(&report) { (key) throws(ToolFailure) in
            let partition = Slots.partition(of: key.name)
            guard range.contains(partition) else { return }
            guard sections.note(key, partition) else { throw key.duplicateFailure }
            sections.append(key, partition, stamp, counter: rules.counter(key))
        }
        return sections
    }
}

/// Entries of some partitions, encoded.
private final class ImportedSections {
    private final class Section {
        var bytes = ByteBuffer(capacity: 256)
        var names: Set<UInt128> = []

        func append(_ place: CellPlace, _ value: ByteView, _ stamp: Stamp, deadline: Int64? = nil) {
            var plain = PlainEntry()
            plain.place = place
            plain.stamp = stamp
            plain.deadline = deadline
            // Stores the value as text, because a number in the short encoding would be loaded as a counter.
            plain.value = value
            StateEntry.plain(plain).encode(to: &bytes)
        }
    }

    private let first: Int
    private let sections: [Section]

    init(_ range: Range<Int>) {
        first = range.lowerBound
        sections = range.map { _ in Section() }
    }

    /// Remembers the key's name. Returns false if it is a duplicate.
    func note(_ key: ImportedKey, _ partition: Int) -> Bool {
        sections[partition - first].names.insert(key.fingerprint).inserted
    }

    func append(_ key: ImportedKey, _ partition: Int, _ stamp: Stamp, counter: Int64?) {
        let section = sections[partition - first]
        if let counter {
            let cell = Cell(
                bases: [], patches: [], runs: [Run(start: stamp, last: stamp, sum: Amount(counter))], resets: [],
                settledSum: nil)
            let marks = key.deadline.map { [LifetimeMark(expireAt: max($0, 0), dot: stamp)] } ?? []
            let state = KeyState(modified: stamp, cell: cell, lifetime: Lifetime(marks: marks))
            return StateEntry.general(CellPlace(database: key.database, key: key.name), state).encode(
                to: &section.bytes)
        }
        let place = CellPlace(database: key.database, key: key.name)
        if key.type == .string {
            return section.append(place, key.value, stamp, deadline: key.deadline)
        }
        var element = CellPlace(database: key.database, key: key.name, type: key.type, part: .element)
        var partNumber = 0
        var value = ByteView.empty
        var number: UInt64 = 0
        var name = ByteBuffer(capacity: 16)
        NameList.forEach(in: key.value) { part in
            if key.type == .list {
                ListName.write(to: &name, number: number)
                element.element = name.view
                section.append(element, part, stamp)
                number += 1
            } else if key.type == .json {
                element.element = ValueType.rootCellName
                ParsedValue(parts: key.value)?.rootContent.withView { section.append(element, $0, stamp) }
            } else if key.partsPerElement == 3, partNumber == 1 {
                value = part
            } else if partNumber == 2 {
                section.append(element, value, stamp, deadline: part.canonicalInteger.flatMap { $0 > 0 ? $0 : nil })
            } else if partNumber == 1 {
                section.append(element, part, stamp)
            } else {
                element.element = part
                if !key.type.hasPairs { section.append(element, .empty, stamp) }
            }
            partNumber = partNumber + 1 == key.partsPerElement ? 0 : partNumber + 1
        }
        guard let deadline = key.deadline else { return }
        element.part = .deadline
        element.element = .empty
        StateEntry.general(element, KeyState(collectionDeadline: max(deadline, 1), stamp: stamp)).encode(
            to: &section.bytes)
    }

    /// Returns a partition's complete state and frees its entries.
    func finish(_ partition: Int, _ stamp: Stamp) -> [UInt8] {
        let section = sections[partition - first]
        let state = StateExport.ofOneMoment(section.bytes.view, stamp, partition: partition)
        section.bytes = ByteBuffer(capacity: 16)
        section.names = []
        return state
    }
}

extension StateExport {
    /// The state of a partition whose `entries` were all written under one stamp, by a replica that had seen nothing.
    static func ofOneMoment(_ entries: ByteView, _ stamp: Stamp, partition: Int) -> [UInt8] {
        var head = StateHead()
        let versions = entries.isEmpty ? VersionVector() : VersionVector([stamp])
        head.context.versions = versions
        head.salt = UInt64(partition)
        head.chains = [(replica: stamp.replica, versions: VersionVector())]
        var state = ByteBuffer(capacity: entries.count + 128)
        head.encode(to: &state)
        beginSlice(versions: versions, fences: VersionVector(), settleCut: .zero, into: &state)
        state.append(entries)
        endSlice(into: &state)
        endState(into: &state)
        return state.array
    }
}
