/// The faults of networks, disks, clocks and memory.
import A2RESP
import A2RESPClient
import A2Simulator

extension SimulatedCluster {
    /// Waits for the duration of a fault. The timeouts of `wait` count only from its end. In the middle of a fault of
    /// more than 30 seconds, the clients slow down.
    func lasting(milliseconds: Int) {
        repairMilliseconds = max(repairMilliseconds, nowMilliseconds + Int64(milliseconds))
        let edge = (start: Int(Guarantees.takeoverMilliseconds) + 3000, end: 2000)
        guard milliseconds > 30_000 else { return pass(milliseconds: milliseconds) }
        pass(milliseconds: edge.start)
        calmly { pass(milliseconds: milliseconds - edge.start - edge.end) }
        pass(milliseconds: edge.end)
    }

    func calmly(_ body: () -> Void) {
        calmCount += 1
        body()
        calmCount -= 1
    }

    // MARK: Networks

    func isolate(_ node: SimulatedNode, meanwhile: () -> Void) {
        separate([node], from: nodes.filter { $0 !== node }, meanwhile)
    }

    func separate(_ one: [SimulatedNode], from other: [SimulatedNode], _ meanwhile: () -> Void) {
        let pairs = one.flatMap { node in other.map { (node, $0) } }
        disturbing(.cutLinks, links: pairs.map { Link($0.id, $1.id) }) { cutting(pairs.flatMap(paths), meanwhile) }
    }

    /// Divides the members into two halves. With `overlaps`, the node stays in reach of both.
    func split(around node: SimulatedNode, overlaps: Bool, milliseconds: Int) {
        var others = members.filter { $0 !== node }
        var side = overlaps ? [] : [node]
        while side.count + 1 < others.count { side.append(others.remove(at: random(below: others.count))) }
        note("the sides are \(side.map(\.id)) and \(others.map(\.id))")
        separate(side, from: others) { lasting(milliseconds: milliseconds) }
    }

    func disturbLink(of node: SimulatedNode, with fault: Fault, milliseconds: Int) {
        guard members.count > 1 else { return }
        let other = pick(members.filter { $0 !== node })
        let affected = Array(paths(node, other).prefix(pick([1, 2])))
        note("the other end is node \(other.id), in \(affected.count) directions")
        disturbing(fault == .brokenLink ? .cutLinks : .slowness, links: [Link(node.id, other.id)]) {
            switch fault {
            case .brokenLink: cutting(affected) { lasting(milliseconds: milliseconds) }
            case .slowLink:
                delaying(affected, microseconds: pick([20_000, 300_000])) { lasting(milliseconds: milliseconds) }
            case .lateMessages:
                let delayMilliseconds = pick([300, 2000])
                for _ in 0...min(milliseconds, 15_000) / delayMilliseconds {
                    delaying(affected, microseconds: delayMilliseconds * 1000) { pass(milliseconds: 20) }
                    pass(milliseconds: delayMilliseconds + 100)
                }
            case .lossyLink:
                for path in affected { path.lossPercent = pick([2, 30]) }
                lasting(milliseconds: milliseconds)
                for path in affected { path.lossPercent = 0 }
            case .narrowLink:
                for path in affected { path.bytesPerMillisecond = pick([2, 50]) }
                lasting(milliseconds: milliseconds)
                for path in affected { path.bytesPerMillisecond = nil }
            default:
                for _ in 0..<8 {
                    network.resetConnections(between: node.id, and: other.id, percent: 60)
                    pass(milliseconds: random(below: 600))
                }
            }
        }
    }

    func losingPackets(of lossy: [SimulatedNode], meanwhile: () -> Void) {
        let links = lossy.flatMap { node in nodes.filter { $0 !== node }.map { Link(node.id, $0.id) } }
        let affected = lossy.flatMap { paths($0) }
        for path in affected { path.lossPercent = 20 }
        disturbing(.slowness, links: links, meanwhile)
        for path in affected { path.lossPercent = 0 }
    }

    func delaying(_ paths: [SimNetwork.Path], microseconds: Int, _ body: () -> Void) {
        for path in paths { path.delayMicroseconds += microseconds }
        body()
        for path in paths { path.delayMicroseconds -= microseconds }
    }

    func banDials(to node: SimulatedNode, milliseconds: Int) {
        let others = nodes.filter { $0 !== node }
        disturbing(.halfFailure, links: others.map { Link(node.id, $0.id) }) {
            for other in others {
                network.path(from: other.id, to: node.id).dialBans += 1
                network.resetConnections(between: other.id, and: node.id)
            }
            lasting(milliseconds: milliseconds)
            for other in others { network.path(from: other.id, to: node.id).dialBans -= 1 }
        }
    }

    // MARK: Disks and clocks

    func disturbDisk(of node: SimulatedNode, with fault: Fault, milliseconds: Int) {
        let machine = node.machine
        switch fault {
        case .stalledDisk:
            machine.stalledPath = "/"
            disturbing(.halfFailure, [node]) { stalling(node) { lasting(milliseconds: milliseconds) } }
            machine.stalledPath = nil
        case .slowDisk:
            let syncMilliseconds: Int64 = pick([100, 1500])
            machine.slowSync = ("/", 1000 * Int(syncMilliseconds))
            node.slowSyncs = (syncMilliseconds, .max)
            disturbing(.slowness, [node]) { lasting(milliseconds: milliseconds) }
            node.slowSyncs.untilMilliseconds = nowMilliseconds + syncMilliseconds
            machine.slowSync = nil
        case .fullDisk:
            machine.disk.capacityBytes = machine.disk.usedBytes
            allowingErrors(["No space left", "the disk is full"], on: [node]) {
                disturbing(.outage, [node]) { lasting(milliseconds: milliseconds) }
            }
            machine.disk.capacityBytes = .max
        default:
            machine.lacksDescriptors = true
            allowingErrors(["open files"], on: [node]) {
                disturbing(.outage, [node]) { lasting(milliseconds: milliseconds) }
            }
            machine.lacksDescriptors = false
            for peer in nodes where !network.isConnected(node.id, to: peer.id) {
                node.redialMilliseconds[peer.id] = nowMilliseconds
            }
        }
    }

    func disturbClock(of node: SimulatedNode, with fault: Fault, milliseconds: Int) {
        let error: Int64 =
            switch fault {
            case .clockLeap where members.count > 1: 86_400_000
            case .clockBehind: -3_600_000
            default: Int64(random(below: 6001)) - 3000
            }
        let start = nowMilliseconds
        guarantees.clockErrors.append((node.id, start...start + Int64(milliseconds), error))
        node.machine.wallOffsetMilliseconds += error
        func lastUntilCorrected() {
            lasting(milliseconds: milliseconds)
            node.machine.wallOffsetMilliseconds -= error
        }
        guard abs(error) > 60_000 else { return lastUntilCorrected() }
        allowingErrors(Self.clockErrorTexts, on: members) {
            // A slow clock is corrected by those of the peers.
            if error < 0, members.count > 1 { return lastUntilCorrected() }
            disturbing(.outage, [node]) {
                lastUntilCorrected()
            }
        }
    }

    private static let clockErrorTexts = ["this node's clock", "timestamps"]

    func slewClock(of node: SimulatedNode, milliseconds: Int) {
        let error = pick([-1, 1]) * Int64(milliseconds) / (2 * SimMachine.slewDivisor)
        guarantees.clockErrors.append((node.id, nowMilliseconds...nowMilliseconds + Int64(milliseconds), error))
        for amount in [error, -error] { slew(node, milliseconds: amount) }
    }

    func bootWithWrongClock(_ node: SimulatedNode, milliseconds: Int) {
        // A single node follows its clock, as Redis does.
        let error: Int64 = members.count > 1 ? pick([-3_600_000, 3_600_000]) : pick([-3000, 3000])
        let start = nowMilliseconds
        allowingErrors(Self.clockErrorTexts, on: members) {
            disturbing(.outage, [node]) {
                stop(node)
                node.machine.wallOffsetMilliseconds += error
                self.start(node)
                lasting(milliseconds: milliseconds)
                node.machine.wallOffsetMilliseconds -= error
                guarantees.clockErrors.append((node.id, start...nowMilliseconds, error))
            }
        }
    }

    func setAllClocks(milliseconds: Int) {
        let error = Int64(random(below: 6001)) - 3000
        let period = nowMilliseconds...nowMilliseconds + Int64(milliseconds)
        let machines = nodes.map(\.machine)
        guarantees.clockErrors += nodes.map { ($0.id, period, error) }
        for machine in machines { machine.wallOffsetMilliseconds += error }
        lasting(milliseconds: milliseconds)
        for machine in machines { machine.wallOffsetMilliseconds -= error }
    }

    // MARK: Memory

    /// Fails where the kernel would have killed the node. Returns its peak since the last check.
    @discardableResult
    func checkPeakMemory(of node: SimulatedNode) -> Int {
        guard let limit = layout.memoryLimitMegabytes, let peakBytes = node.process?.takePeakBytes() else { return 0 }
        expect(peakBytes <= limit << 20, "node \(node.id) has taken \(peakBytes >> 20) MB of \(limit)")
        return peakBytes
    }

    /// Raises the node's resident size in two steps to just below its limit, which makes the node wait again and again.
    func pressMemory(of node: SimulatedNode, milliseconds: Int) {
        disturbing(.memoryLimit, [node]) {
            let limitBytes = Int(info(node, "memory").integer("a2_memory_limit") ?? 0)
            node.process?.residentBytesMin = limitBytes - limitBytes / 19
            pass(milliseconds: min(milliseconds, 1500))
            node.process?.residentBytesMin += limitBytes / 100
            lasting(milliseconds: max(milliseconds - 1500, 0))
            node.process?.residentBytesMin = 0
        }
    }

    func fillProcess(of node: SimulatedNode, milliseconds: Int) {
        disturbing(.memoryLimit, [node]) {
            node.process?.residentBytesMin = Int(info(node, "memory").integer("a2_memory_limit") ?? 0) / 100 * 99
            lasting(milliseconds: 1200 + milliseconds)
            node.process?.residentBytesMin = 0
        }
    }

    func tightenMemory(of node: SimulatedNode, milliseconds: Int) {
        guard layout.evictionPolicy == nil, !layout.spills else { return }
        disturbing(.memoryLimit, [node]) {
            // This leaves about 50 KB for data.
            client(node.id).call("CONFIG SET maxmemory 0 memory-limit 95630kb")
            lasting(milliseconds: milliseconds)
            ask(node, "CONFIG SET memory-limit 0")
        }
    }
}
