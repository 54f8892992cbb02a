/// A node is expelled while it still writes. The members hear of that at different times, and must end with equal data.
import A2Base
import A2Commands
import A2Membership
import A2NodeState
import A2PeerWire
import A2RESP
import A2TestSupport
import Testing

@testable import A2Execution
@testable import A2Replication
@testable import A2Simulator

@Suite(.longRunning) struct LiveExpelTests {
    private func expelFirst(by index: Int, _ scenario: DirectedScenario, isForced: Bool = false) {
        scenario.node(index).stack.request(.expel(node: 1, isForced: isForced), scenario.cluster.moment(index))
    }

    private func expectEqualData(_ scenario: DirectedScenario) {
        scenario.pass(20_000)
        let counts = scenario.cluster.members.map { scenario.run($0, "DBSIZE") }
        #expect(counts.allSatisfy { $0 == counts[0] }, "\(counts)")
        #expect(scenario.cluster.failures == [])
    }

    /// The time of the reconnection decides which of the two dials first.
    @Test("A report that a member sends before it hears of the expel is not its last", arguments: 0..<8)
    func earlyReport(phase: Int64) {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]])
        scenario.pass(20_000)
        for other in [0, 1] { scenario.part(2, other) }
        scenario.breakConnections()
        scenario.pass(20_000)
        expelFirst(by: 2, scenario)
        scenario.cluster.delays[1][2] = 200
        scenario.cluster.delays[2][1] = 200
        scenario.pass(200 * phase)
        scenario.join(2, 1)
        for key in 0..<200 where scenario.node(1).network.members.present.count == 3 {
            scenario.run(0, "SET key:\(key) v", later: 50)
        }
        scenario.crash(0)
        expectEqualData(scenario)
    }

    @Test("A joiner that the expelling node did not know passes on the writes of the expelled one", arguments: 0..<8)
    func unknownJoiner(phase: Int64) {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]])
        scenario.pass(5000)
        for other in [0, 1, 3] { scenario.part(2, other) }
        scenario.cluster.start(3, seeds: [0])
        scenario.runUntilTaken(3, "SET joined v")
        for other in [0, 3] { scenario.part(1, other) }
        scenario.breakConnections()
        expelFirst(by: 2, scenario)
        scenario.join(2, 1)
        scenario.pass(20_000 + 200 * phase)
        scenario.cluster.delays[3][2] = 200
        scenario.cluster.delays[2][3] = 200
        scenario.join(2, 3)
        for key in 0..<200 where scenario.node(3).network.members.present.contains(where: { $0.node == 1 }) {
            scenario.run(0, "SET key:\(key) v", later: 50)
        }
        scenario.crash(0)
        scenario.join(1, 3)
        expectEqualData(scenario)
    }

    /// A cluster of three whose first node is cut off, was expelled, and has a write that the members have given up.
    private func partedExpelledNode() -> DirectedScenario {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]]) {
            $0.nodes = 5
            $0.durablePercent = 100
        }
        scenario.pass(5000)
        for other in 1...4 { scenario.part(0, other) }
        scenario.breakConnections()
        expelFirst(by: 1, scenario)
        scenario.run(0, "SET unheard v")
        scenario.pass(5000)
        return scenario
    }

    @Test(
        "A joiner that a member may have admitted loads nothing from an expelled node",
        arguments: [300, 20_000], [false, true])
    func loadedFromExpelled(partedMilliseconds: Int64, restarts: Bool) {
        let scenario = partedExpelledNode()
        scenario.cluster.delays[3][1] = 20
        scenario.cluster.start(3, seeds: [0, 1])
        // The joiner's last message of the handshake is on its way when the partition moves.
        func hasConsented() -> Bool { scenario.node(3).network.links.contains { $0.handshake.dialled != nil } }
        for _ in 0..<5000 where !hasConsented() { scenario.pass(1) }
        #expect(hasConsented())
        scenario.pass(25)
        for other in [1, 2] { scenario.part(3, other) }
        if restarts { scenario.restart(3, seeds: [0, 1]) }
        scenario.join(3, 0)
        scenario.pass(partedMilliseconds)
        for other in [1, 2] { scenario.join(3, other) }
        scenario.pass(20_000)
        #expect(scenario.node(3).takesWrites)
        scenario.crash(0)
        expectEqualData(scenario)
    }

    @Test("A joiner does not introduce a node that only an expelled one has admitted", arguments: 0..<6)
    func bridgedOutsider(phase: Int) {
        let scenario = partedExpelledNode()
        for other in [1, 2] { scenario.part(3, other) }
        scenario.join(3, 0)
        scenario.cluster.start(3, seeds: [0])
        scenario.runUntilTaken(3, "PING")
        scenario.pass(10_000)
        scenario.cluster.delays[4][1] = [1, 3, 20][phase % 3]
        scenario.cluster.delays[4][3] = [1, 5][phase / 3]
        scenario.cluster.start(4, seeds: [1, 3])
        scenario.pass(20_000)
        #expect(scenario.node(4).takesWrites)
        #expect(scenario.node(1).network.members.present.map(\.node) == [2, 3, 5])
        for outsider in [0, 3] { scenario.crash(outsider) }
        expectEqualData(scenario)
    }

    @Test("A joiner loads from a member that has the id of an expelled node") func reusedID() {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]]) { $0.nodes = 4 }
        scenario.pass(5000)
        scenario.crash(0)
        expelFirst(by: 1, scenario)
        scenario.pass(5000)
        scenario.cluster.start(0, seeds: [1, 2])
        scenario.runUntilTaken(0, "SET key v")
        for other in [1, 2] { scenario.part(3, other) }
        scenario.cluster.start(3, seeds: [0])
        scenario.pass(15_000)
        #expect(scenario.run(3, "DBSIZE") == .integer(1))
    }

    @Test("A node joins although an expulsion has missed the latest replica id of its target") func missedReplicaID() {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]]) {
            $0.nodes = 4
            $0.durablePercent = 100
        }
        scenario.pass(5000)
        scenario.run(0, "SET key v")
        scenario.crash(0)
        for other in [0, 2] { scenario.part(1, other) }
        scenario.breakConnections()
        scenario.pass(2500)
        scenario.cluster.start(0, seeds: [1, 2])
        scenario.pass(10_000)
        #expect(scenario.node(0).replica.isPooled)
        scenario.crash(0)
        expelFirst(by: 1, scenario)
        scenario.join(1, 2)
        scenario.pass(10_000)
        scenario.cluster.start(3, seeds: [1, 2])
        scenario.pass(30_000)
        #expect(scenario.node(3).takesWrites)
        expectEqualData(scenario)
    }

    @Test(
        "A member that has answered is asked again when the source of its later writes is lost",
        arguments: [false, true])
    func lostRelay(isReplaced: Bool) {
        let scenario = DirectedScenario((0..<4).map { _ in [0, 1, 2, 3] }) { plan in
            // The periodic requests for reports would close the gap in most schedules.
            plan.timing.antiEntropyMilliseconds = 0
            plan.timing.gapMilliseconds = 600_000
        }
        scenario.pass(5000)
        for other in [1, 2] { scenario.part(0, other) }
        scenario.run(0, "SET relayed v")
        scenario.pass(600)
        scenario.crash(0)
        for other in [1, 2] { scenario.part(3, other) }
        scenario.cluster.delays[1][2] = 200
        scenario.cluster.delays[2][1] = 200
        scenario.breakConnections()
        expelFirst(by: 2, scenario)
        scenario.pass(20_000)
        scenario.join(3, 1)
        scenario.pass(5000)
        #expect(scenario.shown("relayed").count == 2 && scenario.run(1, "DBSIZE") == .integer(1))
        scenario.crash(3)
        if isReplaced {
            scenario.part(3, 1)
            scenario.join(3, 2)
            scenario.cluster.start(3, seeds: [2])
            scenario.pass(5000)
            scenario.join(3, 1)
        } else {
            scenario.node(2).stack.request(.expel(node: 4, isForced: false), scenario.cluster.moment(2))
        }
        expectEqualData(scenario)
    }

    private static let seeds = Search.seeds(count: 3)

    @Test("The members agree after random cuts, delays, restarts and a join", arguments: seeds)
    func random(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let count = 3 + random.below(2)
        let scenario = DirectedScenario([], seed: seed) {
            $0.nodes = count + 1
            $0.durablePercent = 100
        }
        let cluster = scenario.cluster
        if TestEnvironment.variable("A2_SIM_TRACE") != nil { cluster.trace = { print($0) } }
        cluster.delays = cluster.delays.map { $0.map { _ in [1, 20, 150][random.below(3)] } }
        for index in 0..<count { cluster.start(index, seeds: Array(0..<count)) }
        for index in 0..<count { scenario.runUntilTaken(index, "INCR started") }
        let expelStep = random.below(150)
        let joinStep = random.below(150)
        for step in 0..<200 {
            let left = random.below(count + 1)
            let right = random.below(count + 1)
            switch random.below(20) {
            case 0..<4 where left != right: scenario.part(left, right)
            case 4..<8: scenario.join(left, right)
            case 8 where random.below(4) == 0: scenario.breakConnections()
            case 9 where left > 0 && left < count && step != expelStep && random.below(3) == 0:
                scenario.restart(left, seeds: Array(0..<count))
            default: break
            }
            if step == joinStep { cluster.start(count, seeds: Array(0..<count)) }
            if step == expelStep { expelFirst(by: 1, scenario, isForced: random.below(4) == 0) }
            scenario.pass(60)
            cluster.slots[0].comesBack = false
            if cluster.slots[0].node != nil { scenario.run(0, "SET key:\(step) v", later: 0) }
        }
        if scenario.cluster.slots[0].node != nil { scenario.crash(0) }
        for left in 0...count { for right in 0..<left { scenario.join(left, right) } }
        scenario.pass(10_000)
        // The members refuse a joiner that only the expelled node has admitted, and it must not accept writes.
        if !scenario.node(1).network.members.entries.contains(where: { $0.node == cluster.slots[count].number }) {
            #expect(!scenario.node(count).takesWrites)
            scenario.crash(count)
        }
        expectEqualData(scenario)
    }
}
