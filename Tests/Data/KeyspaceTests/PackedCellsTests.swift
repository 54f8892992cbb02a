/// Fuzzes the block codecs against a plain array of cells. `A2_RUNS` sets the number of seeds of each layout.
import A2Base
import A2CRDT
import A2TestSupport
import Foundation
import Testing

@testable import A2Keyspace

private struct ModelCell: Equatable {
    var name: [UInt8]
    var stamp = Stamp.zero
    var text: [UInt8] = []
    var isCounter = false

    var score: UInt64 { (text.withView { Double(text: $0) } ?? 0).orderedBits }
}

extension ModelCell {
    /// Reads the cell through an `Entry`, as export and unpacking do.
    init(_ cell: PackedCell) {
        self.init(name: cell.name.array)
        cell.withEntry {
            stamp = $0.stamp
            text = $0.text
            isCounter = $0.kind == .integer
        }
    }
}

private struct Fuzzer: ~Copyable {
    let type: ValueType
    let packing: Packing
    var random: SeededRandom
    var cells: PackedCells
    let arena: Arena
    let memory: BlockMemory
    /// In the order that the layout promises, if it promises one.
    var model: [ModelCell] = []
    var clock = Stamp(tick: 1 << 48, replica: Replica(node: 1))
    /// Pushes and generated ids, instead of hostile names.
    var isOrderly = true
    var number: UInt64 = 0
    static let hashSeed: UInt64 = 5

    init(_ type: ValueType, _ packing: Packing, seed: UInt64) {
        self.type = type
        self.packing = packing
        random = SeededRandom(seed: seed)
        let arena = Arena(pages: .heap)
        // AddressSanitizer knows the bounds only of blocks in the heap.
        memory = seed % 3 == 0 ? arena.blocks : .heap
        self.arena = arena
        cells = PackedCells(type, packing, hashSeed: Self.hashSeed, memory: memory)
    }

    mutating func choose<Value>(_ values: [Value]) -> Value { values[random.below(values.count)] }

    mutating func bytes() -> [UInt8] {
        let count = isOrderly ? 3 + random.below(3) : choose([0, 1, 22, 23, 127, 128, 223, 224, 255, 256, 900, 961])
        return [UInt8](repeating: UInt8(truncatingIfNeeded: random.next()), count: count)
    }

    mutating func digits() -> [UInt8] {
        let any = Int64(truncatingIfNeeded: random.next()) >> Int64(random.below(64))
        return Array(choose(["\(any)", "\(any)", "\(any)", "-0", "007", "\(Int64.min)", "\(Int64.max)", "1.5"]).utf8)
    }

    mutating func nextStamp() -> Stamp {
        let ticks: UInt64 = choose(isOrderly ? [0, 1, 1, 3, 4096, 4090] : [1, 63, 256, 1 << 29, 1 << 43])
        let replica = isOrderly ? clock.replica : Replica(rawValue: choose([1, 1, 2, 1023]))
        clock = Stamp(tick: (clock.tick + ticks) % Stamp.tickMax, replica: replica)
        number = ticks == 0 ? number + 1 : 0
        return isOrderly || random.below(4) > 0 ? clock : Stamp(rawValue: random.next() >> choose([0, 1, 20]))
    }

    mutating func listName() -> [UInt8] {
        var name = ByteBuffer()
        let place = isOrderly ? choose([0, model.count]) : random.below(model.count + 1)
        let left = place > 0 ? model[place - 1].name : nil
        let right = place < model.count ? model[place].name : nil
        let number = isOrderly ? number : choose([0, 239, 240, 256, 1 << 40, .max])
        (left ?? []).withView { leftView in
            (right ?? []).withView {
                ListName.write(
                    to: &name, left: left == nil ? nil : leftView, right: right == nil ? nil : $0, clock, number: number
                )
            }
        }
        var bytes = name.array
        if !isOrderly, random.below(4) == 0 { bytes[random.below(bytes.count)] = choose([0, 1, 3, 15, 240, 255]) }
        return bytes
    }

    /// The root, or an edit of one of a few nodes. Long names share a part of their rest too.
    mutating func documentName() -> [UInt8] {
        if random.below(20) == 0 { return ValueType.rootCellName.array }
        var rest = ByteBuffer()
        ListName.write(to: &rest, left: nil, right: nil, clock, number: number)
        let node = [UInt8](repeating: choose([0, 36, 37, 255]), count: NamePrefixes.bytesMin)
        if isOrderly { return node + rest.array }
        return node + repeatElement(3, count: choose([0, 1, 63, 64, 100]))
            + (random.below(2) == 0 ? rest.array : bytes())
    }

    mutating func streamCell() -> ModelCell {
        let id =
            isOrderly
            ? StreamID(UInt64(clock.unixMilliseconds), UInt64(clock.counter) << 10)
            : StreamID(random.next() >> choose([0, 22, 62]), random.next() >> choose([0, 63]))
        var value = ByteBuffer()
        let pairs = isOrderly ? 1 : random.below(4)
        StreamEntry.begin(
            number: isOrderly ? UInt64(model.count) : random.next() >> choose([0, 10, 60]), partCount: 2 * pairs,
            in: &value)
        for index in 0..<2 * pairs {
            let part = index % 2 == 0 ? [UInt8(random.below(isOrderly ? 1 : 30))] : bytes()
            value.append(varint: part.count)
            value.append(part)
        }
        var text = value.array
        if !isOrderly, random.below(4) == 0 { text[random.below(min(text.count, 6))] = choose([0, 1, 128, 255]) }
        return ModelCell(name: StreamName.withEntry(id, lane: choose([1, 1, 1, 2, 0x7FFF])) { $0.array }, text: text)
    }

    mutating func newCell() -> ModelCell {
        let stamp = nextStamp()
        var cell: ModelCell
        switch type {
        case .stream: cell = streamCell()
        case .list: cell = ModelCell(name: listName(), text: bytes())
        case .json: cell = ModelCell(name: documentName(), text: bytes())
        default:
            cell = ModelCell(name: random.below(2) == 0 ? digits() : bytes())
            if type != .set { cell.text = random.below(2) == 0 ? digits() : bytes() }
            cell.isCounter = random.below(3) == 0 && cell.text.withView { $0.canonicalInteger } != nil
        }
        if !model.isEmpty, random.below(8) == 0 { cell.name = choose(model).name }
        cell.stamp = stamp
        return cell
    }

    func locate(_ name: ByteView) -> PackedCells.Spot { cells.locate(name, keyHash(name, seed: Self.hashSeed)) }

    mutating func put(_ new: ModelCell) throws {
        let former = model.firstIndex { $0.name == new.name }
        let isPut = try new.name.withView { name in
            try new.text.withView { text in
                var cell = PackedCell(name: name, stamp: new.stamp, text: text)
                if new.isCounter {
                    cell.kind = .integer
                    cell.number = text.canonicalInteger ?? 0
                    cell.text = .empty
                }
                let spot = locate(name)
                try #require(spot.stamp == former.map { model[$0].stamp })
                guard cells.put(cell, at: spot) else { return false }
                let found = PackedCell.withScratch { cells.cell(at: locate(name), $0).map { ModelCell($0) } }
                try #require(found == new)
                return true
            }
        }
        guard isPut else {
            let mayRefuse =
                new.name.count + new.text.count > packing.cellBytesMax || new.name.count > NamedBlock.nameBytesMax
                || type == .sortedSet && model.count == packing.smallCellsMax
            return try #require(mayRefuse)
        }
        if let former { model.remove(at: former) }
        let place = model.firstIndex { other in
            type == .sortedSet && other.score != new.score
                ? other.score > new.score : type.isOrdered && new.name.lexicographicallyPrecedes(other.name)
        }
        model.insert(new, at: place ?? (type.isOrdered ? nil : former) ?? model.count)
    }

    mutating func remove() {
        let place = isOrderly ? choose([0, model.count - 1]) : random.below(model.count)
        model.remove(at: place).name.withView { cells.remove(at: locate($0)) }
        // These searches begin at the bookmark that the removal has left.
        for neighbour in model[max(place - 1, 0)..<min(place + 1, model.count)] {
            let stamp = neighbour.name.withView { locate($0).stamp }
            #expect(stamp == neighbour.stamp)
        }
    }

    mutating func removeByStamp() throws {
        let limit = choose(model).stamp
        let bit = UInt64(10 + random.below(3))
        func isRemoved(_ stamp: Stamp) -> Bool { stamp <= limit && stamp.rawValue >> bit & 3 == 0 }
        var removed: [ModelCell] = []
        cells.removeAll(where: isRemoved) { removed.append(ModelCell($0)) }
        try #require(sorted(removed) == sorted(model.filter { isRemoved($0.stamp) }))
        model.removeAll { isRemoved($0.stamp) }
    }

    mutating func closeAndOpen() {
        guard cells.isClosable else { return }
        let stamp = choose([clock, model[0].stamp])
        let bytes = PackedCell.withScratch { head in
            var out = head
            let rest = cells.encodeClosed(entryStamp: stamp, to: &out)
            return ByteView(start: head, count: out - head).array + rest.array
        }
        _ = cells.free()
        cells = PackedCells(type, packing, hashSeed: Self.hashSeed, memory: memory)
        bytes.withView { cells.decodeClosed($0, entryStamp: stamp, hasValues: type != .set) }
    }

    /// Calls `shareStamps`, and checks that a cell's stamp can only rise to a settled stamp of the same replica.
    mutating func share() throws {
        guard type == .set, cells.isSmall else { return }
        let cut = choose(model).stamp
        let latest = VersionVector(model.map(\.stamp).filter { $0 <= cut }.sorted())
        cells.shareStamps(upTo: cut)
        let shared = all
        try #require(shared.map(\.name) == model.map(\.name))
        for (new, old) in zip(shared, model) where new.stamp != old.stamp {
            try #require(old.stamp <= cut && new.stamp == latest[old.stamp.replica])
        }
        model = shared
    }

    func sorted(_ cells: [ModelCell]) -> [ModelCell] { cells.sorted { $0.name.lexicographicallyPrecedes($1.name) } }

    var all: [ModelCell] {
        var all: [ModelCell] = []
        cells.forEach { all.append(ModelCell($0)) }
        return all
    }

    mutating func check() throws {
        let found = all
        let count = cells.count
        let latest = cells.latestStamp()
        try #require(count == model.count && latest == (model.map(\.stamp).max() ?? .zero))
        if type.isOrdered || cells.isSmall {
            try #require(found == model)
        } else {
            try #require(sorted(found) == sorted(model))
        }
        guard type.isOrdered, !model.isEmpty else { return }
        let start = random.below(model.count)
        var backwards: [ModelCell] = []
        cells.visit(0..<start + 1, reversed: true) {
            backwards.append(ModelCell($0))
            return true
        }
        try #require(backwards.reversed() == Array(model[...start]))
        guard type != .sortedSet else { return }
        let hasRoot = cells.sequence.hasRoot
        try #require(type != .json || hasRoot == model.contains { $0.name == ValueType.rootCellName.array })
        if type == .list {
            var texts: [[UInt8]] = []
            cells.sequence.visitTexts(start..<model.count, reversed: false) {
                texts.append($0.array)
                return true
            }
            try #require(texts == model[start...].map(\.text))
        }
        let absent = newCell().name
        let places = [model[start].name, absent].map { $0.withView { cells.sequence.countBefore($0) } }
        try #require(places == [start, model.count { $0.name.lexicographicallyPrecedes(absent) }])
    }

    /// Stages collections in the way that `PreparedStore` does.
    mutating func stage() throws {
        for _ in 0..<20 {
            var cell = newCell()
            cell.stamp = .zero
            try put(cell)
        }
        cells.setStamps(to: clock)
        for index in model.indices { model[index].stamp = clock }
    }

    mutating func run(steps: Int) throws {
        if random.below(2) == 0 { try stage() }
        for step in 0..<steps {
            if step % 50 == 0 { isOrderly = random.below(3) > 0 }
            let die = model.isEmpty ? 0 : random.below(100)
            switch die {
            case 0..<(step < steps * 2 / 3 ? 85 : 10): try put(newCell())
            case 97: try removeByStamp()
            case 98: try share()
            default: remove()
            }
            if !model.isEmpty, random.below(8) == 0 { closeAndOpen() }
            var mover = BlockRelocator(memory, scope: .everything, stepsMax: .max)
            var index = 0
            while cells.moveBlock(at: index, &mover) { index += 1 }
            if step % (steps / 12) == 0 { try check() }
        }
        try check()
        while !cells.free(blocksMax: 3) {}
        let footprintBytes = cells.footprintBytes
        let blockBytes = arena.allocator.pointee.blockBytes
        try #require(footprintBytes == 0 && blockBytes == 0)
    }
}

@Suite struct PackedCellsTests {
    @Test(
        "Blocks give back the names, stamps and values that they got",
        arguments: [ValueType.set, .hash, .sortedSet, .list, .stream, .json])
    func fuzz(type: ValueType) {
        for seed in Search.seeds(count: 4) {
            var fuzzer = Fuzzer(type, seed % 4 == 3 ? .standard : .tiny, seed: seed)
            do { try fuzzer.run(steps: seed % 4 == 3 ? 600 : 240) } catch { Issue.record("seed \(seed) of \(type)") }
        }
    }
}
