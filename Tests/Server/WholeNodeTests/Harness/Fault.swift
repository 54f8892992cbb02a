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
    /// The power of one machine fails, or that of all.
    case powerLoss, blackout
    /// A machine is lost with its disk, and its node is expelled.
    case expel
    /// A node starts again on an empty disk.
    case replace
    /// A machine is lost for good, and nobody expels its node.
    case lose
    /// See `SimulatedCluster+Machines`.
    case clone, olderCopy, rollback, moveDirectory, replaceInTurn, leaveBesideJoiner
    case brokenLink, resetConnections, slowLink, lossyLink, narrowLink
    /// Single connections stall, so that what they carry is overtaken by all else.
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
    /// A clock is wrong by seconds, a day ahead, or an hour behind.
    case clockStep, clockLeap, clockBehind
    /// See `SimulatedCluster+Operations`.
    case flush, undo, setting, rotation, upgrade

    static let orderly: [Fault] = [.restart, .snapshot, .changeOwner, .reweigh, .join, .leave] + operations
    static let operations: [Fault] = [.flush, .undo, .setting, .rotation, .upgrade]
    static let clocks: [Fault] = [.clockStep, .clockLeap, .clockBehind]
    /// These end with the loss of a disk, or of its recent contents.
    static let diskLosses: [Fault] = [.replace, .olderCopy, .rollback, .replaceInTurn, .leaveBesideJoiner]
    /// These take all that the guarantees allow, so no other fault overlaps them.
    static let exclusive: [Fault] = [.blackout, .expel, .clone, .moveDirectory] + diskLosses
    /// These may happen during another fault.
    static let transient = allCases.filter { !(orderly + exclusive + [.interruptedLeave, .lose]).contains($0) }
    /// These may happen at a probe.
    static let strikes: [Fault] = [.kill, .powerLoss, .restart, .pause, .isolation]
}

/// A fault with its node and its length.
struct Incident: Sendable, CustomStringConvertible {
    enum Target: Equatable, Sendable {
        /// If the node cannot take this fault, another one does.
        case node(Int)
        /// A node that reaches a probe during the other incidents of the group, at that point. The seed chooses the probe.
        case probe
    }

    let fault: Fault
    let target: Target
    let milliseconds: Int

    static let usualMilliseconds = [50, 500, 1500, 3000, 6000, 15_000]

    init(_ fault: Fault, at target: Target, milliseconds: Int = 3000) {
        self.fault = fault
        self.target = target
        self.milliseconds = milliseconds
    }

    /// As Swift source.
    var description: String { "Incident(.\(fault), at: .\(target), milliseconds: \(milliseconds))" }
}

extension SimulatedCluster {
    func inject(_ fault: Fault) {
        inject(fault, node: pick(members).id, milliseconds: pick(Incident.usualMilliseconds))
    }

    func inject(_ fault: Fault, node wanted: Int, milliseconds: Int) {
        let free = members.filter {
            !$0.isBusy && (fault != .lose || $0.region == 0)
                && (![.leave, .interruptedLeave, .expel].contains(fault) || isDispensable($0))
        }
        guard !free.isEmpty else { return }
        let node = free.first { $0.id == wanted } ?? free[wanted % free.count]
        note("\(fault) of node \(node.id), \(milliseconds) ms")
        node.isBusy = true
        defer { node.isBusy = false }
        switch fault {
        case .restart: restart(node) { pass(milliseconds: min(milliseconds, 3000)) }
        case .snapshot: client(node.id).call("BGSAVE")
        case .changeOwner: if layout.hasKeyspace { client(node.id).call("A2.KEYSPACE OWNER s \(node.id)") }
        case .reweigh:
            ask(node, "CONFIG SET weight \(pick([20, 300]))")
            pass(milliseconds: 1000)
            awaitPlacement()
        case .join: join(inRegion: node.region)
        case .leave, .interruptedLeave: leave(node, losesPower: fault == .interruptedLeave)
        case .expel: expel(node, afterMilliseconds: milliseconds)
        case .replace: replace(node)
        case .lose: lose(node)
        case .clone: runClone(of: node, milliseconds: milliseconds)
        case .olderCopy, .rollback: setBack(node, isInPlace: fault == .rollback, milliseconds: milliseconds)
        case .moveDirectory: moveDirectory(of: node)
        case .replaceInTurn: replaceInTurn(from: node)
        case .leaveBesideJoiner: leaveBesideJoiner(node)
        case .kill, .powerLoss: crash([node], losesPower: fault == .powerLoss) { pass(milliseconds: milliseconds) }
        case .blackout: crash(members, losesPower: true) { pass(milliseconds: 100) }
        case .pause: pause(node) { pass(milliseconds: milliseconds) }
        case .isolation: isolate(node) { pass(milliseconds: milliseconds) }
        case .brokenLink, .resetConnections, .slowLink, .lossyLink, .narrowLink, .lateMessages:
            disturbLink(of: node, with: fault, milliseconds: milliseconds)
        case .tightMemory: tightenMemory(of: node, milliseconds: milliseconds)
        case .memoryPressure: pressMemory(of: node, milliseconds: milliseconds)
        case .fullProcess: fillProcess(of: node, milliseconds: milliseconds)
        case .undialable: banDials(to: node, milliseconds: milliseconds)
        case .stalledDisk, .slowDisk, .fullDisk, .noDescriptors, .clockStep, .clockLeap, .clockBehind:
            disturbMachine(of: node, with: fault, milliseconds: milliseconds)
        case .flush: flush(at: node)
        case .undo: undoDeletion(at: node)
        case .setting: changeSetting(at: node)
        case .rotation: rotateSecret(at: node)
        case .upgrade: client(node.id).call("A2.UPGRADE 3")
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
                // A node that starts with its clock far ahead needs an operator: see Clocks in a2-limits(7).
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
        disturbing(.widespread, stopped: [node]) {
            // Another incident may be working on the node, so it must never find the process missing.
            if [.kill, .powerLoss].contains(fault), node.isMember, !node.isAskedToStop, process.state == .running {
                end(node, losesPower: fault == .powerLoss)
                start(node)
            }
            if fault == .pause { pass(milliseconds: milliseconds) }
            process.setPaused(false)
            if fault == .isolation { cutting(paths(node)) { pass(milliseconds: milliseconds) } }
            if fault == .restart, node.isMember, !node.isBusy { inject(.restart, node: node.id, milliseconds: 0) }
            wait {
                node.isMember ? client(node.id).call("A2.READY").errorText.map { "node \(node.id) says \($0)" } : nil
            }
        }
    }

    private func neighbourCount(_ node: SimulatedNode) -> Int { members.count { $0.region == node.region } }

    /// The region keeps its number of copies without the node, and a keyspace its three voters.
    private func isDispensable(_ node: SimulatedNode) -> Bool {
        neighbourCount(node) > (layout.copies ?? 1) && members.count > 3
    }

    func disturbing(
        _ severity: Guarantees.Severity, stopped: [SimulatedNode] = [], isolated: [SimulatedNode] = [],
        _ body: () -> Void
    ) {
        var disturbance = Guarantees.Disturbance(
            severity: severity, stoppedNodes: stopped.map(\.id), isolatedNodes: isolated.map(\.id))
        let copies = (stopped + isolated).map { min(layout.copies ?? .max, neighbourCount($0)) }.min() ?? .max
        if copies < 2 { disturbance.unprotected.append(.spread) }
        // With full copies, a lost member still counts towards the size of a quorum.
        if copies < 3 + (layout.copies == nil ? lostCount : 0) { disturbance.unprotected.append(.quorum) }
        if members.count < 3 || lostCount > 0 { disturbance.unprotected.append(.strong) }
        disturbance.startMilliseconds = nowMilliseconds
        let index = guarantees.disturbances.count
        guarantees.disturbances.append(disturbance)
        body()
        guarantees.disturbances[index].endMilliseconds = nowMilliseconds
    }

    // MARK: Processes

    func restart(_ node: SimulatedNode, meanwhile: () -> Void = {}) {
        disturbing(.orderly, stopped: [node]) {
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
        disturbing(nodes.count == 1 ? .singleNode : .widespread, stopped: nodes) {
            for node in nodes { end(node, losesPower: losesPower) }
            meanwhile()
            for node in nodes { start(node) }
            awaitReady(nodes)
        }
    }

    private func end(_ node: SimulatedNode, losesPower: Bool) {
        if losesPower { node.process?.losePower() } else { node.process?.kill() }
        if nowMilliseconds <= node.misdatedUntilMilliseconds {
            guarantees.misdatedCrashMilliseconds.append(nowMilliseconds)
        }
        guard layout.fsync != "always" else { return }
        guarantees.lossMilliseconds.append(nowMilliseconds)
        // A paused process syncs nothing.
        if let pause = node.latestPause, pause.upperBound > nowMilliseconds - Guarantees.lossMillisecondsMax {
            guarantees.lossMilliseconds.append(pause.lowerBound)
        }
    }

    func pause(_ node: SimulatedNode, meanwhile: () -> Void) {
        disturbing(.singleNode, stopped: [node]) {
            node.process?.setPaused(true)
            let start = nowMilliseconds
            node.latestPause = start...Int64.max
            meanwhile()
            node.latestPause = start...nowMilliseconds
            node.process?.setPaused(false)
        }
    }

    /// Anti-entropy repairs a divergence, which would hide it.
    func checkCounters(of node: SimulatedNode) {
        let info = info(node, "everything")
        // An isolated clone writes even without clients, to keep up its quotas and streams. Its contacts count as forks.
        let hasForkedClone = clones.contains { $0.hasLogged("accepts writes") && $0.hasLogged("has written since") }
        for name in ["a2_keys_diverged"] + (hasForkedClone ? [] : ["a2_forks"]) {
            expect(info[name] == "0", "node \(node.id) reports \(name)")
        }
    }

    // MARK: Membership

    func join(inRegion region: Int) {
        let node = addNode(inRegion: region)
        node.isBusy = true
        disturbing(.orderly, stopped: [node]) {
            start(node)
            awaitReady([node])
        }
        node.isBusy = false
        pass(milliseconds: 1000)
        awaitPlacement()
    }

    func leave(_ node: SimulatedNode, losesPower: Bool) {
        expectedErrors.append("this node has left")
        disturbing(losesPower ? .singleNode : .orderly, stopped: [node]) {
            ask(node, "A2.LEAVE")
            if losesPower {
                end(node, losesPower: true)
                start(node)
            }
            awaitDeparture(of: node)
            stop(node)
            node.isMember = false
            awaitPlacement()
        }
    }

    /// The cluster is healthy at first, so only the node's last writes can lack another copy.
    func expel(_ node: SimulatedNode, afterMilliseconds milliseconds: Int) {
        guard layout.copies != 1 else { return }
        awaitPlacement()
        pass(milliseconds: 2000)
        disturbing(.singleNode, stopped: [node]) {
            node.process?.losePower()
            node.isMember = false
            guarantees.lossMilliseconds.append(nowMilliseconds)
            pass(milliseconds: milliseconds)
            ask(pick(members), "A2.EXPEL \(node.id)")
            awaitDeparture(of: node)
            awaitPlacement()
        }
    }

    func lose(_ node: SimulatedNode) {
        disturbing(.singleNode, stopped: [node]) {
            node.process?.losePower()
            node.isMember = false
            lostCount += 1
            guarantees.lossMilliseconds.append(nowMilliseconds)
            awaitPlacement()
            // The dead member's claims end a moment after the last substitute has its vote.
            pass(milliseconds: 1000)
            awaitPlacement()
        }
    }

    var survivesDiskLoss: Bool {
        layout.copies != 1 && members.count > (layout.hasKeyspace ? 2 : 1) && (!layout.hasKeyspace || lostCount == 0)
    }

    func replace(_ node: SimulatedNode) {
        guard survivesDiskLoss else { return }
        awaitPlacement()
        pass(milliseconds: 2000)
        crash([node], losesPower: true) {
            guarantees.lossMilliseconds.append(nowMilliseconds)
            replaceDisk(of: node)
        }
        disturbing(.singleNode, stopped: [node], awaitPlacement)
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

    // MARK: Networks, disks and clocks

    func isolate(_ node: SimulatedNode, meanwhile: () -> Void) {
        disturbing(.singleNode, isolated: [node]) { cutting(paths(node), meanwhile) }
    }

    /// The memory creeps up, which makes the node wait again and again.
    func pressMemory(of node: SimulatedNode, milliseconds: Int) {
        disturbing(.singleNode, isolated: [node]) {
            let limitBytes = Int(info(node, "memory").integer("a2_memory_limit") ?? 0)
            for step in 0...milliseconds / 1500 {
                node.process?.residentBytes = limitBytes - limitBytes / 19 + min(step, 1) * limitBytes / 100
                pass(milliseconds: min(milliseconds, 1500))
            }
            node.process?.residentBytes = 0
            pass(milliseconds: 300)
        }
    }

    /// As on a full disk, the node fails the writes that others forward to it too.
    private func fillProcess(of node: SimulatedNode, milliseconds: Int) {
        disturbing(.widespread, stopped: [node]) {
            node.process?.residentBytes = Int(info(node, "memory").integer("a2_memory_limit") ?? 0) / 100 * 99
            pass(milliseconds: 1200 + milliseconds)
            node.process?.residentBytes = 0
            // The states that did not fit are requested again.
            pass(milliseconds: 6000)
        }
    }

    private func tightenMemory(of node: SimulatedNode, milliseconds: Int) {
        guard layout.evictionPolicy == nil, !layout.spills else { return }
        disturbing(.singleNode, isolated: [node]) {
            // This leaves about 50 KB for data.
            client(node.id).call("CONFIG SET maxmemory 0 memory-limit 95630kb")
            pass(milliseconds: milliseconds)
            client(node.id).call("CONFIG SET memory-limit 0")
            // The states that did not fit are requested again.
            pass(milliseconds: 6000)
        }
    }

    private func disturbLink(of node: SimulatedNode, with fault: Fault, milliseconds: Int) {
        guard members.count > 1 else { return }
        let other = pick(members.filter { $0 !== node })
        let affected = Array(paths(node, other).prefix(pick([1, 2])))
        note("the other end is node \(other.id), in \(affected.count) directions")
        // The ends of a slow, lossy or narrow link serve their own clients at its pace.
        disturbing(.singleNode, isolated: [node, other]) {
            switch fault {
            case .brokenLink: cutting(affected) { pass(milliseconds: milliseconds) }
            case .slowLink:
                let delay = pick([20_000, 300_000])
                for path in affected { path.delayMicroseconds += delay }
                pass(milliseconds: milliseconds)
                for path in affected { path.delayMicroseconds -= delay }
            case .lateMessages:
                let delayMilliseconds = pick([300, 2000])
                for _ in 0...milliseconds / delayMilliseconds {
                    for path in affected { path.delayMicroseconds += delayMilliseconds * 1000 }
                    pass(milliseconds: 20)
                    for path in affected { path.delayMicroseconds -= delayMilliseconds * 1000 }
                    pass(milliseconds: delayMilliseconds + 100)
                }
            case .lossyLink, .narrowLink:
                for path in affected {
                    if fault == .lossyLink {
                        path.lossPercent = pick([2, 30])
                    } else {
                        path.bytesPerMillisecond = pick([2, 50])
                    }
                }
                pass(milliseconds: milliseconds)
                for path in affected {
                    path.lossPercent = 0
                    path.bytesPerMillisecond = nil
                }
            default:
                for _ in 0..<8 {
                    network.resetConnections(between: node.id, and: other.id, percent: 60)
                    pass(milliseconds: random(below: 600))
                }
            }
        }
    }

    private func banDials(to node: SimulatedNode, milliseconds: Int) {
        let others = nodes.filter { $0 !== node }
        disturbing(.singleNode, isolated: [node]) {
            for other in others {
                network.path(from: other.id, to: node.id).dialBans += 1
                network.resetConnections(between: other.id, and: node.id)
            }
            pass(milliseconds: milliseconds)
            for other in others { network.path(from: other.id, to: node.id).dialBans -= 1 }
        }
    }

    private func disturbMachine(of node: SimulatedNode, with fault: Fault, milliseconds: Int) {
        let machine = node.machine
        let offset = machine.wallOffsetMilliseconds
        // Of two nodes that disagree, the one whose clock is ahead stops writing.
        let severity: Guarantees.Severity = Fault.clocks.contains(fault) ? .widespread : .singleNode
        disturbing(severity, stopped: fault == .clockBehind && members.count < 3 ? members : [node]) {
            switch fault {
            case .stalledDisk: machine.stalledPath = "/"
            case .slowDisk: machine.slowSync = ("/", pick([100_000, 1_500_000]))
            case .fullDisk:
                expectedErrors += ["No space left", "the disk is full"]
                machine.disk.capacityBytes = machine.disk.usedBytes
            case .noDescriptors:
                expectedErrors.append("open files")
                machine.lacksDescriptors = true
            case .clockLeap where members.count > 1, .clockBehind:
                expectedErrors.append("clock")
                machine.wallOffsetMilliseconds += fault == .clockLeap ? 86_400_000 : -3_600_000
            default: machine.wallOffsetMilliseconds += Int64(random(below: 6001)) - 3000
            }
            if fault == .clockBehind { node.misdatedUntilMilliseconds = nowMilliseconds + Int64(milliseconds) + 4000 }
            if machine.wallOffsetMilliseconds != offset {
                clockErrors.append((nowMilliseconds, abs(machine.wallOffsetMilliseconds - offset)))
            }
            pass(milliseconds: milliseconds)
            machine.stalledPath = nil
            machine.lacksDescriptors = false
            machine.slowSync = nil
            machine.disk.capacityBytes = .max
            machine.wallOffsetMilliseconds = offset
        }
    }
}
