/// Records as bytes: every delta survives the trip, and no bytes do harm.
import A2Base
import A2TestSupport
import Testing

@testable import A2CRDT

private func encoded(_ record: Record) -> [UInt8] {
    var buffer = ByteBuffer()
    RecordCodec.append(record, to: &buffer)
    return buffer.array
}

private func decoded(_ bytes: [UInt8]) -> (record: Record?, offset: Int) {
    bytes.withView { view in
        var reader = ByteReader(view)
        let record = RecordCodec.decode(&reader)
        return (record, reader.offset)
    }
}

private func tick(_ tick: Int, node: UInt8 = 1) -> Stamp {
    Stamp(tick: UInt64(tick), replica: Replica(node: node))
}

private struct Generator {
    var random: SeededRandom

    mutating func coin() -> Bool { random.below(2) == 0 }
    mutating func stamp() -> Stamp { Stamp(rawValue: random.next() | 1) }
    mutating func bytes() -> [UInt8] { (0..<random.below(12)).map { _ in UInt8(random.below(256)) } }
    mutating func stamps() -> [Stamp] { (0..<random.below(3)).map { _ in stamp() } }

    mutating func amount() -> Amount {
        coin()
            ? Amount(Int64(truncatingIfNeeded: random.next()) >> Int64(random.below(64)))
            : Amount(units: Int128(truncatingIfNeeded: random.next()) << Int128(random.below(60)))
    }

    mutating func deadline() -> Int64 { coin() ? Int64(random.below(1 << 50)) : random.below(9) == 0 ? 0 : .max - 1 }

    mutating func operation() -> PatchOperation {
        switch random.below(5) {
        case 0: .append(bytes())
        case 3: .overwriteBits(offset: random.below(1000), pairs: bytes().flatMap { [$0, ~$0] } + [1, 1])
        case 1: .overwrite(offset: random.below(1000), bytes: bytes())
        case 2: .raise(registers())
        default: .setBit(offset: random.below(1 << 20), bit: coin())
        }
    }

    mutating func registers() -> [UInt8] {
        (0..<random.below(4)).flatMap { _ in
            [UInt8(random.below(64)), UInt8(random.below(256)), 1 + UInt8(random.below(63))]
        }
    }

    mutating func delta() -> Delta {
        var delta = Delta()
        if random.below(10) == 0 {
            delta.packs = (0...random.below(3)).map { index in
                PatchPack(first: tick(2 * index + 1), last: tick(2 * index + 2), operations: [operation()])
            }
            return delta
        }
        delta.clears = coin()
        delta.beginsEpoch = delta.clears && random.below(8) == 0
        if delta.clears, random.below(4) == 0 { delta.seenAhead = VersionVector(stamps()) }
        if coin() { delta.resets = (0..<random.below(3)).map { _ in Reset(dot: stamp(), sum: amount()) } }
        if coin() { delta.base = Delta.NewBase(value: bytes(), deadline: coin() ? nil : deadline()) }
        if coin() {
            let amount = amount()
            delta.increment =
                coin()
                ? Delta.Increment(start: nil, sum: amount, amount: amount)
                : Delta.Increment(start: stamp(), sum: self.amount(), amount: amount)
        }
        if coin() {
            let flags = LifetimeMark.Flags(rawValue: UInt8(random.below(32)))
            let isTimed = !flags.isDisjoint(with: .deadlines) && coin()
            var change = LifetimeChange(flags: flags, deadline: isTimed ? deadline() : Lifetime.never)
            if coin() { change.life = stamps().first ?? .zero }
            delta.lifetime = change
            delta.removedMarks = stamps().map { MarkRemoval(dot: $0, roles: coin() ? .expire : .deadlines) }
            if !delta.clears, coin() { delta.horizon = max(deadline(), 1) }
        }
        if coin() {
            let target: PatchTarget = [.empty, .base(stamp()), .settled(stamp())][random.below(3)]
            delta.patches = Delta.NewPatches(target: target, operations: (0...random.below(3)).map { _ in operation() })
            if coin() { delta.patches?.epoch = stamp() }
        }
        return delta
    }
}

@Suite struct RecordCodecTests {
    @Test("Every delta reads back as itself, and half of it as nothing")
    func roundTrip() {
        var generator = Generator(random: SeededRandom(seed: 11))
        for round in 0..<5000 {
            let delta = generator.delta()
            if delta.isEmpty { continue }
            let key = DatabaseKey(database: generator.random.below(16), key: generator.bytes())
            let bytes = encoded(.key(key, delta))
            let (record, offset) = decoded(bytes + [7])
            #expect(record == .key(key, delta), "seed 11, round \(round)")
            #expect(offset == bytes.count)
            let short = decoded(Array(bytes.prefix(generator.random.below(bytes.count))))
            #expect(short.record == nil, "seed 11, round \(round), cut")
        }
        #expect(decoded(encoded(.clearDatabase(3))).record == .clearDatabase(3))
    }

    @Test("Marked scores, LSETs and packs are read only as commands write them")
    func marksAndPacks() {
        func isRead(_ name: String, _ change: (inout Delta) -> Void) -> Bool {
            var delta = Delta()
            change(&delta)
            let record = Record.key(testKey(name), delta)
            let read = decoded(encoded(record)).record
            #expect(read == nil || read == record)
            return read != nil
        }
        func score(_ name: String, yields: Bool = false) -> Bool {
            isRead(name) {
                $0.base = Delta.NewBase(value: [49], deadline: nil)
                $0.base?.scoreMark = .lowest
                $0.base?.yields = yields
            }
        }
        func listSet(_ name: String, _ target: PatchTarget, _ more: [PatchOperation] = []) -> Bool {
            isRead(name) { $0.patches = Delta.NewPatches(target: target, operations: [.replace([1])] + more) }
        }
        func packs(_ ranges: [(Stamp, Stamp)], _ operations: [PatchOperation] = [.append([1])], in name: String = "k")
            -> Bool
        {
            isRead(name) { $0.packs = ranges.map { PatchPack(first: $0, last: $1, operations: operations) } }
        }
        #expect(score("z:k") && !score("k") && !score("z:k", yields: true))
        #expect(listSet("l:k", .base(tick(1))) && !listSet("k", .base(tick(1))) && !listSet("l:k", .empty))
        #expect(!listSet("l:k", .base(tick(1)), [.append([1])]))
        let range = (tick(1), tick(2))
        #expect(packs([range, (tick(3), tick(4))]) && !packs([range], in: "l:k"))
        #expect(!packs([(tick(2), tick(2))]) && !packs([range, (tick(2), tick(4))]))
        #expect(!packs([(tick(1), tick(2, node: 2))]) && !packs([range, (tick(3, node: 2), tick(4, node: 2))]))
        #expect(!packs([range], []) && !packs([range], [.replace([1])]))
        #expect(!packs([range], [.overwriteBits(offset: 0, pairs: [1])]))
        #expect(!packs([range], [.overwriteBits(offset: Limits.valueBytesMax, pairs: [1, 1])]))
    }

    @Test("Hostile bytes are refused or mean what they say, and merging them does no harm", .longRunning)
    func fuzz() {
        var generator = Generator(random: SeededRandom(seed: 12))
        var accepted = 0
        for round in 0..<100_000 {
            var bytes: [UInt8]
            if round % 2 == 0 {
                bytes = (0..<generator.random.below(40)).map { _ in UInt8(generator.random.below(256)) }
            } else {
                let delta = generator.delta()
                bytes = encoded(.key(DatabaseKey(database: 0, key: [1]), delta))
                for _ in 0...generator.random.below(3) {
                    bytes[generator.random.below(bytes.count)] = UInt8(generator.random.below(256))
                }
            }
            guard let record = decoded(bytes).record else { continue }
            accepted += 1
            #expect(decoded(encoded(record)).record == record, "seed 12, round \(round)")
            guard case .key(let key, let delta) = record, round % 16 < 2 else { continue }
            // A valid patch at a high offset can allocate half a gigabyte, which this test avoids.
            let isSmall =
                delta.patches?.operations.allSatisfy {
                    switch $0 {
                    case .append, .raise, .replace: true
                    case .overwrite(let offset, _): offset < 1 << 16
                    case .setBit(let offset, _): offset < 1 << 19
                    case .overwriteBits(let offset, _): offset < 1 << 16
                    }
                } ?? true
            guard isSmall else { continue }
            var state = KeyState()
            var receiver = MergeContext()
            let frame = FrameContext(
                stamp: generator.stamp(), dependencies: VersionVector(), prev: .zero, cut: generator.stamp())
            state.merge(delta, of: key, in: frame, receiver: &receiver)
            _ = state.visible(at: 0)
            _ = state.cell.isSaturated
            state.settle(.distantFuture)
            _ = state.visible(at: .max)
        }
        #expect(accepted > 1000)
    }

    @Test("Changes that reach just as far as a value can be long are read, and none beyond")
    func limits() {
        let limit = Limits.valueBytesMax
        for beyond in [false, true] {
            let last = beyond ? limit : limit - 1
            for operation in [
                PatchOperation.overwrite(offset: last, bytes: [1]), .setBit(offset: last * 8, bit: true),
            ] {
                var delta = Delta()
                delta.patches = Delta.NewPatches(target: .empty, operations: [operation])
                #expect((decoded(encoded(.key(testKey("k"), delta))).record == nil) == beyond, "\(operation)")
            }
        }
    }

    @Test("The keyspace's shapes are what composing gives")
    func fastPaths() {
        func plain(_ body: (inout PlainRecord) -> Void) -> Delta? {
            var record = PlainRecord(CellPlace(database: 2, key: ByteView("key")))
            body(&record)
            return written { record.append(to: &$0) }
        }
        func written(_ body: (inout ByteBuffer) -> Void) -> Delta? {
            var buffer = ByteBuffer()
            body(&buffer)
            guard case .key(let key, let delta)? = decoded(buffer.array).record else { return nil }
            return key == DatabaseKey(database: 2, key: bytes("key")) ? delta : nil
        }
        let author = Delta.Author(stamp: Stamp(rawValue: 900), nowMilliseconds: 0, announcedCut: Stamp(rawValue: 500))
        let settled = KeyState(settledValue: bytes("5"), dot: Stamp(rawValue: 400), deadline: nil)
        func composed(_ operation: KeyOperation, _ before: KeyState = settled) -> Delta {
            var delta = Delta()
            delta.compose(operation, before: before, author: author)
            return delta
        }
        let key = ByteView("key")
        #expect(plain { $0.set(ByteView("v"), deadline: 77) } == composed(.set(bytes("v"), .at(77))))
        #expect(plain { $0.set(.empty, deadline: nil) } == composed(.set([], .none), KeyState()))
        for (createsKey, before) in [(false, settled), (true, KeyState())] {
            let increment = plain {
                $0.clears = createsKey
                $0.increment(by: -4)
            }
            #expect(increment == composed(.increment(-4), before))
        }
        #expect(plain { $0.clears = true } == composed(.clear))
        #expect(plain { $0.lifetime = LifetimeChange(expireAt: .max) } == composed(.setDeadline(nil)))
        for (target, before) in [(PatchTarget.settled(Stamp(rawValue: 400)), settled), (.empty, KeyState())] {
            #expect(
                written {
                    RecordCodec.appendPatch(
                        CellPlace(database: 2, key: key), target: target, .append, at: 0, ByteView("xy"), to: &$0)
                } == composed(.patch(.append(bytes("xy"))), before))
            #expect(
                written {
                    RecordCodec.appendPatch(
                        CellPlace(database: 2, key: key), target: target, .overwrite, at: 300, ByteView("xy"), to: &$0)
                } == composed(.patch(.overwrite(offset: 300, bytes: bytes("xy"))), before))
            #expect(
                written {
                    RecordCodec.appendPatch(
                        CellPlace(database: 2, key: key), target: target, .setBit, at: 9, .empty, to: &$0)
                } == composed(.patch(.setBit(offset: 9, bit: true)), before))
        }
    }

    @Test("A continued run")
    func continuedRun() {
        var state = KeyState()
        let first = Delta.Author(
            stamp: Stamp(tick: 5000, replica: Replica(node: 1)), nowMilliseconds: 0, announcedCut: .zero)
        var delta = Delta()
        delta.compose(.increment(4), before: state, author: first)
        state = state.applying(delta, author: first)
        let second = Delta.Author(
            stamp: Stamp(tick: 5001, replica: Replica(node: 1)), nowMilliseconds: 0, announcedCut: .zero)
        var next = Delta()
        next.compose(.increment(3), before: state, author: second)
        var buffer = ByteBuffer()
        var record = PlainRecord(CellPlace(database: 0, key: ByteView("k")))
        record.increment(by: 3, runStart: first.stamp, sum: 7)
        record.append(to: &buffer)
        #expect(decoded(buffer.array).record == .key(testKey("k"), next))
    }

    @Test("Hostile states are refused or can be used")
    func stateFuzz() {
        var generator = Generator(random: SeededRandom(seed: 13))
        var accepted = 0
        var state = KeyState()
        var receiver = MergeContext()
        for round in 0..<20_000 {
            if round % 50 == 0 {
                state = KeyState()
                receiver = MergeContext()
            }
            var delta = generator.delta()
            delta.patches = nil
            let frame = FrameContext(stamp: generator.stamp(), dependencies: VersionVector(), prev: .zero, cut: .zero)
            state.merge(delta, of: testKey("k"), in: frame, receiver: &receiver)
            var buffer = ByteBuffer()
            state.encode(to: &buffer)
            var bytes = buffer.array
            for _ in 0...generator.random.below(3) {
                bytes[generator.random.below(bytes.count)] = UInt8(generator.random.below(256))
            }
            let decoded = bytes.withView { view in
                var reader = ByteReader(view)
                return KeyState.decode(&reader)
            }
            guard var decoded else { continue }
            accepted += 1
            _ = decoded.visible(at: 0)
            decoded.settle(.distantFuture)
            _ = decoded.visible(at: .max)
        }
        #expect(accepted > 1000)
    }
}
