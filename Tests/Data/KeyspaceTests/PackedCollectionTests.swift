/// Collections in blocks: their memory, their order, and walks that pause while cells change their form.
import A2Base
import A2CRDT
import Testing

@testable import A2Keyspace

extension PartitionBench {
    fileprivate func change(_ type: ValueType, drafts: Bool = false, _ body: (CollectionHandle) -> Void) {
        context.pointee.drafts = drafts
        with([107]) { $0.makeCollection(type).map(body) }
        _ = commit()
    }

    fileprivate func add(_ number: Int, to type: ValueType) {
        change(type) { cells in
            Array("\(number)".utf8).withView { text in
                switch type {
                case .list: cells.push(.bytes(text), number % 3 == 0 ? .left : .right)
                case .set: _ = cells.add(text)
                default: cells.set(text, to: .bytes(text))
                }
            }
        }
    }

    /// The bytes of the collection's entry if it is a `ClosedCollection`; otherwise empty. While its marks wait to
    /// settle, the unused bytes after them are left out.
    fileprivate var closedBytes: [UInt8] {
        guard let owner, owner.isClosed else { return [] }
        let bytes = Array(UnsafeRawBufferPointer(start: owner.address, count: owner.allocatedBytes))
        guard owner.waits, case let (marks?, cells) = ClosedCollection(owner: owner).parts else { return bytes }
        // The header has the length of the value at offset 16.
        var kept = Array(bytes[...(owner.valueAddress - owner.address)])
        kept.removeSubrange(16..<20)
        return [kept, Array("\(marks.stamp)".utf8), marks.value.array, cells.array].flatMap { $0 }
    }

    fileprivate func settleAll() {
        let cut = partition.pointee.latestOwnStamp
        partition.pointee.adopt(cut: cut, settleCut: cut, fences: VersionVector())
        partition.pointee.settleWhatIsStable(&context.pointee)
    }

    fileprivate var owner: Entry? {
        [107].withView { partition.pointee.values(0, $0, partition.pointee.hash(of: $0)).anyCollection?.entry }
    }
}

@Suite struct PackedCollectionTests {
    @Test(
        "A small collection is one allocation, also after a read", arguments: [ValueType.hash, .set, .sortedSet, .list])
    func closes(type: ValueType) {
        let bench = PartitionBench()
        bench.partition.pointee.startCounting()
        for number in 0..<20 { bench.add(number, to: type) }
        bench.with([107]) { $0.setDeadline(milliseconds: bench.now + 1000) }
        _ = bench.commit()
        let bytes = bench.partition.pointee.footprintBytes
        #expect(bench.with([107]) { $0.peekCollection()?.count } == 20)
        #expect(
            bench.partition.pointee.arena.liveBytes < Arena.roundedUp(Collection.bytes) + 100,
            "a read has unpacked cells")
        _ = bench.commit()
        #expect(bench.owner?.isClosed == true && (bench.owner?.footprintBytes ?? .max) < 260)
        #expect(bench.partition.pointee.footprintBytes == bytes && bench.partition.wrongMemory == nil)
    }

    @Test("A write inside the entry leaves the same records and bytes as one that opens the hash", arguments: 0..<8)
    func closedHash(seed: Int) throws {
        let benches = [PartitionBench(), PartitionBench()]
        var random = SeededRandom(seed: UInt64(seed))
        var directCount = 0
        var movedCount = 0
        for bench in benches {
            if seed & 1 == 1 { bench.partition.pointee.startCounting() }
            if seed & 2 == 2 { bench.partition.pointee.setPacking(.tiny) }
        }
        for step in 0..<300 {
            let name = Array("f\(random.below(seed & 2 == 2 ? 3 : 24))".utf8)
            let text = random.below(3) == 0 ? Array("\(step)".utf8) : [UInt8](repeating: 120, count: random.below(16))
            let action = random.below(30)
            let pause = [0, 0, 1, 5, 200_000][random.below(5)] as Int64
            let results = benches.map { bench -> [[UInt8]] in
                bench.now += pause
                bench.with([107]) { key in
                    if action == 0 {
                        _ = key.delete()
                        return
                    }
                    if action < 6, bench === benches[0], ClosedHash.moveDeadline(of: key, to: bench.now + 900_000) {
                        movedCount += 1
                        return
                    }
                    if action < 6, key.exists { return key.setDeadline(milliseconds: bench.now + 900_000) }
                    name.withView { name in
                        text.withView { text in
                            if bench === benches[0], ClosedHash.set(0..<1, in: key, field: { _ in (name, text) }) != nil
                            {
                                directCount += 1
                                return
                            }
                            key.makeCollection(.hash)?.set(name, to: .bytes(text))
                        }
                    }
                }
                let records = bench.commit()?.records ?? []
                if step % 8 == 0 { bench.settleAll() }
                return [records, bench.closedBytes]
            }
            try #require(results[0] == results[1], "seed \(seed), step \(step)")
        }
        #expect(directCount > 50 && benches[0].partition.wrongMemory == nil, "seed \(seed)")
        #expect(movedCount > 0 || seed & 1 == 0, "seed \(seed)")
    }

    @Test("HINCRBY and HSETNX in a block leave the records and cells that they leave in entries", arguments: 0..<4)
    func directWrites(seed: Int) throws {
        let benches = Packing.allCases.map { packing in
            let bench = PartitionBench()
            bench.partition.pointee.setPacking(packing)
            if seed == 3 { bench.partition.pointee.startCounting() }
            return bench
        }
        var random = SeededRandom(seed: UInt64(seed))
        for step in 0..<300 {
            let name = Array("f\(random.below(20))".utf8)
            let text = Array(
                ["7", "-0", "x", "\(Int64.max - 1)", String(repeating: "y", count: 45)][random.below(5)].utf8)
            let action = random.below(5)
            let amount = [1, -3, .min][random.below(3)] as Int64
            let results = benches.map { bench -> [String] in
                let reply: String? = bench.with([107]) { key in
                    guard let hash = key.makeCollection(.hash) else { return nil }
                    return name.withView { name in
                        switch action {
                        case 0: text.withView { text in "\(hash.setIfMissing(name) { .bytes(text) })" }
                        case 1: "\(hash.remove(name))"
                        case 2: text.withView { "\(hash.set(name, to: .bytes($0)))" }
                        default: "\(Result { try hash.increment(name, by: amount) })"
                        }
                    }
                }
                var result = ["\(reply ?? "") \(bench.commit()?.records ?? [])"]
                if step % 8 == 0 { bench.settleAll() }
                guard step % 20 == 0 else { return result }
                bench.owner?.forEachCell(database: 0) { place, entry in
                    result.append(
                        "\(place.element.string) \(entry.kind) \(entry.stamp) \(entry.isUnsettled ? [] : entry.text)")
                }
                return result.sorted()
            }
            try #require(results.allSatisfy { $0 == results[0] }, "seed \(seed), step \(step)")
        }
        #expect(benches.allSatisfy { $0.partition.wrongMemory == nil }, "seed \(seed)")
    }

    @Test("A field keeps its place while it is a counter, and moves to the end once it was removed")
    func fieldOrder() {
        let bench = PartitionBench()
        bench.partition.pointee.startCounting()
        for number in [3, 1, 2] { bench.add(number, to: .hash) }
        bench.change(.hash) { _ = try? $0.elementToChange(ByteView("3")).increment(by: 1) }
        bench.change(.hash, drafts: true) { hash in
            _ = hash.remove(ByteView("1"))
            for name in [ByteView("0"), ByteView("1"), ByteView("2")] { hash.set(name, to: .bytes(.empty)) }
        }
        var names: [String] = []
        bench.with([107]) { $0.peekCollection()?.forEach { names.append($0.name.string) } }
        #expect(names == ["3", "2", "0", "1"])
    }

    @Test("Settled members share a stamp, but not across an expiry horizon", arguments: [false, true])
    func sharing(hasHorizon: Bool) {
        let bench = PartitionBench()
        bench.partition.pointee.startCounting()
        for number in 0..<20 {
            bench.now += 10
            bench.add(number, to: .set)
        }
        if hasHorizon {
            bench.with([107]) { $0.setDeadline(milliseconds: bench.now + 1) }
            _ = bench.commit()
        }
        let cut = Stamp(
            tick: bench.partition.pointee.latestOwnStamp.tick + 1 << 20, replica: bench.partition.pointee.replica)
        bench.partition.pointee.adopt(cut: cut, settleCut: cut, fences: VersionVector())
        bench.partition.pointee.settleWhatIsStable(&bench.context.pointee)
        var stamps: Set<Stamp> = []
        bench.owner?.forEachCell(database: 0) { if $0.part == .element { stamps.insert($1.stamp) } }
        #expect(stamps.count == (hasHorizon ? 20 : 1))
    }

    @Test("A paused walk visits each lasting cell once", arguments: [ValueType.hash, .list], 0..<4 as Range<UInt64>)
    func pausedWalk(type: ValueType, seed: UInt64) {
        let bench = PartitionBench(seed: seed)
        var random = SeededRandom(seed: seed)
        bench.partition.pointee.setPacking(.tiny)
        bench.partition.pointee.leaveOut(.takesLargePaths)
        for number in 0..<40 { bench.add(number, to: type) }
        var lasting: [[UInt8]] = []
        bench.owner?.forEachCell(database: 0) { place, _ in lasting.append(place.element.array) }
        var cursor = CellCursor()
        var visits = [[UInt8]: Int]()
        var added = 0
        while !cursor.isAtEnd(bench.partition) {
            cursor.step(bench.partition, reads: { _ in true }) { place, _ in
                visits[place.element.array, default: 0] += 1
            }
            // A long value is loose, and a short one packed.
            let value = [UInt8](repeating: 120, count: random.below(2) * 50)
            let name = lasting[random.below(lasting.count)]
            bench.change(type) { cells in
                name.withView { name in value.withView { _ = cells.set(name, to: .bytes($0)) } }
            }
            added += 1
            if added < 40 { bench.add(100 + added, to: type) }
        }
        #expect(lasting.allSatisfy { visits[$0] == 1 } && bench.partition.wrongMemory == nil, "seed \(seed)")
    }
}
