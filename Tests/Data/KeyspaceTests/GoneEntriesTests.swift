/// Keys that are gone are not counted, however long their history stays because a member is away.
import A2Base
import A2CRDT
import Testing

@testable import A2Keyspace

extension UnsafeMutablePointer<Partition> {
    /// Checks the counts of the tables by visiting every entry.
    func miscountedEntries(_ nowMilliseconds: Int64) -> String? {
        for database in 0..<pointee.databaseCount {
            var gone = 0
            var goneVolatile = 0
            var wrong = 0
            var position: UInt64? = 0
            while let at = position {
                position = pointee.tables[database].visit(at) { slot in
                    let entry = slot.entry
                    if entry.isGone { gone += 1 }
                    if entry.isGone, entry.hasDeadline { goneVolatile += 1 }
                    let hash = pointee.hash(of: entry.key)
                    // Skips names that have a deadline, because an expired entry is marked as gone only when a read or
                    // the sweep visits it.
                    let timed = pointee.tables[database].find(hash) { $0.hasDeadline && $0.matches(entry.key) }
                    if timed != nil { return }
                    // A name can have several values, of which readers see only the winner. The others must be marked
                    // as gone.
                    let shown = pointee.values(database, entry.key, hash).winner(at: nowMilliseconds)
                    let isHidden = shown.map { $0.address != entry.address } ?? false
                    if entry.isGone != (isHidden || entry.isExpired(at: nowMilliseconds)) { wrong += 1 }
                }
            }
            let counted = (pointee.tables[database].goneCount, pointee.tables[database].goneVolatileCount)
            if counted != (gone, goneVolatile) || wrong > 0 {
                return "database \(database) counts \(counted), not \((gone, goneVolatile)), \(wrong) wrong"
            }
        }
        return nil
    }
}

@Suite struct GoneEntriesTests {
    private func counts(_ bench: PartitionBench) -> [Int] {
        [bench.partition.pointee.count(database: 0), bench.partition.pointee.volatileCount(database: 0)]
    }

    private func delete(_ bench: PartitionBench, _ name: String) {
        bench.with(Array(name.utf8)) { _ = $0.delete() }
        _ = bench.commit()
    }

    private func increment(_ bench: PartitionBench, _ name: String) {
        bench.with(Array(name.utf8)) { _ = try? $0.increment(by: 1) }
        _ = bench.commit()
    }

    private func append(_ bench: PartitionBench, _ name: String) {
        bench.with(Array(name.utf8)) { key in _ = Array("text".utf8).withView { key.append($0) } }
        _ = bench.commit()
    }

    @Test("Deleted keys are not counted while a member lacks their removal")
    func deleted() {
        let bench = PartitionBench()
        bench.partition.pointee.startCounting()
        for name in ["a", "b"] {
            increment(bench, name)
            bench.set(name + "s", "1")
            append(bench, name + "p")
            append(bench, name + "p")
        }
        // The reset of a peer's increment stays until that peer has applied it.
        let peer = PartitionBench(node: 2)
        peer.partition.pointee.startCounting()
        peer.with(Array("a".utf8)) { _ = try? $0.increment(by: 1) }
        #expect(peer.commit().map { bench.receive($0.frame, $0.records) } == .applied)
        #expect(counts(bench) == [6, 0])
        for name in ["a", "as", "ap"] { delete(bench, name) }
        #expect(counts(bench) == [3, 0])
        #expect(bench.partition.pointee.keyCount > 3)
        increment(bench, "a")
        append(bench, "ap")
        #expect(counts(bench) == [5, 0])
        bench.partition.pointee.flush(database: 0, &bench.context.pointee)
        _ = bench.commit()
        #expect(counts(bench) == [0, 0])
        #expect(bench.partition.miscountedEntries(bench.now) == nil)
    }

    @Test("Expired keys are not counted while a member may lack their deadline")
    func expired() {
        let bench = PartitionBench()
        bench.partition.pointee.startCounting()
        for number in 0..<100 { bench.set("k\(number)", "1", deadline: bench.now + 10) }
        increment(bench, "c")
        bench.with(Array("c".utf8)) { $0.setDeadline(milliseconds: bench.now + 10) }
        _ = bench.commit()
        bench.set("stays", "1", deadline: bench.now + 100_000)
        #expect(counts(bench) == [102, 102])
        bench.now += 20
        while bench.partition.pointee.sweepExpired(bucketsMax: 8, &bench.context.pointee) {}
        #expect(counts(bench) == [1, 1])
        #expect(bench.partition.pointee.keyCount == 102)
        // A new value in the entry of an expired one.
        bench.set("k1", "2", deadline: bench.now + 10)
        bench.set("k2", "2")
        increment(bench, "c")
        #expect(counts(bench) == [4, 2])
        #expect(bench.partition.miscountedEntries(bench.now) == nil)
    }

    @Test("A watched key that is gone already is not written by a flush, here or at a peer")
    func watch() {
        let one = PartitionBench(node: 1)
        let two = PartitionBench(node: 2)
        for bench in [one, two] { bench.partition.pointee.startCounting() }
        increment(one, "gone")
        delete(one, "gone")
        one.set("expired", "1", deadline: one.now + 10)
        one.set("there", "1")
        one.now += 10
        increment(two, "gone")
        delete(two, "gone")
        increment(two, "there")
        func watch(_ bench: PartitionBench, _ client: UInt64, _ name: String) {
            Array(name.utf8).withView {
                bench.partition.pointee.watch(client: client, database: 0, key: $0, &bench.context.pointee)
            }
        }
        func fails(_ bench: PartitionBench) -> [Bool] {
            (1...3).map { bench.partition.pointee.watchFailed(client: $0, &bench.context.pointee) }
        }
        for bench in [one, two] {
            for (client, name) in [(1, "gone"), (2, "expired"), (3, "there")] { watch(bench, UInt64(client), name) }
        }
        one.partition.pointee.flush(database: 0, &one.context.pointee)
        guard let flush = one.commit() else {
            Issue.record("a flush that writes nothing")
            return
        }
        #expect(fails(one) == [false, false, true])
        let next = FrameContext(
            stamp: flush.frame.stamp, dependencies: two.partition.pointee.versions, prev: .zero, cut: .zero)
        var clear = ByteBuffer()
        RecordCodec.appendClearDatabase(database: 0, to: &clear)
        #expect(two.receive(next, clear.array) == .applied)
        #expect(fails(two) == [false, false, true])
    }
}
