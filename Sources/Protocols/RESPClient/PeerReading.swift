/// A peer as one node sees it: an entry of A2.PEERS. Every tool reads that command through this type.
import A2Base
import A2Health
import A2RESP

public struct PeerReading: Equatable, Sendable {
    public var id = 0
    public var replica = 0
    public var name = ""
    public var region = ""
    /// The address of the peer's peer port.
    public var address = ""
    public var clientAddress = ""
    public var membership = "member"
    public var health = "alive"
    /// The links, from the node to the peer and from the peer to the node.
    public var outgoing = LinkState.up
    public var incoming = LinkState.up
    /// Why the node has no link to the peer.
    public var reason: String?
    /// The node's replication lag behind the peer; nil before the first heartbeat or without a link.
    public var lagMilliseconds: Int64?
    public var roundTripMilliseconds: Int64?
    public var silentMilliseconds: Int64?
    /// The node's own writes that the peer has not acknowledged.
    public var pendingFrames: Int64 = 0
    public var pendingBytes: Int64 = 0
    public var bytesSent: Int64 = 0

    public static let command = "A2.PEERS"

    public init() {}

    /// Neither gone nor replaced.
    public var isPresent: Bool { membership == "member" || membership == "joining" }
    /// At least one direction carries data.
    public var isConnected: Bool { outgoing == .up || incoming.isOpen }
    public var isUp: Bool { outgoing == .up && incoming.isOpen }
    /// Whether the failure detector considers the peer dead.
    public var isGivenUp: Bool { health == "dead" }

    /// Every entry, including the earlier replica ids of a node, whose links are down for ever.
    public static func all(in reply: ReplyValue, sanitizing sanitize: (String) -> String = { $0 }) -> [PeerReading] {
        (reply.elements ?? []).compactMap { PeerReading($0.fields, sanitize) }
    }

    /// One entry for each node id, ascending. Among the replica ids of one node it prefers a present one, then the one
    /// with more links.
    public static func current(among peers: [PeerReading]) -> [PeerReading] {
        func rank(_ peer: PeerReading) -> (Int, Int, Int) {
            (peer.isPresent ? 1 : 0, [peer.outgoing, peer.incoming].count { $0 != .down }, peer.replica)
        }
        return Dictionary(peers.map { ($0.id, $0) }) { rank($0) < rank($1) ? $1 : $0 }.values.sorted { $0.id < $1.id }
    }

    private init?(_ fields: [String: ReplyValue], _ sanitize: (String) -> String) {
        func text(_ name: String) -> String? { fields[name]?.text.map(sanitize) }
        // Bounded, so that sums and conversions of units cannot overflow.
        func number(_ name: String) -> Int64? { fields[name]?.integer.map { min(max($0, -(1 << 48)), 1 << 48) } }
        guard let id = number("id"), 1...255 ~= id else { return nil }
        self.id = Int(id)
        replica = Int(number("replica") ?? 0)
        name = text("name") ?? ""
        region = text("region") ?? ""
        address = text("address") ?? ""
        clientAddress = text("client-address") ?? ""
        membership = text("membership") ?? ""
        health = text("health") ?? ""
        reason = text("reason")
        outgoing = text("outgoing").flatMap(LinkState.init) ?? .down
        incoming = text("incoming").flatMap(LinkState.init) ?? .down
        lagMilliseconds = number("lag-ms")
        roundTripMilliseconds = number("rtt-ms")
        silentMilliseconds = number("silent-ms")
        pendingFrames = number("pending-frames") ?? 0
        pendingBytes = number("pending-bytes") ?? 0
        bytesSent = number("bytes-sent") ?? 0
    }
}

extension Connection {
    /// The other members as this node sees them, each once. Empty if the server is not an a2 node, or refuses to say.
    public func peers(timeoutMilliseconds: Int = 30_000) throws(ClientError) -> [PeerReading] {
        let reply = try call(PeerReading.command, timeoutMilliseconds: timeoutMilliseconds)
        return PeerReading.current(among: PeerReading.all(in: reply)).filter(\.isPresent)
    }
}
