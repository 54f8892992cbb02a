/// The nodes as Sentinel clients see them, and which one they should use.
import A2Base
import A2Options
import A2PeerWire

public struct SentinelView {
    public struct Member: Equatable, Sendable {
        public let number: UInt8
        public let isInRegion: Bool
        public let entrance: Entrance

        public init(number: UInt8, isInRegion: Bool, entrance: Entrance) {
            self.number = number
            self.isInRegion = isInRegion
            self.entrance = entrance
        }
    }

    /// This node first, then the reachable peers.
    public let members: [Member]

    public init(_ members: [Member]) { self.members = members }

    /// `localAddress` is the address that the client has dialled.
    public init(_ node: Node, localAddress: String) {
        let report = node.cluster.withLock { $0 }
        let region = node.settings.text(.region)
        var own = node.entrance(for: localAddress, report, hasPeers: report.peers.contains(where: \.isPresent))
        // A node without a peer port has no time at which it became ready, so it uses 1. Zero means not ready.
        own.readyUnixMilliseconds =
            node.serviceVerdict().takesSentinelClients ? report.entrance?.readyUnixMilliseconds ?? 1 : 0
        members =
            [Member(number: node.id, isInRegion: true, entrance: own)]
            + report.peers.compactMap { peer in
                peer.reachableEntrance.map {
                    Member(number: peer.node, isInRegion: peer.region == region, entrance: $0)
                }
            }
    }

    /// The node that Sentinel clients should use: the one that has been ready longest, from another region only if this
    /// region has no ready node. Nil if no node is ready.
    public var named: Member? {
        func rank(_ member: Member) -> (Int, UInt64, UInt8) {
            (member.isInRegion ? 0 : 1, member.entrance.readyUnixMilliseconds, member.number)
        }
        return members.filter { $0.entrance.readyUnixMilliseconds != 0 && $0.entrance.port | $0.entrance.tlsPort != 0 }
            .min { rank($0) < rank($1) }
    }
}

extension Node {
    /// This node's address for a client: the one that its peers give out or, if it has no peers, the one that the
    /// client has dialled.
    public func entrance(for localAddress: String, _ report: ClusterReport, hasPeers: Bool) -> Entrance {
        (hasPeers ? report.entrance : nil) ?? entrance(at: (try? PeerAddress(localAddress))?.host ?? "127.0.0.1")
    }
}

extension Settings {
    /// 40 hexadecimal digits, the same on every node and after a restart.
    public func publicID(ofNode number: UInt8) -> String {
        String("\(text(.cluster))/\(number)".withBytes(SHA256.digest).hexadecimal.prefix(40))
    }
}
