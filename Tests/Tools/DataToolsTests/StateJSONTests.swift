/// States as JSON and back: the same bytes, whatever the keys and values are made of.
import A2Base
import A2CRDT
import A2Keyspace
import A2TestSupport
import Testing

@testable import A2DataTools
@testable import A2ToolSupport

/// Makes states with every part there is.
struct RandomStates {
    var random: SeededRandom
    private var tick: UInt64 = 1 << 40

    init(seed: UInt64) { random = SeededRandom(seed: seed) }

    mutating func stamp(_ replica: Replica? = nil) -> Stamp {
        tick += UInt64(1 + random.below(5000))
        return Stamp(
            tick: tick,
            replica: replica ?? Replica(rawValue: UInt16(1 + random.below(4) + 256 * random.below(3))))
    }

    mutating func bytes() -> [UInt8] {
        switch random.below(4) {
        case 0: Array("plain \(random.below(1000)) \"quoted\\\" é €\n".utf8)
        case 1: (0..<random.below(20)).map { _ in UInt8(random.below(256)) }
        case 2: []
        default: Array("\(random.below(1_000_000))".utf8)
        }
    }

    mutating func amount() -> Amount {
        switch random.below(4) {
        case 0: Amount(units: .min)
        case 1: Amount(units: .max)
        case 2: Amount(units: Int128(random.below(1_000_000)))
        default: Amount(Int64(random.below(1_000_000)) - 500_000)
        }
    }

    mutating func versions() -> VersionVector { VersionVector((0..<random.below(4)).map { _ in stamp() }) }

    mutating func keyState() -> KeyState {
        var bases: [CellBase] = []
        for index in 0..<random.below(3) {
            var base = CellBase(
                dot: stamp(), value: bytes(), deadline: random.below(2) == 0 ? Int64(random.below(1 << 40)) : nil,
                isSettled: index == 0 && random.below(2) == 0)
            if random.below(2) == 0 { base.rank = stamp() }
            base.scoreMark = ScoreMark(rawValue: UInt8(random.below(4)))
            bases.append(base)
        }
        var patches: [Patch] = []
        for _ in 0..<random.below(3) {
            let first = stamp()
            let operations: [PatchOperation] = [
                .append(bytes()), .overwrite(offset: random.below(100), bytes: bytes()),
                .setBit(offset: random.below(100), bit: random.below(2) == 0),
                .raise([UInt8(random.below(64)), UInt8(random.below(256)), 1 + UInt8(random.below(63))]),
                .overwriteBits(offset: random.below(100), pairs: [UInt8(random.below(256)), 7]),
            ]
            patches.append(
                Patch(
                    stamp: stamp(first.replica), target: bases.first?.dot ?? .zero,
                    operations: [operations[random.below(5)]],
                    epoch: random.below(3) == 0 ? stamp() : .zero))
            if random.below(2) == 0 { patches[patches.count - 1].first = first }
        }
        let resets = (0..<random.below(2)).map { _ in Reset(dot: stamp(), sum: amount()) }
        let runs = (0..<random.below(3)).map { _ -> Run in
            let start = stamp()
            return Run(start: start, last: stamp(start.replica), sum: amount())
        }
        let marks = (0..<random.below(3)).map { _ in
            LifetimeMark(
                dot: stamp(), flags: [.birth, .deadlines, [.kept, .replacesSettled, .spansLives]][random.below(3)],
                deadline: random.below(2) == 0 ? Lifetime.never : Int64(random.below(1 << 40)), life: stamp())
        }
        let cell = Cell(
            bases: bases, patches: patches, runs: runs, resets: resets,
            settledSum: random.below(3) == 0 ? amount() : nil, epoch: random.below(3) == 0 ? stamp() : .zero)
        return KeyState(modified: stamp(), cell: cell, lifetime: Lifetime(marks: marks))
    }

    mutating func clear() -> FrameContext {
        FrameContext(stamp: stamp(), dependencies: versions(), prev: stamp(), cut: stamp().asCut)
    }

    mutating func state() -> [UInt8] {
        var head = StateHead()
        head.salt = random.next()
        head.context.versions = versions()
        head.context.fences = versions()
        head.cut = stamp().asCut
        head.context.settleCut = stamp()
        head.chains = [
            (replica: stamp().replica, versions: versions()), (replica: stamp().replica, versions: versions()),
        ]
        for _ in 0..<random.below(3) {
            head.context.deferred.insert(MarkRemoval(dot: stamp(), roles: .expire), of: place(bytes(), isCell: true))
            head.context.pendingClears.insert(clear(), of: place(bytes(), isCell: false))
            head.context.pendingClears.insert(clear(), ofDatabase: random.below(16))
        }
        var out = ByteBuffer()
        head.encode(to: &out)
        for _ in 0..<1 + random.below(3) {
            StateExport.beginSlice(versions: versions(), fences: versions(), settleCut: stamp(), into: &out)
            for _ in 0..<random.below(8) { entry(&out) }
            StateExport.endSlice(into: &out)
        }
        StateExport.endState(into: &out)
        return out.array
    }

    /// Returns a random key name that hashes to partition 7.
    private mutating func name() -> [UInt8] {
        while true {
            let base = bytes()
            // No suffix changes the partition of a name that has a hash tag.
            for suffix in 0..<10_000 {
                let name = base + Array("\(suffix)".utf8)
                if name.withView({ Slots.partition(of: $0) }) == 7 { return name }
            }
        }
    }

    private mutating func place(_ key: [UInt8], isCell: Bool) -> DatabaseKey {
        var place = DatabaseKey(database: random.below(16), key: key)
        place.type = ValueType.allCases[random.below(ValueType.allCases.count)]
        if place.type == .string { return place }
        switch random.below(isCell ? 2 : 3) {
        case 0: place.part = .deadline
        case 1: place.element = bytes()
        default: place.part = .whole
        }
        return place
    }

    private mutating func entry(_ out: inout ByteBuffer) {
        let value = bytes()
        let key = place(name(), isCell: true)
        let admitsDeadline = key.withPlace(\.admitsDeadline)
        if random.below(3) == 0 || key.part == .deadline {
            var state = keyState()
            if key.part == .deadline {
                state = KeyState(modified: state.modified, cell: Cell(), lifetime: state.lifetime)
            }
            if state.isBlank || !key.withPlace({ $0.admits(state) }) { return }
            return key.withPlace { StateEntry.general($0, state).encode(to: &out) }
        }
        if random.below(8) == 0 { return StateEntry.name(random.next()).encode(to: &out) }
        var plain = PlainEntry()
        plain.stamp = stamp()
        plain.deadline = random.below(2) == 0 && admitsDeadline ? -Int64(random.below(1 << 40)) : nil
        plain.isRaw = random.below(4) == 0
        plain.integer = random.below(3) == 0 ? Int64(bitPattern: random.next()) : nil
        key.withPlace { place in
            value.withView { value in
                plain.place = place
                plain.value = value
                StateEntry.plain(plain).encode(to: &out)
            }
        }
    }
}

private func lines(_ state: [UInt8], partition: Int = 7, pieces: [Int]) throws -> [UInt8] {
    var text: [UInt8] = []
    try state.withView { view in
        try StateJSON().write(view, partition: partition, pieces: pieces) { (line) throws(ToolFailure) in
            text += line.array + [10]
        }
    }
    return text
}

private func readBack(_ text: [UInt8]) throws(ToolFailure) -> (partition: Int, pieces: [Int], state: [UInt8]) {
    try text.withView { (view) throws(ToolFailure) in
        var input = JSONInput(ByteSource(view, name: "text"))
        guard let first = try input.next() else { throw .corrupt("nothing") }
        let section = try StateFromJSON(first)
        while let object = try input.next() {
            if try section.add(object) { break }
        }
        try section.check()
        return (section.partition, section.pieces, section.bytes.array)
    }
}

@Suite struct StateJSONTests {
    @Test("A state comes back from JSON byte by byte")
    func roundTrip() throws {
        let seed = Search.fuzzerSeed(default: 11)
        var states = RandomStates(seed: seed)
        var readable = 0
        for round in 0..<200 {
            let state = states.state()
            // Only states that a node would read are worth printing; the generator makes some that are not.
            let isReadable = state.withView { view in
                guard var reader = try? StateReader(view) else { return false }
                do throws(StateFailure) { while try reader.next() != nil {} } catch { return false }
                return true
            }
            guard isReadable else { continue }
            readable += 1
            let pieces = state.count > 10 ? [10, state.count - 10] : [state.count]
            let back = try readBack(try lines(state, pieces: pieces))
            #expect(back.partition == 7 && back.pieces == pieces)
            #expect(back.state == state, "seed \(seed), round \(round)")
        }
        #expect(readable > 100)
    }

    @Test("Whatever the text, reading it ends, and what comes out is a state")
    func fuzz() throws {
        let rounds = Search.runs ?? 300
        let seed = Search.fuzzerSeed(default: 12)
        var states = RandomStates(seed: seed)
        var texts: [[UInt8]] = []
        while texts.count < 20 {
            let state = states.state()
            if let text = try? lines(state, pieces: []) { texts.append(text) }
        }
        for round in 0..<rounds {
            var text = texts[states.random.below(texts.count)]
            for _ in 0..<1 + states.random.below(3) {
                let at = states.random.below(text.count)
                switch states.random.below(3) {
                case 0: text[at] = UInt8(32 + states.random.below(96))
                case 1: text.insert(UInt8(states.random.below(256)), at: at)
                default: text.removeSubrange(at..<min(at + 1 + states.random.below(20), text.count))
                }
                if text.isEmpty { text = [32] }
            }
            do throws(ToolFailure) { _ = try readBack(text) } catch {
                #expect(error.status == 5, "seed \(seed), round \(round): \(error)")
            }
        }
    }

    @Test("Stamps and times read as they are printed")
    func stamps() {
        var states = RandomStates(seed: 9)
        for _ in 0..<100 {
            let stamp = states.stamp()
            #expect(Stamp(text: stamp.description) == stamp)
            #expect(Stamp(text: stamp.asCut.description) == stamp.asCut)
        }
        for wrong in ["", "1", "1800000000000+0@", "1800000000000+4096@1", "1800000000000+0@1.4", "1700000000000+0@1"] {
            #expect(Stamp(text: wrong) == nil, "\(wrong)")
        }
        #expect(TimeText.utc(0) == "1970-01-01T00:00:00.000Z")
        #expect(TimeText.utc(1_709_210_096_007) == "2024-02-29T12:34:56.007Z")
        #expect(TimeText.utc(-1) == "1969-12-31T23:59:59.999Z")
    }
}
