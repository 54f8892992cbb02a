/// A base that is loaded beside its partition while it arrives.
import A2Base
import A2CRDT
import Testing

@testable import A2Keyspace

@Suite struct StagedBaseTests {
    private let nodes = pair()
    private var taker: UnsafeMutablePointer<Partition> { nodes[1].partition }
    private let names = (0..<100).flatMap { ["string\($0)", "counter\($0)", "set\($0)"] }

    init() {
        for index in 0..<100 {
            nodes[0].set("string\(index)", "v\(index)", 1, deadline: PartitionBench.start + 5000)
            nodes[0].increment("counter\(index)", 7, 2)
            nodes[0].change("set\(index)", adds: "abc", 3)
        }
        nodes[1].partition.pointee.phase = .filling
    }

    /// Feeds the first node's state to a base of the second, slice by slice.
    private func stage(afterEachPiece: () -> Void = {}) throws -> StagedBase {
        let context = nodes[1].bench.context
        let staged = StagedBase(for: taker, context.pointee)
        let base = try #require(staged)
        var export = StateExport(.everything)
        var isDone = false
        var piece = ByteBuffer()
        export.writeHead(nodes[0].partition, into: &piece)
        while !isDone {
            isDone = export.writeSlice(nodes[0].partition, bucketsMax: 2, into: &piece)
            base.load(piece.view, context.pointee)
            piece.removeAll()
            afterEachPiece()
        }
        return base
    }

    private func install(_ base: StagedBase, limit: Stamp = .distantFuture) -> StateJoinOutcome? {
        base.install(in: taker, limit: limit, nodes[1].bench.context)
    }

    @Test("The partition stays empty until the last step, and is then as after an ordinary join")
    func sameAsJoin() throws {
        var pieces = 0
        let base = try stage {
            pieces += 1
            let count = taker.pointee.keyCount
            #expect(count == 0)
        }
        #expect(pieces > 2)
        #expect(install(base) == nodes[2].take(from: nodes[0]))
        func summary(_ partition: UnsafeMutablePointer<Partition>) -> String {
            "\(partition.pointee.versions) \(partition.pointee.keyCount) \(partition.pointee.unsettled.count) "
                + "\(partition.pointee.earliestDeadlineMilliseconds) \(partition.pointee.owningEntries)"
        }
        #expect(summary(taker) == summary(nodes[2].partition))
        #expect(names.map(nodes[1].shown) == names.map(nodes[0].shown))
    }

    @Test("A frame that was applied meanwhile is not overwritten") func frameMeanwhile() throws {
        let base = try stage()
        nodes[2].set("other", "1", 4)
        #expect(nodes[1].receive(nodes[2].sent[0], PartitionBench.start + 5) == .applied)
        #expect(install(base) == nil)
        #expect(nodes[1].shown("other") == nodes[2].shown("other"))
    }

    @Test("A partition that has begun to serve is not replaced") func servingMeanwhile() throws {
        let base = try stage()
        taker.pointee.phase = .serving
        #expect(install(base) == nil)
    }

    @Test("Stamps beyond the limit change nothing, and the base can be installed later") func ahead() throws {
        let base = try stage()
        #expect(install(base, limit: .zero) == .ahead(nodes[0].partition.pointee.latestOwnStamp))
        #expect(nodes[1].shown("string1") == nodes[2].shown("string1"))
        #expect(install(base) != nil)
        #expect(nodes[1].shown("string1") == nodes[0].shown("string1"))
    }
}
