/// Formats log entries as text and as JSON.
import A2Backlog
import A2Base
import A2CRDT
import A2Keyspace
import A2PeerWire
import A2ToolSupport

/// Selects log entries.
struct LogFilter {
    var from = Stamp.zero
    var to = Stamp.distantFuture
    var key: [UInt8]?
    var replica: Replica?
    var partition: Int?
    var type: String?

    /// Whether only frames can match.
    var isForFrames: Bool { key != nil || replica != nil || type != nil || !from.isZero || to != .distantFuture }

    func wants(_ header: borrowing FrameHeader) -> Bool {
        guard header.stamp >= from, header.stamp <= to else { return false }
        if let replica, header.origin != replica { return false }
        return partition == nil || partition == header.partition
    }

    func wants(_ record: Record) -> Bool {
        if let type, !record.types.contains(type) { return false }
        guard let key else { return true }
        guard case .key(let name, _) = record else { return false }
        return key.withView { pattern in name.key.withView { GlobPattern(pattern).matchesName($0) } }
    }

    /// A line for each wanted deletion that a frame declares.
    func deletions(in content: ByteView) -> [String] {
        var lines: [String] = []
        FrameDeletions(of: content).forEach { deletion in
            switch deletion {
            case .key(let database, let name):
                guard (type ?? "clear") == "clear", key?.withView({ GlobPattern($0).matchesName(name) }) != false else {
                    return
                }
                lines.append(DatabaseKey(database: database, key: name.array).shown + " deleted by a client")
            case .databases where key == nil && (type ?? "flush") == "flush": lines.append("flushed by a client")
            case .enforces(let stamp) where key == nil && type == nil: lines.append("overruled by \(stamp)")
            case .databases, .enforces: break
            }
        }
        return lines
    }
}

/// Where the batch that contains a log entry lies, and when it was written.
struct EntryPosition {
    let segment: UInt64
    let offset: Int
    let position: UInt64
    let unixMilliseconds: Int64
}

extension Record {
    /// The names that --type uses.
    var types: [String] {
        guard case .key(_, let delta) = self else { return ["flush"] }
        var types: [String] = []
        if delta.clears || !delta.resets.isEmpty { types.append("clear") }
        if delta.base != nil { types.append("set") }
        if delta.increment != nil { types.append("increment") }
        if delta.newDeadline != nil { types.append("deadline") }
        if delta.patches != nil || !delta.packs.isEmpty { types.append("patch") }
        return types
    }

    var line: String {
        guard case .key(let name, let delta) = self else {
            if case .clearDatabase(let database) = self { return "\(database) flush" }
            return ""
        }
        var parts: [String] = []
        if delta.clears, delta.base == nil { parts.append("clear") }
        if delta.beginsEpoch { parts.append("new epoch") }
        if let base = delta.base { parts.append("= " + LogText.shown(base.value) + LogText.until(base.deadline)) }
        if let mark = delta.base?.scoreMark { parts.append("the \(mark.name) wins") }
        if let increment = delta.increment {
            parts.append("+ \(StampText.amount(increment.amount)) (run \(StampText.amount(increment.sum)))")
        }
        for stamp in delta.seenAhead.stamps { parts.append("seen up to \(stamp)") }
        for reset in delta.resets { parts.append("reset \(StampText.amount(reset.sum)) up to \(reset.dot)") }
        if let change = delta.lifetime, !change.flags.isDisjoint(with: .roles) {
            parts.append(change.flags.shown(deadline: change.deadline))
        }
        if delta.horizon != 0 { parts.append("clear before " + TimeText.utc(delta.horizon)) }
        if let patches = delta.patches { parts += patches.operations.map(LogText.shown) }
        for pack in delta.packs { parts.append("pack \(pack.first) to \(pack.last)") }
        return name.shown + " " + parts.joined(separator: ", ")
    }

    func write(to json: inout JSONWriter) {
        guard case .key(let name, let delta) = self else {
            if case .clearDatabase(let database) = self {
                json.field("db", database)
                json.field("flush", true)
            }
            return
        }
        json.place(name)
        if delta.clears { json.field("clears", true) }
        if delta.beginsEpoch { json.field("begins-epoch", true) }
        if let epoch = delta.patches?.epoch, !epoch.isZero { json.field("epoch", epoch) }
        if !delta.seenAhead.stamps.isEmpty { json.field("seen", delta.seenAhead) }
        if let base = delta.base {
            json.field("value", base.value)
            if let mark = base.scoreMark { json.field(mark.name, true) }
            if let deadline = base.deadline { json.field("expires-ms", deadline) }
        }
        if let increment = delta.increment {
            json.object("increment") { json in
                json.field("amount", increment.amount)
                json.field("sum", increment.sum)
                if let start = increment.start { json.field("first", start) }
            }
        }
        if !delta.resets.isEmpty {
            json.array("resets") { json in
                for reset in delta.resets {
                    json.object { json in
                        json.field("stamp", reset.dot)
                        json.field("sum", reset.sum)
                    }
                }
            }
        }
        if let change = delta.lifetime {
            json.object(delta.newDeadline == nil ? "lifetime" : "deadline") { json in
                json.mark(LifetimeMark(dot: .zero, flags: change.flags, deadline: change.deadline, life: change.life))
                json.removals(delta.removedMarks)
                if delta.horizon != 0 { json.field("clears-before-ms", delta.horizon) }
            }
        }
        writePatches(of: delta, to: &json)
    }

    private func writePatches(of delta: Delta, to json: inout JSONWriter) {
        if !delta.packs.isEmpty {
            json.array("packs") { json in
                for pack in delta.packs {
                    json.object { json in
                        json.field("first", pack.first)
                        json.field("last", pack.last)
                        json.array("operations") { json in
                            for operation in pack.operations { json.object { $0.operation(operation) } }
                        }
                    }
                }
            }
        }
        if let patches = delta.patches {
            json.array("patches") { json in
                for operation in patches.operations { json.object { $0.operation(operation) } }
            }
        }
    }
}

enum LogText {
    private static let shownBytesMax = 120

    static func shown(_ bytes: [UInt8]) -> String {
        DiffVerb.quoted(Array(bytes.prefix(shownBytesMax)))
            + (bytes.count > shownBytesMax ? "… (\(bytes.count) bytes)" : "")
    }

    static func until(_ deadline: Int64?) -> String { deadline.map { " until " + TimeText.utc($0) } ?? "" }

    static func shown(_ operation: PatchOperation) -> String {
        switch operation {
        case .append(let bytes): "append " + shown(bytes)
        case .overwrite(let offset, let bytes): "at \(offset) " + shown(bytes)
        case .setBit(let offset, let bit): "bit \(offset) = \(bit ? 1 : 0)"
        case .raise(let registers): "raise \(registers.count / 3) registers"
        case .replace(let bytes): "replace with " + shown(bytes)
        case .overwriteBits(let offset, let pairs): "at \(offset) bits of \(pairs.count / 2) bytes"
        }
    }

    static func line(_ event: LogEvent) -> String {
        switch event {
        case .goesOn(let replica): "goes on as replica \(replica)"
        case .startsCounting(let partition): "partition \(partition) has met others"
        case .cuts(let cut, let settleCut, let fences): "cut \(cut), settle cut \(settleCut), fences \(fences)"
        case .holds(let holding, _): "holds \(holding)"
        }
    }
}

/// Totals over a log.
struct LogStatistics {
    private(set) var batches = 0
    private(set) var bytes = 0
    private(set) var entries: [String: Int] = [:]
    private(set) var entryBytes: [String: Int] = [:]
    private(set) var frames = 0
    private(set) var framesByReplica: [Replica: Int] = [:]
    private(set) var records: [String: Int] = [:]
    private(set) var first = Stamp.distantFuture
    private(set) var last = Stamp.zero

    mutating func noteBatch(_ length: Int) {
        batches += 1
        bytes += length
    }

    mutating func noteEntry(_ kind: String, _ length: Int) {
        entries[kind, default: 0] += 1
        entryBytes[kind, default: 0] += length
    }

    mutating func note(_ header: borrowing FrameHeader, _ list: [Record]) {
        frames += 1
        framesByReplica[header.origin, default: 0] += 1
        first = min(first, header.stamp)
        last = max(last, header.stamp)
        for record in list { for type in record.types { records[type, default: 0] += 1 } }
    }

    var rows: [(String, String)] {
        var rows = [("batches", "\(batches)"), ("bytes", "\(bytes)"), ("frames", "\(frames)")]
        for (kind, count) in entries.sorted(by: { $0.key < $1.key }) {
            rows.append(("entries: " + kind, "\(count), \(entryBytes[kind] ?? 0) bytes"))
        }
        for (type, count) in records.sorted(by: { $0.key < $1.key }) { rows.append(("records: " + type, "\(count)")) }
        for (replica, count) in framesByReplica.sorted(by: { $0.key < $1.key }) {
            rows.append(("frames of replica \(replica)", "\(count)"))
        }
        guard frames > 0 else { return rows }
        return rows + [("first", TimeText.utc(first.unixMilliseconds)), ("last", TimeText.utc(last.unixMilliseconds))]
    }

    func write(to json: inout JSONWriter) {
        func counts(_ counts: [String: Int], _ json: inout JSONWriter) {
            json.object { json in
                for (name, count) in counts.sorted(by: { $0.key < $1.key }) {
                    json.key(name)
                    json.value(Int64(count))
                }
            }
        }
        json.field("batches", batches)
        json.field("bytes", bytes)
        json.field("frames", frames)
        json.key("entries")
        counts(entries, &json)
        json.key("entry-bytes")
        counts(entryBytes, &json)
        json.key("records")
        counts(records, &json)
        json.key("frames-by-replica")
        counts(Dictionary(uniqueKeysWithValues: framesByReplica.map { ($0.key.description, $0.value) }), &json)
        if frames > 0 {
            json.field("first", first)
            json.field("last", last)
        }
    }
}
