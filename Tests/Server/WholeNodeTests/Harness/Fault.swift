/// The failures of a cluster and the steps of its operator. Each picks its nodes, lasts a while, and is repaired.
import A2RESP
import A2RESPClient
import A2Simulator

enum Fault: CaseIterable, Sendable {
    case restart, snapshot, changeOwner
    /// A node's weight changes, so that partitions move.
    case reweigh
    case join, leave
    /// The power fails just after the reply to A2.LEAVE.
    case interruptedLeave
    case kill, pause, isolation
    /// The power fails on one machine (`powerLoss`), or on all of them (`blackout`).
    case powerLoss, blackout
    /// A machine is lost with its disk, and its node is expelled.
    case expel
    /// A node is cut off and expelled, but keeps running. A new node then reaches both sides.
    case liveExpel
    /// A node starts again on an empty disk.
    case replace
    /// A machine is lost for good, and nobody expels its node.
    case lose
    /// See `SimulatedCluster+Machines`.
    case clone, olderCopy, rollback, moveDirectory, replaceInTurn, leaveBesideJoiner
    /// See `SimulatedCluster+Damage`.
    case damagedFile
    /// See `SimulatedCluster+Poison`.
    case poison
    /// The network splits into two sides. With `overlappingSplit`, one node still reaches both.
    case split, overlappingSplit
    /// A region is cut off (`regionIsolation`), or all its machines lose power (`regionLoss`).
    case regionIsolation, regionLoss
    case brokenLink, resetConnections, slowLink, lossyLink, narrowLink
    /// A fifth of all packets to and from the node are lost.
    case lossyNode
    /// Single connections stall, so that the messages on the other connections overtake theirs.
    case lateMessages
    /// The node's connections break, and no peer can open a new one to it.
    case undialable
    case stalledDisk, slowDisk, fullDisk
    /// The process has reached its limit of open files.
    case noDescriptors
    /// The limit of the process is so low that the node takes no data from its peers.
    case tightMemory
    /// Buffers take the process to its limit of memory, so that writes and merges wait.
    case memoryPressure
    /// Buffers take the reserve too, so that the node refuses writes and the data of its peers.
    case fullProcess
    /// A clock is wrong by seconds (`clockStep`), a day ahead (`clockLeap`), or an hour behind (`clockBehind`).
    case clockStep, clockLeap, clockBehind
    /// NTP moves a machine's wall clock and monotonic clock away and back.
    case clockSlew
    /// A node starts with a clock that is an hour off.
    case clockBoot
    /// All clocks are wrong by the same seconds.
    case allClocks
    /// See `SimulatedCluster+Operations`.
    case flush, undo, setting, rotation, upgrade

    static let orderly: [Fault] = [.restart, .snapshot, .changeOwner, .reweigh, .join, .leave] + operations
    static let operations: [Fault] = [.flush, .undo, .setting, .rotation, .upgrade]
    static let clocks: [Fault] = [.clockStep, .clockLeap, .clockBehind, .clockSlew]
    /// The faults that end with the loss of a disk, or of its recent contents.
    static let diskLosses: [Fault] = [
        .replace, .olderCopy, .rollback, .replaceInTurn, .leaveBesideJoiner, .damagedFile,
    ]
    /// Each of these faults is the most that the guarantees tolerate, so no other fault overlaps them.
    static let exclusive: [Fault] =
        [.blackout, .expel, .liveExpel, .clone, .moveDirectory, .poison, .clockBoot, .allClocks] + diskLosses
    /// The faults that may happen during another fault.
    static let transient = allCases.filter { !(orderly + exclusive + [.interruptedLeave, .lose]).contains($0) }
    /// The faults that leave a node running, but make it a worse choice for clients than its peers.
    static let halfFailures: [Fault] = [
        .stalledDisk, .slowDisk, .fullDisk, .noDescriptors, .lossyNode, .undialable, .pause, .memoryPressure,
    ]
    /// The faults that `strike` may inject when a node reaches a probe in the code.
    static let strikes: [Fault] = [.kill, .powerLoss, .restart, .pause, .isolation]

    /// A node can have several faults at once, but only one in each of its parts. The network takes any number.
    enum Part { case process, disk, clock }

    var parts: Set<Part> {
        switch self {
        case .isolation, .split, .overlappingSplit, .regionIsolation, .brokenLink, .resetConnections, .slowLink,
            .lossyLink, .narrowLink, .lossyNode, .lateMessages, .undialable:
            []
        case .stalledDisk, .slowDisk, .fullDisk: [.disk]
        case .clockStep, .clockSlew: [.clock]
        // A node that starts with its clock far ahead, and hears no peer, needs an operator: see Clocks in a2-replication(7).
        case .clockLeap, .clockBehind: [.clock, .process]
        default: [.process]
        }
    }
}

/// A fault with its node and its length.
struct Incident: Sendable, CustomStringConvertible {
    enum Target: Equatable, Sendable {
        /// If the node cannot take this fault, another one does.
        case node(Int)
        /// A node that reaches a probe during the other incidents of the group, at that point. The seed chooses the probe.
        case probe
        /// Each member in turn, never two at once, and that several times over.
        case eachInTurn
    }

    let fault: Fault
    let target: Target
    let milliseconds: Int

    static let usualMilliseconds = [50, 500, 1500, 3000, 6000, 15_000, 25_000]
    static let longMilliseconds = [70_000, 150_000]

    init(_ fault: Fault, at target: Target, milliseconds: Int = 3000) {
        self.fault = fault
        self.target = target
        self.milliseconds = milliseconds
    }

    /// The incident as Swift source, so that a failure can be pasted into a test.
    var description: String { "Incident(.\(fault), at: .\(target), milliseconds: \(milliseconds))" }
}

extension SimulatedCluster {
    func inject(_ fault: Fault) {
        inject(fault, node: pick(members).id, milliseconds: pick(Incident.usualMilliseconds))
    }

    func inject(_ fault: Fault, node wanted: Int, milliseconds: Int) {
        let free = members.filter {
            $0.busyParts.isDisjoint(with: fault.parts) && (fault != .lose || $0.region == 0)
                && (![.leave, .interruptedLeave, .expel, .liveExpel].contains(fault) || isDispensable($0))
                && (![.leave, .interruptedLeave, .leaveBesideJoiner].contains(fault) || !runsEndlessMigration($0))
        }
        guard !free.isEmpty else { return }
        let node = free.first { $0.id == wanted } ?? free[wanted % free.count]
        note("\(fault) of node \(node.id), \(milliseconds) ms")
        node.busyParts.formUnion(fault.parts)
        defer { node.busyParts.subtract(fault.parts) }
        func last() { lasting(milliseconds: milliseconds) }
        switch fault {
        case .restart: restart(node, meanwhile: last)
        case .snapshot: takeSnapshot(at: node)
        case .changeOwner: changeOwner(to: node)
        case .reweigh: reweigh(node)
        case .join: join(inRegion: node.region)
        case .leave, .interruptedLeave: leave(node, losesPower: fault == .interruptedLeave)
        case .expel: expel(node, afterMilliseconds: milliseconds)
        case .liveExpel: expelRunning(node, afterMilliseconds: milliseconds)
        case .replace: replace(node)
        case .lose: lose(node)
        case .clone: runClone(of: node, milliseconds: milliseconds)
        case .olderCopy, .rollback: setBack(node, isInPlace: fault == .rollback, milliseconds: milliseconds)
        case .moveDirectory: moveDirectory(of: node)
        case .replaceInTurn: replaceInTurn(from: node)
        case .leaveBesideJoiner: leaveBesideJoiner(node)
        case .damagedFile: damageFile(of: node)
        case .poison: writePoison(at: node, pick(PoisonedWrite.all), restartsAuthor: random(below: 2) == 0)
        case .kill, .powerLoss: crash([node], losesPower: fault == .powerLoss, meanwhile: last)
        case .blackout: crash(members, losesPower: true) { pass(milliseconds: 100) }
        case .regionLoss: loseRegion(of: node, meanwhile: last)
        case .pause: pause(node, meanwhile: last)
        case .isolation: isolate(node, meanwhile: last)
        case .regionIsolation:
            separate(nodes.filter { $0.region == node.region }, from: nodes.filter { $0.region != node.region }, last)
        case .split, .overlappingSplit: split(around: node, overlaps: fault != .split, milliseconds: milliseconds)
        case .brokenLink, .resetConnections, .slowLink, .lossyLink, .narrowLink, .lateMessages:
            disturbLink(of: node, with: fault, milliseconds: milliseconds)
        case .lossyNode: losingPackets(of: [node], meanwhile: last)
        case .tightMemory: tightenMemory(of: node, milliseconds: milliseconds)
        case .memoryPressure: pressMemory(of: node, milliseconds: milliseconds)
        case .fullProcess: fillProcess(of: node, milliseconds: milliseconds)
        case .undialable: banDials(to: node, milliseconds: milliseconds)
        case .stalledDisk, .slowDisk, .fullDisk, .noDescriptors:
            disturbDisk(of: node, with: fault, milliseconds: milliseconds)
        case .clockStep, .clockLeap, .clockBehind: disturbClock(of: node, with: fault, milliseconds: milliseconds)
        case .clockSlew: slewClock(of: node, milliseconds: milliseconds)
        case .clockBoot: bootWithWrongClock(node, milliseconds: milliseconds)
        case .allClocks: setAllClocks(milliseconds: milliseconds)
        case .flush: flush(at: node)
        case .undo: undoDeletion(at: node)
        case .setting: changeSetting(at: node)
        case .rotation: rotateSecret(at: node)
        case .upgrade: raiseFormatLevel(at: node)
        }
    }

    /// Each node has the fault again before a verdict on its last one can have expired.
    func injectInTurn(_ fault: Fault, milliseconds: Int) {
        for _ in 0..<3 {
            for node in members {
                inject(fault, node: node.id, milliseconds: milliseconds)
                pass(milliseconds: pick([500, 1500]))
            }
        }
    }

    /// Stops some node at some probe while `isArmed`, and lets the fault happen there. A crash may strike again at other
    /// probes, such as those of the recovery and the resync that follow it.
    func strike(with fault: Fault, milliseconds: Int, while isArmed: () -> Bool) {
        var hitsLeft: [String: Int] = [:]
        var aftermaths: [() -> Void] = []
        for _ in 0..<([.kill, .powerLoss].contains(fault) ? pick([1, 5]) : 1) {
            var caught: (node: SimulatedNode, process: SimProcess)?
            onProbe = { [self] node, name in
                guard node.isMember, !node.isAskedToStop, let process = node.process else { return }
                // A node that starts with its clock far ahead needs an operator: see Clocks in a2-replication(7).
                if [.kill, .powerLoss].contains(fault), node.machine.wallOffsetMilliseconds > 60_000 { return }
                let left = hitsLeft[name] ?? pick([0, random(below: 8), random(below: 256), .max, .max])
                hitsLeft[name] = left - 1
                guard left == 0 else { return }
                note("\(fault) of node \(node.id) at the probe \"\(name)\"")
                onProbe = nil
                caught = (node, process)
                process.setPaused(true)
                process.sleep(microseconds: 0)
            }
            while caught == nil, isArmed() { pass(milliseconds: 5) }
            onProbe = nil
            guard let (node, process) = caught, process.state == .running else { break }
            aftermaths.append(concurrently { [self] in strike(node, process, with: fault, milliseconds: milliseconds) })
        }
        for join in aftermaths { join() }
    }

    private func strike(_ node: SimulatedNode, _ process: SimProcess, with fault: Fault, milliseconds: Int) {
        switch fault {
        // The node is started again at once, because another incident may be working on it and must not find its
        // process missing.
        case .kill where node.isMember && !node.isAskedToStop, .powerLoss where node.isMember && !node.isAskedToStop:
            guard process.state == .running else { return }
            disturbing(.crash, [node]) {
                end(node, losesPower: fault == .powerLoss)
                start(node)
                wait {
                    node.isMember
                        ? client(node.id).call("A2.READY").errorText.map { "node \(node.id) says \($0)" } : nil
                }
            }
        case .pause:
            disturbing(.outage, [node]) { stalling(node) { lasting(milliseconds: milliseconds) } }
            process.setPaused(false)
        default:
            process.setPaused(false)
            if fault == .isolation { isolate(node) { lasting(milliseconds: milliseconds) } }
            if fault == .restart, node.isMember, !node.busyParts.contains(.process) {
                inject(.restart, node: node.id, milliseconds: 0)
            }
        }
    }

    private func neighbourCount(_ node: SimulatedNode) -> Int { members.count { $0.region == node.region } }

    /// Whether the node can go: without it, its region still has enough nodes for all copies, and the cluster has three
    /// members if it has strong keys, or else one.
    private func isDispensable(_ node: SimulatedNode) -> Bool {
        neighbourCount(node) > (layout.copies ?? 1) && members.count > (layout.hasKeyspace || hasConversions ? 3 : 1)
    }

    /// A2.LEAVE is refused until the switch, and a full cache may never have room for the source's data.
    private func runsEndlessMigration(_ node: SimulatedNode) -> Bool {
        hasMigration && node.id == 1 && layout.evictionPolicy != nil
    }

    // MARK: Processes

    func restart(_ node: SimulatedNode, meanwhile: () -> Void = {}) {
        disturbing(.shutdown, [node]) {
            checkCounters(of: node)
            stop(node)
            meanwhile()
            start(node)
            awaitReady([node])
            // The guide to upgrades waits for a healthy cluster after each node.
            awaitPlacement()
        }
    }

    func crash(_ nodes: [SimulatedNode], losesPower: Bool, meanwhile: () -> Void = {}) {
        disturbing(.crash, nodes) {
            for node in nodes { end(node, losesPower: losesPower) }
            meanwhile()
            for node in nodes { start(node) }
            awaitReady(nodes)
        }
    }

    private func loseRegion(of node: SimulatedNode, meanwhile: () -> Void) {
        let others = members.filter { $0.region == node.region && $0 !== node && !$0.busyParts.contains(.process) }
        for other in others { other.busyParts.insert(.process) }
        crash([node] + others, losesPower: true, meanwhile: meanwhile)
        for other in others { other.busyParts.remove(.process) }
    }

    private func end(_ node: SimulatedNode, losesPower: Bool) {
        if losesPower { node.process?.losePower() } else { node.process?.kill() }
        noteLoss(ofProcessOf: node)
    }

    func noteLoss(ofProcessOf node: SimulatedNode) {
        guard layout.fsync != "always" else { return }
        let period = Guarantees.unsyncedPeriod(
            crash: nowMilliseconds, lastKnownWrite: max(node.beaconMilliseconds, node.startMilliseconds),
            stalls: node.stalls,
            slowSyncMilliseconds: nowMilliseconds <= node.slowSyncs.untilMilliseconds ? node.slowSyncs.milliseconds : 0)
        guarantees.losses.append(Loss(node: node.id, excuse: .unsyncedWrites, period: period))
    }

    /// Runs `body`, which must keep the node from syncing, and records that period in `node.stalls`.
    func stalling(_ node: SimulatedNode, _ body: () -> Void) {
        let index = node.stalls.count
        let start = nowMilliseconds
        node.stalls.append(start...Int64.max)
        body()
        node.stalls[index] = start...nowMilliseconds
    }

    func pause(_ node: SimulatedNode, meanwhile: () -> Void) {
        disturbing(.outage, [node]) {
            node.process?.setPaused(true)
            if milliseconds(of: { stalling(node, meanwhile) }) >= 3000 { node.returnMilliseconds = nowMilliseconds }
            node.process?.setPaused(false)
        }
    }

    /// Checks that the node has counted no diverged keys and no unexpected forks. Comparing data would miss a
    /// divergence that anti-entropy has repaired.
    func checkCounters(of node: SimulatedNode) {
        let info = info(node, "everything")
        expect(info["a2_keys_diverged"] == "0", "node \(node.id) reports a2_keys_diverged")
        expect(info.integer("a2_forks") == node.forksOfClones, "node \(node.id) reports a2_forks")
    }

    // MARK: Membership

    private func reweigh(_ node: SimulatedNode) {
        changingPlacement {
            ask(node, "CONFIG SET weight \(pick([20, 300]))")
            pass(milliseconds: 1000)
            awaitPlacement()
        }
    }

    func join(inRegion region: Int) {
        let node = addNode(inRegion: region)
        node.busyParts = [.process]
        changingPlacement {
            disturbing(.shutdown, [node]) {
                start(node)
                awaitReady([node])
            }
            node.busyParts.remove(.process)
            pass(milliseconds: 1000)
            awaitPlacement()
        }
    }

    func leave(_ node: SimulatedNode, losesPower: Bool) {
        node.allowedErrors.append((["this node has left"], .max))
        changingPlacement {
            disturbing(.shutdown, [node]) {
                ask(node, "A2.LEAVE")
                if losesPower {
                    disturbing(.crash, [node]) {
                        end(node, losesPower: true)
                        start(node)
                    }
                }
                awaitDeparture(of: node)
                stop(node)
                node.isMember = false
                awaitPlacement()
            }
        }
    }

    /// Waits for replication, after which only a node's most recent writes can lack a second copy.
    func awaitReplication() {
        awaitPlacement()
        pass(milliseconds: 2000)
    }

    func expel(_ node: SimulatedNode, afterMilliseconds milliseconds: Int) {
        guard layout.copies != 1 else { return }
        awaitReplication()
        changingPlacement {
            disturbing(.crash, [node]) {
                node.process?.losePower()
                node.isMember = false
                noteLoss(ofDiskOf: node)
                lasting(milliseconds: milliseconds)
                // Without DEAD, the node's share of a rate is free only after quota-isolation.
                let saysDead = members.count == 1 || random(below: 2) == 0
                ask(pick(members), "A2.EXPEL \(node.id)" + (saysDead ? " DEAD" : ""))
                awaitDeparture(of: node)
                awaitPlacement()
            }
        }
    }

    func lose(_ node: SimulatedNode) {
        changingPlacement {
            disturbing(.crash, [node]) {
                node.process?.losePower()
                node.isMember = false
                lostNodes.append(node)
                noteLoss(ofDiskOf: node)
                awaitPlacement()
                // The dead member's claims end a moment after the last substitute has its vote.
                pass(milliseconds: 1000)
                awaitPlacement()
            }
        }
    }

    /// Whether the cluster can lose another disk. That needs a second copy of the data, a quorum for the keyspace, and
    /// spare replica ids: beside a dead member these last for seven lost disks, and one fault loses up to three.
    var survivesDiskLoss: Bool {
        layout.copies != 1 && members.count > (layout.hasKeyspace ? 2 : 1) && (!layout.hasKeyspace || lostNodes.isEmpty)
            && disksLostBesideDeadMember + 3 <= 7
    }

    func replace(_ node: SimulatedNode) {
        guard survivesDiskLoss else { return }
        awaitReplication()
        changingPlacement {
            disturbing(.crash, [node]) {
                node.process?.losePower()
                noteLoss(ofDiskOf: node)
                replaceDisk(of: node)
                node.wasReplacedBesideDeadMember = !lostNodes.isEmpty
                if members.allSatisfy(\.wasReplacedBesideDeadMember) { guarantees.hasReplacedAllSurvivors = true }
                start(node)
                awaitReady([node])
                awaitPlacement()
            }
        }
    }

    func awaitDeparture(of node: SimulatedNode) {
        let id = Int64(node.id)
        for other in members where other !== node {
            wait {
                let rows = (ask(other, "A2.PEERS").elements ?? []).filter { $0["id"]?.integer == id }
                let voters = (ask(other, "A2.KEYSPACE LIST").elements ?? []).flatMap { $0["voters"]?.elements ?? [] }
                if rows.contains(where: { $0["membership"]?.text == "member" }) {
                    return "node \(id) is still a member"
                }
                return voters.contains { $0["node"]?.integer == id } ? "node \(id) is still a voter" : nil
            }
        }
    }
}
