/// The TTLs of strong keys beside wrong clocks. The simulation's own time is the truth for each of them.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

/// Three voters, of which at most one stays down, and always the same one can have a clock that differs from the others'.
private final class LockStory {
    private enum Step: CaseIterable {
        case lock, unlockAll, wait, waitLong, moveOwner, stopOrStart, killOrStart, restartOne, restartAll, setClock
        case suspend, setAllClocks, slewClock
    }

    private struct Lock {
        let key: String
        /// The true time at which the lock has to end.
        var endMilliseconds: ClosedRange<Int64>
    }

    private let cluster: SimulatedCluster
    private var locks: [Lock] = []
    private var absent: SimulatedNode?
    private var clockErrorMilliseconds: Int64 = 0
    /// The largest difference between two clocks that an owner may have had to choose between.
    private var tieMilliseconds: Int64 = 0

    private static let lockMilliseconds: Int64 = 100_000_000
    private static let errorMillisecondsMax: Int64 = 200

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        cluster.expectedErrors.append("clock")
    }

    private var running: [SimulatedNode] { cluster.members.filter { $0 !== absent } }

    /// A running node whose clock is right.
    private var asked: SimulatedNode { running[running.count - 1] }

    func run(stepCount: Int) {
        take(.setClock)
        for _ in 0..<stepCount {
            let step = cluster.pick(Step.allCases + [.lock, .lock])
            cluster.note("step \(step)")
            take(step)
            checkLocks()
        }
    }

    private func take(_ step: Step) {
        switch step {
        case .lock: lock()
        case .unlockAll:
            for lock in locks { cluster.ask(asked, "DEL \(lock.key)") }
            locks = []
            cluster.pass(milliseconds: 500)
        case .wait: cluster.pass(milliseconds: cluster.random(below: 4000))
        case .waitLong: cluster.pass(milliseconds: cluster.random(below: 20_000))
        case .moveOwner:
            allowForElection()
            cluster.ask(asked, "A2.KEYSPACE OWNER s \(cluster.pick(running).id)")
            cluster.ask(asked, "A2.KEYSPACE OWNER s AUTO")
        case .stopOrStart, .killOrStart:
            if let node = absent {
                absent = nil
                cluster.start(node)
                cluster.pass(milliseconds: cluster.random(below: 2000))
            } else {
                absent = cluster.pick(running)
                if let absent { end(absent, isOrderly: step == .stopOrStart) }
            }
            allowForElection()
        case .restartOne, .restartAll:
            let nodes = step == .restartAll ? running : [cluster.pick(running)]
            for node in nodes { end(node, isOrderly: cluster.random(below: 2) == 0) }
            cluster.pass(milliseconds: cluster.random(below: 10_000))
            for node in nodes { cluster.start(node) }
            allowForElection()
        case .setClock:
            // A clock that is a little slow is the hardest to tell from a right one.
            let error: Int64 = cluster.pick([
                0, -3_600_000, -45_000, -20_000, -3000, -700, 700, 3000, 20_000, 3_600_000,
            ])
            cluster.note("the clock of node 1 is off by \(error) ms")
            cluster[1].machine.wallOffsetMilliseconds += error - clockErrorMilliseconds
            clockErrorMilliseconds = error
        case .suspend:
            // The machine whose wall clock can be wrong is also the one whose monotonic clock stops.
            guard absent == nil else { break }
            let milliseconds = cluster.pick([400, 800, 2500, 4000])
            cluster.suspend(cluster[1], milliseconds: milliseconds)
            allowForLag(milliseconds: Int64(milliseconds))
            cluster.pass(milliseconds: 20 + cluster.random(below: 500))
            lock()
        case .setAllClocks: if absent == nil { setAllClocks() }
        case .slewClock:
            cluster.pass(milliseconds: 2000)
            let milliseconds: Int64 = cluster.pick([-1500, -300, 300, 1500])
            cluster.slew(cluster[1], milliseconds: milliseconds)
            clockErrorMilliseconds += milliseconds
        }
    }

    /// Steps all clocks while every voter runs. If the clocks agree, one voter, which may be the owner, can fail in the
    /// same moment.
    private func setAllClocks() {
        cluster.pass(milliseconds: 5000)
        let step: Int64 = cluster.pick([-20_000, -700, 300, 700, 20_000])
        cluster.note("all clocks step by \(step) ms")
        for node in cluster.members { node.machine.wallOffsetMilliseconds += step }
        if clockErrorMilliseconds == 0, cluster.random(below: 2) == 0 { take(.killOrStart) }
        lock()
        // The keyspace's time gives up a lead of less than a second by running slower, which takes up to 20 seconds.
        if step < 0 { allowForLag(milliseconds: min(-step, 1000)) }
        cluster.pass(milliseconds: 20_000)
    }

    private func end(_ node: SimulatedNode, isOrderly: Bool) {
        cluster.note("node \(node.id) ends")
        if isOrderly { cluster.stop(node) } else { node.process?.kill() }
    }

    /// After a tie of two clocks, an owner may end older TTLs late by their difference, and the next one may add twice
    /// that. The story does not know whether an election has met a tie, so this bound is tight only with right clocks.
    private func allowForElection() {
        tieMilliseconds = max(tieMilliseconds, abs(clockErrorMilliseconds))
        allowForLag(milliseconds: 3 * tieMilliseconds)
    }

    private func allowForLag(milliseconds: Int64) {
        for (index, lock) in locks.enumerated() {
            let latest = lock.endMilliseconds.upperBound + milliseconds
            locks[index].endMilliseconds = lock.endMilliseconds.lowerBound...latest
        }
    }

    private func lock() {
        let key = "s:\(cluster.nowMilliseconds)"
        let start = cluster.nowMilliseconds
        cluster.ask(asked, "SET \(key) me PX \(Self.lockMilliseconds)")
        let end = start + Self.lockMilliseconds...cluster.nowMilliseconds + Self.lockMilliseconds
        locks.append(Lock(key: key, endMilliseconds: end))
    }

    private func checkLocks() {
        cluster.ask(asked, "EXISTS s:")
        for lock in locks {
            let start = cluster.nowMilliseconds
            let left = cluster.ask(asked, "PTTL \(lock.key)").integer ?? 0
            let early = lock.endMilliseconds.lowerBound - (cluster.nowMilliseconds + left)
            let late = start + left - lock.endMilliseconds.upperBound
            cluster.expect(early < Self.errorMillisecondsMax, "\(lock.key) ends \(early) ms early")
            cluster.expect(late < Self.errorMillisecondsMax, "\(lock.key) ends \(late) ms later than a tie explains")
        }
    }
}

extension SimulatedCluster {
    /// Sets a lock of 100 seconds, whose value is the simulated time at which it has to end.
    fileprivate func lock() {
        ask(self[2], "EXISTS s:lock")
        ask(self[2], "SET s:lock \(nowMilliseconds + 100_000) PX 100000")
    }

    /// Slews the clocks of the node's machine, and waits until that is done.
    func slew(_ node: SimulatedNode, milliseconds: Int64) {
        note("the clocks of node \(node.id) are slewed by \(milliseconds) ms")
        node.machine.slew(milliseconds: milliseconds)
        pass(milliseconds: Int(abs(milliseconds) * SimMachine.slewDivisor))
    }

    /// Pauses the node's machine together with its monotonic clock, as a hypervisor does.
    fileprivate func suspend(_ node: SimulatedNode, milliseconds: Int) {
        pause(node) {
            pass(milliseconds: milliseconds)
            node.machine.loseUptime(milliseconds: Int64(milliseconds))
        }
    }

    fileprivate func checkLock(afterMilliseconds milliseconds: Int) {
        pass(milliseconds: milliseconds)
        let end = ask(self[2], "GET s:lock").text.flatMap { Int64($0) } ?? 0
        let error = (ask(self[2], "PTTL s:lock").integer ?? 0) - (end - nowMilliseconds)
        expect(abs(error) < 200, "the TTL is off by \(error) ms")
    }
}

@Suite(.longRunning, .needsDebugBuild) struct LockTimeTests {
    @Test("One wrong clock ends no lock early, in any order of elections", arguments: Search.seeds(count: 3))
    func random(seed: UInt64) {
        let outcome = SimulatedCluster.run(Layout(hasKeyspace: true), seed: seed) {
            LockStory(on: $0).run(stepCount: 50)
        }
        #expect(outcome.failure == nil, "A2_SEED=\(seed)")
    }

    @Test("A lock keeps its length although the keyspace's time was about to catch up when it was granted")
    func grantBeforeCatchingUp() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            for node in cluster.nodes { cluster.stop(node) }
            cluster[1].machine.wallOffsetMilliseconds -= 20_000
            cluster.pass(milliseconds: 20_000)
            for id in [1, 2] { cluster.start(cluster[id]) }
            cluster.ask(cluster[2], "SET s:first me PX 20000")
            cluster.start(cluster[3])
            cluster.pass(milliseconds: 8000)
            // With two clocks that disagree, the time waits for ten minutes after the end of the last TTL.
            cluster.crash([cluster[3]], losesPower: false) {
                cluster.pass(milliseconds: 20_000)
                cluster.lock()
            }
            cluster.checkLock(afterMilliseconds: 10_000)
        }
    }

    @Test(
        "A lock that is granted just as all clocks step forward keeps its length",
        arguments: [0, 300, 2000], [false, true])
    func grantAfterStep(delayMilliseconds: Int, losesOwner: Bool) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(1)
            for node in cluster.nodes { node.machine.wallOffsetMilliseconds += 20_000 }
            cluster.pass(milliseconds: delayMilliseconds)
            cluster.lock()
            if losesOwner { cluster.restart(cluster[1]) { cluster.checkLock(afterMilliseconds: 10_000) } }
            cluster.checkLock(afterMilliseconds: 10_000)
        }
    }

    @Test("A lock keeps its length when slow clocks are corrected later", arguments: [700, 20_000])
    func grantBeforeStep(stepMilliseconds: Int64) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.lock()
            cluster.pass(milliseconds: 5000)
            for node in cluster.nodes { node.machine.wallOffsetMilliseconds += stepMilliseconds }
            cluster.checkLock(afterMilliseconds: 20_000)
        }
    }

    @Test("An idle owner records a step of the clocks before it fails", arguments: [0, 1700, 3400])
    func stepWhileIdle(phaseMilliseconds: Int) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(1)
            cluster.lock()
            cluster.pass(milliseconds: 10_000 + phaseMilliseconds)
            for node in cluster.nodes { node.machine.wallOffsetMilliseconds += 20_000 }
            cluster.pass(milliseconds: 2500)
            cluster.crash([cluster[1]], losesPower: true) { cluster.checkLock(afterMilliseconds: 10_000) }
        }
    }

    @Test(
        "A lock keeps its length when the clocks step forward during a long election",
        arguments: [0, 2000], [[20_000, 20_000], [700, 700], [20_000, 25_000]])
    func stepDuringElection(delayMilliseconds: Int, stepsMilliseconds: [Int64]) {
        simulate(Layout(hasKeyspace: true, options: ["strong-election-timeout=10000"])) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(1)
            cluster.lock()
            cluster.pass(milliseconds: 10_000)
            cluster.pause(cluster[1]) {
                cluster.pass(milliseconds: delayMilliseconds)
                for (id, step) in zip([2, 3], stepsMilliseconds) { cluster[id].machine.wallOffsetMilliseconds += step }
                cluster[1].machine.wallOffsetMilliseconds += stepsMilliseconds[0]
                cluster.checkLock(afterMilliseconds: 30_000)
            }
            cluster.checkLock(afterMilliseconds: 10_000)
        }
    }

    @Test("A lock keeps its length while NTP corrects one machine", arguments: [1, 2], [-3000, 3000])
    func slew(id: Int, milliseconds: Int64) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(1)
            cluster[id].machine.wallOffsetMilliseconds -= milliseconds
            cluster.pass(milliseconds: 5000)
            cluster.lock()
            cluster.slew(cluster[id], milliseconds: milliseconds)
            cluster.checkLock(afterMilliseconds: 5000)
            cluster.makeOwner(2)
            cluster.checkLock(afterMilliseconds: 0)
            cluster.checkLock(afterMilliseconds: 20_000)
        }
    }

    @Test("A lock keeps its length although the next owner was slewed during a pause", arguments: [-3000, 3000])
    func slewInPause(milliseconds: Int64) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(1)
            cluster[3].machine.wallOffsetMilliseconds -= milliseconds
            cluster.pass(milliseconds: 5000)
            cluster.lock()
            cluster.pause(cluster[3]) { cluster.slew(cluster[3], milliseconds: milliseconds) }
            cluster.pass(milliseconds: 8000)
            cluster.makeOwner(3)
            cluster.checkLock(afterMilliseconds: 0)
        }
    }

    @Test("A lock keeps its length although the next owner was slewed beside a dead voter", arguments: [false, true])
    func slewBesideDeadVoter(startsBehind: Bool) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(2)
            cluster.crash([cluster[1]], losesPower: false) {
                if startsBehind {
                    cluster.stop(cluster[3])
                    cluster[3].machine.wallOffsetMilliseconds -= 3000
                    cluster.start(cluster[3])
                    cluster.pass(milliseconds: 5000)
                }
                cluster.lock()
                cluster.slew(cluster[3], milliseconds: 3000)
            }
            cluster.pass(milliseconds: 10_000)
            cluster.makeOwner(3)
            cluster.checkLock(afterMilliseconds: 0)
        }
    }

    @Test("Beside a dead voter, the owner does not follow a slew of either clock", arguments: [2, 3], [-3000, 3000])
    func slewInTie(id: Int, milliseconds: Int64) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(2)
            cluster.crash([cluster[1]], losesPower: false) {
                cluster.lock()
                cluster.slew(cluster[id], milliseconds: milliseconds)
                cluster.checkLock(afterMilliseconds: 1000)
            }
            cluster.checkLock(afterMilliseconds: 10_000)
        }
    }

    @Test("A lock keeps its length although the slow clock with which its owner began is then slewed")
    func slewAfterSlowStart() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            for node in cluster.nodes { cluster.stop(node) }
            cluster[1].machine.wallOffsetMilliseconds -= 3000
            cluster.pass(milliseconds: 5000)
            for id in [1, 2] { cluster.start(cluster[id]) }
            cluster.lock()
            cluster[1].machine.slew(milliseconds: 3000)
            // Only a busy owner reads the clocks often enough to take a slew for small errors.
            for _ in 0..<180 { cluster.checkLock(afterMilliseconds: 200) }
            cluster.start(cluster[3])
            cluster.checkLock(afterMilliseconds: 10_000)
        }
    }

    @Test("The error of a voter's clock does not add up when that voter is cut off many times", arguments: [-80, 80])
    func manyIsolations(errorMilliseconds: Int64) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.makeOwner(1)
            cluster[3].machine.wallOffsetMilliseconds += errorMilliseconds
            cluster.lock()
            for _ in 0..<8 {
                cluster.isolate(cluster[3]) { cluster.pass(milliseconds: 3000) }
                cluster.pass(milliseconds: 4000)
            }
            cluster.makeOwner(3)
            cluster.checkLock(afterMilliseconds: 0)
        }
    }

    @Test(
        "Clocks that go back and forth do not lengthen a lock",
        arguments: [[600, -600, 600, -600], [-1500, 700], [400, -900]])
    func backAndForth(stepsMilliseconds: [Int64]) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.lock()
            for step in stepsMilliseconds {
                for node in cluster.nodes { node.machine.wallOffsetMilliseconds += step }
                cluster.checkLock(afterMilliseconds: 15_000)
            }
        }
    }

    @Test(
        "A lock keeps its length although its owner's machine has just been suspended",
        arguments: [600, 4000], [false, true])
    func grantAfterSuspension(milliseconds: Int, stopsWallClock: Bool) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            // The suspension begins at different points between two readings of the clocks.
            for phaseMilliseconds in [0, 170, 340] {
                cluster.makeOwner(1)
                cluster.pass(milliseconds: 5000 + phaseMilliseconds)
                if stopsWallClock { cluster[1].machine.wallOffsetMilliseconds -= Int64(milliseconds) }
                cluster.suspend(cluster[1], milliseconds: milliseconds)
                // An owner that keeps its role, and whose clocks have both stopped, needs its next reading to know.
                cluster.pass(milliseconds: stopsWallClock && milliseconds < 1000 ? 600 : 100)
                cluster.lock()
                cluster.restart(cluster[1]) { cluster.checkLock(afterMilliseconds: 15_000) }
                if stopsWallClock { cluster[1].machine.wallOffsetMilliseconds += Int64(milliseconds) }
            }
        }
    }

    @Test("A lock keeps its length although the owner has begun less than a second behind", arguments: [false, true])
    func smallLag(handsOver: Bool) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            for node in cluster.nodes { cluster.stop(node) }
            cluster[1].machine.wallOffsetMilliseconds -= 900
            cluster.pass(milliseconds: 5000)
            for id in [1, 2] { cluster.start(cluster[id]) }
            cluster.lock()
            cluster.start(cluster[3])
            if handsOver { cluster.makeOwner(3) }
            cluster.checkLock(afterMilliseconds: 25_000)
        }
    }

    @Test("Beside a dead voter, the owner does not follow a small error of its own clock") func smallError() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.makeOwner(1)
            cluster.crash([cluster[3]], losesPower: false) {
                cluster.pass(milliseconds: 5000)
                cluster.lock()
                cluster[1].machine.wallOffsetMilliseconds += 900
                cluster.checkLock(afterMilliseconds: 20_000)
            }
        }
    }
}
