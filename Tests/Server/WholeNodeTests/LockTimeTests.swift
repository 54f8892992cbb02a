/// The TTLs of strong keys beside wrong clocks. The simulation's own time is the truth for each of them.
import A2Base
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
    /// The largest error so far. It can be in the offset that the log records, and in the first clocks after a start.
    private var clockErrorMillisecondsMax: Int64 = 0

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
            clockErrorMillisecondsMax = max(clockErrorMillisecondsMax, abs(clockErrorMilliseconds))
            allowForRestarts()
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
        case .restartOne, .restartAll:
            let nodes = step == .restartAll ? running : [cluster.pick(running)]
            for node in nodes { end(node, isOrderly: cluster.random(below: 2) == 0) }
            cluster.pass(milliseconds: cluster.random(below: 10_000))
            for node in nodes { cluster.start(node) }
            if step == .restartAll { allowForDowntime() }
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
        cluster.pass(milliseconds: 20_000)
    }

    private func end(_ node: SimulatedNode, isOrderly: Bool) {
        cluster.note("node \(node.id) ends")
        if isOrderly { cluster.stop(node) } else { node.process?.kill() }
    }

    /// Only the wall clocks can measure a period in which all voters were down.
    private func allowForDowntime() {
        let error = min(clockErrorMillisecondsMax, 60_000)
        for (index, lock) in locks.enumerated() {
            locks[index].endMilliseconds =
                lock.endMilliseconds.lowerBound - error...lock.endMilliseconds.upperBound + error
        }
    }

    /// The time since the last entry is lost if no running voter has received that entry in its present run.
    private func allowForRestarts() {
        let isLost = running.allSatisfy { cluster.nowMilliseconds - $0.startMilliseconds < 10_000 }
        if isLost, absent != nil { allowForLag(milliseconds: 10_000) }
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
            // A time that leads the clocks runs slightly slow.
            let slowedMilliseconds = (start + Self.lockMilliseconds - lock.endMilliseconds.upperBound) / 2000
            let late = start + left - lock.endMilliseconds.upperBound - slowedMilliseconds
            cluster.expect(early < Self.errorMillisecondsMax, "\(lock.key) ends \(early) ms early")
            cluster.expect(late < Self.errorMillisecondsMax, "\(lock.key) ends \(late) ms late")
        }
    }
}

extension SimulatedCluster {
    /// Sets a lock of 100 seconds, whose value is the simulated time at which it has to end.
    func lock() {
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

    func checkLock(afterMilliseconds milliseconds: Int) {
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

    @Test("The time in which all voters are down counts, also if one clock is then an hour off", arguments: [-1, 0, 1])
    func downtime(errorHours: Int64) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.lock()
            cluster.crash(cluster.nodes, losesPower: true) {
                cluster[1].machine.wallOffsetMilliseconds += errorHours * 3_600_000
                cluster.pass(milliseconds: 40_000)
            }
            cluster.checkLock(afterMilliseconds: 0)
        }
    }

    @Test(
        "An owner that has restarted learns the time from a voter that has kept running", arguments: [-20_000, 20_000])
    func restartedOwner(stepMilliseconds: Int64) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(1)
            cluster.lock()
            for id in [3, 1] { cluster[id].process?.kill() }
            cluster.pass(milliseconds: 20_000)
            for node in cluster.nodes { node.machine.wallOffsetMilliseconds += stepMilliseconds }
            cluster.pause(cluster[2]) {
                cluster.start(cluster[1])
                cluster.pass(milliseconds: 3000)
            }
            cluster.makeOwner(1)
            cluster.checkLock(afterMilliseconds: 0)
            cluster.start(cluster[3])
        }
    }

    @Test("A rolling restart changes no TTL") func rollingRestart() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.lock()
            cluster.pass(milliseconds: 7000)
            for node in cluster.nodes + cluster.nodes { cluster.restart(node) }
            cluster.checkLock(afterMilliseconds: 0)
        }
    }

    @Test("Versions return to Unix time after the oscillators have gained or lost", arguments: [-200, 200])
    func oscillator(milliseconds: Int64) {
        simulate(Layout(regions: [1], hasKeyspace: true)) { cluster in
            cluster.ask(cluster[1], "SET s:k v")
            cluster.slew(cluster[1], milliseconds: milliseconds)
            cluster.pass(milliseconds: milliseconds < 0 ? 400_000 : 0)
            let version = cluster.ask(cluster[1], "A2.SET s:k v").integer ?? 0
            let time = Stamp(tick: UInt64(version), replica: Replica(node: 1)).unixMilliseconds
            let lead = time - cluster[1].machine.unixMilliseconds
            cluster.expect(abs(lead) < 50, "the version leads the clock by \(lead) ms")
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

}
