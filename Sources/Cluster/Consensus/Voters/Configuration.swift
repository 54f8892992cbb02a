/// The voters of a keyspace, and the quorums of W-Paxos over them.
///
/// With Z zones, of which fz may fail, and ZM(k) for "a strict majority of the voters in at least k zones":
///
///     Q2 (commit)    = ZM(fz + 1) or a majority of all voters
///     Q1 (take over) = ZM(Z - fz) and a majority of all voters
///
/// Quorums depend on the log alone, never on which nodes appear healthy.

public struct Voter: Hashable, Sendable {
    public var id: VoterID
    public var node: UInt8
    public var region: String

    public init(id: VoterID, node: UInt8, region: String) {
        self.id = id
        self.node = node
        self.region = region
    }
}

public enum CommitScope: UInt8, Sendable {
    /// Like `global` if there are at least three regions. With two, one region commits and the other is sent a copy.
    case automatic
    /// A commit waits only for the owner's region.
    case local
    /// Every commit is on disks in two regions. Voters that cannot ensure that are refused.
    case global
}

public struct VoterSet: Equatable, Sendable {
    public let zones: [[Voter]]
    /// fz: the number of zones whose loss a commit survives.
    public let zoneFailures: Int

    public init(zones: [[Voter]], zoneFailures: Int) {
        precondition(zoneFailures < zones.count && !zones.contains { $0.isEmpty }, "a layout without quorums")
        self.zones = zones
        self.zoneFailures = zoneFailures
    }

    public var voters: [Voter] { zones.flatMap { $0 } }

    /// Whether no region can commit alone.
    public var commitsAcrossRegions: Bool {
        !Set(voters.map(\.region)).contains { region in isCommitQuorum { $0.region == region } }
    }

    public func isCommitQuorum(_ includes: (Voter) -> Bool) -> Bool {
        let count = tally(includes)
        return count.zoneMajorities > zoneFailures || count.isMajority
    }

    public func isTakeoverQuorum(needsMajority: Bool = true, _ includes: (Voter) -> Bool) -> Bool {
        let count = tally(includes)
        return count.zoneMajorities >= zones.count - zoneFailures && (count.isMajority || !needsMajority)
    }

    private func tally(_ includes: (Voter) -> Bool) -> (zoneMajorities: Int, isMajority: Bool) {
        var zoneMajorities = 0
        var included = 0
        var all = 0
        for zone in zones {
            var count = 0
            for voter in zone where includes(voter) { count += 1 }
            if 2 * count > zone.count { zoneMajorities += 1 }
            included += count
            all += zone.count
        }
        return (zoneMajorities, 2 * included > all)
    }
}

/// A keyspace's voters, and the settings by which voters and owner are chosen. A configuration takes effect when it is
/// appended to a log.
public struct Configuration: Equatable, Sendable {
    public var current: VoterSet
    /// The new voters during a change. Every quorum must then hold in both sets.
    public var next: VoterSet?
    public var scope: CommitScope
    /// The nodes that the operator named as voters. Nil for AUTO.
    public var namedNodes: [UInt8]?
    /// The node that the operator named as owner. Nil for AUTO.
    public var pinnedOwner: UInt8?
    /// The node of a voter in the region of the keyspace's clients. AUTO arranges the voters around that region. In a
    /// new keyspace, this node starts an election at once.
    public var homeNode: UInt8

    public init(_ voters: VoterSet, scope: CommitScope, namedNodes: [UInt8]? = nil, founder: UInt8) {
        current = voters
        self.scope = scope
        self.namedNodes = namedNodes
        homeNode = founder
    }

    /// The voters of both sets, each once.
    public var voters: [Voter] {
        let old = current.voters
        return old + (next?.voters ?? []).filter { voter in !old.contains { $0.id == voter.id } }
    }

    /// Whether this configuration may directly follow `former`: the voters stay the same, or a change of them begins or
    /// ends. Only then do the quorums of both intersect.
    func mayFollow(_ former: Configuration) -> Bool {
        guard let awaited = former.next else { return current == former.current }
        return current == awaited && next == nil
    }

    public func contains(_ id: VoterID) -> Bool {
        func has(_ set: VoterSet) -> Bool { set.zones.contains { $0.contains { $0.id == id } } }
        return has(current) || next.map(has) == true
    }

    public func isCommitQuorum(_ includes: (Voter) -> Bool) -> Bool {
        current.isCommitQuorum(includes) && next?.isCommitQuorum(includes) != false
    }

    public func isTakeoverQuorum(needsMajority: Bool = true, _ includes: (Voter) -> Bool) -> Bool {
        current.isTakeoverQuorum(needsMajority: needsMajority, includes)
            && next?.isTakeoverQuorum(needsMajority: needsMajority, includes) != false
    }
}
