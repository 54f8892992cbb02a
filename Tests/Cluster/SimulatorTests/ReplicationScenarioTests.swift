/// Bugs of earlier systems, each as a scenario of whole nodes.
import A2Backlog
import A2Base
import A2Commands
import A2Health
import A2NodeState
import A2RESP
import A2Replication
import Testing

@testable import A2Simulator

@Suite struct ReplicationScenarioTests {
    @Test("Two nodes that dial each other send everything once")
    func once() {
        let scenario = DirectedScenario.mesh(2)
        for round in 0..<40 { scenario.run(round % 2, "INCR {a}x") }
        scenario.pass(1000)
        #expect(scenario.shown("{a}x") == ["'40'"])
        #expect(scenario.frameCount == 40)
        #expect(scenario.sum(\.framesReceived) == 40)
        #expect(scenario.sum(\.framesApplied) == 40)
        #expect(scenario.sum(\.duplicates) == 0)
        #expect(scenario.sum(\.statesJoined) == 0)
        #expect(scenario.rest() == [])
    }

    @Test("Writes made while a link is down arrive when it is up, from where it broke")
    func down() {
        let scenario = DirectedScenario.mesh(2)
        for round in 0..<5 {
            scenario.part(0, 1)
            scenario.breakConnections()
            for _ in 0..<6 { scenario.run(round % 2, "INCR {a}x") }
            scenario.pass(500)
            scenario.join(0, 1)
            // A dial into the partition may take 1,200 ms to fail, and the next may wait for 1,000.
            scenario.pass(2500)
        }
        #expect(scenario.shown("{a}x") == ["'30'"])
        #expect(scenario.sum(\.gaps) == 0)
        // No state transfer was needed: the backlogs still had every frame, and each stream resumed at its acknowledged
        // position.
        #expect(scenario.sum(\.statesJoined) == 0)
        #expect(scenario.rest() == [])
    }

    @Test("A peer that has fallen out of the backlog repairs from state, deletions included")
    func overrun() {
        let scenario = DirectedScenario.mesh(2, backlogBytes: 1 << 15)
        for key in 0..<20 { scenario.run(0, "SET {a}k\(key) v") }
        scenario.pass(500)
        scenario.part(0, 1)
        scenario.breakConnections()
        for key in 0..<10 { scenario.run(0, "DEL {a}k\(key)") }
        for round in 0..<30 { scenario.run(0, "SET {a}big \(round)\(String(repeating: "x", count: 2500))") }
        scenario.join(0, 1)
        #expect(scenario.rest() == [])
        #expect(scenario.report(1).statesJoined > 0)
        #expect(scenario.shown("{a}k3") == ["nothing"])
        #expect(scenario.shown("{a}k13") == ["'v'"])
    }

    @Test("A counter that peers have folded begins a new run after a crash that has lost the cut", arguments: [2, 3])
    func cutLost(size: Int) {
        for milliseconds in stride(from: Int64(0), through: 2400, by: 100) {
            let scenario = DirectedScenario.mesh(size, .disks)
            scenario.run(0, "INCRBY {a}x 5")
            scenario.run(1, "INCRBY {a}x 100")
            scenario.pass(milliseconds)
            scenario.crash(0)
            scenario.pass(10)
            scenario.cluster.start(0, seeds: [1])
            scenario.runUntilTaken(0, "INCR {a}x")
            #expect(scenario.rest() == [], "after \(milliseconds) ms")
            #expect(scenario.shown("{a}x") == ["'106'"], "after \(milliseconds) ms")
        }
    }

    @Test("A node that restarts with a clock set back writes nothing before what it had promised", arguments: [2, 3])
    func setBack(size: Int) {
        for profile in [ClusterPlan.Profile.calm, .disks] {
            let scenario = DirectedScenario.mesh(size, profile)
            scenario.run(0, "INCRBY {a}x 5")
            scenario.pass(2000)
            scenario.crash(0)
            scenario.cluster.slots[0].clock.skewMilliseconds -= 20_000
            // Shortens the lease, as if the disk had stalled when it was to be renewed.
            scenario.cluster.slots[0].disk?.leaseMilliseconds -= 5000
            scenario.cluster.slots[0].disk?.moments = []
            scenario.pass(10)
            scenario.cluster.start(0, seeds: [1])
            scenario.runUntilTaken(0, "INCR {a}x")
            for _ in 0..<9 { scenario.run(0, "INCR {a}x", later: 150) }
            #expect(scenario.rest() == [], "\(profile)")
            #expect(scenario.shown("{a}x") == ["'15'"], "\(profile)")
        }
    }

    @Test("DEL and then SET while a peer lags keeps the new value", arguments: [2, 3])
    func deleteThenSet(count: Int) {
        let scenario = DirectedScenario.mesh(count)
        scenario.run(0, "SET {a}c old PX 60000")
        scenario.pass(300)
        scenario.part(0, 1)
        scenario.run(0, "DEL {a}c")
        scenario.run(0, "SET {a}c new")
        scenario.pass(800)
        scenario.join(0, 1)
        #expect(scenario.rest() == [])
        scenario.pass(61_000)
        #expect(scenario.shown("{a}c") == ["'new'"])
    }

    @Test("DEL, expiry and a new key while a peer lags")
    func expireAndReturn() {
        let scenario = DirectedScenario.mesh(3)
        scenario.run(0, "INCRBY {a}c 5")
        scenario.run(0, "PEXPIRE {a}c 400")
        scenario.pass(200)
        scenario.part(0, 1)
        scenario.pass(400)
        #expect(scenario.run(0, "INCRBY {a}c 1") == .integer(1))
        scenario.run(0, "DEL {a}d")
        scenario.run(0, "INCRBY {a}d 2")
        scenario.run(1, "DEL {a}d")
        scenario.join(0, 1)
        #expect(scenario.rest() == [])
        #expect(scenario.shown("{a}c") == ["'1'"])
        #expect(scenario.shown("{a}d") == ["'2'"])
    }

    @Test("A TTL shortened, extended and taken away at once: the key stays for good")
    func deadlines() {
        let scenario = DirectedScenario.mesh(3)
        scenario.run(0, "SET {a}c v PX 100000")
        scenario.pass(300)
        for (left, right) in [(0, 1), (0, 2), (1, 2)] { scenario.part(left, right) }
        scenario.run(0, "PEXPIRE {a}c 1000")
        scenario.run(1, "PEXPIRE {a}c 200000")
        #expect(scenario.run(2, "PERSIST {a}c") == .integer(1))
        for (left, right) in [(0, 1), (0, 2), (1, 2)] { scenario.join(left, right) }
        #expect(scenario.rest() == [])
        #expect(scenario.shown("{a}c") == ["'v'"])
    }

    @Test("A TTL shortened by the one who set it is short everywhere")
    func shortened() {
        let scenario = DirectedScenario.mesh(2)
        scenario.run(0, "SET {a}c v PX 100000")
        scenario.pass(300)
        scenario.run(0, "PEXPIRE {a}c 1000")
        scenario.pass(1500)
        #expect(scenario.shown("{a}c") == ["nothing"])
        #expect(scenario.rest() == [])
    }

    @Test("A clock minutes ahead takes no writes, and loses none once it is right")
    func skewed() {
        let scenario = DirectedScenario.mesh(3, .skewed)
        scenario.run(1, "INCRBY {a}x 5")
        scenario.pass(300)
        scenario.cluster.slots[1].clock.skewMilliseconds += 5 * 60_000
        scenario.pass(700)
        guard case .error(let refusal) = scenario.run(1, "INCR {a}x") else {
            Issue.record("a node minutes ahead takes writes")
            return
        }
        #expect(String(decoding: refusal, as: UTF8.self).contains("clock"))
        #expect(scenario.run(0, "INCR {a}x") == .integer(6))
        scenario.cluster.slots[1].clock.skewMilliseconds -= 5 * 60_000
        scenario.pass(1500)
        #expect(scenario.run(1, "INCR {a}x") == .integer(7))
        scenario.pass(300)
        #expect(scenario.shown("{a}x") == ["'7'"])
    }

    @Test("A node that comes back empty recovers all, its own past included, and applies nothing twice")
    func restart() {
        let scenario = DirectedScenario.mesh(3)
        for round in 0..<9 { scenario.run(round % 3, "INCR {a}x") }
        scenario.pass(500)
        for _ in 0..<2 {
            scenario.crash(1)
            scenario.pass(2500)
            scenario.cluster.start(1, seeds: [0])
            scenario.pass(4000)
            scenario.run(1, "INCR {a}x")
            scenario.pass(500)
        }
        #expect(scenario.rest() == [])
        #expect(scenario.shown("{a}x") == ["'11'"])
        #expect(scenario.node(1).replica.isPooled == false)
    }

    @Test("A node that comes back while a peer is away continues under a spare replica id")
    func spareReplica() {
        let scenario = DirectedScenario.mesh(3)
        for round in 0..<6 { scenario.run(round % 3, "INCR {a}x") }
        scenario.pass(500)
        scenario.crash(1)
        scenario.part(1, 2)
        scenario.pass(2500)
        scenario.cluster.start(1, seeds: [0, 2])
        scenario.pass(4000)
        #expect(scenario.node(1).replica.isPooled)
        scenario.run(1, "INCR {a}x")
        scenario.join(1, 2)
        #expect(scenario.rest() == [])
        #expect(scenario.shown("{a}x") == ["'7'"])
    }

    @Test("A peer that is not there at first is found by its name later, and the seed dials the joiner")
    func joiner() {
        let scenario = DirectedScenario([[1, 2]])
        scenario.pass(6000)
        scenario.cluster.start(1, seeds: [])
        scenario.runUntilTaken(0, "INCR {a}x")
        // Each node is configured with only the first, and has to discover the others.
        scenario.cluster.start(2, seeds: [0])
        scenario.cluster.start(3, seeds: [2])
        scenario.pass(4000)
        for index in 0..<4 {
            let peers = scenario.report(index).peers.filter { $0.membership != "left" }
            #expect(peers.count == 3)
            #expect(peers.allSatisfy { $0.outgoing == .up && $0.incoming == .up && $0.membership == "member" })
        }
        #expect(scenario.rest() == [])
        #expect(scenario.shown("{a}x") == ["'1'"])
    }

    @Test("After days apart both sides' writes are there")
    func days() {
        let scenario = DirectedScenario.mesh(3)
        scenario.run(0, "SET {a}c before")
        scenario.pass(300)
        for other in 1...2 { scenario.part(0, other) }
        scenario.pass(6000)
        for _ in 0..<3 {
            // Machines that are suspended all at once: their clocks keep running.
            scenario.cluster.now += 24 * 3_600_000
            scenario.pass(3000)
            scenario.run(0, "INCR {a}x")
            scenario.run(1, "INCR {a}x")
            scenario.run(2, "SET {a}c after")
        }
        for other in 1...2 { scenario.join(0, other) }
        #expect(scenario.rest() == [])
        #expect(scenario.shown("{a}x") == ["'6'"])
        #expect(scenario.shown("{a}c") == ["'after'"])
    }

    @Test("Acknowledgements are used, and data is compared without being asked")
    func acknowledgements() {
        let scenario = DirectedScenario.mesh(3)
        scenario.part(0, 2)
        scenario.run(0, "SET {a}c v")
        scenario.pass(300)
        let node = scenario.node(0).core.node
        #expect(node.cluster.acknowledgements.count(.applied, upTo: node.backlog.end) == 1)
        scenario.join(0, 2)
        scenario.pass(500)
        #expect(node.cluster.acknowledgements.count(.applied, upTo: node.backlog.end) == 2)
        scenario.pass(4000)
        #expect(scenario.report(0).digestRounds > 1)
        #expect(scenario.sum(\.divergedKeys) == 0)
        #expect(scenario.rest() == [])
    }

    @Test("A node with a log leaves while distant members keep writing")
    func leavingUnderLoad() {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]], .disks)
        for (other, delay) in [(0, Int64(20)), (1, 60)] {
            scenario.cluster.delays[2][other] = delay
            scenario.cluster.delays[other][2] = delay
        }
        for index in 0..<3 { scenario.runUntilTaken(index, "INCR {a}x") }
        scenario.pass(2000)
        for step in 0..<800 {
            if step == 100 { scenario.node(2).stack.request(.leave, scenario.cluster.moment(2)) }
            scenario.run(step % 2, "INCR {a}x", later: 10)
        }
        #expect(scenario.report(0).peers.filter(\.isPresent).map(\.node) == [2])
        scenario.node(2).isOutside = true
        scenario.cluster.stop(2, returns: false)
        #expect(scenario.rest() == [])
        #expect(scenario.shown("{a}x") == ["'803'"])
    }

    @Test("A node that leaves just after an expel passes on the writes that only it has of the expelled node")
    func leavingAfterExpel() {
        let scenario = DirectedScenario.mesh(3)
        scenario.part(0, 1)
        scenario.run(0, "INCR {a}x")
        #expect((0..<500).contains { _ in scenario.run(2, "EXISTS {a}x") == .integer(1) })
        scenario.crash(0)
        for request in [PeerRequest.expel(node: 1, isForced: false), .leave] {
            scenario.node(2).stack.request(request, scenario.cluster.moment(2))
        }
        scenario.pass(8000)
        #expect(scenario.report(1).peers.filter(\.isPresent).isEmpty)
        #expect(scenario.run(1, "EXISTS {a}x") == .integer(1))
    }

    @Test("A node that leaves hands over what it wrote, and is not waited for any more")
    func leaving() {
        let scenario = DirectedScenario.mesh(3)
        scenario.run(2, "INCR {a}x")
        for _ in 0..<5 { scenario.run(2, "INCR {a}x", later: 0) }
        let leaver = scenario.node(2)
        leaver.stack.request(.leave, scenario.cluster.moment(2))
        guard case .error = scenario.run(2, "INCR {a}x") else {
            Issue.record("a node that leaves takes writes")
            return
        }
        scenario.pass(1000)
        leaver.isOutside = true
        scenario.cluster.stop(2, returns: false)
        #expect(scenario.rest() == [])
        #expect(scenario.shown("{a}x") == ["'6'"])
        #expect(scenario.report(0).counted == [Replica(node: 1), Replica(node: 2)])
    }
}
