/// Asks each node what it says about itself, as a load balancer does, and compares that with what the node does.
///
/// Every node keeps overwriting a key of its own, its beacon. The values that another node has of the beacons show
/// how far that node is really behind.
import A2RESP
import A2RESPClient
import A2Simulator

final class ReadinessWorkload: ClientWorkload {
    /// The replies to one pipeline. Each command ran at some moment after `startMilliseconds`.
    private struct Probe {
        let node: SimulatedNode
        let startMilliseconds: Int64
        /// The error codes of the two writes in the pipeline, one before and one after the other commands; "" for
        /// success.
        let writeCodes: Set<String>
        let ping: ReplyValue
        let readiness: ReplyValue
        let peers: [ReplyValue]
        /// The beacons as this node has them, indexed by their node's id minus one. Nil while the node loads its data.
        let beacons: [ReplyValue]?

        var isReady: Bool { !readiness.isError }
        var text: String { "node \(node.id) answers PING with \(ping.leaves) and A2.READY with \(readiness.leaves)" }
    }

    /// For each state of a node, the time since which all its probes have shown that state; nil if the last probe did
    /// not.
    private struct Spells {
        var readyMilliseconds: Int64?
        var unreadyMilliseconds: Int64?
        var refusingMilliseconds: Int64?
        /// Since when the node has been unready while no other node is ready.
        var desertedMilliseconds: Int64?
    }

    /// A lag is measured by heartbeats, so it may be short by the time until one is overdue.
    private static let lagResolutionMilliseconds: Int64 = 1000
    /// A node learns within this time that a peer is better off, or that it no longer is.
    private static let adaptingMilliseconds: Int64 = 4000
    /// After a start or a pause, a node waits this long to hear from its peers.
    private static let graceMilliseconds: Int64 = 5000
    /// No write takes this long to arrive over a link without a fault. The finding replication-lag begins here at the latest.
    private static let calmLagMillisecondsMax: Int64 = 5000

    let cluster: SimulatedCluster
    private var lastNumber: Int64 = 0
    /// The acknowledged writes to each node's beacon, by node id.
    private var beacons: [Int: [(number: Int64, request: Request)]] = [:]
    private var spells: [Int: Spells] = [:]
    private var probeCount = 0

    init(on cluster: SimulatedCluster) { self.cluster = cluster }

    /// With spread data, a node forwards its commands, so they show nothing about its own state.
    private var hasFullCopies: Bool { cluster.layout.copies == nil }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let writer = judgedClient(cluster.layout.crdtService, at: node)
        let prober = cluster.client(node.id)
        prober.setup = cluster.layout.consistency == "local" ? [] : [["A2.CONSISTENCY", "LOCAL"]]
        func write() {
            lastNumber += 1
            let number = lastNumber
            guard writer.call("SET beacon:\(node.id) \(number)") != nil else { return }
            beacons[node.id, default: []].append((number, writer.lastRequest))
            node.beaconMilliseconds = cluster.nowMilliseconds
        }
        func ask() {
            guard let probe = probe(node, prober), node.isMember else {
                spells[node.id] = nil
                return
            }
            probeCount += 1
            noteSpells(probe)
            if hasFullCopies {
                judgeAgainstWrites(probe)
                judgeAgainstBeacons(probe)
                judgeInCalm(probe)
            }
            if !probe.isReady { judgeAbsence(probe) }
        }
        return [write, ask]
    }

    func audit() { cluster.expect(probeCount > 0, "no node has answered a probe") }

    private func probe(_ node: SimulatedNode, _ client: SimulatedClient) -> Probe? {
        let start = cluster.nowMilliseconds
        let write = hasFullCopies ? "SET probe:\(node.id) 1" : "ECHO 1"
        let read = hasFullCopies ? "MGET " + cluster.nodes.map { "beacon:\($0.id)" }.joined(separator: " ") : "ECHO 1"
        let replies = client.run([write, "PING", "A2.READY", "A2.PEERS", read, write].map(\.words))
        let codes = replies.map { $0.errorText?.words[0] ?? "" }
        guard !["UNSENT", "UNCERTAIN"].contains(codes[1]) else { return nil }
        return Probe(
            node: node, startMilliseconds: start, writeCodes: [codes[0], codes[5]], ping: replies[1],
            readiness: replies[2], peers: replies[3].elements ?? [], beacons: replies[4].elements)
    }

    private func noteSpells(_ probe: Probe) {
        let now = cluster.nowMilliseconds
        var own = spells[probe.node.id] ?? Spells()
        own.readyMilliseconds = probe.isReady && probe.writeCodes == [""] ? own.readyMilliseconds ?? now : nil
        own.unreadyMilliseconds = probe.isReady ? nil : own.unreadyMilliseconds ?? probe.startMilliseconds
        own.refusingMilliseconds = probe.writeCodes == ["MISCONF"] ? own.refusingMilliseconds ?? now : nil
        if probe.isReady { own.desertedMilliseconds = nil }
        spells[probe.node.id] = own
    }

    private func disturbances(since start: Int64) -> [Disturbance] {
        cluster.guarantees.disturbances.filter { $0.impairment.upperBound >= start }
    }

    /// The members that have been ready since `start`, and that the node has been able to hear all the time.
    private func healthyPeers(of node: SimulatedNode, since start: Int64) -> [SimulatedNode] {
        let recent = disturbances(since: start)
        // A node reads nothing from its peers while its disk or its memory holds it up.
        let isDeaf = recent.contains {
            $0.nodes.contains(node.id) && [.halfFailure, .slowness, .memoryLimit].contains($0.kind)
        }
        return cluster.members.filter { peer in
            // A node at its limit of open files cannot replace a link that an earlier fault has closed, and it needs
            // some time for that afterwards.
            if node.machine.lacksDescriptors, !cluster.network.isConnected(node.id, to: peer.id) { return false }
            let redial = node.redialMilliseconds[peer.id] ?? .min
            if redial > cluster.nowMilliseconds - Self.adaptingMilliseconds { return false }
            return !isDeaf && peer !== node && (spells[peer.id]?.readyMilliseconds ?? .max) <= start
                && !recent.contains { $0.nodes.contains(peer.id) || $0.links.contains(Link(node.id, peer.id)) }
        }
    }

    private func judgeAgainstWrites(_ probe: Probe) {
        let failsBoth = probe.ping.isError && !probe.isReady
        if probe.writeCodes.isSubset(of: ["", "OOM"]) {
            cluster.expect(!probe.ping.isError, "\(probe.text), although it accepts writes")
        } else if probe.writeCodes.isSubset(of: ["LOADING", "READONLY"]) {
            cluster.expect(failsBoth, "\(probe.text), although its writes get \(probe.writeCodes.sorted())")
        } else if let since = spells[probe.node.id]?.refusingMilliseconds,
            probe.startMilliseconds > max(since, probe.node.returnMilliseconds) + Self.adaptingMilliseconds,
            let peer = healthyPeers(of: probe.node, since: since).first
        {
            cluster.expect(failsBoth, "\(probe.text), although it rejects writes and node \(peer.id) does not")
        }
    }

    /// When the oldest write that the probe lacks was acknowledged, among those of the peer's current process. Nil if
    /// it lacks none, apart from excused losses.
    private func oldestMissing(of peer: SimulatedNode, in probe: Probe) -> Int64? {
        guard let values = probe.beacons, peer.id <= values.count else { return nil }
        let seen = values[peer.id - 1].text.flatMap { Int64($0) } ?? 0
        let missing = (beacons[peer.id] ?? []).reversed().prefix {
            $0.number > seen && $0.request.time.lowerBound > peer.startMilliseconds
        }
        return missing.last { cluster.guarantees.excuse(forLossOf: $0.request) == nil }?.request.time.upperBound
    }

    private func judgeAgainstBeacons(_ probe: Probe) {
        let node = probe.node
        for peer in cluster.members where peer !== node {
            guard let written = oldestMissing(of: peer, in: probe) else { continue }
            let age = probe.startMilliseconds - written
            let rows = probe.peers.filter { $0["id"]?.integer == Int64(peer.id) }
            if let lag = rows.compactMap({ $0["lag-ms"]?.integer }).max() {
                cluster.expect(
                    lag >= age - Self.lagResolutionMilliseconds,
                    "node \(node.id) reports a lag of \(lag) ms, and lacks a write of node \(peer.id) that is \(age) ms old"
                )
            }
            let returned = node.returnMilliseconds
            guard probe.isReady, probe.startMilliseconds >= returned else { continue }
            cluster.expect(
                written > returned - Self.lagResolutionMilliseconds
                    || !healthyPeers(of: node, since: returned).contains { $0 === peer },
                "\(probe.text), although it has returned at \(returned), and lacks a write of node \(peer.id) from \(written)"
            )
        }
    }

    /// While nothing but a clock has gone wrong, a ready node is up to date, and no node reports a lag.
    private func judgeInCalm(_ probe: Probe) {
        let start = probe.startMilliseconds - Self.calmLagMillisecondsMax
        guard disturbances(since: start).isEmpty else { return }
        if let lag = probe.peers.compactMap({ $0["lag-ms"]?.integer }).max() {
            cluster.expect(lag < Self.calmLagMillisecondsMax, "node \(probe.node.id) reports a false lag of \(lag) ms")
        }
        guard probe.isReady else { return }
        for peer in healthyPeers(of: probe.node, since: start) {
            let written = oldestMissing(of: peer, in: probe) ?? .max
            cluster.expect(
                written > start, "\(probe.text), although it lacks a write of node \(peer.id) from \(written)")
        }
    }

    /// Checks an unready node. It must have had a fault of its own, and must not stay unready for a cause that all
    /// nodes can share while no node is ready.
    private func judgeAbsence(_ probe: Probe) {
        let node = probe.node
        guard let since = spells[node.id]?.unreadyMilliseconds else { return }
        let hasCause = disturbances(since: since - Self.graceMilliseconds).contains { fault in
            fault.nodes.contains(node.id)
                || fault.kind == .slowness && fault.links.contains { $0.ends.contains(node.id) }
        }
        cluster.expect(hasCause, "\(probe.text), although it has had no fault")
        guard let reason = probe.readiness.errorText, !isOutOfService(node, because: reason),
            !cluster.members.contains(where: mayBeReady)
        else {
            spells[node.id]?.desertedMilliseconds = nil
            return
        }
        let deserted = spells[node.id]?.desertedMilliseconds ?? cluster.nowMilliseconds
        spells[node.id]?.desertedMilliseconds = deserted
        cluster.expect(
            probe.startMilliseconds < max(deserted, node.returnMilliseconds) + Self.graceMilliseconds + 1000,
            "\(probe.text), although no node has been ready since \(deserted)")
    }

    /// Whether the node cannot serve whatever its peers do: it is loading, refused or leaving, or its disk hangs now.
    private func isOutOfService(_ node: SimulatedNode, because reason: String) -> Bool {
        if reason.contains("catching up with the writes") { return false }
        return ["LOADING", "READONLY", "TRYAGAIN"].contains(where: reason.hasPrefix) || reason.contains("is leaving")
            || node.machine.stalledPath != nil
    }

    private func mayBeReady(_ node: SimulatedNode) -> Bool {
        guard node.process?.state == .running, node.stalls.last?.upperBound != .max else { return false }
        return spells[node.id]?.readyMilliseconds != nil || !cluster.client(node.id).call("A2.READY").isError
    }
}
