/// The live nodes of this region and their slots, as reported to cluster clients.
import Base
import Engine
import NodeState
import Options
import Replication

struct SlotMap {
    struct Home {
        let number: UInt8
        /// 40 hexadecimal digits, the same on every node and after a restart.
        let id: String
        let host: String
        let port: Int
        var slots: [ClosedRange<Int>] = []
    }

    private(set) var homes: [Home]

    private static let silentMillisecondsMax: Int64 = 3000

    init(_ node: Node, for session: borrowing Session) {
        let (report, settings, isEncrypted) = (node.cluster.withLock { $0 }, node.settings, session.isEncrypted)
        let peers = report.peers.filter { $0.isPresent && $0.region == settings.text(.region) }
        let dialled = (try? PeerAddress(session.localAddress))?.host ?? "127.0.0.1"
        var entrances = [node.replica.node: (peers.isEmpty ? nil : report.entrance) ?? node.entrance(at: dialled)]
        for peer in peers where peer.outgoing == "up" && peer.silentMilliseconds ?? .max < Self.silentMillisecondsMax {
            if let entrance = peer.entrance, (isEncrypted ? entrance.tlsPort : entrance.port) != 0 {
                entrances[peer.replica.node] = entrance
            }
        }
        let owners = Homes.spread(
            members: [node.replica.node] + peers.map(\.replica.node), living: Set(entrances.keys),
            partitionCount: Slots.partitionCount)
        homes = entrances.sorted { $0.key < $1.key }.map { number, entrance in
            var home = Home(
                number: number, id: Self.id(number, settings), host: entrance.host,
                port: Int(isEncrypted ? entrance.tlsPort : entrance.port))
            for partition in owners.indices where owners[partition] == number {
                let goesOn = partition > 0 && owners[partition - 1] == number
                let first = goesOn ? home.slots.removeLast().lowerBound : partition * Slots.perPartition
                home.slots.append(first...(partition + 1) * Slots.perPartition - 1)
            }
            return home
        }
    }

    static func id(_ number: UInt8, _ settings: Settings) -> String {
        String("\(settings.text(.cluster))/\(number)".withBytes(SHA256.digest).hexadecimal.prefix(40))
    }
}
