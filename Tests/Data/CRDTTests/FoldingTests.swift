/// Writes that are folded into one: within a frame, and on a node that has settled before its peers.
import A2Base
import Testing

@testable import A2CRDT

@Suite struct FoldingTests {
    static let sizes = [2, 3]

    func cluster(_ size: Int, _ setup: (inout CRDTCluster) -> Void = { _ in }) -> CRDTCluster {
        var cluster = CRDTCluster(size)
        setup(&cluster)
        cluster.synchronize()
        return cluster
    }

    /// Checks on a copy of the cluster that every node shows `expected` for `key`, before and after settling.
    func expect(_ cluster: CRDTCluster, _ key: String, _ expected: String, line: Int = #line) {
        var cluster = cluster
        cluster.synchronize()
        let location = SourceLocation(fileID: #fileID, filePath: #filePath, line: line, column: 1)
        #expect(cluster.values(key) == [expected], sourceLocation: location)
        cluster.settleAll()
        #expect(cluster.values(key) == [expected], "after settling", sourceLocation: location)
    }

    @Test("A patch on a settled number lands on the same number everywhere")
    func patchOnFoldedCounter() {
        var cluster = cluster(2) {
            $0.write(0, "k", .set(bytes("10"), .none))
            $0.write(1, "k", .increment(5))
        }
        for _ in 0..<4 {
            cluster.now += 1
            for node in 0..<2 { cluster.write(node, []) }
            cluster.synchronize()
        }
        // Only one node has folded the increment when it appends.
        cluster.nodes[0].settle()
        #expect(cluster.nodes[0].state("k").compact != nil)
        cluster.write(0, "k", .patch(.append(bytes("0"))))
        expect(cluster, "k", "'150'")
    }

    @Test("One frame is its net effect: INCR; SET 5; INCR is 6")
    func netEffect() {
        var cluster = cluster(2) { $0.write(1, "k", .increment(9)) }
        cluster.write(0, [("k", .increment(1)), ("k", .set(bytes("5"), .none)), ("k", .increment(1))])
        expect(cluster, "k", "'6'")
        cluster.synchronize()
        cluster.write(0, [("k", .clear), ("k", .increment(2))])
        expect(cluster, "k", "'2'")
        cluster.write(0, [("n", .increment(1)), ("n", .clear), ("n", .set([1], .none)), ("n", .clear)])
        #expect(cluster.frames[0].last?.records.isEmpty == true)
    }

    @Test("Increments that together leave Int64 read as the largest, whichever node has settled", arguments: sizes)
    func overflow(size: Int) {
        var cluster = cluster(size)
        cluster.write(0, "k", .increment(.max))
        cluster.write(1, "k", .increment(.max))
        expect(cluster, "k", "'9223372036854775807'")
        cluster.synchronize()
        var settled = cluster
        settled.settleAll()
        for var cluster in [cluster, settled] {
            cluster.write(1, "k", .increment(-5))
            expect(cluster, "k", "'9223372036854775802'")
        }
    }
}
