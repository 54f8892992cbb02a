/// Finds the primaries of an order's source, and opens blocking connections to them.
import A2Base
import A2NodeState
import A2Options
import A2PeerWire
import A2RESP
import A2RESPClient

public struct SourceDialler: Sendable {
    let node: Node
    public let order: SourceOrder
    /// Returning true aborts every wait of the dialler's connections.
    public let isGivenUp: @Sendable () -> Bool

    static let clientName = "a2-move"

    public init(node: Node, order: SourceOrder, isGivenUp: @escaping @Sendable () -> Bool) {
        self.node = node
        self.order = order
        self.isGivenUp = isGivenUp
    }

    /// Connects with the source's login as it is configured now.
    public func connect(to address: Endpoint) throws(FollowFailure) -> Connection {
        let endpoint = address.withSourceLogin(node.settings)
        do {
            return try Connection(
                endpoint, protocolVersion: .two, clientName: node.cluster.source.isMigrating ? Self.clientName : nil,
                replyBytesMax: 1 << 32, heldBytesMax: node.sourceInputBytesMax, isGivenUp: isGivenUp)
        } catch {
            // Redact the password, because a server that does not know AUTH quotes its arguments in the error.
            let text = endpoint.password.map { error.description.replacing($0, with: "(redacted)") }
            guard case .authentication = error else { throw .link(text ?? error.description) }
            throw .link((text ?? error.description) + " (set masterauth and masteruser)")
        }
    }

    /// The source's shards, as reported by the server that the order names or, if that fails, by one of `others`.
    public func shards(or others: [Endpoint] = []) throws(FollowFailure) -> [SourceShard] {
        var named = Endpoint(host: order.host, port: order.port)
        if let name = order.sentinelName {
            named = try FollowFailure.linking {
                try named.withSourceLogin(node.settings).primary(named: name, isGivenUp: isGivenUp)
            }
        }
        var failure = FollowFailure.cancelled
        for endpoint in [named] + others {
            do throws(FollowFailure) {
                let connection = try connect(to: endpoint)
                let info = try FollowFailure.linking { try connection.reply(to: .init(words: "INFO")).text ?? "" }
                let own = node.cluster.withLock { $0.clusterID?.description }
                if let own, InfoText(info)["a2_cluster_id"] == own {
                    throw .stop("\(endpoint) is a node of this cluster: run REPLICAOF NO ONE")
                }
                return try FollowFailure.linking { try SourceShard.all(of: connection) }
            } catch {
                guard case .link = error else { throw error }
                if case .cancelled = failure { failure = error }
            }
        }
        throw failure
    }

    /// The source's shards now. If the named server of a Redis Cluster fails, this asks the primaries known from
    /// earlier.
    public func currentShards() throws(FollowFailure) -> [SourceShard] {
        let known = node.cluster.source.report.progress.primaries
        return try shards(or: known.count > 1 ? known.map { Endpoint(host: $0.host, port: $0.port) } : [])
    }
}

extension Node {
    /// The most memory for one key of a source's dump, or for the replies that one connection holds. The data exists
    /// twice while it is stored. The limit does not follow the spare memory, because a brief shortage would then end
    /// the transfer.
    public var sourceInputBytesMax: Int { max(memory.workingBytes / 2, RequestMemory.bytesMin) }
}

extension Endpoint {
    func withSourceLogin(_ settings: Settings) -> Endpoint {
        var endpoint = Endpoint(host: host, port: port)
        if !settings.text(.masterauth).isEmpty { endpoint.password = settings.text(.masterauth) }
        if !settings.text(.masteruser).isEmpty { endpoint.user = settings.text(.masteruser) }
        if settings.flag(.tlsReplication) { endpoint.encrypt(as: settings) }
        return endpoint
    }

    /// Asks the Sentinel at this address for the primary with this name. This endpoint's password is sent only if the
    /// Sentinel demands one.
    public func primary(named name: String, isGivenUp: @escaping () -> Bool = { false }) throws(ClientError) -> Endpoint
    {
        var anonymous = self
        anonymous.password = nil
        var sentinel = try Connection(
            anonymous, protocolVersion: .two, mayBeUnauthenticated: true, heldBytesMax: 1 << 20, isGivenUp: isGivenUp)
        if sentinel.needsAuthentication {
            sentinel = try Connection(self, protocolVersion: .two, heldBytesMax: 1 << 20, isGivenUp: isGivenUp)
        }
        let parts = try sentinel.reply(to: .init(words: "SENTINEL", "GET-MASTER-ADDR-BY-NAME", name)).elements?
            .compactMap(\.text)
        guard let parts, parts.count == 2, SourceOrder.isHost(parts[0].utf8), let port = UInt16(parts[1]) else {
            throw .refused("the Sentinel \(self) knows no primary named \(name)")
        }
        var primary = self
        primary.host = parts[0]
        primary.port = port
        return primary
    }
}
