/// The live nodes of this region and their slots, as reported to cluster clients.
import A2Base
import A2Keyspace
import A2NodeState
import A2Options
import A2PeerWire

public struct SlotMap {
    public struct Home {
        public let number: UInt8
        /// 40 hexadecimal digits, the same on every node and after a restart.
        public let id: String
        public let host: String
        public let port: Int
        public var slots: [ClosedRange<Int>] = []
    }

    public private(set) var homes: [Home]

    public init(_ node: Node, for session: borrowing Session) {
        let report = node.cluster.withLock { $0 }
        let settings = node.settings
        let isEncrypted = session.isEncrypted
        let routed = node.cluster.routing.homes
        let region = settings.text(.region)
        // If all holders of a partition in this region are unreachable, one in another region serves it.
        let peers = report.peers.filter { $0.isPresent && ($0.region == region || routed.contains($0.node)) }
        var entrances = [node.id: node.entrance(for: session.localAddress, report, hasPeers: !peers.isEmpty)]
        for peer in peers {
            if let entrance = peer.reachableEntrance, (isEncrypted ? entrance.tlsPort : entrance.port) != 0 {
                entrances[peer.node] = entrance
            }
        }
        // If a home has no address that suits this client, this node is listed in its place and forwards the commands.
        var owners = routed.map { $0 == 0 || entrances[$0] != nil ? $0 : node.id }
        if owners.isEmpty {
            owners = Homes.spread(
                members: [node.id] + peers.map(\.node), living: Set(entrances.keys),
                partitionCount: Slots.partitionCount)
        }
        homes = entrances.sorted { $0.key < $1.key }.map { number, entrance in
            var home = Home(
                number: number, id: settings.publicID(ofNode: number), host: entrance.host,
                port: Int(isEncrypted ? entrance.tlsPort : entrance.port))
            for partition in owners.indices where owners[partition] == number {
                let goesOn = partition > 0 && owners[partition - 1] == number
                let first = goesOn ? home.slots.removeLast().lowerBound : partition * Slots.perPartition
                home.slots.append(first...(partition + 1) * Slots.perPartition - 1)
            }
            return home
        }
    }

    /// The number of slots in the map. It excludes the slots of partitions that have no reachable holder.
    public var slotCount: Int { homes.flatMap(\.slots).reduce(0) { $0 + $1.count } }

    func partitions(of node: UInt8) -> PartitionSet {
        let ranges = homes.filter { $0.number == node }.flatMap(\.slots)
        return PartitionSet(ranges.flatMap { $0.lowerBound / Slots.perPartition...$0.upperBound / Slots.perPartition })
    }
}

extension Node {
    /// The MOVED error that sends a cluster client to the node `home`; nil if that node has no address for this client.
    public func redirection(ofSlot slot: Int, to home: UInt8, for session: borrowing Session) -> CommandError? {
        let entrance = cluster.withLock {
            $0.peers.lazy.filter { $0.node == home }.compactMap(\.reachableEntrance).first
        }
        guard let entrance, case let port = session.isEncrypted ? entrance.tlsPort : entrance.port, port != 0 else {
            return nil
        }
        return .built("MOVED \(slot) \(entrance.host):\(port)")
    }
}
