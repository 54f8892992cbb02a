/// What operators do with virtual machines and volumes. The operator takes each step as soon as a2 says that it may.
import A2Health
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
        clone.allowedErrors = [(["another process runs as node", "is a clone or was rolled back"], .max)]
        clone.machine.disk = node.machine.disk.volumeSnapshot(seed: newSeed())
        clone.machine.environment = node.machine.environment
        clone.machine.hasSmallLimits = node.machine.hasSmallLimits
        // The clone gets a backup store of its own. `BackupTests` covers two machines that share one.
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
            if isIsolated { lasting(milliseconds: milliseconds) }
        }
        lasting(milliseconds: isIsolated ? 6000 : milliseconds)
        let reply = client(clone.id).call("SET written-on-clone 1")
        clone.process?.losePower()
        expect(reply.isError, "the clone of node \(node.id) accepts a write")
        // An isolated clone writes even without clients, to keep up its quotas and streams.
        guard isIsolated, clone.hasLogged("has written since") else { return }
        pass(milliseconds: 1500)
        for member in members { member.forksOfClones = figure("a2_forks", at: member.id) }
    }

    // MARK: Directories

    /// The node stops or crashes, and starts on an earlier state of its disk: a snapshot of the volume if `isInPlace`,
    /// or else a copy of the files.
    func setBack(_ node: SimulatedNode, isInPlace: Bool, milliseconds: Int) {
        guard survivesDiskLoss else { return }
        awaitPlacement()
        let disk = node.machine.disk
        let earlier = isInPlace ? disk.volumeSnapshot(seed: newSeed()) : disk.copyOfFiles(seed: newSeed())
        lasting(milliseconds: milliseconds + (isInPlace ? Self.noticedRollbackMillisecondsMin : 0))
        if random(below: 4) == 0 { restart(node) }
        awaitReplication()
        changingPlacement {
            disturbing(.crash, [node]) {
                if random(below: 2) == 0 {
                    stop(node)
                } else {
                    node.process?.losePower()
                    noteLoss(ofDiskOf: node)
                }
                node.machine.disk = earlier
                // The frames of the peers may arrive long before the states with the node's own writes.
                let outgoing = members.filter { $0 !== node }.map { network.path(from: node.id, to: $0.id) }
                delaying(outgoing, microseconds: pick([0, 80_000])) {
                    let index = guarantees.olderStates.count
                    let since = nowMilliseconds
                    guarantees.olderStates.append((node.id, since...Int64.max))
                    start(node)
                    // `awaitReady` polls ever more slowly, and would let the excuse outlast its cause.
                    let watcher = concurrently { [self] in
                        let client = client(node.id)
                        while client.call("A2.READY").isError { pass(milliseconds: 10) }
                        guarantees.olderStates[index].period = since...nowMilliseconds
                    }
                    awaitReady([node])
                    watcher()
                }
                awaitPlacement()
            }
        }
    }

    func moveDirectory(of node: SimulatedNode) {
        restart(node) { node.machine.disk = node.machine.disk.copyOfFiles(seed: newSeed()) }
    }

    // MARK: Replacements

    /// Runs `body` while the node's links may be slow, so that loading takes seconds, as it does with real amounts of
    /// data.
    private func withSlowLinks(of node: SimulatedNode, _ body: () -> Void) {
        guarantees.hasReplacedInHurry = true
        let microseconds = pick([0, 50_000, 200_000])
        // Partitions move four at a time, and a small window carries little in each round trip.
        repairMilliseconds = nowMilliseconds + (microseconds > 50_000 ? 240_000 : 0)
        var isLoading = true
        // Busy clients write more than such links carry.
        let slowClients = concurrently { [self] in
            let end = nowMilliseconds + 5000
            while isLoading {
                if nowMilliseconds < end { pass(milliseconds: 20) } else { calmly { pass(milliseconds: 20) } }
            }
        }
        let links = microseconds == 0 ? [] : nodes.filter { $0 !== node }.map { Link(node.id, $0.id) }
        disturbing(.slowness, links: links) { delaying(paths(node), microseconds: microseconds, body) }
        isLoading = false
        slowClients()
        repairMilliseconds = nowMilliseconds
    }

    /// Each of three nodes gets an empty disk as soon as the one before it is ready.
    func replaceInTurn(from first: SimulatedNode) {
        guard survivesDiskLoss else { return }
        awaitPlacement()
        let turns = ([first] + members.filter { $0 !== first }).prefix(3)
        changingPlacement {
            for node in turns {
                disturbing(.crash, [node]) {
                    let lineCount = node.log.count
                    stop(node)
                    // A stop does not wait for a member that is just linking again, and warns of that.
                    let warnings = members.map { "stopping before node \($0.id) " }
                    if node.log[lineCount...].contains(where: { warnings.contains(where: $0.contains) }) {
                        noteLoss(ofDiskOf: node)
                    }
                    replaceDisk(of: node)
                    withSlowLinks(of: node) {
                        start(node)
                        awaitReady([node])
                    }
                    // With spread data, the guide waits for a healthy cluster.
                    if layout.copies != nil { awaitPlacement() }
                }
            }
            awaitPlacement()
        }
    }

    /// Expels a node that is cut off and still accepts writes, and starts a successor that has it among its seeds.
    func expelRunning(_ node: SimulatedNode, afterMilliseconds milliseconds: Int) {
        guard layout.copies != 1 else { return }
        awaitReplication()
        node.allowedErrors.append((["expelled"], .max))
        changingPlacement {
            disturbing(.crash, [node]) {
                node.isMember = false
                noteLoss(ofDiskOf: node)
                isolate(node) {
                    lasting(milliseconds: milliseconds)
                    ask(pick(members), "A2.EXPEL \(node.id)")
                    awaitDeparture(of: node)
                    let keys = (0..<16).map { "unheard:\($0)" }
                    client(node.id).run(["A2.CONSISTENCY LOCAL".words] + keys.map { ["SET", $0, "v"] })
                    finalChecks.append { [self] in
                        let count = ask(members[0], [["EXISTS"] + keys])[0].integer
                        expect(count == 0, "the members have writes that node \(node.id) made after its expulsion")
                    }
                    join(beside: node)
                }
                awaitPlacement()
            }
        }
    }

    /// Starts a new node that races to the members and to the expelled node, which then stops. If the members refuse the
    /// new node, it gets an empty disk. It has no clients until it is a member.
    private func join(beside expelled: SimulatedNode) {
        let joiner = addNode(inRegion: expelled.region)
        joiner.isMember = false
        joiner.options = ["peer=\(expelled.machine.host):16379"]
        var isRefused = false
        allowingErrors(["expelled"], on: [joiner]) {
            let toMembers = members.flatMap { paths($0, joiner) }
            delaying(toMembers, microseconds: pick([0, 0, 2000, 20_000])) {
                cutting(toMembers) {
                    start(joiner)
                    pass(milliseconds: pick([0, 0, 20, 300, 3000]))
                }
                wait {
                    isRefused = findings(at: members.map(\.id)).contains { $0.code == "node-refused" }
                    let rows = ask(members[0], "A2.PEERS").elements ?? []
                    return isRefused || rows.contains { $0["id"]?.integer == Int64(joiner.id) }
                        ? nil : "node \(joiner.id) is neither admitted nor reported"
                }
            }
            pass(milliseconds: pick([0, 3000]))
            expelled.process?.losePower()
            guard isRefused else { return }
            joiner.process?.losePower()
            replaceDisk(of: joiner)
        }
        joiner.isMember = true
        changingPlacement {
            disturbing(.shutdown, [joiner]) {
                if isRefused { start(joiner) }
                awaitReady([joiner])
            }
        }
    }

    /// The node is asked to leave while another one is loading: a new one, or its only peer after the loss of a disk.
    func leaveBesideJoiner(_ node: SimulatedNode) {
        awaitPlacement()
        let peer = members.count == 2 && survivesDiskLoss ? members.first { $0 !== node } : nil
        let joiner = peer ?? addNode(inRegion: node.region)
        node.allowedErrors.append((["this node has left"], .max))
        changingPlacement {
            disturbing(.slowness, [joiner]) {
                if let peer {
                    stop(peer)
                    replaceDisk(of: peer)
                }
                withSlowLinks(of: joiner) { leave(node, whileStarting: joiner) }
                awaitReady([joiner])
                awaitPlacement()
            }
        }
        if peer != nil { join(inRegion: node.region) }
    }

    private func leave(_ node: SimulatedNode, whileStarting joiner: SimulatedNode) {
        let linkCount = node.log.count { $0.contains("linked from node \(joiner.id) ") }
        start(joiner)
        wait {
            node.log.count { $0.contains("linked from node \(joiner.id) ") } > linkCount
                ? nil : "node \(joiner.id) does not join"
        }
        disturbing(.shutdown, [node]) {
            ask(node, "A2.LEAVE")
            wait(milliseconds: 120_000) {
                node.hasLogged("has left the cluster and can be stopped") ? nil : "node \(node.id) does not leave"
            }
            stop(node)
            node.isMember = false
        }
    }
}
