/// Discovers and queries the nodes of a cluster, starting from the named ones.
///
/// All nodes are queried concurrently, with timeouts; a node that does not answer gets a reading with the reason. A
/// discovered node keeps its row while it is down, until it is no longer a member.
import Base
import Client
import OS
import RESP

final class ClusterGatherer {
    /// A node named by the user or reported by a peer.
    private final class Member {
        let link: ClusterLink
        var reading: NodeReading
        /// The commands that list its peers, set once its type is known, because a server counts unknown commands as
        /// errors.
        var peerRequests: [String] = []
        /// The user named this address, so it stays whatever the peers report.
        var isNamed = false

        var hasPeers: Bool { !peerRequests.isEmpty }

        /// For a shard, the address it reports for itself.
        var ownAddress: String? { reading.shardAddresses.first.flatMap(link.endpoint.sibling)?.description }

        init(_ endpoint: Endpoint, label: String? = nil) {
            link = ClusterLink(endpoint)
            reading = NodeReading(label: label ?? endpoint.description, address: endpoint.description)
        }
    }

    private var members: [Member] = []
    private var unaddressed: [PeerReading] = []
    private let firstAddress: String
    private let memory: ClusterMemory
    private var hasRemembered = false
    let discovers: Bool
    /// If false, only shards are discovered, not a2 peers.
    var discoversPeers = true
    var limits: ClusterLimits
    /// Polled while waiting, for Ctrl-C.
    var isStopped: () -> Bool = { false }

    /// A cluster has at most 255 nodes; further reports are bogus.
    private static let membersMax = 255

    init(
        _ seeds: [Endpoint], discovers: Bool = true, limits: ClusterLimits = ClusterLimits(),
        memory: ClusterMemory = ClusterMemory()
    ) {
        self.discovers = discovers
        self.limits = limits
        self.memory = memory
        firstAddress = seeds.first?.description ?? ""
        for seed in seeds where !members.contains(where: { $0.link.endpoint.description == seed.description }) {
            members.append(Member(seed))
            members.last?.isNamed = true
        }
    }

    /// The index in readings of the first named node.
    var placeNamedFirst: Int { members.firstIndex { $0.link.endpoint.description == firstAddress } ?? 0 }

    // MARK: Queries

    /// Queries the nodes at these indices concurrently. Returns replies or a failure for each.
    func ask(
        _ requests: [Int: [[[UInt8]]]], silenceMilliseconds: Int64? = nil
    ) -> [Int: ClusterLink.Outcome] {
        let now = SystemClock.monotonicMilliseconds
        let asked = requests.keys.sorted().filter { !(requests[$0] ?? []).isEmpty }
        for place in asked {
            members[place].link.ask(
                requests[place] ?? [], connectMilliseconds: limits.connectMilliseconds,
                silenceMilliseconds: silenceMilliseconds ?? limits.silenceMilliseconds, now: now)
        }
        ClusterPoll.wait(for: asked.map { members[$0].link }, isStopped: isStopped)
        var outcomes: [Int: ClusterLink.Outcome] = [:]
        for place in asked { outcomes[place] = members[place].link.outcome ?? .failure("given up") }
        return outcomes
    }

    /// Sends the same requests to several nodes; returns only complete results.
    func replies(
        from places: [Int], _ requests: [[[UInt8]]], silenceMilliseconds: Int64? = nil
    ) -> [Int: [ClusterReply]] {
        let outcomes = ask(
            Dictionary(uniqueKeysWithValues: places.map { ($0, requests) }), silenceMilliseconds: silenceMilliseconds)
        return outcomes.compactMapValues { outcome in
            if case .replies(let replies) = outcome { replies } else { nil }
        }
    }

    // MARK: Reading

    /// Asks every known node for its names and health, and then the peers that these name.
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
        /// A node gets at most one new address in a reading, so that peers which disagree cannot prolong it.
        fileprivate var moved: Set<Int> = []
        fileprivate(set) var links: [ClusterLink]

        fileprivate init(_ asked: [Int], _ links: [ClusterLink]) {
            self.asked = asked
            self.links = links
        }
    }

    /// Asks without waiting for the answers.
    func beginReading() -> Refresh {
        let places = Array(members.indices)
        askForReading(places)
        return Refresh(places, members.map(\.link))
    }

    private func askForReading(_ places: [Int]) {
        for place in places {
            let requests = ["INFO"] + members[place].peerRequests
            members[place].link.ask(
                requests.map { request($0) }, connectMilliseconds: limits.connectMilliseconds,
                silenceMilliseconds: limits.silenceMilliseconds, now: SystemClock.monotonicMilliseconds)
        }
    }

    /// Nil while replies are pending, including those of newly discovered nodes and follow-up peer queries.
    func finish(_ refresh: Refresh) -> ClusterReading? {
        guard !refresh.links.contains(where: \.isBusy) else { return nil }
        let withPeers = refresh.asked.filter { members[$0].hasPeers }
        for place in refresh.asked { take(members[place].link.outcome ?? .failure("given up"), place) }
        let known = members.count
        if discovers, !isStopped() {
            if members.allSatisfy(\.reading.condition.isSilent) { remember() }
            discover()
        }
        let moved = discovers && !isStopped() ? followMoves(except: refresh.moved) : []
        refresh.moved.formUnion(moved)
        let next =
            refresh.asked.filter { members[$0].hasPeers && !withPeers.contains($0) && !moved.contains($0) }
            + moved + (known..<members.count)
        if !next.isEmpty {
            refresh.asked = next
            refresh.links = refresh.asked.map { members[$0].link }
            askForReading(refresh.asked)
            return nil
        }
        identifySilent()
        members = members.filter { !hasLeft($0) }
        sortOnce()
        var reading = ClusterReading(nodes: members.map(\.reading), unaddressed: unaddressed)
        reading.makeLabelsUnique()
        reading.markCutOff()
        memory.take(nodes(of: reading))
        return reading
    }

    /// If no node answers, also tries the previously discovered nodes, once.
    private func remember() {
        guard !hasRemembered else { return }
        hasRemembered = true
        for node in memory.nodes {
            if let known = members.first(where: { $0.link.endpoint.description == node.endpoint.description }) {
                known.reading.id = known.reading.id ?? node.reading.id
                known.reading.region = node.reading.region
                known.reading.label = node.reading.label
                continue
            }
            let member = Member(node.endpoint, label: node.reading.label)
            member.reading.id = node.reading.id
            member.reading.region = node.reading.region
            members.append(member)
        }
    }

    private func take(_ outcome: ClusterLink.Outcome, _ place: Int) {
        let member = members[place]
        switch outcome {
        case .failure(let reason):
            member.reading.condition = .silent(reason)
            member.reading.peers = []
        case .replies(let replies):
            member.reading.take(information: replies[0], peers: replies.count > 1 ? replies[1] : nil)
            if replies.count > 2 { member.reading.information.merge(replies[2].informationFields) { $1 } }
            member.peerRequests =
                member.reading.isAnswering
                ? ["A2.PEERS"] : member.reading.isShard ? ["CLUSTER NODES", "CLUSTER INFO"] : []
            let (sent, received) = (member.link.sentNanoseconds, member.link.firstReplyNanoseconds)
            let wall = SystemClock.wallMicroseconds
            let since = (SystemClock.monotonicNanoseconds - (sent + received) / 2) / 1000
            member.reading.takeClock(
                information: replies[0], roundTripMicroseconds: (received - sent) / 1000,
                middleUnixMicroseconds: wall - since)
        }
    }

    /// Adds the peers that the nodes name and the list lacks.
    private func discover() {
        unaddressed = []
        for teller in members {
            for endpoint in teller.reading.shardAddresses.compactMap(teller.link.endpoint.sibling)
            where members.count < Self.membersMax {
                // The user may have given a different address than the peers use.
                let isKnown = members.contains {
                    [$0.link.endpoint.description, $0.ownAddress].contains(endpoint.description)
                }
                if isKnown { continue }
                members.append(Member(endpoint))
                members.last?.reading.isShard = true
            }
            for peer in teller.reading.peers where peer.isPresent && discoversPeers {
                guard !members.contains(where: { $0.reading.id == peer.id }) else { continue }
                guard let endpoint = teller.link.endpoint.sibling(peer.clientAddress) else {
                    if !unaddressed.contains(where: { $0.id == peer.id }) { unaddressed.append(peer) }
                    continue
                }
                if members.contains(where: { $0.link.endpoint.description == endpoint.description }) { continue }
                guard members.count < Self.membersMax else { return }
                let member = Member(endpoint, label: peer.name.isEmpty ? nil : peer.name)
                member.reading.id = peer.id
                member.reading.region = peer.region
                members.append(member)
            }
        }
    }

    /// The entries that the answering nodes have for a discovered node that does not answer.
    private func reports(ofSilent member: Member) -> [(teller: Member, peer: PeerReading)] {
        guard !member.isNamed, member.reading.condition.isSilent else { return [] }
        return members.flatMap { teller in
            teller.reading.peers.filter { $0.id == member.reading.id }.map { (teller, $0) }
        }
    }

    /// A replacement may have the old node's id at another address. Returns the places that got a new address.
    private func followMoves(except done: Set<Int>) -> [Int] {
        members.indices.filter { place in
            let old = members[place]
            let linked = reports(ofSilent: old).first { $0.peer.isPresent && $0.peer.incoming != "down" }
            guard !done.contains(place), let linked,
                let endpoint = linked.teller.link.endpoint.sibling(linked.peer.clientAddress),
                !members.contains(where: { $0.link.endpoint.description == endpoint.description })
            else { return false }
            members[place] = Member(endpoint, label: old.reading.label)
            (members[place].reading.id, members[place].reading.region) = (old.reading.id, old.reading.region)
            return true
        }
    }

    /// It does not answer, and no node that answers counts it as a member.
    private func hasLeft(_ member: Member) -> Bool {
        guard !member.isNamed, member.reading.condition.isSilent, member.reading.id != nil else { return false }
        return members.contains(where: \.reading.isAnswering)
            && !reports(ofSilent: member).contains(where: \.peer.isPresent)
    }

    /// Identifies a node that has never answered from its peers' reports.
    private func identifySilent() {
        for member in members where member.reading.condition.isSilent && member.reading.id == nil {
            let told = members.lazy.flatMap(\.reading.peers).first {
                $0.isPresent && $0.clientAddress == member.link.endpoint.description
            }
            guard let told, !members.contains(where: { $0.reading.id == told.id }) else { continue }
            member.reading.id = told.id
            member.reading.region = told.region
            if !told.name.isEmpty { member.reading.label = told.name }
        }
        unaddressed.removeAll { peer in members.contains { $0.reading.id == peer.id } }
    }

    /// By node id, other servers last. Later discoveries are appended, so that indices stay stable.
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

    /// The connection to a node, for requests that do not fit `ask`.
    func link(_ place: Int) -> ClusterLink { members[place].link }

    /// The nodes of one of this gatherer's readings, with their endpoints.
    func nodes(of reading: ClusterReading) -> [ClusterNode] {
        zip(reading.nodes, members).map { ClusterNode(reading: $0, endpoint: $1.link.endpoint) }
    }

    func close() { for member in members { member.link.close() } }
}

extension ClusterReading {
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
        peers = isAnswering ? PeerReading.current(among: (reply?.elements ?? []).compactMap { PeerReading($0) }) : []
        let shards = isShard ? ShardNode.all(in: reply?.value ?? .null) : []
        shardAddresses =
            shards.filter(\.isMyself).map(\.address) + shards.filter { !$0.isMyself }.map(\.address).sorted()
    }

    /// Assumes that the node read its clock halfway between request and reply.
    mutating func takeClock(information: ClusterReply, roundTripMicroseconds: Int64, middleUnixMicroseconds: Int64) {
        roundTripMilliseconds = Double(roundTripMicroseconds) / 1000
        guard let theirs = information.informationFields["server_time_usec"].flatMap({ Int64($0) }) else { return }
        clockOffsetMilliseconds = Double(theirs &- middleUnixMicroseconds) / 1000
    }
}
