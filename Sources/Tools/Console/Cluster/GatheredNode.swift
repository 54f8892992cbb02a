/// One node of a `ClusterGatherer`: its latest reading, and whether it is asked directly or through a peer.
import A2Base
import A2Health
import A2OS
import A2RESPClient

final class GatheredNode {
    private(set) var link: ClusterLink
    var reading: NodeReading
    /// The commands that ask this node for its peers and health. Empty until the kind of server is known, because a
    /// server counts unknown commands as errors.
    private(set) var peerRequests: [String] = []
    /// The user named this address, so the node stays in the list until its peers report that it has left.
    var isNamed = false
    /// Some node has listed it as a member.
    var wasCounted = false
    /// If false, `link.endpoint` is the node's peer address, which is never dialled and only identifies the node.
    var hasClientAddress = true
    /// The node has answered through a peer, and never directly.
    var isBehindGateway: Bool { hasAnswered.relayed && !hasAnswered.directly }
    private var hasAnswered = (directly: false, relayed: false)
    /// Tries the client port in the background while the node is relayed.
    private var directProbe: ClusterLink?

    /// The timeout of `directProbe`. It is long because the probe advances only once per reading.
    private static let probeMilliseconds: Int64 = 120_000

    init(_ route: NodeRoute, label: String? = nil) {
        link = ClusterLink(route)
        reading = NodeReading(label: label ?? link.address, address: link.address)
    }

    convenience init(_ endpoint: Endpoint, label: String?, id: Int?, region: String) {
        self.init(NodeRoute(endpoint: endpoint), label: label?.isEmpty == false ? label : nil)
        reading.id = id
        reading.region = region
    }

    var hasPeers: Bool { !peerRequests.isEmpty }
    var isRelayed: Bool { link.route.relay != nil }

    /// For a shard, the address it reports for itself.
    var ownAddress: String? { reading.shardAddresses.first.flatMap(link.endpoint.sibling)?.description }

    /// Whether this node can pass requests on to the node `id`. Earlier releases have no A2.RELAY.
    func canRelay(to id: Int?) -> Bool {
        reading.isAnswering && !isRelayed && reading.information["a2_relayed_requests"] != nil
            && reading.isLinked(with: id)
    }

    /// Sends this node's requests through `gateway` from now on. `reason` says why the node is not asked directly.
    func relay(through gateway: GatheredNode, reason: String) {
        guard let id = reading.id else { return }
        link = ClusterLink(NodeRoute(endpoint: link.endpoint, relay: .init(gateway: gateway.link.endpoint, nodeID: id)))
        reading.relay = NodeReading.Relay(gateway: gateway.reading.label, reason: reason)
    }

    func connectDirectly() {
        link = ClusterLink(NodeRoute(endpoint: link.endpoint))
        directProbe = nil
        reading.relay = nil
    }

    /// Ends the relay once the node answers at its own address. Never waits.
    func probeDirectRoute() {
        guard isRelayed, hasClientAddress, !reading.isFull, !reading.isProtected(at: link.endpoint) else { return }
        let probe = directProbe ?? ClusterLink(NodeRoute(endpoint: link.endpoint))
        let now = SystemClock.monotonicTime
        directProbe = probe
        probe.advance(now)
        guard let outcome = probe.outcome else { return }
        if case .replies(let replies) = outcome, let run = reading.information["run_id"],
            replies[0].informationFields["run_id"] == run
        {
            return connectDirectly()
        }
        probe.ask(
            [request("INFO server")], connectMilliseconds: Self.probeMilliseconds,
            silenceMilliseconds: Self.probeMilliseconds, now: now)
    }

    /// Updates `reading` from the link's replies. `clusterID` is the cluster of the nodes that the user named, if
    /// known; a discovered node of another cluster is treated as silent.
    func takeOutcome(clusterID: String?) {
        switch link.outcome ?? .failure(ClusterLink.cancelled) {
        case .failure(let reason): fail(reason)
        case .replies(let replies):
            var new = reading
            new.take(information: replies[0], peers: replies.count > 1 ? replies[1] : nil)
            // Behind a port forward, a peer's address may lead to an unrelated server on the operator's machine.
            if !isNamed, reading.id != nil, new.isOutside(cluster: clusterID) {
                return fail(NodeReading.strangerReason)
            }
            if replies.count > 2, new.isShard {
                new.information.merge(replies[2].informationFields) { $1 }
                new.healthReports = [new.foreignHealth]
            }
            peerRequests =
                new.isAnswering
                ? [PeerReading.command, "A2.HEALTH"] : new.isShard ? ["CLUSTER NODES", "CLUSTER INFO"] : []
            let sent = link.sentNanoseconds
            let received = link.firstReplyNanoseconds
            let since = (SystemClock.monotonicNanoseconds - (sent + received) / 2) / 1000
            new.takeClock(
                roundTripMicroseconds: (received - sent) / 1000,
                middleUnixMicroseconds: SystemClock.wallMicroseconds - since)
            if replies.count > 2, new.isAnswering {
                new.healthReports = NodeHealth.all(in: replies[2].value, of: new.label).map {
                    $0.redated(clockLeadMilliseconds: new.clockLeadMilliseconds)
                }
            }
            if !isRelayed {
                new.clients =
                    max(new.clients, 0) - min(Int64(ClusterLink.openCount(to: link.address)), max(new.clients, 0))
            }
            if new.isAnswering { if isRelayed { hasAnswered.relayed = true } else { hasAnswered.directly = true } }
            reading = new
        }
    }

    func fail(_ reason: String) {
        reading.condition = .silent(reason)
        reading.peers = []
    }

    func close() {
        link.close()
        directProbe = nil
    }
}

extension NodeReading {
    /// The id of the node's cluster; empty while an a2 node waits for a cluster, and for other servers.
    public var clusterID: String { information["a2_cluster_id"] ?? "" }

    public static let strangerReason = "another server answers at this address"
    static let fullReason = "it has reached maxclients"
    static let protectedReason = "protected mode refuses clients of other machines"

    /// Whether a direct connection exceeds maxclients or, for a relayed node, would exceed it. A relay is not a client.
    var isFull: Bool {
        number("maxclients") > 0 && number("connected_clients") > number("maxclients") - (relay == nil ? 0 : 1)
    }

    func isProtected(at endpoint: Endpoint) -> Bool { number("a2_protected") == 1 && !endpoint.isLoopback }

    /// A reason not to dial a peer's client port (protected mode), or nil. A peer that has not reported its mode is
    /// assumed to be set up like this node.
    func protection(of peer: PeerReading, at endpoint: Endpoint) -> String? {
        let figure = healthReports.first { $0.name == peer.name }?.figures["protected"]
        return (figure ?? number("a2_protected")) == 1 && !endpoint.isLoopback ? Self.protectedReason : nil
    }

    fileprivate func isOutside(cluster id: String?) -> Bool {
        condition.isForeign || isAnswering && id != nil && !clusterID.isEmpty && clusterID != id
    }

    func isLinked(with id: Int?) -> Bool {
        peers.contains { $0.id == id && $0.isPresent && $0.isConnected }
    }
}

extension Endpoint {
    var isLoopback: Bool {
        socketPath != nil || host.hasPrefix("127.") || ["localhost", "::1"].contains(host)
    }
}
