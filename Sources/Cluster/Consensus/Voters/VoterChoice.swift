/// Chooses the voters of a keyspace and arranges them in zones.

/// A node's offer to vote, with the voter id of its folder.
public struct Applicant: Equatable, Sendable {
    public var voter: Voter
    /// False for a node without a disk, which forgets its promises and may therefore only vote alone.
    public var isDurable: Bool

    public init(voter: Voter, isDurable: Bool) {
        self.voter = voter
        self.isDurable = isDurable
    }
}

public struct VoterChoiceError: Error, Equatable, Sendable {
    public let message: String
}

struct VoterChoice {
    static let regionsMax = 7
    static let votersMax = 21

    let applicants: [Applicant]
    let scope: CommitScope
    /// The node ids to prefer where there is a choice of voters, the most wanted first.
    let preferred: [UInt8]
    /// This region gets voters first.
    let homeRegion: String?
    let load: KeyspaceLoad

    /// Arranges `nodes` as a voter set, or chooses the voters automatically if `nodes` is nil.
    func voters(named nodes: [UInt8]?) throws(VoterChoiceError) -> VoterSet {
        let set = if let nodes { try named(nodes) } else { try automatic() }
        // Refuse duplicate voter ids. The applicants supply them, and no node could decode a configuration that repeats
        // one.
        guard Set(set.voters.map(\.id)).count == set.voters.count else {
            throw VoterChoiceError(message: "two nodes have the same voter id: start one with an empty data directory")
        }
        guard scope != .global || set.commitsAcrossRegions else {
            throw VoterChoiceError(
                message: "COMMIT GLOBAL needs every commit in two regions, but one region would have a quorum: add a "
                    + "node in a second region, name as many VOTERS in each of two regions, or create the keyspace without COMMIT"
            )
        }
        return set
    }

    private func automatic() throws(VoterChoiceError) -> VoterSet {
        let durable = ranked(applicants.filter(\.isDurable))
        let voters = durable.isEmpty ? Array(ranked(applicants).prefix(1)) : durable
        guard !voters.isEmpty else { throw VoterChoiceError(message: "no node can be a voter") }
        let regions = Self.regions(of: voters)
        let full = regions.filter { $0.count >= 3 }.prefix(Self.regionsMax).map { Array($0.prefix(3)) }
        if scope == .local {
            guard !full.isEmpty else { throw Self.noFullRegion }
            return Self.layout(full, zoneFailures: 0)
        }
        if full.count >= 3 {
            let smallHome = regions[0].count < 3 ? [[regions[0][0]]] : []
            return Self.layout(Array((smallHome + full).prefix(Self.regionsMax)), zoneFailures: 1)
        }
        if regions.count >= 3 { return Self.layout(regions.prefix(3).map { [$0[0]] }, zoneFailures: 1) }
        if regions.count == 2, scope == .global {
            let count = min(regions[0].count, regions[1].count, 3)
            return Self.layout([regions.flatMap { $0.prefix(count) }], zoneFailures: 0)
        }
        // With one voter in each of two regions, every commit would wait for both.
        let count = regions.count == 2 && voters.count == 2 ? 1 : 3
        return Self.layout([Array(voters.prefix(count))], zoneFailures: 0)
    }

    private func named(_ nodes: [UInt8]) throws(VoterChoiceError) -> VoterSet {
        var voters: [Voter] = []
        for node in Set(nodes).sorted() {
            guard let applicant = applicants.first(where: { $0.voter.node == node }) else {
                throw VoterChoiceError(message: "node \(node) is not a reachable member of the cluster")
            }
            guard applicant.isDurable || Set(nodes).count == 1 else {
                throw VoterChoiceError(
                    message: "node \(node) runs with --ephemeral, so it can only be the single voter")
            }
            voters.append(applicant.voter)
        }
        let regions = Self.regions(of: voters)
        guard (1...Self.votersMax).contains(voters.count), regions.count <= Self.regionsMax else {
            throw VoterChoiceError(
                message: "a keyspace has 1 to \(Self.votersMax) voters, in at most \(Self.regionsMax) regions")
        }
        if scope == .local {
            guard regions.contains(where: { $0.count >= 3 }) else { throw Self.noFullRegion }
            return Self.layout(regions, zoneFailures: 0)
        }
        return regions.count >= 3 ? Self.layout(regions, zoneFailures: 1) : Self.layout([voters], zoneFailures: 0)
    }

    private static let noFullRegion = VoterChoiceError(
        message: "COMMIT LOCAL needs a region with three voters: add nodes with the same --region, or omit COMMIT")

    private func ranked(_ applicants: [Applicant]) -> [Voter] {
        func rank(_ voter: Voter) -> (Int, Int, Int, UInt8) {
            let place = preferred.firstIndex(of: voter.node) ?? .max
            return (voter.region == homeRegion ? 0 : 1, place, load[voter.node].votes, voter.node)
        }
        return applicants.map(\.voter).sorted { rank($0) < rank($1) }
    }

    /// Groups by region, and keeps the order of the voters within and between the groups.
    private static func regions(of voters: [Voter]) -> [[Voter]] {
        var regions: [[Voter]] = []
        for voter in voters {
            if let index = regions.firstIndex(where: { $0[0].region == voter.region }) {
                regions[index].append(voter)
            } else {
                regions.append([voter])
            }
        }
        return regions
    }

    /// Sorted, so that equal choices compare equal.
    private static func layout(_ zones: [[Voter]], zoneFailures: Int) -> VoterSet {
        let sorted = zones.map { $0.sorted { $0.node < $1.node } }.sorted { $0[0].node < $1[0].node }
        return VoterSet(zones: sorted, zoneFailures: zoneFailures)
    }
}

extension Configuration {
    /// The configuration of a new keyspace. The first owner is the voter that owns the fewest keyspaces, in the
    /// founder's region if that has a voter; the founder wins a tie.
    public static func first(
        applicants: [Applicant], scope: CommitScope, namedNodes: [UInt8]?, founder: UInt8,
        load: KeyspaceLoad = KeyspaceLoad()
    ) throws(VoterChoiceError) -> Configuration {
        let home = applicants.first { $0.voter.node == founder }?.voter.region
        let isBusier = applicants.contains {
            $0.voter.region == home && load[$0.voter.node].votes < load[founder].votes
        }
        let choice = VoterChoice(
            applicants: applicants, scope: scope, preferred: isBusier ? [] : [founder], homeRegion: home, load: load)
        let set = try choice.voters(named: namedNodes)
        func rank(_ voter: Voter) -> (Int, Int, Int) {
            (voter.region == home ? 0 : 1, load[voter.node].owned, voter.node == founder ? 0 : 1)
        }
        return Configuration(
            set, scope: scope, namedNodes: namedNodes.map { Set($0).sorted() },
            founder: set.voters.min { rank($0) < rank($1) }?.node ?? founder)
    }
}
