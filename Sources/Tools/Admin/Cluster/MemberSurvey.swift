/// The members of a cluster, as one node lists them and as each of them describes itself.
///
/// Peers cannot distinguish a stopped node from one behind a network partition, so each member is also asked as a
/// client.
import A2Base
import A2Health
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

/// One node's entry in A2.PEERS of another.
struct PeerLine: Sendable {
    let id: Int
    let replica: Int
    let name: String
    let region: String
    let peerAddress: String
    let clientAddress: String
    let isPresent: Bool
    let isJoining: Bool
    /// The failure detector has given up on it.
    let isGivenUp: Bool
    /// At least one direction carries data.
    let isConnected: Bool
    let isUp: Bool
    let isSyncing: Bool
    let reason: String?
    let lagMilliseconds: Int64?
    let silentMilliseconds: Int64?
    let pendingBytes: Int

    init(_ reply: ReplyValue) {
        func text(_ name: String) -> String { reply[name]?.text ?? "" }
        id = Int(reply["id"]?.integer ?? 0)
        replica = Int(reply["replica"]?.integer ?? 0)
        name = text("name")
        region = text("region")
        peerAddress = text("address")
        clientAddress = text("client-address")
        isJoining = text("membership") == "joining"
        isPresent = isJoining || text("membership") == "member"
        isGivenUp = text("health") == "dead"
        isSyncing = text("incoming") == "syncing"
        isConnected = text("outgoing") == "up" || text("incoming") == "up" || isSyncing
        isUp = text("outgoing") == "up" && (text("incoming") == "up" || isSyncing)
        reason = reply["reason"]?.text
        lagMilliseconds = reply["lag-ms"]?.integer
        silentMilliseconds = reply["silent-ms"]?.integer
        pendingBytes = Int(reply["pending-bytes"]?.integer ?? 0)
    }
}

struct SurveyedMember: Sendable {
    enum Contact: Sendable {
        case answers(InfoText, peers: [PeerLine], health: [NodeHealth])
        /// No connection, or another node has its address.
        case silent(reason: String)
        /// Something listens at its address, but does not let this client ask.
        case refuses(reason: String)
    }

    let id: Int
    let name: String
    let region: String
    let peerAddress: String
    let endpoint: Endpoint?
    var contact = Contact.silent(reason: "its client address is unknown")

    var info: InfoText? { if case .answers(let info, _, _) = contact { info } else { nil } }
    var peers: [PeerLine] { if case .answers(_, let peers, _) = contact { peers } else { [] } }
    var healthReports: [NodeHealth] { if case .answers(_, _, let health) = contact { health } else { [] } }

    var isSpread: Bool { info?["a2_spread"] == "1" }
    var partitionCount: Int? { info.map { PartitionSet(phaseLetters: $0["a2_partition_phases"]).count } }

    /// Without the connection that asked.
    var clientCount: Int? { info?.integer("connected_clients").map { max(Int($0) - 1, 0) } }

    var keyCount: Int? {
        info.map { info in
            let counts = (info.section("keyspace")?.fields ?? []).map { field in
                InfoText.parts(of: field.value).first { $0.name == "keys" }.flatMap { Int($0.value) } ?? 0
            }
            return counts.reduce(0, &+)
        }
    }
}

struct MemberSurvey {
    let clusterName: String
    let clusterID: String
    /// Ascending by id.
    let members: [SurveyedMember]
    /// The member that was asked first.
    let first: SurveyedMember

    private static let timeoutMilliseconds = 3000

    init(_ tool: Tool) throws {
        try self.init(NodeAccess.endpoint(NodeAccess.onlyNode(tool.arguments), tool.arguments))
    }

    init(_ endpoint: Endpoint) throws {
        let (info, peers, health) = try Self.ask(endpoint)
        guard let id = info.integer("a2_node_id") else { throw ToolFailure.refused("\(endpoint) is not an a2 node") }
        let clusterID = info["a2_cluster_id"] ?? ""
        clusterName = info["a2_cluster"] ?? ""
        self.clusterID = clusterID
        first = SurveyedMember(
            id: Int(id), name: info["a2_name"] ?? "", region: info["a2_region"] ?? "", peerAddress: "",
            endpoint: endpoint, contact: .answers(info, peers: peers, health: health))
        var listed: [SurveyedMember] = []
        // While a node changes its replica id, both may be listed.
        for peer in peers.reversed() where peer.id != Int(id) && !listed.contains(where: { $0.id == peer.id }) {
            listed.append(
                SurveyedMember(
                    id: peer.id, name: peer.name, region: peer.region, peerAddress: peer.peerAddress,
                    endpoint: endpoint.sibling(peer.clientAddress)))
        }
        members = ([first] + (try Self.contacted(listed, clusterID: clusterID))).sorted { $0.id < $1.id }
    }

    private final class Answers: Sendable {
        let members = Guarded<[SurveyedMember]>([])
    }

    /// In parallel, so that the timeouts of silent members do not add up.
    private static func contacted(_ members: [SurveyedMember], clusterID: String) throws -> [SurveyedMember] {
        let answers = Answers()
        let threads = try members.map { member in
            try Thread.start(name: "a2-survey") {
                var asked = member
                if let endpoint = member.endpoint { asked.contact = contact(endpoint, id: member.id, clusterID) }
                answers.members.withLock { [asked] in $0.append(asked) }
            }
        }
        for thread in threads { thread.join() }
        return answers.members.withLock { $0 }
    }

    private static func contact(_ endpoint: Endpoint, id: Int, _ clusterID: String) -> SurveyedMember.Contact {
        do {
            let (info, peers, health) = try ask(endpoint)
            guard info.integer("a2_node_id") == Int64(id), info["a2_cluster_id"] == clusterID else {
                return .silent(reason: "another server answers at \(endpoint)")
            }
            return .answers(info, peers: peers, health: health)
        } catch {
            // A frozen process still accepts TCP connections, and may resume.
            let listens =
                (try? Socket.connect(address: endpoint.host, port: endpoint.port, timeoutMilliseconds: 500)) != nil
            return listens ? .refuses(reason: "\(error)") : .silent(reason: "\(error)")
        }
    }

    private static func ask(_ endpoint: Endpoint) throws -> (InfoText, [PeerLine], [NodeHealth]) {
        let connection = try Connection(endpoint, timeoutMilliseconds: timeoutMilliseconds, clientName: "a2-cluster")
        let info = InfoText(
            try connection.ask("INFO", "everything", timeoutMilliseconds: timeoutMilliseconds).text ?? "")
        guard info["a2_node_id"] != nil else { return (info, [], []) }
        let peers = try connection.ask("A2.PEERS", timeoutMilliseconds: timeoutMilliseconds).elements ?? []
        let health = try connection.call("A2.HEALTH", timeoutMilliseconds: timeoutMilliseconds)
        return (
            info, peers.map(PeerLine.init).filter(\.isPresent), NodeHealth.all(in: health, of: info["a2_name"] ?? "")
        )
    }

    var health: ClusterHealth { ClusterHealth(answers: members.map(\.healthReports)) }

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

    /// The entries for this member at the members that answer.
    func reports(on member: SurveyedMember) -> [PeerLine] {
        members.filter { $0.id != member.id }.compactMap { $0.peers.last { $0.id == member.id } }
    }

    /// The client address that its peers know, which is more useful than the loopback address of the node that was asked.
    func address(of member: SurveyedMember) -> String? {
        reports(on: member).map(\.clientAddress).first { !$0.isEmpty } ?? member.endpoint?.description
    }

    func hasLink(_ member: SurveyedMember) -> Bool {
        (member.peers + reports(on: member)).contains(where: \.isConnected)
    }

    /// Members that answer neither this client nor a peer.
    var unreachable: [SurveyedMember] { members.filter { $0.info == nil && !hasLink($0) } }

    /// "for 12 s", or empty if no member has heard from it since its own start.
    func silence(of member: SurveyedMember) -> String {
        reports(on: member).compactMap(\.silentMilliseconds).min().map { " for " + String(roughMilliseconds: $0) } ?? ""
    }

    /// The writes that exist only on a member that answers but has no link.
    func exposure(of member: SurveyedMember) -> String {
        let bytes = member.peers.map(\.pendingBytes).min() ?? 0
        let clients = member.clientCount ?? 0
        return "\(clients) client\(clients == 1 ? "" : "s") and \(String(humanBytes: bytes)) of unreplicated writes"
    }

    /// Why a member must not be expelled or replaced, or nil if nothing shows that it runs.
    func signOfLife(of member: SurveyedMember) -> String? {
        switch member.contact {
        case .answers where hasLink(member): "\(member.name) is running and linked with its peers"
        case .answers:
            "\(member.name) has no link to its peers, but still answers clients. It has \(exposure(of: member)), which "
                + "would be lost. Repair the network; or move its clients, save its data with 'a2 snapshot save --node "
                + "\(member.name) -o FILE', and stop it"
        case _ where hasLink(member):
            "\(member.name) is linked with its peers, but cannot be asked from here. Run this on its machine"
        case .refuses(let reason): "\(member.name) may be running, since its port is open (\(reason)). Stop it first"
        case .silent: nil
        }
    }
}
