/// A large spread cluster with the shipping intervals: it doubles under writes, idles, and loses a zone.
/// A2_SIM_NODES sets its size; without it the suite is skipped, because it takes minutes.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2RESP
import A2Replication
import A2TestSupport
import Glibc
import Testing

@testable import A2Simulator

private let nodeCount = getenv("A2_SIM_NODES").flatMap { Int(String(cString: $0)) }

private final class LargeCluster {
    let cluster: Cluster
    /// By partition, a counter and the number of its acknowledged increments.
    private var keys = [[UInt8]](repeating: [], count: Slots.partitionCount)
    private var totals = [Int](repeating: 0, count: Slots.partitionCount)

    init(nodes: Int) {
        var plan = ClusterPlan(.calm, nodes: nodes)
        plan.copies = 3
        plan.placeCount = nodes
        plan.turnMilliseconds = 100
        plan.timing = ReplicationTiming()
        plan.backlogBytes = 1 << 18
        cluster = Cluster(seed: 1, plan: plan)
        if getenv("A2_SIM_TRACE") != nil { cluster.trace = { print($0) } }
        for index in 0..<nodes { cluster.spreading.options[index] = PlacementOptions(copies: 3, zone: "z\(index % 3)") }
        var number = 0
        while keys.contains([]) {
            number += 1
            let key = Array("k\(number)".utf8)
            keys[key.withView { Slots.partition(of: $0) }] = key
        }
    }

    var nodes: [ClusterNode] { cluster.slots.compactMap(\.node) }

    func start(_ places: Range<Int>) {
        for index in places { cluster.start(index, seeds: index == 0 ? [] : [0]) }
    }

    /// Increments each counter at one of the nodes that serve it.
    func write() {
        for partition in keys.indices where partition != Holding.sharedPartition {
            let serving = cluster.members.filter {
                cluster.slots[$0].node.map { $0.phase(partition).takesClients && $0.takesWrites } == true
            }
            guard !serving.isEmpty, case let index = cluster.pick(serving), let node = cluster.slots[index].node else {
                continue
            }
            node.core.setClock(cluster.moment(index).unixMilliseconds)
            guard case .integer = node.core.run([Array("INCR".utf8), keys[partition]]) else {
                return cluster.fail("node \(node.replica) has refused a write")
            }
            totals[partition] += 1
            cluster.drain(index)
            cluster.planTurn(index, in: 0)
        }
    }

    func pass(seconds: Int64) { cluster.advance(to: cluster.now + 1000 * seconds) }

    /// Writes until every node holds what the plan of all running nodes gives it, and then compares the counters.
    func moveUnderWrites() {
        for _ in 0..<300 where cluster.failures.isEmpty && !isPlaced {
            write()
            pass(seconds: 2)
        }
        if !isPlaced { cluster.fail("the moves have not ended: \(nodes.compactMap(cluster.unfinishedMove).prefix(3))") }
        pass(seconds: 1)
        for partition in keys.indices where partition != Holding.sharedPartition {
            let shown = nodes.filter { $0.phase(partition).isHeld }.map {
                $0.core.view(keys[partition], at: cluster.now).value
            }
            guard shown != Array(repeating: .string(Array("\(totals[partition])".utf8)), count: 3) else { continue }
            cluster.fail("partition \(partition) has \(shown), not three times \(totals[partition])")
        }
    }

    private var isPlaced: Bool {
        let count = nodes.count
        return nodes.allSatisfy { node in
            guard let plan = node.core.node.cluster.plans.current, plan.members.count == count else { return false }
            let own = node.core.node.cluster.holdings.view.own
            let planned = plan.partitions(of: node.id)
            return own.held == PartitionSet(planned) && own.confirmed == own.held
        }
    }

    var framesSent: Int { nodes.flatMap(\.report.peers).reduce(0) { $0 + Int($1.framesSent) } }

    var settleLagMilliseconds: Int64 {
        nodes.map { cluster.now - $0.core.partition(Holding.sharedPartition).pointee.settleCut.unixMilliseconds }.max()
            ?? 0
    }

    func loseZone() {
        let lost = cluster.members.filter { $0 % 3 == 2 }
        for index in lost { cluster.crash(index, returns: false) }
        for index in lost {
            cluster.slots[0].node?.stack.request(.expel(node: UInt8(index + 1), isForced: false), cluster.moment(0))
        }
        cluster.obey(0)
        cluster.planTurn(0, in: 0)
    }
}

@Suite(.longRunning, .enabled(if: nodeCount != nil)) struct ManyNodesTests {
    @Test("A cluster doubles and loses a zone without losing a write, and is cheap at rest") func manyNodes() throws {
        let count = try #require(nodeCount)
        let large = LargeCluster(nodes: count)
        for places in [0..<count / 2, count / 2..<count] {
            large.start(places)
            large.moveUnderWrites()
            try #require(large.cluster.failures == [])
        }

        let bytesBefore = large.cluster.counts.bytes
        let seconds = 10
        large.pass(seconds: Int64(seconds))
        let idleBytesPerSecond = (large.cluster.counts.bytes - bytesBefore) / count / seconds
        let lag = large.settleLagMilliseconds
        let framesBefore = large.framesSent
        print("\(count) nodes: each sends \(idleBytesPerSecond) bytes a second at rest; the settle cut lags \(lag) ms")
        if count <= 128 { #expect(idleBytesPerSecond < 300_000 && lag < 10_000) }

        large.write()
        large.pass(seconds: 2)
        #expect(
            large.framesSent - framesBefore == 2 * (Slots.partitionCount - 1), "a write goes to the other holders only")

        large.loseZone()
        large.moveUnderWrites()
        for index in large.cluster.members { large.cluster.collect(index) }
        #expect(large.cluster.failures == [])
    }
}
