/// What the judge knows: the faults of a run, the places of the data, and the requests of the clients.
import A2Base

/// The kinds of keys, by the nodes that a command needs.
enum Service: Sendable {
    /// Every node has the key.
    case local
    case spread, strong
    /// The two consistencies that involve the other holders in the region.
    case quorum, reachable
    /// Keys that `ConversionWorkload` turns from CRDT keys into strong keys and back.
    case converted
    /// Keys that `MigrationWorkload` moves from a Redis server and back.
    case migrated
}

/// A call, or all calls that have led to an answer.
struct Request {
    let node: Int
    /// The request needs all of these services.
    var services: [Service]
    var partitions = PartitionSet.all
    var time: ClosedRange<Int64>
    var isReadOnly = false
}

struct Link: Hashable {
    let ends: Set<Int>

    init(_ one: Int, _ other: Int) { ends = [one, other] }
}

struct Disturbance {
    enum Kind {
        /// A step of an operator, which lasts until the node is ready or has left.
        case shutdown
        /// A crash, which lasts until the node is ready or has been removed.
        case crash
        /// The process is paused, or rejects writes for its disk or its clock.
        case outage
        /// The disk hangs, or the node cannot be dialled.
        case halfFailure
        case memoryLimit
        case cutLinks, slowness
    }

    let kind: Kind
    /// The nodes that cannot serve.
    var nodes: [Int] = []
    var links: Set<Link> = []
    var startMilliseconds: Int64 = 0
    var endMilliseconds = Int64.max / 2
    /// When the node has begun to reject writes. A full disk stops it only once the space of its log is used up.
    var onsetMilliseconds: Int64?

    /// The period in which other nodes cannot rely on the affected nodes and links. It includes the time for recovery,
    /// except after a shutdown.
    var impairment: ClosedRange<Int64> {
        startMilliseconds...endMilliseconds + (kind == .shutdown ? 0 : Guarantees.recoveryMilliseconds)
    }

    var period: ClosedRange<Int64> { startMilliseconds...endMilliseconds }

    /// The node that cannot be dialled, which is the one that all affected links share; nil for any other disturbance.
    var undialableNode: Int? { kind == .halfFailure ? commonEnd : nil }

    /// The node that leaves its keys to others although it runs, because it cannot be dialled or loses packets.
    var withdrawnNode: Int? { kind == .halfFailure || kind == .slowness ? commonEnd : nil }

    private var commonEnd: Int? {
        guard links.count > 1 else { return nil }
        return links.first?.ends.first { node in links.allSatisfy { $0.ends.contains(node) } }
    }

    func involves(_ used: Set<Int>) -> Bool {
        nodes.contains(where: used.contains) || links.contains { $0.ends.isSubset(of: used) }
    }
}

/// A period whose acknowledged writes may have been lost with a node's process or disk, and the excuse for that.
struct Loss {
    let node: Int
    let excuse: Excuse
    /// The period in which the writes that may be lost were acknowledged.
    let period: ClosedRange<Int64>
}

/// The members, their partitions and their votes, from one moment until the next `Placement`.
struct Placement: Equatable {
    var sinceMilliseconds: Int64 = 0
    /// The regions of the members, by node. A member that is dead for good is among them.
    var regions: [Int: Int]
    var lostNodes: Set<Int> = []
    /// The partitions that each node holds. Empty while partitions move, when any member may have any of them.
    var held: [Int: PartitionSet] = [:]
    /// The nodes that may vote in the keyspace "s". While votes move, these are more than `voterCount`.
    var voters: Set<Int> = []
    var voterCount = 0

    func holders(of partitions: PartitionSet, inRegion region: Int?) -> Set<Int> {
        Set(
            regions.filter { node, own in own == (region ?? own) && (held[node] ?? .all).intersects(partitions) }.keys)
    }
}
