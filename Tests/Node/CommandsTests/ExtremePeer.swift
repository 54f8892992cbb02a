/// A peer whose frames and states are well formed and have extreme contents.
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2PeerWire

@testable import A2Commands
@testable import A2JSON
@testable import A2NodeParts
@testable import A2NodeState

struct ExtremePeer {
    private var random: SeededRandom
    private var clock = HybridClock()
    private let replica = Replica(node: 2)

    init(seed: UInt64) { random = SeededRandom(seed: seed) }

    /// Writes one cell, by a frame or by a state, and first passes a description of the write to `willSend`. Returns
    /// whether the node accepted the write.
    mutating func write(to harness: NodeHarness, willSend: (String) -> Void) -> Bool {
        let key = place()
        let partition = key.key.withView { Slots.partition(of: $0) }
        let stamp = clock.next(unixMilliseconds: harness.nowMilliseconds, replica: replica)
        var bytes = ByteBuffer()
        guard random.below(3) == 0 else {
            let record = Record.key(key, delta(key, stamp))
            willSend("frame \(record)")
            RecordCodec.append(record, to: &bytes)
            let header = FrameHeader(
                partition: partition, stamp: stamp, prev: harness.executor.versions(partition)[replica], cut: .zero,
                hasAllDependencies: true)
            return harness.executor.receive(header, records: bytes.view, bytes: .empty) == .applied
        }
        var head = StateHead()
        head.context.versions = VersionVector([stamp])
        head.encode(to: &bytes)
        StateExport.beginSlice(versions: head.context.versions, fences: VersionVector(), settleCut: .zero, into: &bytes)
        let value = value(key)
        let deadline = random.below(2) == 0 ? nil : random.extremeInteger()
        willSend("state \(key) \(value.prefix(60)) \(deadline as Any)")
        appendEntry(key, value, deadline: deadline, stamp, to: &bytes)
        StateExport.endSlice(into: &bytes)
        StateExport.endState(into: &bytes)
        _ = harness.node.partitions[partition].pointee.joinState(bytes.view, &harness.executor.context.pointee)
        harness.executor.context.pointee.announcements.removeAll()
        return harness.executor.versions(partition).covers(stamp)
    }

    private mutating func appendEntry(
        _ key: DatabaseKey, _ value: [UInt8], deadline: Int64?, _ stamp: Stamp, to bytes: inout ByteBuffer
    ) {
        let runs = random.below(3) == 0 ? [Run(start: stamp, last: stamp, sum: amount())] : []
        let entries =
            random.below(3) == 0 ? [LifetimeMark(expireAt: random.extremeInteger() & .max, dot: stamp)] : []
        let cell = Cell(
            bases: [CellBase(dot: stamp, value: value, deadline: deadline)], patches: [], runs: runs, resets: [],
            settledSum: nil)
        let isMarks = key.part == .deadline && random.below(4) > 0
        let state = KeyState(modified: stamp, cell: isMarks ? Cell() : cell, lifetime: Lifetime(marks: entries))
        let isPlain = random.below(2) == 0
        key.withPlace { place in
            value.withView { value in
                var plain = PlainEntry()
                plain.place = place
                plain.stamp = stamp
                plain.deadline = deadline
                plain.value = value
                (isPlain ? StateEntry.plain(plain) : .general(place, state)).encode(to: &bytes)
            }
        }
    }

    private mutating func place() -> DatabaseKey {
        let types: [String: ValueType] = [
            "list": .list, "set": .set, "hash": .hash, "sorted-set": .sortedSet, "geo": .sortedSet, "stream": .stream,
            "quota": .quota, "json": .json,
        ]
        let name = random.pick(SampleKeys.types + ["stream", "stream", "quota"])
        var key = DatabaseKey(database: 0, key: Array(name.utf8))
        key.type = types[random.below(10) == 0 ? random.pick(SampleKeys.types) : name] ?? .string
        if key.type == .string { return key }
        if random.below(8) == 0 {
            key.part = .deadline
        } else if key.type == .quota, random.below(3) > 0 {
            let owner = QuotaOwner(UInt8(1 + random.below(2)), life: random.pick([0, random.extremeInteger()]))
            let cells: [LedgerCell] = [
                .parts(owner.node), .stock(owner), .booking(owner.node), .deal([owner]), .opening,
                .takeover(of: owner.node, by: 1),
            ]
            key.database = QuotaLedger.database
            key.type = .hash
            key.element = random.pick(cells).name(database: 0)
        } else {
            key.element = element(of: key.type)
        }
        return key
    }

    private mutating func element(of type: ValueType) -> [UInt8] {
        if type == .quota { return QuotaRule.cellName.array }
        if type == .json { return documentCell() }
        guard type == .stream, random.below(10) > 0 else { return random.extremeText() }
        let id = random.pick([StreamID(1, 1), StreamID(random.extremeWord(), random.extremeWord())])
        return random.pick([
            StreamName.withEntry(id, lane: 2) { $0.array }, [StreamName.ledger.rawValue, 0, 2],
            StreamName.group.prefix([97]), StreamName.progress.prefix([97], then: [0, 2]),
            StreamName.consumer.prefix([97], then: [97]), StreamName.pending.prefix([97], then: id.bytes),
            StreamName.reclaimed.prefix([97], then: id.bytes),
        ])
    }

    /// Returns the name of a document's cell: the root, or an edit of the value that `value` writes to the root.
    private mutating func documentCell() -> [UInt8] {
        if random.below(6) == 0 { return ValueType.rootCellName.array }
        let id = ValueCell.valueID(cellName: ValueType.rootCellName, salt: 0)
        let rests = [random.extremeText(), [0, 0, 0, UInt8(random.below(5))], DocumentNode.position(ofPacked: 1)]
        let node = NodeName(valueID: id, offset: random.pick([0, 0, 4, 4, 6, 8, random.below(24)]))
        let name = random.pick(rests).withView { node.withName(kind: UInt8(random.below(9)), rest: $0, \.array) }
        return random.below(10) == 0 ? Array(name.prefix(random.below(24))) : name
    }

    private mutating func value(_ key: DatabaseKey) -> [UInt8] {
        if key.part == .deadline { return Array("\(random.extremeInteger())".utf8) }
        if key.type == .quota { return Array(random.extremeQuotaRule().utf8) }
        if key.database == QuotaLedger.database, key.element[1] == UInt8(ascii: "b"),
            let rule = random.extremeQuotaRule().withBytes({ QuotaRule(text: $0) })
        {
            var booking = QuotaBooking(rule)
            booking.runs = (0..<3).map { _ in .init(last: random.extremeInteger(), count: random.extremeInteger()) }
            return booking.encoded
        }
        if key.type == .json, random.below(4) > 0 {
            var packed = (try? ParsedValue(text: ByteView(#"{"a":[1,"s",[true]],"b":{"a":0.5}}"#)))?.packed ?? [0]
            if random.below(3) == 0 { packed[random.below(packed.count)] = UInt8(random.below(256)) }
            return ValueCell.content(salt: 0, packed: packed).array
        }
        guard key.type == .stream else { return random.extremeText() }
        // Every cell of a stream is a sequence of varints.
        var value = ByteBuffer()
        for _ in 0..<random.below(12) { value.append(varint: random.extremeWord()) }
        return value.array
    }

    private mutating func amount() -> Amount {
        random.below(4) == 0 ? Amount(units: random.pick([.max, .min, 1])) : Amount(random.extremeInteger())
    }

    private mutating func delta(_ key: DatabaseKey, _ stamp: Stamp) -> Delta {
        var delta = Delta()
        switch random.below(8) {
        case 0:
            let amount = amount()
            delta.increment = Delta.Increment(start: nil, sum: amount, amount: amount)
        case 1:
            let flags = LifetimeMark.Flags(rawValue: UInt8(random.below(32)))
            delta.lifetime = LifetimeChange(flags: flags, deadline: random.extremeInteger())
            if random.below(3) == 0 { delta.horizon = random.extremeInteger() & .max }
        case 2 where key.type == .list && random.below(2) == 0:
            delta.patches = Delta.NewPatches(
                target: random.pick([.base(stamp), .settled(stamp)]), operations: [.replace(value(key))])
        case 3 where key.type == .string && random.below(2) == 0:
            let first = Stamp(tick: random.pick([1, stamp.tick - 2]), replica: replica)
            let last = Stamp(tick: stamp.tick - 1, replica: replica)
            let operation = PatchOperation.overwriteBits(offset: random.below(100), pairs: random.extremeText())
            delta.packs = [PatchPack(first: first, last: last, operations: [operation])]
        case 2:
            let operations: [PatchOperation] = [
                .append(random.extremeText()), .raise([0x3F, 0xFF, 63]), .setBit(offset: 9, bit: true),
            ]
            delta.patches = Delta.NewPatches(target: .empty, operations: [random.pick(operations)])
        default:
            delta.clears = true
            delta.base = Delta.NewBase(
                value: value(key), deadline: random.below(4) == 0 ? random.extremeInteger() : nil)
            if key.type == .sortedSet || random.below(20) == 0 {
                // Without the clear the score coexists with the earlier ones.
                delta.clears = random.below(2) == 0
                delta.base?.scoreMark = random.pick([nil, .highest, .lowest])
            }
        }
        return delta
    }
}
