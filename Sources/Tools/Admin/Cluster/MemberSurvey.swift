/// The members of a cluster and which of them show signs of life, for the tools that change or examine a cluster.
///
/// Peers cannot distinguish a stopped node from one behind a network partition, so each member is also asked as a
/// client.
import A2Base
import A2Console
import A2Health
import A2OS
import A2Options
import A2RESPClient
import A2ToolSupport

struct SurveyedMember {
    let id: Int
    let name: String
    let region: String
    let peerAddress: String
    let endpoint: Endpoint?
    /// The result of querying the member; nil if that could not even be tried.
    fileprivate let node: NodeReading?

    /// Nil unless it has answered, at its address or through a peer.
    var reading: NodeReading? { node?.isAnswering == true ? node : nil }
    /// A tool can connect to it.
    var isDirect: Bool { reading?.isDirect == true }
    var peers: [PeerReading] { reading?.peers.filter(\.isPresent) ?? [] }
    var isSpread: Bool { reading?.number("a2_spread") == 1 }
}

struct MemberSurvey {
    /// Ascending by id.
    let members: [SurveyedMember]
    /// The member that was asked first.
    let first: SurveyedMember
    let clusterName: String
    let clusterID: String
    let health: ClusterHealth

    init(_ tool: Tool) throws {
        try self.init(NodeAccess.endpoint(NodeAccess.onlyNode(tool.arguments), tool.arguments))
    }

    init(_ endpoint: Endpoint) throws {
        let (cluster, place) = ClusterReading.read(from: endpoint)
        let own = cluster.nodes[place]
        if let reason = own.silence {
            throw ToolFailure(own.isRefusing ? ExitStatus.authentication : ExitStatus.network, "\(endpoint): \(reason)")
        }
        guard own.isAnswering, let id = own.id else { throw ToolFailure.refused("\(endpoint) is not an a2 node") }
        guard !own.peers.isEmpty || own.number("a2_peers") == 0 else {
            throw ToolFailure(ExitStatus.authentication, "\(endpoint): NOPERM this user may not list the members")
        }
        clusterName = own.cluster
        clusterID = own.clusterID
        health = cluster.health
        first = SurveyedMember(
            id: id, name: own.label, region: own.region, peerAddress: "", endpoint: endpoint, node: own)
        let others = first.peers.filter { $0.id != id }.map { peer in
            SurveyedMember(
                id: peer.id, name: peer.name, region: peer.region, peerAddress: peer.address,
                endpoint: endpoint.sibling(peer.clientAddress), node: cluster.nodes.first { $0.id == peer.id })
        }
        members = ([first] + others).sorted { $0.id < $1.id }
    }

    /// By its name, its id or its address.
    func member(_ text: String) throws(ToolFailure) -> SurveyedMember {
        let found =
            members.first { $0.name == text }
            ?? members.first {
                "\($0.id)" == text || $0.endpoint?.description == (try? Endpoint(uri: text))?.description
            }
        guard let found else {
            throw .refused("'\(text)' is not a member; the members are " + members.map(\.name).joined(separator: ", "))
        }
        return found
    }

    /// The entries that the other answering members have for `member` in their lists of peers.
    func reports(on member: SurveyedMember) -> [PeerReading] {
        members.filter { $0.id != member.id }.compactMap { $0.peers.last { $0.id == member.id } }
    }

    func hasLink(_ member: SurveyedMember) -> Bool {
        (member.peers + reports(on: member)).contains(where: \.isConnected)
    }

    /// The peers of a node that has just died may report links to it for this long.
    private static let staleLinkMillisecondsMax: Int64 = 6000

    /// Returns a newer survey, repeated for a few seconds while the member `id` does not answer but peers still report
    /// links to it.
    func withoutStaleLinks(to id: Int) throws -> MemberSurvey {
        let deadline = SystemClock.monotonicTime + Self.staleLinkMillisecondsMax
        var survey = self
        while let found = survey.members.first(where: { $0.id == id }), found.reading == nil, survey.hasLink(found),
            SystemClock.monotonicTime < deadline, let endpoint = first.endpoint
        {
            MachineFacts.pause(milliseconds: 500)
            survey = try MemberSurvey(endpoint)
        }
        return survey
    }

    /// Members that answer neither this client nor a peer.
    var unreachable: [SurveyedMember] { members.filter { $0.reading == nil && !hasLink($0) } }

    /// "for 12 s", or empty if no member has heard from it since its own start.
    func silence(of member: SurveyedMember) -> String {
        reports(on: member).compactMap(\.silentMilliseconds).min().map { " for " + String(roughMilliseconds: $0) } ?? ""
    }

    /// Why a member must not be expelled or replaced, or nil if nothing shows that it runs.
    func signOfLife(of member: SurveyedMember) -> String? {
        if hasLink(member) {
            return member.isDirect
                ? "\(member.name) is running and linked with its peers"
                : "\(member.name) is linked with its peers, but cannot be asked from here. Run this on its machine"
        }
        if let reading = member.reading {
            let bytes = String(humanBytes: Int(member.peers.map(\.pendingBytes).min() ?? 0))
            return "\(member.name) has no link to its peers, but still answers clients. It has \(reading.clients) "
                + "client\(reading.clients == 1 ? "" : "s") and \(bytes) of unreplicated writes, which would be lost. Repair the "
                + "network; or move its clients, save its data with 'a2 snapshot save --node \(member.name) -o FILE', and stop it"
        }
        // A frozen process still accepts TCP connections, and may resume.
        guard let reason = member.node?.silence, reason != NodeReading.strangerReason, let endpoint = member.endpoint,
            (try? Socket.connect(address: endpoint.host, port: endpoint.port, timeoutMilliseconds: 500)) != nil
        else { return nil }
        return "\(member.name) may be running, since its port is open (\(reason)). Stop it first"
    }
}
