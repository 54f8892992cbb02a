/// Node ids for joiners that have no --node-id.
///
/// A member promises an id to one name only, and a new id needs the promise of every member that can be dialled. The
/// joiner asks the member with the lowest id first, so that two joiners do not each collect half of the promises. A name
/// that is in the member table gets its id back without a promise, until the cluster has finished with it.
import A2Base
import A2PeerWire

/// The member's side: its promises. They are persisted before they are sent to the joiner.
public struct NodeIDAssignment: Sendable {
    public private(set) var promises: [NodeIDHolder]
    /// The ids of the nodes that vote in some strong keyspace. They stay in use even if the node has departed.
    public var voters: Set<UInt8> = []

    public init(promises: [NodeIDHolder] = []) { self.promises = promises }

    /// One holder for each id in use, ascending. A row of the table overrides a promise.
    public func holders(_ table: MemberTable) -> [NodeIDHolder] {
        // The id of a departed node can still be in use: an expelled node may spend its share of the quotas until it is
        // retired.
        let unfinished = table.currents.filter {
            $0.status.isGone && (!$0.isFree || $0.shares.retiredMilliseconds == 0 || voters.contains($0.node))
        }
        let rows = table.present + unfinished.reversed()
        let held = rows.map {
            NodeIDHolder($0.node, name: $0.name, $0.status.isGone ? .former : .member($0.address))
        }
        var seen: Set<UInt8> = []
        return (held + promises).filter { seen.insert($0.nodeID).inserted }.sorted { $0.nodeID < $1.nodeID }
    }

    /// Removes the promise of this id, and returns whether there was one. Call when its node has joined.
    public mutating func fulfil(_ nodeID: UInt8) -> Bool {
        defer { promises.removeAll { $0.nodeID == nodeID } }
        return promises.contains { $0.nodeID == nodeID }
    }

    /// Promises the id to the node called `name`. Returns false, and changes nothing, if the id is already in use or
    /// promised.
    public mutating func promise(_ nodeID: UInt8, to name: String, _ table: MemberTable) -> Bool {
        let holders = holders(table)
        if holders.contains(where: { $0.nodeID == nodeID }) { return false }
        promises = holders.filter { $0.status == .promised } + [NodeIDHolder(nodeID, name: name, .promised)]
        return true
    }
}

/// The joiner's side: the next step that follows from the latest answers.
public enum NodeIDChoice: Equatable, Sendable {
    case granted(UInt8)
    /// The joiner wants this id. `members` have not promised it yet, and are the next to be asked.
    case asking(UInt8, members: [NodeIDHolder])
    case exhausted

    /// `answers` are those of one cluster. `reserved` are the ids that waiting nodes have in their configuration.
    public init(name: String, answers: [Introduction], reserved: [UInt8]) {
        let holders = answers.flatMap(\.holders)
        let others = holders.filter { $0.name != name }
        let own = holders.filter { $0.name == name }
        let rows = own.filter { $0.address != nil } + own.filter { $0.status == .former }
        if let row = rows.first(where: { row in !others.contains { $0.nodeID == row.nodeID && $0.address != nil } }) {
            self = .granted(row.nodeID)
            return
        }
        let taken = Set(others.map(\.nodeID) + reserved)
        guard let wanted = (own.map(\.nodeID).sorted() + Array(1...255)).first(where: { !taken.contains($0) }) else {
            self = .exhausted
            return
        }
        var seen: Set<UInt8> = []
        let members = others.filter { $0.address != nil && seen.insert($0.nodeID).inserted }
            .sorted { $0.nodeID < $1.nodeID }
        let missing = members.filter { member in
            !answers.contains { $0.nodeID == member.nodeID && $0.holders.contains { $0.nodeID == wanted } }
        }
        guard let next = missing.first else {
            self = .granted(wanted)
            return
        }
        self = .asking(wanted, members: next == members.first ? [next] : missing)
    }
}
