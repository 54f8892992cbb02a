/// Which snapshots are kept for an undo.
import A2Base
import Testing

@testable import A2Storage

@Suite struct RetentionTests {
    @Test(
        "The newest start before the wanted time stays, and so do the newest snapshots",
        arguments: [
            (150, 100, 0), (200, 200, 2000), (399, 300, 3000), (.max, 400, 4000),
        ] as [(Int64, Int64, UInt64)])
    func byAge(wanted: Int64, reach: Int64, logFrom: UInt64) {
        var manifest = Manifest()
        manifest.beganEmptyUnixMilliseconds = 100
        for number: UInt64 in 2...5 {
            let facts = SnapshotFacts(
                number: number, start: number * 1000, end: number * 1000, createdUnixMilliseconds: Int64(number) * 100,
                bytes: 1, keys: 1)
            _ = manifest.add(facts, keeping: .max, durablePosition: facts.end)
        }
        while let shorter = manifest.withoutOldest(keeping: 2, reaching: wanted) { manifest = shorter }
        #expect(manifest.undoReachUnixMilliseconds == reach)
        #expect(manifest.logNeededFrom == logFrom)
        #expect(manifest.logStart(ofNewest: 2) == 4000)
    }

    @Test("The manifest keeps a snapshot's size before compression", arguments: [10, 500] as [UInt64])
    func uncompressedSize(bytes: UInt64) throws {
        var facts = SnapshotFacts(number: 1, start: 0, end: 0, createdUnixMilliseconds: 1, bytes: 10, keys: 1)
        facts.uncompressedBytes = bytes
        var manifest = Manifest()
        _ = manifest.add(facts, keeping: 1, durablePosition: 0)
        let decoded = manifest.encode().withView { try? Manifest.decode($0, path: "manifest") }
        #expect(decoded?.snapshots == [facts])
    }

    @Test("History is bounded by the largest snapshot, which a flush does not shrink, and by the floor")
    func bySize() {
        var retention = SnapshotRetention(count: 2, reachUnixMilliseconds: 7)
        #expect(retention.reachUnixMilliseconds(snapshotBytes: [1], logBytes: 9999) == 7)
        retention.ratio = 4
        retention.floorBytes = 100
        #expect(retention.reachUnixMilliseconds(snapshotBytes: [1, 1], logBytes: 98) == 7)
        #expect(retention.reachUnixMilliseconds(snapshotBytes: [1, 1], logBytes: 99) == .max)
        #expect(retention.reachUnixMilliseconds(snapshotBytes: [1000, 1, 1], logBytes: 2998) == 7)
        #expect(retention.reachUnixMilliseconds(snapshotBytes: [1000, 1, 1], logBytes: 2999) == .max)
    }
}
