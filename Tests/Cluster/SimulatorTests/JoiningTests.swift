/// Founding and joining a cluster, at three nodes whose links have unequal delays.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import A2Replication
import Testing

@testable import A2Simulator

@Suite struct JoiningTests {
    private static let mesh = [[1, 2], [0, 2], [0, 1]]

    /// A cluster in which no node runs yet. Messages from node 0 to node 2 take 200 ms, and from node 1 to node 0 40
    /// ms.
    private func world(seed: UInt64 = 7, disks: Bool = false, adjust: (inout ClusterPlan) -> Void = { _ in })
        -> DirectedScenario
    {
        let scenario = DirectedScenario([], seed: seed) { plan in
            plan.nodes = 3
            plan.durablePercent = disks ? 100 : 0
            adjust(&plan)
        }
        scenario.cluster.delays = scenario.cluster.delays.map { $0.map { _ in 1 } }
        scenario.cluster.delays[0][2] = 200
        scenario.cluster.delays[1][0] = 40
        return scenario
    }

    private func startAll(_ scenario: DirectedScenario, _ seeds: [[Int]] = mesh) {
        for (index, seeds) in seeds.enumerated() { scenario.cluster.start(index, seeds: seeds) }
        for index in seeds.indices { scenario.runUntilTaken(index, "INCR {a}started") }
    }

    private func isLoading(_ scenario: DirectedScenario, _ index: Int) -> Bool {
        ["GET {a}k", "SET {a}k v", "A2.READY"].allSatisfy { text(scenario.run(index, $0)).contains("LOADING") }
    }

    // MARK: Founding

    @Test("Nodes found one cluster once the last of them runs, in any order", arguments: 0..<6, [false, true])
    func anyOrder(seed: Int, isRing: Bool) {
        let scenario = world(seed: UInt64(seed), disks: seed % 2 == 0) { $0.assignsNodeIDs = true }
        for turn in 0..<3 {
            let index = (seed + turn) % 3
            scenario.cluster.start(index, seeds: isRing ? [(index + 1) % 3] : [0, 1, 2])
            if turn == 2 { break }
            scenario.pass(6000)
            #expect(isLoading(scenario, index))
        }
        #expect(scenario.rest() == [] && scenario.cluster.knownClusters.count == 1)
        #expect((0..<3).map { scenario.node($0).id }.sorted() == [1, 2, 3])
    }

    @Test("A node whose only peer is itself founds at once") func ownAddress() {
        let scenario = DirectedScenario([[0]])
        #expect(scenario.run(0, "SET {a}k v") == .ok)
    }

    @Test("Two empty nodes wait for the third, which has the data", arguments: [true, false])
    func twoEmptyNodes(hasRule: Bool) {
        let scenario = world { if !hasRule { $0.faultsOfReplication = .foundsWithoutSilentNodes } }
        for (index, seeds) in Self.mesh.enumerated() { scenario.cluster.start(index, seeds: seeds) }
        scenario.runUntilTaken(2, "SET {a}old v")
        scenario.pass(3000)
        #expect(scenario.cluster.failures == [])
        for index in 0..<2 {
            scenario.part(index, 2)
            scenario.crash(index)
        }
        for index in 0..<2 { scenario.cluster.start(index, seeds: Self.mesh[index]) }
        scenario.pass(20_000)
        #expect(scenario.cluster.failures.contains { $0.contains("two clusters") } != hasRule)
        guard hasRule else { return }
        #expect(isLoading(scenario, 0) && isLoading(scenario, 1))
        #expect(scenario.rest() == [] && scenario.shown("{a}old") == ["'v'"])
    }

    @Test("A2.INIT founds without the silent peer, and is refused where a member answers")
    func initialize() {
        let scenario = world { $0.assignsNodeIDs = true }
        for index in 0..<2 { scenario.cluster.start(index, seeds: Self.mesh[index]) }
        scenario.pass(3000)
        scenario.cluster.initialize(1)
        scenario.runUntilTaken(0, "SET {a}k v")
        #expect(text(scenario.run(0, "A2.INIT")).contains("member of a cluster already"))
        // The third node gets no id while a member is silent, and it is asked to found a cluster before any peer has
        // answered it.
        scenario.part(0, 2)
        scenario.cluster.start(2, seeds: Self.mesh[2])
        scenario.cluster.initialize(2)
        scenario.pass(5000)
        #expect(isLoading(scenario, 2) && text(scenario.run(2, "A2.INIT")).contains("a cluster exists"))
        #expect(scenario.rest() == [] && scenario.cluster.knownClusters.count == 1)
    }

    /// The second node has a part of the data when the only member loses its disk, and the third has joined through it.
    @Test(
        "A joiner drops partial data before it founds",
        arguments: [[], .keepsPartialData, .trustsJoiner] as [ReplicatorFaults],
        [false, true])
    func partialData(fault: ReplicatorFaults, disks: Bool) {
        let scenario = world(disks: disks) { $0.faultsOfReplication = fault }
        scenario.cluster.start(0, seeds: [])
        for key in 0..<200 { scenario.run(0, "SET k\(key) v", later: 0) }
        scenario.cluster.slots[0].disk = nil
        scenario.cluster.delays[0][2] = 40
        for index in 1...2 { scenario.cluster.start(index, seeds: Self.mesh[index]) }
        func keyCount(_ index: Int) -> Int {
            (0..<Slots.partitionCount).reduce(0) { $0 + scenario.node(index).core.partition($1).pointee.keyCount }
        }
        for _ in 0..<500 where keyCount(1) == 0 { scenario.pass(5) }
        scenario.crash(0)
        scenario.pass(6000)
        #expect(1..<200 ~= keyCount(1))
        #expect(isLoading(scenario, 1) == (fault != .trustsJoiner))
        if fault == .trustsJoiner { return }
        scenario.cluster.start(0, seeds: Self.mesh[0])
        scenario.runUntilTaken(1, "DBSIZE")
        #expect((keyCount(1) == 0) == fault.isEmpty)
        guard fault.isEmpty else { return }
        #expect(scenario.rest() == [])
        scenario.restart(1, seeds: Self.mesh[1])
        #expect(scenario.rest() == [] && keyCount(1) == 0)
    }

    // MARK: Two clusters

    @Test("Empty nodes join a cluster of one, and its numbers and values continue", arguments: [false, true])
    func loneNode(restarts: Bool) {
        let scenario = world(disks: true)
        scenario.cluster.start(0, seeds: [])
        for command in ["INCRBY n 5", "INCRBYFLOAT f 0.5", "APPEND t a", "SADD s a"] { scenario.run(0, command) }
        if restarts { scenario.restart(0, seeds: [1, 2]) }
        #expect(scenario.run(0, "INCR n") == .integer(6) && scenario.node(0).core.partition(0).pointee.isStandalone)
        for index in 1...2 { scenario.cluster.start(index, seeds: [0]) }
        for index in 0..<3 {
            for command in ["INCR n", "INCRBYFLOAT f 1", "APPEND t b"] { scenario.runUntilTaken(index, command) }
        }
        #expect(scenario.rest() == [])
        #expect(scenario.shown("n") == ["'9'"] && scenario.shown("f") == ["'3.5'"] && scenario.shown("t") == ["'abbb'"])
    }

    @Test("A new cluster does not join one that dials the address of a stopped member", arguments: [0, 3000])
    func reusedAddress(pauseMilliseconds: Int) {
        let scenario = world { $0.assignsNodeIDs = true }
        startAll(scenario)
        scenario.crash(2)
        scenario.cluster.mayHaveTwoClusters = true
        scenario.cluster.start(2, seeds: [3])
        scenario.pass(Int64(pauseMilliseconds))
        scenario.cluster.start(3, seeds: [2])
        scenario.pass(12_000)
        if isLoading(scenario, 2) {
            #expect(["--peer", "a2 cluster init"].allSatisfy(scenario.report(2).obstacle.contains))
            scenario.cluster.initialize(2)
        }
        for index in 2...3 { scenario.runUntilTaken(index, "FLUSHALL") }
        scenario.pass(12_000)
        let clusters = (0...3).map { scenario.report($0).clusterID }
        #expect(clusters[2] == clusters[3] && clusters[2] != clusters[0])
        #expect(scenario.run(2, "SET own v") == .ok && scenario.run(0, "EXISTS {a}started own") == .integer(1))
    }

    @Test("A member that restarts empty without --peer stops, and joins if it gets one", arguments: [false, true])
    func restartsWithoutPeer(isUsed: Bool) {
        let scenario = world(disks: true)
        startAll(scenario, [[], [0], [0]])
        scenario.pass(1000)
        scenario.crash(0)
        scenario.cluster.slots[0].disk = nil
        scenario.cluster.start(0, seeds: [])
        if isUsed { #expect(scenario.run(0, "SET own v", later: 0) == .ok) }
        scenario.pass(8000)
        guard isUsed else {
            let refusal = text(scenario.run(0, "FLUSHALL"))
            #expect(["READONLY", "--peer", "a2 cluster remove 1"].allSatisfy(refusal.contains))
            scenario.crash(0)
            scenario.cluster.start(0, seeds: [1])
            return #expect(scenario.rest() == [] && scenario.shown("{a}started") == ["'3'"])
        }
        for command in ["A2.READY", "SET more v"] {
            #expect(text(scenario.run(0, command)).contains("READONLY another cluster lists this node"))
        }
        #expect(scenario.run(0, "EXISTS own {a}started") == .integer(1) && scenario.run(1, "EXISTS own") == .integer(0))
        #expect(scenario.run(1, "A2.READY") == .ok)
        for index in 0..<3 {
            #expect(scenario.report(index).clusterConflicts > 0)
            let lines = scenario.node(index).lines.map(\.text).filter { $0.contains("a2 snapshot restore --into") }
            #expect(lines.contains { line in scenario.cluster.knownClusters.allSatisfy { line.contains("\($0)") } })
        }
    }

    @Test("Of two unused clusters of one, the node that names the other gives way", arguments: 0..<3)
    func twoUnused(seed: Int) {
        let scenario = world(seed: UInt64(seed), disks: true) { $0.assignsNodeIDs = true }
        for index in 0..<2 { scenario.cluster.start(index, seeds: []) }
        let named = scenario.report(0).clusterID
        scenario.restart(1, seeds: [0])
        #expect(scenario.rest() == [])
        #expect(scenario.report(1).clusterID == named)
        #expect(scenario.sum(\.clusterConflicts) == 0)
    }

    @Test("A node that has left and returns with its old directory joins anew")
    func oldVolume() {
        let scenario = world(disks: true) { $0.assignsNodeIDs = true }
        startAll(scenario)
        scenario.runUntilTaken(2, "SET {a}k v")
        let id = scenario.node(2).id
        scenario.node(2).stack.request(.leave, scenario.cluster.moment(2))
        scenario.pass(12_000)
        scenario.cluster.end(2, scenario.node(2), isSilent: false, isClean: true)
        scenario.run(0, "DEL {a}k")
        scenario.pass(12_000)
        scenario.cluster.start(2, seeds: Self.mesh[2])
        scenario.runUntilTaken(2, "INCR {a}started")
        #expect(scenario.rest() == [] && scenario.node(2).id == id)
        #expect(scenario.shown("{a}k") == ["nothing"] && scenario.shown("{a}started") == ["'4'"])
    }

    // MARK: Node ids

    @Test("Two joiners at the same time get different ids", arguments: [true, false])
    func twoJoiners(hasRule: Bool) {
        let scenario = world { plan in
            plan.assignsNodeIDs = true
            if !hasRule { plan.faultsOfReplication = .skipsPromises }
        }
        startAll(scenario)
        for index in 3...4 { scenario.cluster.start(index, seeds: [index - 3]) }
        let failures = scenario.rest()
        #expect(hasRule ? failures == [] : failures.contains { $0.contains("share node id") }, "\(failures)")
    }

    @Test("While a member is silent a name gets its id back, and a new name gets none")
    func silentMember() {
        let scenario = world { $0.assignsNodeIDs = true }
        startAll(scenario)
        let id = scenario.node(1).id
        for index in [1, 3] { scenario.part(index, 2) }
        scenario.crash(1)
        for index in [1, 3] { scenario.cluster.start(index, seeds: [0]) }
        scenario.runUntilTaken(1, "INCR {a}started")
        scenario.pass(12_000)
        #expect(scenario.node(1).id == id && isLoading(scenario, 3))
        #expect(scenario.node(3).lines.contains { $0.text.contains("(node3)") && $0.text.contains("--node-id") })
        #expect(scenario.rest() == [] && scenario.node(3).id == 4)
    }

    @Test("The members refuse a node that an expelled node has let in, and it stops taking writes")
    func letInByExpelled() {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]])
        scenario.pass(1500)
        let cuts = [(0, 2), (1, 2), (0, 3), (1, 3)]
        for (left, right) in cuts { scenario.part(left, right) }
        scenario.node(0).stack.request(.expel(node: 3, isForced: false, isDead: false), scenario.cluster.moment(0))
        scenario.run(2, "SET unseen 1", later: 1000)
        scenario.cluster.start(3, seeds: [2])
        scenario.runUntilTaken(3, "SET own 1")
        for (left, right) in cuts { scenario.join(left, right) }
        scenario.pass(20_000)
        #expect(scenario.run(0, "EXISTS unseen own") == .integer(0))
        #expect(text(scenario.run(3, "SET own 2")).contains("READONLY"))
        #expect(scenario.run(0, "INCR own") == .integer(1))
        #expect(scenario.cluster.failures.allSatisfy { $0.contains("was expelled") }, "\(scenario.cluster.failures)")
    }
}
