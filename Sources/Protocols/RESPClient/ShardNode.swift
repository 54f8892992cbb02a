/// A node of a Redis Cluster, as one line of CLUSTER NODES describes it.
import A2RESP

public struct ShardNode: Sendable, Equatable {
    /// "host:port", IPv6 in brackets. The host is empty while a node does not know its own address.
    public let address: String
    /// From cluster-announce-hostname.
    public let hostname: String?
    /// This node gave the reply.
    public let isMyself: Bool
    /// The node's slots and ranges of slots, as in "0-5460". A slot that is being moved has a further word in brackets.
    public let slots: [String]

    public var hasSlots: Bool { !slots.isEmpty }

    /// Leaves out nodes without an address. Empty for an error reply.
    public static func all(in reply: ReplyValue) -> [ShardNode] {
        (reply.isError ? "" : reply.text ?? "").split(whereSeparator: \.isNewline).compactMap { line in
            let fields = line.split(separator: " ")
            guard fields.count > 2, !fields[2].split(separator: ",").contains("noaddr") else { return nil }
            let hostname = fields[1].split(separator: ",", omittingEmptySubsequences: false).dropFirst().first
            return ShardNode(
                address: bracketed(fields[1].prefix { $0 != "@" }),
                hostname: hostname.flatMap { $0.isEmpty ? nil : String($0) },
                isMyself: fields[2].hasPrefix("myself"), slots: fields.dropFirst(8).map(String.init))
        }
    }

    /// Puts brackets around the host of "host:port" if it is an IPv6 address, which Redis writes without them.
    public static func bracketed(_ address: Substring) -> String {
        guard let colon = address.lastIndex(of: ":"), address[..<colon].contains(":") else { return String(address) }
        return "[\(address[..<colon])]\(address[colon...])"
    }
}

extension Endpoint {
    /// The endpoint of another node whose "host:port" this server has reported, with the same credentials; nil if the
    /// address is invalid. A loopback address is replaced by this server's host.
    public func sibling(_ address: String) -> Endpoint? {
        guard !address.isEmpty, let parsed = try? Endpoint(uri: address) else { return nil }
        let isBeside = Self.isLoopback(parsed.host) && !Self.isLoopback(host) && socketPath == nil
        var sibling = self
        sibling.host = isBeside ? host : parsed.host
        sibling.port = parsed.port
        sibling.socketPath = nil
        sibling.name = nil
        sibling.database = 0
        return sibling
    }

    private static func isLoopback(_ host: String) -> Bool {
        host == "localhost" || host == "::1" || host.hasPrefix("127.")
    }
}
