/// A partition's state as JSON objects: one for its head and one per slice and key. Converting back gives identical
/// bytes.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2ToolSupport

/// Writes the objects of one state after the other; `line` is called with each.
struct StateJSON {
    private var json = JSONOutputBox()

    func write(
        _ state: ByteView, partition: Int, pieces: [Int],
        line: (borrowing ByteBuffer) throws(ToolFailure) -> Void
    ) throws(ToolFailure) {
        do {
            var reader = try StateReader(state)
            json.begin { $0.head(reader.head, partition: partition, pieces: pieces) }
            try json.output.lend(line)
            while let item = try reader.next() {
                switch item {
                case .slice(let context): json.begin { $0.slice(context) }
                case .endOfSlice: json.begin { $0.field("kind", "end-slice") }
                case .entry(let entry): json.begin { $0.entry(entry) }
                }
                try json.output.lend(line)
            }
            json.begin { $0.field("kind", "end-partition") }
            try json.output.lend(line)
        } catch let failure as StateFailure {
            throw .state(failure, partition: partition)
        } catch let failure as ToolFailure {
            throw failure
        } catch { preconditionFailure("\(error)") }
    }
}

/// One buffer used for every line.
private final class JSONOutputBox {
    var output = JSONWriter()

    func begin(_ body: (inout JSONWriter) -> Void) {
        output.removeAll()
        output.object(body)
    }
}

extension ToolFailure {
    static func state(_ failure: StateFailure, partition: Int) -> ToolFailure {
        switch failure {
        case .malformed: .corrupt("the state of partition \(partition) cannot be read")
        case .version(let version):
            .corrupt(
                "the state of partition \(partition) has format version \(version), but this build reads "
                    + "\(StateExport.version)")
        }
    }
}

extension JSONWriter {
    fileprivate mutating func head(_ head: StateHead, partition: Int, pieces: [Int]) {
        field("kind", "partition")
        field("partition", partition)
        array("pieces") { json in for piece in pieces { json.value(Int64(piece)) } }
        field("salt", String(head.salt, radix: 16))
        field("versions", head.context.versions)
        field("fences", head.context.fences)
        field("cut", head.cut)
        field("settle-cut", head.context.settleCut)
        array("chains") { json in
            for chain in head.chains {
                json.object { json in
                    json.field("replica", chain.replica.description)
                    json.field("versions", chain.versions)
                }
            }
        }
        array("deferred") { json in
            for (key, removals) in head.context.deferred.sorted {
                json.object { json in
                    json.place(key)
                    json.removals(removals)
                }
            }
        }
        array("clears") { json in
            for (key, clears) in head.context.pendingClears.sortedKeys {
                json.object { json in
                    json.place(key)
                    json.array("clears") { json in for clear in clears { json.object { $0.clear(clear) } } }
                }
            }
        }
        array("flushes") { json in
            for (database, clear) in head.context.pendingClears.databaseClears {
                json.object { json in
                    json.field("db", database)
                    json.clear(clear)
                }
            }
        }
    }

    /// Like `place`, for a report: a system record gets the field "record" instead of "db" and "key".
    public mutating func reportedPlace(_ key: DatabaseKey) {
        guard let label = key.recordLabel else { return place(key) }
        field("record", label)
        if !key.element.isEmpty { field("element", key.element) }
    }

    /// Writes the fields that name a string key or a part of a collection.
    mutating func place(_ key: DatabaseKey) {
        field("db", key.database)
        field("key", key.key)
        if key.type == .string { return }
        field("type", key.type.name.description)
        switch key.part {
        case .whole: field("part", "all")
        case .deadline: field("part", "deadline")
        case .element: field("element", key.element)
        }
    }

    private mutating func clear(_ clear: FrameContext) {
        field("stamp", clear.stamp)
        field("prev", clear.prev)
        field("cut", clear.cut)
        field("versions", clear.dependencies)
    }

    fileprivate mutating func slice(_ context: StateContext) {
        field("kind", "slice")
        field("versions", context.versions)
        field("fences", context.fences)
        field("settle-cut", context.settleCut)
    }

    mutating func entry(_ entry: StateEntry) {
        switch entry {
        case .plain(let plain):
            field("kind", "key")
            place(DatabaseKey(plain.place))
            field("stamp", plain.stamp)
            if let deadline = plain.deadline { field("expires-ms", deadline) }
            if plain.isRaw { field("raw", true) }
            if let integer = plain.integer { field("number", String(integer)) } else { field("value", plain.value) }
        case .general(let place, let state):
            field("kind", "state")
            self.place(DatabaseKey(place))
            self.state(state)
        case .name(let hash):
            field("kind", "name")
            field("hash", String(hash, radix: 16))
        }
    }

    /// Writes a key's state. The field "shows", its visible value, is informational and is not read back.
    mutating func state(_ state: KeyState) {
        if let value = state.visible(at: .min) { field("shows", value) }
        field("modified", state.modified)
        if !state.cell.isBlank { object("cell") { $0.cell(state.cell) } }
        guard !state.lifetime.isBlank else { return }
        array("lifetime") { json in for mark in state.lifetime.marks { json.object { $0.mark(mark) } } }
    }

    private mutating func cell(_ cell: Cell) {
        array("bases") { json in
            for base in cell.bases {
                json.object { json in
                    json.field("stamp", base.dot)
                    json.field("rank", base.rank)
                    if base.isSettled { json.field("settled", true) }
                    if base.yields { json.field("yields", true) }
                    if let mark = base.scoreMark { json.field(mark.name, true) }
                    json.field("value", base.value)
                    if let deadline = base.deadline { json.field("expires-ms", deadline) }
                }
            }
        }
        array("patches") { json in
            for patch in cell.patches {
                json.object { json in
                    json.field("stamp", patch.stamp)
                    if patch.first != patch.stamp { json.field("first", patch.first) }
                    json.field("target", patch.target)
                    if !patch.epoch.isZero { json.field("epoch", patch.epoch) }
                    json.array("operations") { json in
                        for operation in patch.operations { json.object { $0.operation(operation) } }
                    }
                }
            }
        }
        array("increments") { json in
            for run in cell.runs {
                json.object { json in
                    json.field("replica", run.last.replica.description)
                    json.field("first", run.start)
                    json.field("last", run.last)
                    json.field("sum", run.sum)
                }
            }
        }
        array("resets") { json in
            for reset in cell.resets {
                json.object { json in
                    json.field("stamp", reset.dot)
                    json.field("sum", reset.sum)
                }
            }
        }
        if let sum = cell.settledSum { field("settled-sum", sum) }
        if !cell.epoch.isZero { field("epoch", cell.epoch) }
    }

    mutating func operation(_ operation: PatchOperation) {
        switch operation {
        case .append(let bytes): field("append", bytes)
        case .overwrite(let offset, let bytes):
            field("offset", offset)
            field("bytes", bytes)
        case .setBit(let offset, let bit):
            field("bit", offset)
            field("to", bit)
        case .raise(let registers): field("raise", registers)
        case .replace(let bytes): field("replace", bytes)
        case .overwriteBits(let offset, let pairs):
            field("offset", offset)
            field("masks-and-bits", pairs)
        }
    }
}

extension ScoreMark {
    var name: String { self == .highest ? "highest" : "lowest" }
}

extension DatabaseKey {
    fileprivate var recordLabel: String? { SystemKeyName.label(database: database, key: key, quoting: DiffVerb.quoted) }

    /// The database and name of a client's key, or the label of a system record in parentheses.
    public var shownName: String {
        recordLabel.map { "(\($0))" } ?? "\(database) \(DiffVerb.quoted(key))"
    }

    /// The name that the tools print for this cell: `shownName`, and for a collection also its type and the part.
    var shown: String {
        let name = shownName
        if type == .string { return name }
        switch part {
        case .whole: return "\(name) \(type.name)"
        case .deadline: return "\(name) \(type.name) deadline"
        case .element: return "\(name) \(type.name) \(DiffVerb.quoted(element))"
        }
    }
}
