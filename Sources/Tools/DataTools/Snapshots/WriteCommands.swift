/// Encodes keys and system records as the commands that recreate them on a2 or Redis.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RDB
import A2RESPClient
import A2RedisLink
import A2Storage
import A2ToolSupport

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
        try LoadedState(state, partition: partition, at: now, &losses).forEachKey { (key) throws(ToolFailure) in
            if key.hasGaps { losses.streamsWithGaps += 1 }
            for command in WriteCommands.of(key, selected: &database) { scratch.append(request: command) }
            try target.write(scratch.view)
            scratch.removeAll()
            scratch.shrink(to: 1 << 20)
        }
    }

    func finish(_ footer: SnapshotFooter) throws(ToolFailure) { try target.finish() }
}

enum WriteCommands {
    /// The SELECT command that switches to `database`, and updates `selected`. Empty if `database` is nil or already
    /// selected.
    static func selecting(_ database: Int?, _ selected: inout Int) -> [[[UInt8]]] {
        guard let database, exchange(&selected, with: database) != database else { return [] }
        return [.init(words: "SELECT", "\(database)")]
    }

    /// The commands that recreate a key. `selected` is the connection's database, and is updated if they include a
    /// SELECT. With `keepsExisting`, they do not overwrite an existing key.
    static func of(_ key: VisibleKey, selected: inout Int, keepsExisting: Bool = false) -> [[[UInt8]]] {
        if key.isOfSystem {
            return key.records(carriedBy: .commands).flatMap { record in
                selecting(record.row.moduleDatabase, &selected)
                    + record.entries(in: key.value).map { keepsExisting ? $0.creation : record.overwriting($0) }
            }
        }
        var commands = selecting(key.database, &selected)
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
        // A time in the past removes the key as DEL does, but overrules no concurrent write on another node.
        commands.append([Array("PEXPIREAT".utf8), name, Array("1".utf8)])
        for slice in slices(of: parts) { commands.append([Array(filling.utf8), name] + type.asArguments(slice)) }
        for (field, deadline) in key.fieldDeadlines.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            let words = ["FIELDS", "1"].map { Array($0.utf8) }
            commands.append([Array("HPEXPIREAT".utf8), name, Array("\(deadline)".utf8)] + words + [field])
        }
        if let deadline { commands.append([Array("PEXPIREAT".utf8), name, deadline]) }
        return commands
    }

    /// Splits the parts of a collection into slices of about 1 MB or a thousand parts, without splitting a pair. While
    /// a node runs a command, it needs several times its memory, and other clients wait.
    static func slices(of parts: [[UInt8]]) -> [ArraySlice<[UInt8]>] {
        let bytesMax = workLimit(1 << 20, small: 1 << 10)
        let partsMax = 1024
        var slices: [ArraySlice<[UInt8]>] = []
        var start = 0
        var bytes = 0
        for index in parts.indices {
            bytes += parts[index].count + 64
            let isFull = bytes >= bytesMax || index + 1 - start >= partsMax
            guard isFull && index % 2 == 1 || index == parts.count - 1 else { continue }
            slices.append(parts[exchange(&start, with: index + 1)...index])
            bytes = 0
        }
        return slices
    }

    /// Calls `body` with each payload of A2.RESTORE for a key, until it returns false. A large collection has several,
    /// each of which extends the earlier ones.
    static func exactPayloads(of key: VisibleKey, _ body: ([UInt8], _ isLast: Bool) throws(ToolFailure) -> Bool)
        throws(ToolFailure)
    {
        guard case .collection(let type, let parts) = key.value, type.isRestoredInSlices else {
            _ = try body(payload(of: key), true)
            return
        }
        let slices = slices(of: type == .stream ? inOrderOfRestoring(cells: parts) : parts)
        for (index, slice) in slices.enumerated() {
            let bytes =
                type == .stream
                ? DumpPayload.make(streamCells: slice).array : payload(type, Array(slice), key.fieldDeadlines)
            guard try body(bytes, index == slices.count - 1) else { return }
        }
    }

    /// Moves a stream's consumer groups to the end, so that a group appears only after its entries and its progress.
    private static func inOrderOfRestoring(cells: [[UInt8]]) -> [[UInt8]] {
        let starts = stride(from: 0, to: cells.count, by: 2)
        func isGroup(_ start: Int) -> Bool { cells[start].first == StreamName.group.rawValue }
        return (starts.filter { !isGroup($0) } + starts.filter(isGroup)).flatMap { cells[$0...$0 + 1] }
    }

    /// Returns the key's payload in the format of DUMP.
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
    var isRestoredInSlices: Bool { self == .stream || self != .string && rules.fillCommand != nil }

    /// ZADD wants the score first.
    fileprivate func asArguments(_ parts: ArraySlice<[UInt8]>) -> [[UInt8]] {
        guard rules.order == .score else { return Array(parts) }
        return stride(from: parts.startIndex, to: parts.endIndex, by: 2).flatMap { [parts[$0 + 1], parts[$0]] }
    }
}
