/// The visible keys of a state, without stamps, for export to other systems.
import A2Base
import A2CRDT
import A2Commands
import A2JSON
import A2Keyspace
import A2Migration
import A2NodeState
import A2RDB
import A2RESPClient
import A2Storage
import A2ToolSupport

extension VisibleKey {
    /// Whether it is in a system database.
    var isOfSystem: Bool { database >= Limits.databasesMax }

    /// The source texts in a `StoredCode` key.
    var storedTexts: [[UInt8]] {
        guard database == StoredCode.database, case .collection(.hash, let parts) = value else { return [] }
        return stride(from: 1, to: parts.count, by: 2).map { parts[$0] }
    }

    /// Nil for any key but the one that stores the search indexes.
    var storedIndexes: IndexDirectory.Contents? {
        guard database == StoredUsers.database, name == IndexDirectory.key, case .collection(.hash, let parts) = value
        else { return nil }
        var contents = IndexDirectory.Contents()
        for place in stride(from: 1, to: parts.count, by: 2) {
            let name = Array(parts[place - 1].dropFirst())
            switch parts[place - 1].first.flatMap(IndexDirectory.FieldKind.init) {
            case .alias: contents.aliases[name] = parts[place]
            case .definition: contents.indexes.append(StoredIndex(name: name, bytes: parts[place], prefixes: []))
            case nil: break
            }
        }
        return contents
    }
}

/// Information lost in converting a snapshot to a simpler format.
struct Losses {
    var expired = 0
    var unsettled = 0
    var concurrentValues = 0
    var pendingRemoves = 0
    var fieldDeadlines = 0

    var lines: [String] {
        var lines: [String] = []
        func add(_ count: Int, _ text: String) { if count > 0 { lines.append("\(count) \(text)") } }
        add(expired, "keys left out: they have expired")
        add(unsettled, "keys lost their replication metadata, which only matters for merging concurrent writes")
        add(concurrentValues, "hidden concurrent values were dropped")
        add(fieldDeadlines, "hashes have fields that no longer expire: --rdb-version 12 keeps their TTLs")
        add(pendingRemoves, "deletions of writes that had not arrived yet were dropped")
        return lines
    }
}

enum VisibleKeys {
    static func forEach(
        in state: ByteView, partition: Int, at now: Int64, _ losses: inout Losses,
        _ body: (VisibleKey) throws(ToolFailure) -> Void
    ) throws(ToolFailure) {
        var gathered: [DatabaseKey: GatheredCollection] = [:]
        try forEachCell(in: state, partition: partition, at: now, &losses) { cell in
            guard cell.place.isInCollection, let key = DatabaseKey(cell.place).collection else { return }
            gathered[key, default: GatheredCollection()].add(cell)
        }
        // Redis refuses a dump that has a name twice.
        let hidden =
            gathered.isEmpty && losses.expired == 0 ? [] : try hiddenValues(in: state, partition: partition, at: now)
        for (key, collection) in gathered.sorted(by: { $0.key > $1.key }) {
            // A ledger is exported as its quota's remaining amount.
            if key.database == QuotaLedger.database { continue }
            guard let value = key.type == .quota ? collection.quota(key, gathered, at: now) : collection.value(key.type)
            else {
                if collection.hasEnded { losses.expired += 1 }
                continue
            }
            if hidden.contains(key) {
                losses.concurrentValues += 1
            } else {
                try key.key.withView { (name) throws(ToolFailure) in
                    try body(
                        VisibleKey(
                            database: key.database, name: name, value: value, deadline: collection.deadline,
                            fieldDeadlines: collection.fieldDeadlines))
                }
            }
        }
        var countedBefore = Losses()
        try forEachCell(in: state, partition: partition, at: now, &countedBefore) { (cell) throws(ToolFailure) in
            if cell.place.isInCollection { return }
            if !hidden.isEmpty, hidden.contains(DatabaseKey(cell.place)) {
                losses.concurrentValues += 1
                return
            }
            try body(
                VisibleKey(
                    database: cell.place.database, name: cell.place.key, value: .string(cell.value),
                    deadline: cell.deadline))
        }
    }

    static func forEachCell(
        in state: ByteView, partition: Int, at now: Int64, _ losses: inout Losses,
        _ body: (VisibleCell) throws(ToolFailure) -> Void
    ) throws(ToolFailure) {
        var horizons =
            now == .min ? CollectionHorizons() : try CollectionHorizons(in: state, partition: partition, at: now)
        let pending = try CollectionHorizons.forEachEntry(in: state, partition: partition) {
            (entry) throws(ToolFailure) in
            if let cell = cell(entry, at: now, &horizons, &losses) { try body(cell) }
        }.context
        losses.pendingRemoves += pending.deferred.keyCount + pending.pendingClears.count
    }

    /// For the lifetime marks of a collection the value is empty, and the deadline is the collection's.
    struct VisibleCell {
        let place: CellPlace
        let value: [UInt8]
        let deadline: Int64?
        let written: Stamp
        /// For a collection's marks: a deadline has passed.
        var hasEnded = false
    }

    private static func cell(
        _ entry: StateEntry, at now: Int64, _ horizons: inout CollectionHorizons, _ losses: inout Losses
    ) -> VisibleCell? {
        switch entry {
        case .plain(let plain):
            if plain.stamp.unixMilliseconds < horizons.horizon(of: plain.place) { return nil }
            if let deadline = plain.deadline, deadline <= now {
                losses.expired += 1
                return nil
            }
            let value = plain.integer.map { Array(String($0).utf8) } ?? plain.value.array
            return VisibleCell(place: plain.place, value: value, deadline: plain.deadline, written: plain.stamp)
        case .general(let place, let whole):
            let horizon = horizons.horizon(of: place)
            let state = whole.hiding(before: horizon)
            guard place.part == .element else {
                let deadline = state.lifetime.deadline(of: nil)
                return VisibleCell(place: place, value: [], deadline: deadline, written: .zero, hasEnded: horizon != 0)
            }
            losses.unsettled += 1
            losses.concurrentValues += max(state.cell.bases.count - 1, 0)
            guard let value = state.visible(at: now) else {
                losses.expired += state.visible(at: .min) == nil ? 0 : 1
                return nil
            }
            return VisibleCell(
                place: place, value: value, deadline: state.deadline(at: now), written: state.cell.writtenByClient)
        case .name: return nil
        }
    }
}

/// A collection, put together out of its cells.
private struct GatheredCollection {
    private var elements: [[UInt8]: [UInt8]] = [:]
    private(set) var deadline: Int64?
    private(set) var hasEnded = false
    private(set) var fieldDeadlines: [[UInt8]: Int64] = [:]

    mutating func add(_ cell: VisibleKeys.VisibleCell) {
        if cell.place.part == .deadline {
            deadline = cell.deadline
            hasEnded = cell.hasEnded
        } else {
            elements[cell.place.element.array] = cell.value
            if let deadline = cell.deadline { fieldDeadlines[cell.place.element.array] = deadline }
        }
    }

    /// As a `QuotaImage`. Its ledger is among the other collections of the partition.
    func quota(_ key: DatabaseKey, _ others: [DatabaseKey: GatheredCollection], at now: Int64) -> VisibleValue? {
        guard let rule = elements[QuotaRule.cellName.array]?.withView({ QuotaRule(text: $0) }) else { return nil }
        var place = key
        var ledger = QuotaLedger()
        place.database = QuotaLedger.database
        place.type = .hash
        for (name, value) in others[place]?.elements ?? [:] {
            name.withView { name in value.withView { ledger.add(name: name, value: $0, database: key.database) } }
        }
        return .collection(.quota, QuotaImage(rule, left: ledger.left(of: rule, at: now)).parts)
    }

    /// Nil if empty.
    func value(_ type: ValueType) -> VisibleValue? {
        if type == .json { return VisibleValue(documentCells: elements) }
        return elements.isEmpty ? nil : VisibleValue(type, cells: elements.map { (name: $0.key, value: $0.value) })
    }
}

/// Writes commands that recreate the keys, as input for `redis-cli --pipe`.
final class RESPTarget: SnapshotTarget {
    private let target: ByteTarget
    private let now: Int64
    private var database = 0
    private(set) var losses = Losses()
    private var scratch = ByteBuffer(capacity: 4096)

    init(_ path: String?, nowMilliseconds: Int64) throws(ToolFailure) {
        target = try ByteTarget(path: path)
        now = nowMilliseconds
    }

    func section(_ partition: Int, pieces: [Int], _ state: ByteView) throws(ToolFailure) {
        var losses = losses
        try VisibleKeys.forEach(in: state, partition: partition, at: now, &losses) { (key) throws(ToolFailure) in
            for command in WriteCommands.of(key, selecting: key.database == database ? nil : key.database) {
                scratch.append(request: command)
            }
            if !key.isOfSystem { database = key.database }
            try target.write(scratch.view)
            scratch.removeAll()
            scratch.shrink(to: 1 << 20)
        }
        self.losses = losses
    }

    func finish(_ footer: SnapshotFooter) throws(ToolFailure) { try target.finish() }
}

enum WriteCommands {
    /// Redis accepts a million arguments per command.
    private static let partsMax = 10_000

    /// `keepsExisting`: an existing key is not overwritten.
    static func of(_ key: VisibleKey, selecting database: Int?, keepsExisting: Bool = false) -> [[[UInt8]]] {
        // Users are not exported.
        if key.database == StoredUsers.database { return [] }
        if key.isOfSystem {
            let load =
                key.name == StoredCode.scripts.key
                ? ["SCRIPT", "LOAD"] : ["FUNCTION", "LOAD"] + (keepsExisting ? [] : ["REPLACE"])
            return key.storedTexts.map { load.map { Array($0.utf8) } + [$0] }
        }
        var commands: [[[UInt8]]] = []
        if let database { commands.append([Array("SELECT".utf8), Array("\(database)".utf8)]) }
        let name = key.name.array
        let deadline = key.deadline.map { Array("\($0)".utf8) }
        let (type, parts): (ValueType, [[UInt8]])
        switch key.value {
        case .string(let value):
            commands.append(
                [Array("SET".utf8), name, value] + (deadline.map { [Array("PXAT".utf8), $0] } ?? [])
                    + (keepsExisting ? [Array("NX".utf8)] : []))
            return commands
        case .collection(let found, let elements):
            type = found
            parts = elements
        }
        guard !keepsExisting, let filling = type.rules.fillCommand?.description else {
            commands.append(
                [
                    Array("RESTORE".utf8), name, deadline ?? Array("0".utf8), payload(type, parts, key.fieldDeadlines),
                    Array("ABSTTL".utf8),
                ] + (keepsExisting ? [] : [Array("REPLACE".utf8)]))
            return commands
        }
        commands.append([Array("DEL".utf8), name])
        for start in stride(from: 0, to: parts.count, by: partsMax) {
            commands.append(
                [Array(filling.utf8), name]
                    + type.asArguments(parts[start..<min(start + partsMax, parts.count)]))
        }
        for (field, deadline) in key.fieldDeadlines.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            let words = ["FIELDS", "1"].map { Array($0.utf8) }
            commands.append([Array("HPEXPIREAT".utf8), name, Array("\(deadline)".utf8)] + words + [field])
        }
        if let deadline { commands.append([Array("PEXPIREAT".utf8), name, deadline]) }
        return commands
    }

    /// As DUMP would reply.
    static func payload(of key: VisibleKey) -> [UInt8] {
        switch key.value {
        case .string(let value): value.withView { DumpPayload.make($0).array }
        case .collection(let type, let parts): payload(type, parts, key.fieldDeadlines)
        }
    }

    private static func payload(
        _ type: ValueType, _ parts: [[UInt8]], _ fieldDeadlines: [[UInt8]: Int64]
    ) -> [UInt8] {
        var payload = ByteBuffer(capacity: 1024)
        if !fieldDeadlines.isEmpty {
            RDBCollectionForm.append(fields: parts, fieldDeadlines, to: &payload)
            DumpPayload.finish(&payload, version: DumpPayload.versionOfFieldDeadlines)
            return payload.array
        }
        return DumpPayload.make(type, parts: parts.count) { show in for part in parts { part.withView(show) } }.array
    }
}

extension ValueType {
    /// ZADD wants the score first.
    fileprivate func asArguments(_ parts: ArraySlice<[UInt8]>) -> [[UInt8]] {
        guard rules.order == .score else { return Array(parts) }
        return stride(from: parts.startIndex, to: parts.endIndex, by: 2).flatMap { [parts[$0 + 1], parts[$0]] }
    }
}
