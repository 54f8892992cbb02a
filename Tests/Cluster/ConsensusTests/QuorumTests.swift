/// The quorums, the choice of voters and the tolerated failures, against the table of the design and brute force.
import A2Base
import A2Consensus
import Testing

@Suite struct QuorumTests {
    private func zones(_ shape: [Int]) -> [[Voter]] {
        var node: UInt8 = 0
        return shape.enumerated().map { zone, size in
            (0..<size).map { _ in
                node += 1
                return Voter(id: VoterID(rawValue: UInt64(node)), node: node, region: "r\(zone)")
            }
        }
    }

    private func first(_ shape: [Int], _ scope: CommitScope = .automatic, named: [UInt8]? = nil) throws -> Configuration
    {
        let applicants = zones(shape).flatMap { $0 }.map { Applicant(voter: $0, isDurable: true) }
        return try .first(applicants: applicants, scope: scope, namedNodes: named, founder: 1)
    }

    /// All ascending shapes of up to `zoneCount` zones with up to four voters.
    private func shapes(zoneCount: Int) -> [[Int]] {
        guard zoneCount > 1 else { return (1...4).map { [$0] } }
        let smaller = shapes(zoneCount: zoneCount - 1)
        return smaller
            + smaller.filter { $0.count == zoneCount - 1 }.flatMap { shape in
                (shape[shape.count - 1]...4).map { shape + [$0] }
            }
    }

    @Test(
        "GLOBAL is refused exactly where one region could commit alone",
        arguments: [
            ([1], nil, false), ([3], nil, false), ([3, 3], [1, 2, 4], false),
            ([3, 1, 1], [1, 2, 3, 4, 5], false), ([3, 3], [1, 2, 4, 5], true), ([3, 1, 1], nil, true),
            ([3, 3, 3], nil, true),
        ] as [([Int], [UInt8]?, Bool)])
    func explicitGlobal(cluster: [Int], named: [UInt8]?, isKept: Bool) throws {
        #expect(((try? first(cluster, .global, named: named)) != nil) == isKept)
        #expect(try first(cluster, named: named).current.commitsAcrossRegions == isKept)
    }

    @Test("With two regions only GLOBAL waits for both", arguments: [[1, 1], [2, 1], [2, 2], [3, 3], [4, 1]])
    func twoRegions(cluster: [Int]) throws {
        #expect(try first(cluster).isCommitQuorum { $0.region == "r0" })
        #expect(try first(cluster, .global).current.commitsAcrossRegions)
    }

    @Test("Every Q1 meets every Q2, in all layouts up to 4 × 4") func quorumsMeet() {
        for shape in shapes(zoneCount: 4) {
            let zones = zones(shape)
            var subsets: [UInt32] = [0]
            for zone in zones {
                let prefixes = (0...zone.count).map { zone.prefix($0).reduce(UInt32(0)) { $0 | 1 << $1.node } }
                subsets = subsets.flatMap { subset in prefixes.map { subset | $0 } }
            }
            for zoneFailures in zones.indices {
                let set = VoterSet(zones: zones, zoneFailures: zoneFailures)
                let disjoint = subsets.first { subset in
                    set.isCommitQuorum { subset >> $0.node & 1 == 1 }
                        && set.isTakeoverQuorum { subset >> $0.node & 1 == 0 }
                }
                #expect(disjoint == nil, "\(shape), fz \(zoneFailures)")
            }
        }
    }

    @Test(
        "AUTO chooses the layouts of the design, which survive what it says",
        arguments: [
            ([1], CommitScope.automatic, [1], "no failure"), ([2], .automatic, [2], "no failure"),
            ([5], .automatic, [3], "any node"), ([2, 2], .automatic, [3], "any node"),
            ([1, 1, 1], .automatic, [1, 1, 1], "any region"), ([3, 3, 1, 1], .automatic, [1, 1, 1], "any region"),
            ([3, 4, 3], .automatic, [3, 3, 3], "any region and 1 more node, or any 3 nodes"),
            ([3, 3, 3], .local, [3, 3, 3], "a node in each region"), ([3, 2], .local, [3], "any node"),
        ])
    func automatic(cluster: [Int], scope: CommitScope, layout: [Int], survives: String) throws {
        let configuration = try first(cluster, scope)
        #expect(configuration.current.zones.map(\.count) == layout)
        #expect(configuration.tolerance.description == survives)
        #expect(configuration.encoded.withView { Configuration(decoding: $0) } == configuration)
    }

    @Test("The tolerated number of nodes equals that of an exhaustive search") func toleranceIsExact() {
        for shape in shapes(zoneCount: 3) where shape.reduce(0, +) <= 9 {
            let zones = zones(shape)
            for zoneFailures in zones.indices {
                let set = VoterSet(zones: zones, zoneFailures: zoneFailures)
                let fatal = (0..<1 << set.voters.count).filter { down in
                    func isUp(_ voter: Voter) -> Bool { down >> (voter.node - 1) & 1 == 0 }
                    return !set.isCommitQuorum(isUp) || !set.isTakeoverQuorum(isUp)
                }
                let nodes = Configuration(set, scope: .automatic, founder: 1).tolerance.nodes
                #expect(nodes + 1 == fatal.map(\.nonzeroBitCount).min(), "\(shape), fz \(zoneFailures)")
            }
        }
    }

    @Test("Impossible choices are refused") func refusals() throws {
        #expect(throws: VoterChoiceError.self) { try first([2, 2, 2], .local) }
        #expect(throws: VoterChoiceError.self) { try first([3], named: [1, 9]) }
        let applicants = zones([3])[0].map { Applicant(voter: $0, isDurable: $0.node == 2) }
        #expect(throws: VoterChoiceError.self) {
            try Configuration.first(applicants: applicants, scope: .automatic, namedNodes: [1, 2], founder: 1)
        }
        let chosen = try Configuration.first(applicants: applicants, scope: .automatic, namedNodes: nil, founder: 1)
        #expect(chosen.voters.map(\.node) == [2] && chosen.homeNode == 2)
    }
}
