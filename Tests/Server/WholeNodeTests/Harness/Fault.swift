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
    case brokenLink, resetConnections, slowLink, stalledDisk, fullDisk
    /// A clock is wrong by seconds, or by a day.
    case clockStep, clockLeap

    static let orderly: [Fault] = [.restart, .snapshot, .changeOwner, .reweigh, .join, .leave]
    /// These may happen during another fault.
    static let transient = allCases.filter {
        ![.reweigh, .join, .leave, .interruptedLeave, .expel, .replace, .lose, .blackout].contains($0)
    }
}

extension SimulatedCluster {
    func inject(_ fault: Fault) {
        let free = members.filter {
            !$0.isBusy && (fault != .lose || $0.region == 0)
                && (![.leave, .interruptedLeave, .expel].contains(fault) || isDispensable($0))
        }
        guard !free.isEmpty else { return }
        // Some faults do their harm only at the next start of the same node.
        let node = free.first { $0 === lastVictim && random(below: 2) == 0 } ?? pick(free)
        lastVictim = node
        let milliseconds = pick([50, 500, 1500, 3000, 6000, 15_000])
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
        case .kill, .powerLoss: crash([node], losesPower: fault == .powerLoss) { pass(milliseconds: milliseconds) }
        case .blackout: crash(members, losesPower: true) { pass(milliseconds: 100) }
        case .pause: pause(node) { pass(milliseconds: milliseconds) }
        case .isolation: isolate(node) { pass(milliseconds: milliseconds) }
        case .brokenLink, .resetConnections, .slowLink: disturbLink(of: node, with: fault, milliseconds: milliseconds)
        case .stalledDisk, .fullDisk, .clockStep, .clockLeap:
            disturbMachine(of: node, with: fault, milliseconds: milliseconds)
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
        if copies < 3 { disturbance.unprotected.append(.quorum) }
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
            for node in nodes { if losesPower { node.process?.losePower() } else { node.process?.kill() } }
            if layout.fsync != "always" { guarantees.lossMilliseconds.append(nowMilliseconds) }
            meanwhile()
            for node in nodes { start(node) }
            awaitReady(nodes)
        }
    }

    func pause(_ node: SimulatedNode, meanwhile: () -> Void) {
        disturbing(.singleNode, stopped: [node]) {
            node.process?.setPaused(true)
            meanwhile()
            node.process?.setPaused(false)
        }
    }

    /// Anti-entropy repairs a divergence, which would hide it.
    func checkCounters(of node: SimulatedNode) {
        let info = info(node, "everything")
        for name in ["a2_keys_diverged", "a2_forks"] { expect(info[name] == "0", "node \(node.id) reports \(name)") }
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
                node.process?.losePower()
                if layout.fsync != "always" { guarantees.lossMilliseconds.append(nowMilliseconds) }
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

    func replace(_ node: SimulatedNode) {
        guard layout.copies != 1, members.count > (layout.hasKeyspace ? 2 : 1), !layout.hasKeyspace || lostCount == 0
        else { return }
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

    private func disturbLink(of node: SimulatedNode, with fault: Fault, milliseconds: Int) {
        guard members.count > 1 else { return }
        let other = pick(members.filter { $0 !== node })
        let affected = Array(paths(node, other).prefix(pick([1, 2])))
        note("the other end is node \(other.id), in \(affected.count) directions")
        disturbing(.widespread) {
            switch fault {
            case .brokenLink: cutting(affected) { pass(milliseconds: milliseconds) }
            case .slowLink:
                let delay = pick([20_000, 300_000])
                for path in affected { path.delayMicroseconds += delay }
                pass(milliseconds: milliseconds)
                for path in affected { path.delayMicroseconds -= delay }
            default:
                for _ in 0..<8 {
                    network.resetConnections(between: node.id, and: other.id, percent: 60)
                    pass(milliseconds: random(below: 600))
                }
            }
        }
    }

    /// A node that still sends heartbeats stays a home and an owner, so the clients of all nodes may suffer.
    private func disturbMachine(of node: SimulatedNode, with fault: Fault, milliseconds: Int) {
        let machine = node.machine
        let offset = machine.wallOffsetMilliseconds
        disturbing(.widespread, stopped: [node]) {
            switch fault {
            case .stalledDisk: machine.stalledPath = "/"
            case .fullDisk:
                expectedErrors += ["No space left", "the disk is full"]
                machine.disk.capacityBytes = machine.disk.usedBytes
            case .clockLeap where members.count > 1:
                expectedErrors.append("clock")
                machine.wallOffsetMilliseconds += 86_400_000
            default: machine.wallOffsetMilliseconds += Int64(random(below: 6001)) - 3000
            }
            pass(milliseconds: milliseconds)
            machine.stalledPath = nil
            machine.disk.capacityBytes = .max
            machine.wallOffsetMilliseconds = offset
        }
    }
}
