/// Discovers and queries the nodes of a cluster, starting from the named ones.
///
/// All nodes are queried concurrently, with timeouts; a node that does not answer gets a reading with the reason. A
/// discovered node keeps its row while it is down, until it is no longer a member. A node that has peer links but does
/// not answer at its client address is asked through one of its peers. So is one at maxclients or in protected mode,
/// where a tool's connection would use up a reserved connection or cause a finding.
import A2Base
import A2Health
import A2OS
import A2RESP
import A2RESPClient

final class ClusterGatherer {
    private var members: [GatheredNode] = []
    private var unaddressed: [PeerReading] = []
    private let firstAddress: String
    private let memory: ClusterMemory
    private var hasRemembered = false
    let discovers: Bool
    /// If false, only shards are discovered, not a2 peers.
    var discoversPeers = true
    /// If false, no node is asked through a peer.
    var relays = true
    var limits: ClusterLimits
    /// See `ClusterReading.connectionFlags`.
    var connectionFlags = ""
    /// Polled while waiting, for Ctrl-C.
    var isStopped: () -> Bool = { false }

    /// A cluster has at most 255 nodes; further reports are bogus.
    private static let membersMax = 255

    convenience init(
        _ seeds: [Endpoint], limits: ClusterLimits = ClusterLimits(), memory: ClusterMemory = ClusterMemory()
    ) {
        self.init(routes: seeds.map { NodeRoute(endpoint: $0) }, discovers: true, limits: limits, memory: memory)
    }

    init(routes: [NodeRoute], discovers: Bool, limits: ClusterLimits, memory: ClusterMemory = ClusterMemory()) {
        self.discovers = discovers
        self.limits = limits
        self.memory = memory
        firstAddress = routes.first?.endpoint.description ?? ""
        for route in routes where member(at: route.endpoint) == nil {
            members.append(GatheredNode(route))
            members.last?.isNamed = true
        }
    }

    private func member(at endpoint: Endpoint) -> GatheredNode? {
        let address = endpoint.description
        return members.first { $0.link.address == address }
    }

    /// The index in readings of the first named node.
    var placeNamedFirst: Int { members.firstIndex { $0.link.address == firstAddress } ?? 0 }

    // MARK: Queries

    /// Queries the nodes at these indices concurrently. Returns replies or a failure for each.
    func ask(
        _ requests: [Int: [[[UInt8]]]], silenceMilliseconds: Int64? = nil
    ) -> [Int: ClusterLink.Outcome] {
        let now = SystemClock.monotonicTime
        let asked = requests.keys.sorted().filter { !(requests[$0] ?? []).isEmpty }
        for place in asked {
            members[place].link.ask(
                requests[place] ?? [], connectMilliseconds: limits.connectMilliseconds,
                silenceMilliseconds: silenceMilliseconds ?? limits.silenceMilliseconds, now: now)
        }
        ClusterPoll.wait(for: asked.map { members[$0].link }, isStopped: isStopped)
        var outcomes: [Int: ClusterLink.Outcome] = [:]
        for place in asked { outcomes[place] = members[place].link.outcome ?? .failure(ClusterLink.cancelled) }
        return outcomes
    }

    // MARK: Reading

    /// Asks every known node for its INFO, peers and health, and then asks the newly discovered nodes too. Blocks until
    /// all have answered or failed.
    func read() -> ClusterReading {
        let refresh = beginReading()
        while true {
            ClusterPoll.wait(for: refresh.links, isStopped: isStopped)
            if let reading = finish(refresh) { return reading }
        }
    }

    /// A reading in progress.
    final class Refresh {
        /// The indices of the queried nodes.
        fileprivate var asked: [Int]
        /// The nodes that got a new address during this reading. Each gets at most one, so that peers which disagree
        /// cannot prolong the reading.
        fileprivate var moved: Set<Int> = []
        /// The nodes that have changed between the direct route and a relay, which each does at most once in a reading.
        fileprivate var rerouted: Set<Int> = []
        /// The nodes that a peer has tried and failed to reach as a relay.
        fileprivate var unlinked: Set<Int> = []
        fileprivate(set) var links: [ClusterLink]

        fileprivate init(_ asked: [Int], _ links: [ClusterLink]) {
            self.asked = asked
            self.links = links
        }
    }

    /// Asks without waiting for the answers.
    func beginReading() -> Refresh {
        let places = Array(members.indices)
        for member in members where discovers { member.probeDirectRoute() }
        askForReading(places)
        return Refresh(places, members.map(\.link))
    }

    private func askForReading(_ places: [Int]) {
        for place in places {
            let requests = ["INFO"] + members[place].peerRequests
            let member = members[place]
            let hasStandIn =
                !member.isNamed && !member.isRelayed && members.contains { $0.canRelay(to: member.reading.id) }
            member.link.ask(
                requests.map { request($0) },
                connectMilliseconds: (hasStandIn ? limits.peerConnectMilliseconds : nil) ?? limits.connectMilliseconds,
                silenceMilliseconds: limits.silenceMilliseconds, now: SystemClock.monotonicTime)
        }
    }

    /// Takes the replies of `refresh`, and returns the completed reading. Nil while replies are pending; the call may
    /// itself send further requests, such as to newly discovered nodes, so call it again.
    func finish(_ refresh: Refresh) -> ClusterReading? {
        guard !refresh.links.contains(where: \.isBusy) else { return nil }
        let withPeers = refresh.asked.filter { members[$0].hasPeers }
        for place in refresh.asked where members[place].isNamed { members[place].takeOutcome(clusterID: nil) }
        let ids = Set(members.filter { $0.isNamed && $0.reading.isAnswering }.map(\.reading.clusterID))
        let clusterID = ids.count == 1 && ids != [""] ? ids.first : nil
        for place in refresh.asked where !members[place].isNamed { members[place].takeOutcome(clusterID: clusterID) }
        let known = members.count
        var again: Set<Int> = []
        if discovers, !isStopped() {
            if members.allSatisfy(\.reading.condition.isSilent) { remember() }
            discover()
            let moved = followMoves(except: refresh.moved)
            refresh.moved.formUnion(moved)
            refresh.rerouted.subtract(moved)
            identifySilent()
            again = Set(moved + (0..<known).filter { relays && !moved.contains($0) && reroute($0, refresh) })
        }
        again.formUnion(refresh.asked.filter { members[$0].hasPeers && !withPeers.contains($0) && !isStopped() })
        let next = again.sorted() + (known..<members.count)
        if !next.isEmpty {
            refresh.asked = next
            refresh.links = refresh.asked.map { members[$0].link }
            askForReading(refresh.asked)
            return nil
        }
        identifySilent()
        markOutOfReach(except: refresh.unlinked)
        members = members.filter { !hasLeft($0) }
        sortOnce()
        var reading = ClusterReading(nodes: members.map(\.reading), unaddressed: unaddressed)
        reading.connectionFlags = connectionFlags
        reading.makeLabelsUnique()
        reading.markCutOff()
        memory.take(nodes(of: reading))
        return reading
    }

    /// Adds the nodes that earlier views discovered, as a fallback when no node answers. Only the first call has an
    /// effect.
    private func remember() {
        guard !hasRemembered else { return }
        hasRemembered = true
        for node in memory.nodes {
            let label = node.reading.label
            let id = node.reading.id
            let region = node.reading.region
            guard let known = member(at: node.endpoint) else {
                members.append(GatheredNode(node.endpoint, label: label, id: id, region: region))
                continue
            }
            known.reading.label = label
            known.reading.id = known.reading.id ?? id
            known.reading.region = region
        }
    }

    // MARK: Routes

    /// Switches a node that has not answered from the direct route to a relay, or the reverse. A node that is at
    /// maxclients is relayed too. Returns whether to ask the node again.
    private func reroute(_ place: Int, _ refresh: Refresh) -> Bool {
        let member = members[place]
        let gateway = members.first { $0.canRelay(to: member.reading.id) }
        guard case .silent(let failure) = member.reading.condition else {
            // Relays to a node at maxclients: its reserved connections run only administrative commands, and an
            // operator may need them.
            guard !member.isNamed, !member.isRelayed, member.reading.isAnswering, member.reading.isFull, let gateway,
                refresh.rerouted.insert(place).inserted
            else { return false }
            member.relay(through: gateway, reason: NodeReading.fullReason)
            return true
        }
        guard let relay = member.reading.relay else {
            guard !member.reading.isRefusing, let gateway, refresh.rerouted.insert(place).inserted else { return false }
            member.relay(through: gateway, reason: failure)
            return true
        }
        let isDenied = member.reading.isRefusing
        if !isDenied { refresh.unlinked.insert(place) }
        let isFirst = refresh.rerouted.insert(place).inserted
        member.fail(relay.reason + (isDenied ? ", and this user may not ask it through a peer (A2.RELAY)" : ""))
        guard member.hasClientAddress else {
            guard isFirst, let gateway else { return false }
            member.relay(through: gateway, reason: relay.reason)
            return true
        }
        member.connectDirectly()
        return isFirst
    }

    /// Sets `isOutOfReach` for the discovered nodes that are silent but probably running: a peer reports a link with
    /// them (not believed for those in `unlinked`), or the console has reached them or another node only through a
    /// relay.
    private func markOutOfReach(except unlinked: Set<Int>) {
        let isBehindGateway = members.contains { $0.isRelayed && $0.reading.isAnswering && $0.isBehindGateway }
        for (place, member) in members.enumerated() {
            member.reading.isOutOfReach =
                member.reading.condition.isSilent && !member.isNamed
                && (isBehindGateway || member.isBehindGateway
                    || !unlinked.contains(place) && members.contains { $0.reading.isLinked(with: member.reading.id) })
        }
    }

    // MARK: Discovery

    /// Adds the peers that the nodes name and the list lacks.
    private func discover() {
        unaddressed = []
        var ids = Set(members.compactMap(\.reading.id))
        for teller in members {
            for endpoint in teller.reading.shardAddresses.compactMap(teller.link.endpoint.sibling)
            where members.count < Self.membersMax {
                // The user may have given a different address than the peers use.
                let isKnown = members.contains { [$0.link.address, $0.ownAddress].contains(endpoint.description) }
                if isKnown { continue }
                members.append(GatheredNode(NodeRoute(endpoint: endpoint)))
                members.last?.reading.isShard = true
            }
            for peer in teller.reading.peers where discoversPeers && !ids.contains(peer.id) && peer.isPresent {
                guard members.count < Self.membersMax, let member = member(for: peer, toldBy: teller) else { continue }
                ids.insert(peer.id)
                members.append(member)
            }
        }
    }

    /// Creates the entry for a peer that `teller` reports. Nil if the peer cannot be asked, which adds it to
    /// `unaddressed`, or if a named node that has not answered yet has its address.
    private func member(for peer: PeerReading, toldBy teller: GatheredNode) -> GatheredNode? {
        let gateway = relays ? members.first { $0.canRelay(to: peer.id) } : nil
        let endpoint = teller.link.endpoint.sibling(peer.clientAddress)
        let holder = endpoint.flatMap(member(at:))
        if let endpoint, holder == nil {
            let member = GatheredNode(endpoint, label: peer.name, id: peer.id, region: peer.region)
            // Reuses the relay of an earlier view, or every view would wait for the same direct connection to time out.
            let earlier = memory.nodes.first { $0.endpoint == member.link.endpoint }?.reading.relay?.reason
            if let gateway, let reason = teller.reading.protection(of: peer, at: endpoint) ?? earlier {
                member.relay(through: gateway, reason: reason)
            }
            return member
        }
        if let holder, holder.reading.id == nil { return nil }
        guard let gateway, let identity = teller.link.endpoint.sibling(peer.address), member(at: identity) == nil else {
            if !unaddressed.contains(where: { $0.id == peer.id }) { unaddressed.append(peer) }
            return nil
        }
        let member = GatheredNode(identity, label: peer.name, id: peer.id, region: peer.region)
        member.hasClientAddress = false
        let reason =
            holder.map { "its client address leads to \($0.reading.label)" } ?? "it announces no client address"
        member.relay(through: gateway, reason: reason)
        return member
    }

    /// The entries that the answering nodes have for a discovered node that does not answer at its address.
    private func reports(ofSilent member: GatheredNode) -> [(teller: GatheredNode, peer: PeerReading)] {
        guard !member.isNamed, member.reading.condition.isSilent || member.isRelayed else { return [] }
        return members.flatMap { teller in
            teller.reading.peers.filter { $0.id == member.reading.id }.map { (teller, $0) }
        }
    }

    /// Moves each silent node to the new client address that a linked peer reports, because a replacement may have the
    /// old node's id at another address. Skips the indices in `done`, and returns those that moved.
    private func followMoves(except done: Set<Int>) -> [Int] {
        members.indices.filter { place in
            let old = members[place]
            let linked = reports(ofSilent: old).first { $0.peer.isPresent && $0.peer.incoming != .down }
            guard !done.contains(place), let linked,
                let endpoint = linked.teller.link.endpoint.sibling(linked.peer.clientAddress),
                member(at: endpoint) == nil
            else { return false }
            members[place] = GatheredNode(
                endpoint, label: old.reading.label, id: old.reading.id, region: old.reading.region)
            return true
        }
    }

    /// Whether the node does not answer, and no node that answers counts it as a member.
    private func hasLeft(_ member: GatheredNode) -> Bool {
        let isCounted = members.contains { $0.reading.peers.contains { $0.id == member.reading.id && $0.isPresent } }
        member.wasCounted = member.wasCounted || isCounted
        return !isCounted && (member.wasCounted || !member.isNamed) && member.reading.condition.isSilent
            && member.reading.id != nil && members.contains(where: \.reading.isAnswering)
    }

    /// Identifies a node that has never answered from its peers' reports.
    private func identifySilent() {
        for member in members where member.reading.condition.isSilent && member.reading.id == nil {
            let told = members.lazy.flatMap(\.reading.peers).first {
                $0.isPresent && $0.clientAddress == member.link.address
            }
            guard let told, !members.contains(where: { $0.reading.id == told.id }) else { continue }
            member.reading.id = told.id
            member.reading.region = told.region
            if !told.name.isEmpty { member.reading.label = told.name }
        }
        unaddressed.removeAll { peer in members.contains { $0.reading.id == peer.id } }
    }

    /// Whether `members` has been sorted: by node id, with other servers last. Nodes discovered later are appended, so
    /// that indices stay stable.
    private var isSorted = false

    private func sortOnce() {
        guard !isSorted else { return }
        isSorted = true
        members = members.enumerated().sorted { left, right in
            func rank(_ node: NodeReading, _ place: Int) -> (Int, String, Int) {
                (node.id ?? 256, node.isShard ? node.address : "", place)
            }
            return rank(left.element.reading, left.offset) < rank(right.element.reading, right.offset)
        }.map(\.element)
    }

    /// Pings these addresses in turn, and adds the first that answers. Used when the named node is down and cannot name
    /// its peers.
    func guess(_ endpoints: [Endpoint]) {
        for endpoint in endpoints where member(at: endpoint) == nil {
            let link = ClusterLink(NodeRoute(endpoint: endpoint))
            defer { link.close() }
            link.ask(
                [request("PING")], connectMilliseconds: limits.connectMilliseconds,
                silenceMilliseconds: limits.silenceMilliseconds, now: SystemClock.monotonicTime)
            ClusterPoll.wait(for: [link], isStopped: isStopped)
            guard case .replies = link.outcome else { continue }
            return members.append(GatheredNode(link.route))
        }
    }

    /// The connection to a node, for a caller that polls it or reads its timings, which `ask` does not allow.
    func link(_ place: Int) -> ClusterLink { members[place].link }

    /// The nodes of one of this gatherer's readings, if they have a client address.
    func nodes(of reading: ClusterReading) -> [ClusterNode] {
        zip(reading.nodes, members).filter(\.1.hasClientAddress).map {
            ClusterNode(reading: $0, endpoint: $1.link.endpoint)
        }
    }

    func close() { for member in members { member.close() } }
}

extension ClusterReading {
    /// One reading of the cluster of a node, for tools that have no session. `nodes[first]` is that node.
    public static func read(from endpoint: Endpoint) -> (reading: ClusterReading, first: Int) {
        let gatherer = ClusterGatherer(
            [endpoint], limits: ClusterLimits(connectMilliseconds: 3000, silenceMilliseconds: 3000))
        defer { gatherer.close() }
        return (gatherer.read(), gatherer.placeNamedFirst)
    }

    /// Documents and `@NODE` identify nodes by label, so duplicates get their address appended.
    mutating func makeLabelsUnique() {
        var seen = Set<String>()
        for index in nodes.indices where !seen.insert(nodes[index].label).inserted {
            nodes[index].label += "(\(nodes[index].address))"
            seen.insert(nodes[index].label)
        }
    }

    /// The indices of the a2 nodes that answer.
    var answering: [Int] { nodes.indices.filter { nodes[$0].isAnswering } }
}

extension NodeReading {
    /// Parses the replies to INFO and, if requested, A2.PEERS or CLUSTER NODES.
    mutating func take(information: ClusterReply, peers reply: ClusterReply?) {
        if let error = information.error {
            condition = .silent(error)
            peers = []
            return
        }
        take(information: information.informationFields)
        peers =
            isAnswering
            ? PeerReading.current(among: PeerReading.all(in: reply?.value ?? .null, sanitizing: ViewText.plain)) : []
        let shards = isShard ? ShardNode.all(in: reply?.value ?? .null) : []
        shardAddresses =
            shards.filter(\.isMyself).map(\.address) + shards.filter { !$0.isMyself }.map(\.address).sorted()
    }

    /// Estimates the node's clock offset from the time in its INFO. The node read its clock at some moment between
    /// request and reply, so the smallest offset that is consistent with the round trip is recorded.
    mutating func takeClock(roundTripMicroseconds: Int64, middleUnixMicroseconds: Int64) {
        roundTripMilliseconds = Double(roundTripMicroseconds) / 1000
        guard let theirs = information["server_time_usec"].flatMap({ Int64($0) }) else { return }
        let offset = Double(theirs &- middleUnixMicroseconds) / 1000
        // The delay of the network and of the console itself is not the clock's fault.
        let certain = max(offset.magnitude - Double(roundTripMicroseconds) / 2000, 0)
        clockOffsetMilliseconds = offset < 0 && certain > 0 ? -certain : certain
    }
}
