/// Fingerprints of a partition are equal for equal data, and find a key that was silently corrupted.
import A2Base
import A2CRDT
import Testing

@testable import A2Keyspace

private let start = PartitionBench.start

@Suite struct PartitionDigestTests {
    private let key = (UInt64(11), UInt64(12))

    private func filled(_ nodes: [FleetNode]) {
        for index in 0..<40 { nodes[0].set("key\(index)", "\(index)", Int64(index)) }
        nodes[0].increment("n", 5, 50)
        nodes[0].set("brief", "x", 51, deadline: start + 5000)
        nodes[0].write(start + 52) { bench in
            bench.with(Array("set".utf8)) { handle in
                handle.add([1])
                handle.add([2, 3])
            }
        }
    }

    @Test("Nodes with the same data have the same sums, those of the keys' own fingerprints")
    func sums() {
        let nodes = pair()
        filled(nodes)
        #expect(nodes[1].partition.pointee.digest(before: start, key: key).versions == 0)
        #expect(nodes[1].take(from: nodes[0]) == .joined(keysChanged: 45))
        let digests = nodes[..<2].map { $0.partition.pointee.digest(before: start + 1000, key: key) }
        #expect(digests[0] == digests[1])
        let buckets = nodes[0].partition.pointee.bucketSums(before: start + 1000, key: key)
        #expect(buckets.reduce(0, &+) == UInt32(truncatingIfNeeded: digests[0].sum))
        var sum: UInt128 = 0
        for name in (0..<40).map({ "key\($0)" }) + ["n", "brief", "set"] {
            nodes[0].bench.now = start + 1000
            sum &+= nodes[0].bench.with(Array(name.utf8)) { $0.fingerprint(key: key) } ?? 0
        }
        #expect(digests[0].sum == sum)
        // A key that expires by then is left out, without waiting for it to be reclaimed.
        let later = nodes[0].partition.pointee.digest(before: start + 5000, key: key)
        #expect(later.sum != digests[0].sum)
        #expect(later == nodes[1].partition.pointee.digest(before: start + 5000, key: key))
        var listed: UInt128 = 0
        for bucket in 0..<Slots.perPartition {
            for line in nodes[0].partition.pointee.keyDigests(bucket: bucket, before: start + 5000, key: key) {
                listed &+= line.fingerprint
            }
        }
        #expect(listed == later.sum)
    }

    @Test("Sums are worked out anew after a write, and a key spoiled in silence is found and mended")
    func repair() {
        let nodes = pair()
        filled(nodes)
        _ = nodes[1].take(from: nodes[0])
        let before = nodes[0].partition.pointee.digest(before: start + 1000, key: key)
        nodes[0].set("key7", "other", 60)
        #expect(nodes[0].partition.pointee.digest(before: start + 1000, key: key) != before)
        _ = nodes[1].take(from: nodes[0])
        for name in ["key7", "n", "set"] {
            let bench = nodes[1].bench
            let isDone = Array(name.utf8).withView {
                bench.partition.pointee.corrupt(database: 0, key: $0, &bench.context.pointee)
            }
            #expect(isDone)
        }
        var differing: [(database: Int, name: [UInt8])] = []
        let sums = nodes[..<2].map { $0.partition.pointee.digest(before: start + 1000, key: key) }
        #expect(sums[0].versions == sums[1].versions)
        let buckets = nodes[..<2].map { $0.partition.pointee.bucketSums(before: start + 1000, key: key) }
        for bucket in buckets[0].indices where buckets[0][bucket] != buckets[1][bucket] {
            let here = nodes[0].partition.pointee.keyDigests(bucket: bucket, before: start + 1000, key: key)
            let there = nodes[1].partition.pointee.keyDigests(bucket: bucket, before: start + 1000, key: key)
            for line in here where !there.contains(line) { differing.append((line.database, line.name)) }
        }
        #expect(differing.map { String(decoding: $0.name, as: UTF8.self) }.sorted() == ["key7", "n", "set"])
        var buffer = ByteBuffer()
        KeyStates.write(differing, of: nodes[0].partition.pointee, into: &buffer)
        let states = buffer.array
        let bench = nodes[1].bench
        func adopt(_ states: [UInt8], winsTies: Bool) -> (outcome: StateJoinOutcome, logged: [UInt8]) {
            var adopted = ByteBuffer()
            let outcome = states.withView {
                KeyStates($0).adopt(in: bench.partition, adopted: &adopted, bench.context) { place, own, theirs in
                    winsTies && CellTie(at: place, own: own, theirs: theirs, unixMilliseconds: start) != nil
                }
            }
            return (outcome, adopted.array)
        }
        #expect(adopt(states, winsTies: false).outcome == .joined(keysChanged: 0))
        let (outcome, logged) = adopt(states, winsTies: true)
        #expect(outcome == .joined(keysChanged: 3))
        // Corrupts a key again, as a snapshot from before the repair would. Replaying the logged repair must mend it.
        _ = bench.partition.pointee.corrupt(database: 0, key: ByteView("key7"), &bench.context.pointee)
        _ = logged.withView { KeyStates($0).replay(in: bench.partition, bench.context) }
        let mended = nodes[..<2].map { $0.partition.pointee.digest(before: start + 1000, key: key) }
        #expect(mended[0] == mended[1])
        for length in 0..<states.count { _ = adopt(Array(states[..<length]), winsTies: true) }
    }
}

extension Partition {
    mutating func digest(before milliseconds: Int64, key: (UInt64, UInt64)) -> PartitionDigest {
        complete(PartitionSurvey(.total, before: milliseconds, key: key)).digest
    }

    private static var buckets: KeyBuckets { KeyBuckets(count: Slots.perPartition, salt: 7) }

    mutating func bucketSums(before milliseconds: Int64, key: (UInt64, UInt64)) -> [UInt32] {
        complete(PartitionSurvey(.buckets(Self.buckets), before: milliseconds, key: key)).ranges
    }

    mutating func keyDigests(bucket: Int, before milliseconds: Int64, key: (UInt64, UInt64)) -> [KeyDigest] {
        complete(PartitionSurvey(.keys(Self.buckets, wanted: [bucket]), before: milliseconds, key: key)).keys
    }

    private mutating func complete(_ survey: PartitionSurvey) -> PartitionSurvey {
        var survey = survey
        withUnsafeMutablePointer(to: &self) { _ = survey.advance($0, stepsMax: .max) }
        return survey
    }
}
