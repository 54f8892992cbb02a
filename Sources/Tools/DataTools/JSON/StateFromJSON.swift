/// Parses the output of `StateJSON`. `StateReader` validates the result, so a node will accept it.
import A2Base
import A2CRDT
import A2Keyspace
import A2ToolSupport

/// Assembles a partition's state from its objects.
final class StateFromJSON {
    let partition: Int
    /// Lengths of the pieces the state was written in.
    private let givenPieces: [Int]
    /// The lengths of the pieces to write: `givenPieces`, or a single piece if none are given, as after a manual edit.
    var pieces: [Int] { givenPieces.isEmpty ? [bytes.count] : givenPieces }
    var bytes = ByteBuffer(capacity: 64 * 1024)
    private var isInSlice = false

    /// From an object of kind `partition`.
    init(_ object: JSONObject) throws(ToolFailure) {
        partition = try object.integer("partition")
        givenPieces = try object.integers("pieces")
        guard 0..<Slots.partitionCount ~= partition else { throw object.wrong("partition", "between 0 and 255") }
        var head = StateHead()
        guard let salt = UInt64(try object.text("salt"), radix: 16) else { throw object.wrong("salt", "hexadecimal") }
        head.salt = salt
        head.context.versions = try object.versions("versions")
        head.context.fences = try object.versions("fences")
        head.cut = try object.stamp("cut")
        head.context.settleCut = try object.stamp("settle-cut")
        for chain in try object.objects("chains") {
            head.chains.append((replica: try chain.replica("replica"), versions: try chain.versions("versions")))
        }
        for key in try object.objects("deferred") {
            let name = try key.cellPlace()
            for removal in try key.removals() { head.context.deferred.insert(removal, of: name) }
        }
        for key in try object.objects("clears") {
            let name = try key.cellPlace()
            for clear in try key.objects("clears") { head.context.pendingClears.insert(try clear.clear(), of: name) }
        }
        for flush in try object.objects("flushes") {
            head.context.pendingClears.insert(try flush.clear(), ofDatabase: try flush.database())
        }
        head.encode(to: &bytes)
    }

    /// Adds the next JSON object of the partition. Returns whether that object ends the partition.
    func add(_ object: JSONObject) throws(ToolFailure) -> Bool {
        let kind = try object.text("kind")
        switch kind {
        case "slice" where !isInSlice:
            isInSlice = true
            StateExport.beginSlice(
                versions: try object.versions("versions"), fences: try object.versions("fences"),
                settleCut: try object.stamp("settle-cut"), into: &bytes)
        case "end-slice" where isInSlice:
            isInSlice = false
            StateExport.endSlice(into: &bytes)
        case "key" where isInSlice: try addPlain(object)
        case "state" where isInSlice: try addGeneral(object)
        case "name" where isInSlice:
            guard let hash = UInt64(try object.text("hash"), radix: 16) else {
                throw object.wrong("hash", "hexadecimal")
            }
            StateEntry.name(hash).encode(to: &bytes)
        case "end-partition" where !isInSlice:
            StateExport.endState(into: &bytes)
            return true
        default: throw .corrupt("\(object.place): an object of kind '\(kind)' does not belong here")
        }
        return false
    }

    /// Validates the result. Call it at the end.
    func check() throws(ToolFailure) {
        var sum = 0
        for piece in pieces {
            guard piece >= 0, piece <= bytes.count - sum else { throw .corrupt("partition \(partition): wrong pieces") }
            sum += piece
        }
        guard sum == bytes.count else {
            throw .corrupt(
                "partition \(partition): its pieces add up to \(sum) bytes, its state to \(bytes.count): if keys were "
                    + "changed, \"pieces\" must be left out")
        }
        do {
            var reader = try StateReader(bytes.view)
            while try reader.next() != nil {}
        } catch { throw .state(error, partition: partition) }
    }

    /// A key must be in its own partition, or it cannot be found.
    private func place(_ object: JSONObject) throws(ToolFailure) -> DatabaseKey {
        let place = try object.cellPlace()
        let home = place.key.withView { Slots.partition(of: $0) }
        guard home == partition else {
            throw .corrupt("\(object.place): this key belongs in partition \(home), not \(partition)")
        }
        guard place.part != .whole else { throw object.wrong("part", "deadline, or an element's name") }
        return place
    }

    private func addPlain(_ object: JSONObject) throws(ToolFailure) {
        var plain = PlainEntry()
        plain.stamp = try object.stamp("stamp")
        plain.deadline = try object.optionalInteger("expires-ms").map { Int64($0) }
        plain.isRaw = try object.flag("raw")
        if object.has("number") {
            guard let number = Int64(try object.text("number")) else { throw object.wrong("number", "a whole number") }
            plain.integer = number
        }
        let value = plain.integer == nil ? try object.bytes("value") : []
        try place(object).withPlace { place in
            value.withView { value in
                plain.place = place
                plain.value = value
                StateEntry.plain(plain).encode(to: &bytes)
            }
        }
    }

    private func addGeneral(_ object: JSONObject) throws(ToolFailure) {
        let state = try object.keyState()
        let place = try place(object)
        var check = ByteBuffer()
        state.encode(to: &check)
        var reader = ByteReader(check.view)
        guard KeyState.decode(&reader) == state, reader.isAtEnd else {
            throw .corrupt("\(object.place): these fields do not form a valid key")
        }
        place.withPlace { StateEntry.general($0, state).encode(to: &bytes) }
    }
}

extension JSONObject {
    fileprivate func database() throws(ToolFailure) -> Int {
        let database = try integer("db")
        guard 0..<Limits.storedDatabases ~= database else {
            throw wrong("db", "between 0 and \(Limits.storedDatabases - 1)")
        }
        return database
    }

    fileprivate func cellPlace() throws(ToolFailure) -> DatabaseKey {
        var place = DatabaseKey(database: try database(), key: try bytes("key"))
        guard has("type") else { return place }
        let name = try text("type")
        guard let type = ValueType.allCases.first(where: { $0.name.description == name }) else {
            throw wrong("type", "the name of a type")
        }
        place.type = type
        if has("element") {
            place.element = try bytes("element")
            return place
        }
        switch try text("part") {
        case "all": place.part = .whole
        case "deadline": place.part = .deadline
        default: throw wrong("part", "all or deadline")
        }
        return place
    }

    fileprivate func clear() throws(ToolFailure) -> FrameContext {
        FrameContext(
            stamp: try stamp("stamp"), dependencies: try versions("versions"), prev: try stamp("prev"),
            cut: try stamp("cut"))
    }

    fileprivate func keyState() throws(ToolFailure) -> KeyState {
        var marks: [LifetimeMark] = []
        for mark in try objects("lifetime") { marks.append(try mark.mark()) }
        return KeyState(
            modified: try stamp("modified"), cell: has("cell") ? try object("cell").cell() : Cell(),
            lifetime: Lifetime(marks: marks))
    }

    private func cell() throws(ToolFailure) -> Cell {
        var bases: [CellBase] = []
        for base in try objects("bases") {
            var made = CellBase(
                dot: try base.stamp("stamp"), value: try base.bytes("value"),
                deadline: try base.optionalInteger("expires-ms").map { Int64($0) },
                isSettled: try base.flag("settled"))
            made.rank = try base.stamp("rank")
            made.yields = try base.flag("yields")
            for mark in [ScoreMark.highest, .lowest] where try base.flag("\(mark.name)") { made.scoreMark = mark }
            bases.append(made)
        }
        var patches: [Patch] = []
        for patch in try objects("patches") {
            var operations: [PatchOperation] = []
            for operation in try patch.objects("operations") { operations.append(try operation.operation()) }
            patches.append(
                Patch(
                    stamp: try patch.stamp("stamp"), target: try patch.stamp("target"), operations: operations,
                    epoch: try patch.epoch()))
            if patch.has("first") { patches[patches.count - 1].first = try patch.stamp("first") }
        }
        var runs: [Run] = []
        for run in try objects("increments") {
            runs.append(Run(start: try run.stamp("first"), last: try run.stamp("last"), sum: try run.amount("sum")))
        }
        var resets: [Reset] = []
        for reset in try objects("resets") {
            resets.append(Reset(dot: try reset.stamp("stamp"), sum: try reset.amount("sum")))
        }
        return Cell(
            bases: bases, patches: patches, runs: runs, resets: resets,
            settledSum: has("settled-sum") ? try amount("settled-sum") : nil, epoch: try epoch())
    }

    private func epoch() throws(ToolFailure) -> Stamp { has("epoch") ? try stamp("epoch") : .zero }

    private func operation() throws(ToolFailure) -> PatchOperation {
        if has("append") { return .append(try bytes("append")) }
        if has("replace") { return .replace(try bytes("replace")) }
        let operation: PatchOperation =
            if has("raise") {
                .raise(try bytes("raise"))
            } else if has("masks-and-bits") {
                .overwriteBits(offset: try integer("offset"), pairs: try bytes("masks-and-bits"))
            } else if has("bit") {
                .setBit(offset: try integer("bit"), bit: try flag("to"))
            } else {
                .overwrite(offset: try integer("offset"), bytes: try bytes("bytes"))
            }
        guard operation.isWithinLimits else { throw wrong("operations", "within a value") }
        return operation
    }
}
