/// The members among which this node forms quorums: those of its region.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

struct QuorumRegion {
    /// The members of the region, including this node. A node that is changing its replica id has two rows.
    private(set) var members: [MemberEntry] = []
    /// Rises whenever an electorate may have changed.
    private(set) var version: UInt64 = 0
    private var replicas: [Replica] = []
    private var claimants: [(row: MemberEntry, isPresent: Bool)] = []
    private var plannedCopies: Int?
    /// The highest `copies` of the region.
    private var copiesMax = Int.max
    private var nodeCount = 0
    private var faults: ReplicatorFaults = []
    private var tableVersion: UInt64?
    private var electorates: [Int: Electorate] = [:]

    mutating func update(_ network: PeerNetwork) {
        guard tableVersion != network.members.version || plannedCopies != network.plan.placement?.copies else { return }
        let table = network.members
        let region = network.settings.region
        version += 1
        tableVersion = table.version
        plannedCopies = network.plan.placement?.copies
        faults = network.faults
        members = table.present.filter { $0.region == region }
        replicas = members.map(\.replica)
        nodeCount = Set(members.map(\.node)).count
        copiesMax = members.compactMap(\.placement.copies).max().map(Int.init) ?? .max
        claimants = table.entries.filter { !$0.claims.areAllReleased && $0.region == region }.map {
            ($0, !$0.status.isGone && table.current($0.replica)?.incarnation == $0.incarnation)
        }
        electorates = [:]
    }

    mutating func electorate(of partition: Int) -> Electorate {
        if let known = electorates[partition] { return known }
        let seats = claimants.filter { $0.row.claims[partition].state != .released }.map { row, isPresent in
            Electorate.Seat(
                node: row.node, replica: row.replica, incarnation: row.incarnation, claim: row.claims[partition],
                isPresent: isPresent)
        }
        // A region that grows or shrinks changes its number of copies, and its nodes learn that at different times. So
        // a node also counts as a copy from the opening of its claim until the release.
        let copies = min(copiesMax, max(plannedCopies ?? nodeCount, Set(seats.map(\.node)).count, 1))
        let electorate = Electorate(seats: seats, copies: copies, members: replicas, faults: faults)
        electorates[partition] = electorate
        return electorate
    }
}
