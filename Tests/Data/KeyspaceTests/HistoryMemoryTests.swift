/// Unsettled metadata counts as used memory, from its allocation until it is freed.
import A2Base
import A2CRDT
import Testing

@testable import A2Keyspace

extension UnsafeMutablePointer<Partition> {
    /// Adds up the memory that the entries own, and describes how the partition's counters differ from that; nil if
    /// they agree.
    var wrongMemory: String? {
        var owned = 0
        var shown = 0
        func count(_ entry: Entry) {
            if entry.kind == .shared { owned += entry.block.footprintBytes }
            guard entry.kind == .general else { return }
            owned += entry.general.takeUnretainedValue().stateBytes
            shown += entry.general.takeUnretainedValue().shownBytes
        }
        for database in 0..<pointee.databaseCount {
            var position: UInt64? = 0
            while let at = position {
                position = pointee.tables[database].visit(at) { slot in
                    let entry = slot.entry
                    if entry.kind == .collection {
                        owned += entry.structureBytes
                        entry.forEachCell(database: database) { count($1) }
                    } else {
                        count(entry)
                    }
                }
            }
        }
        let counted = (pointee.ownedBytes, pointee.shownBytes)
        return counted == (owned, shown) ? nil : "entries own \((owned, shown)) bytes, counted are \(counted)"
    }
}

@Suite struct HistoryMemoryTests {
    private static let keys = (0..<50).map { "key:\($0)" }
    private static let piece = [UInt8](repeating: 120, count: 10_000)

    private func append(_ bench: PartitionBench) {
        for name in Self.keys {
            for _ in 0..<2 {
                bench.with(Array(name.utf8)) { key in _ = Self.piece.withView { key.append($0) } }
                _ = bench.commit()
            }
        }
    }

    private var valueBytes: Int { 2 * Self.piece.count * Self.keys.count }

    @Test("The memory of a deleted hash counts as free at once, or eviction would continue until it is")
    func deletedCollection() {
        let bench = PartitionBench()
        let before = bench.partition.pointee.usedBytes
        bench.with(Array("h".utf8)) { key in
            key.context.pointee.drafts = true
            guard let hash = key.makeCollection(.hash) else { return }
            for number in 0..<3000 { Array("field:\(number)".utf8).withView { hash.element($0).set(.bytes($0)) } }
        }
        _ = bench.commit()
        bench.context.pointee.endDraft()
        let full = bench.partition.pointee.usedBytes - before
        #expect(full > 100_000)
        bench.with(Array("h".utf8)) { _ = $0.delete() }
        _ = bench.commit()
        bench.context.pointee.endDraft()
        #expect(bench.partition.pointee.footprintBytes - before > full / 2)
        #expect(bench.partition.pointee.usedBytes - before < full / 5)
        while bench.partition.pointee.freeAbandoned(bucketsMax: 16) {}
        #expect(bench.partition.pointee.usedBytes == bench.partition.pointee.footprintBytes)
    }

    @Test("Values in pieces count while a member is away, and as the plain ones they become when it is back")
    func pieces() {
        let bench = PartitionBench()
        bench.partition.pointee.startCounting()
        let before = bench.partition.pointee.footprintBytes
        append(bench)
        let waiting = bench.partition.pointee.footprintBytes - before
        #expect(waiting >= valueBytes, "\(waiting) of \(valueBytes) bytes")
        #expect(waiting < valueBytes * 3 / 2)
        for name in Self.keys { #expect(bench.with(Array(name.utf8)) { $0.visible } != nil) }
        #expect(bench.partition.wrongMemory == nil)
        let cut = bench.partition.pointee.latestOwnStamp.asCut
        bench.partition.pointee.adopt(cut: cut, settleCut: cut, fences: VersionVector())
        bench.partition.pointee.settleWhatIsStable(&bench.context.pointee)
        let settled = bench.partition.pointee.footprintBytes - before
        #expect(settled >= valueBytes && settled < valueBytes * 5 / 4, "\(settled) of \(valueBytes) bytes")
        #expect(bench.partition.wrongMemory == nil)
    }

    @Test("A value that was read is kept once more, and counted")
    func read() {
        let bench = PartitionBench()
        bench.partition.pointee.startCounting()
        append(bench)
        let before = bench.partition.pointee.footprintBytes
        for name in Self.keys { bench.with(Array(name.utf8)) { _ = $0.read() } }
        #expect(bench.partition.pointee.footprintBytes >= before + valueBytes)
        #expect(bench.partition.wrongMemory == nil)
    }

    @Test("History that is deleted, flushed or rolled back no longer counts", arguments: 0..<3)
    func gone(_ way: Int) {
        let bench = PartitionBench()
        bench.partition.pointee.startCounting()
        if way == 2 {
            for name in Self.keys { bench.set(name, "short") }
            let before = bench.partition.pointee.footprintBytes
            bench.context.pointee.drafts = true
            for name in Self.keys {
                bench.with(Array(name.utf8)) { key in _ = Self.piece.withView { key.append($0) } }
            }
            #expect(bench.partition.pointee.footprintBytes > before + valueBytes / 2)
            bench.partition.pointee.undoDraft(&bench.context.pointee)
            bench.context.pointee.endDraft()
            #expect(bench.partition.pointee.footprintBytes < before + 10_000)
        } else {
            append(bench)
            if way == 0 {
                for name in Self.keys {
                    bench.with(Array(name.utf8)) { _ = $0.delete() }
                    _ = bench.commit()
                }
            } else {
                bench.partition.pointee.flush(database: 0, &bench.context.pointee)
                _ = bench.commit()
            }
            #expect(bench.partition.pointee.footprintBytes < valueBytes / 10)
        }
        #expect(bench.partition.wrongMemory == nil)
    }
}
