/// What operators do with virtual machines and volumes. The operator takes each step as soon as a2 says that it may.
import A2RESP
import A2RESPClient
import A2Simulator

extension SimulatedCluster {
    /// A rollback by less than the clock lease looks like a crash; see a2-guarantees(7).
    static let noticedRollbackMillisecondsMin = 4000

    // MARK: Clones

    /// A machine with the node's disk and configuration, but with another address. It is not started yet.
    func makeClone(of node: SimulatedNode) -> SimulatedNode {
        let clone = SimulatedNode(SimMachine(number: 200 + clones.count, network), region: node.region)
        clone.original = node
        clone.isMember = false
        clone.machine.disk = node.machine.disk.volumeSnapshot(seed: newSeed())
        clone.machine.environment = node.machine.environment
        clone.machine.hasSmallLimits = node.machine.hasSmallLimits
        // `BackupTests` has two machines that share a store.
        clone.machine.store = SimStore()
        for other in nodes {
            let delay = network.path(from: node.id, to: other.id).delayMicroseconds
            for path in paths(clone, other) { path.delayMicroseconds = delay }
        }
        network.path(from: clone.id, to: 0).isTraced = false
        clones.append(clone)
        return clone
    }

    /// No client of the cluster may notice the clone, which may be without a network at first.
    func runClone(of node: SimulatedNode, milliseconds: Int) {
        guard members.count > 1 else { return }
        let clone = makeClone(of: node)
        pass(milliseconds: pick([0, 1000, 5000]))
        let isIsolated = random(below: 3) == 0
        cutting(isIsolated ? paths(clone) : []) {
            start(clone)
            if isIsolated { pass(milliseconds: milliseconds) }
        }
        pass(milliseconds: isIsolated ? 6000 : milliseconds)
        let reply = client(clone.id).call("SET written-on-clone 1")
        clone.process?.losePower()
        expect(reply.isError, "the clone of node \(node.id) accepts a write")
    }

    // MARK: Directories

    /// The node stops or crashes, and starts on an earlier state of its disk: from a snapshot of the volume, or from a copy of the files.
    func setBack(_ node: SimulatedNode, isInPlace: Bool, milliseconds: Int) {
        guard survivesDiskLoss else { return }
        awaitPlacement()
        let disk = node.machine.disk
        let earlier = isInPlace ? disk.volumeSnapshot(seed: newSeed()) : disk.copyOfFiles(seed: newSeed())
        pass(milliseconds: milliseconds + (isInPlace ? Self.noticedRollbackMillisecondsMin : 0))
        if random(below: 4) == 0 { restart(node) }
        disturbing(.singleNode, stopped: [node]) {
            if random(below: 2) == 0 {
                stop(node)
            } else {
                node.process?.losePower()
                guarantees.lossMilliseconds.append(nowMilliseconds)
            }
            node.machine.disk = earlier
            start(node)
            awaitReady([node])
            awaitPlacement()
        }
    }

    func moveDirectory(of node: SimulatedNode) {
        restart(node) { node.machine.disk = node.machine.disk.copyOfFiles(seed: newSeed()) }
    }

    // MARK: Replacements

    /// Loading takes seconds, as it does with real amounts of data.
    private func withSlowLinks(of node: SimulatedNode, _ body: () -> Void) {
        // Partitions move four at a time, in several round trips each.
        let delayMicroseconds = pick(layout.copies == nil ? [0, 50_000, 200_000] : [0, 10_000, 50_000])
        let slowed = paths(node)
        for path in slowed { path.delayMicroseconds += delayMicroseconds }
        body()
        for path in slowed { path.delayMicroseconds -= delayMicroseconds }
    }

    /// Each of three nodes gets an empty disk as soon as the one before it is ready.
    func replaceInTurn(from first: SimulatedNode) {
        guard survivesDiskLoss else { return }
        awaitPlacement()
        let turns = ([first] + members.filter { $0 !== first }).prefix(3)
        disturbing(.widespread, stopped: Array(turns)) {
            for node in turns {
                stop(node)
                replaceDisk(of: node)
                withSlowLinks(of: node) {
                    start(node)
                    awaitReady([node])
                }
                // With spread data, the guide waits for a healthy cluster.
                if layout.copies != nil { awaitPlacement() }
            }
            awaitPlacement()
        }
    }

    /// The node is asked to leave while another one is loading: a new one, or its only peer after the loss of a disk.
    func leaveBesideJoiner(_ node: SimulatedNode) {
        awaitPlacement()
        let peer = members.count == 2 && survivesDiskLoss ? members.first { $0 !== node } : nil
        let joiner = peer ?? addNode(inRegion: node.region)
        expectedErrors.append("this node has left")
        disturbing(.widespread, stopped: [node, joiner]) {
            if let peer {
                stop(peer)
                replaceDisk(of: peer)
            }
            withSlowLinks(of: joiner) {
                let linkCount = node.log.count { $0.contains("linked from node \(joiner.id) ") }
                start(joiner)
                wait {
                    node.log.count { $0.contains("linked from node \(joiner.id) ") } > linkCount
                        ? nil : "node \(joiner.id) does not join"
                }
                ask(node, "A2.LEAVE")
                wait(milliseconds: 120_000) {
                    node.hasLogged("has left the cluster and can be stopped") ? nil : "node \(node.id) does not leave"
                }
                stop(node)
                node.isMember = false
            }
            awaitReady([joiner])
            awaitPlacement()
        }
        if peer != nil { join(inRegion: node.region) }
    }
}
