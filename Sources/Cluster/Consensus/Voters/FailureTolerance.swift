/// The failures that a keyspace survives, found by evaluating its quorums.
///
/// To survive means that the remaining voters can both elect an owner and commit.

public struct FailureTolerance: Equatable, Sendable, CustomStringConvertible {
    /// The number of voters that may fail, whichever they are.
    public var nodes: Int
    /// The number of regions that may fail, whichever they are.
    public var regions: Int
    /// The number of voters that may fail in addition to any one region.
    public var nodesBesideRegion: Int
    /// One voter may fail in every region at once.
    public var survivesNodePerRegion: Bool

    public var description: String {
        func some(_ count: Int, _ noun: String) -> String { count == 1 ? "any \(noun)" : "any \(count) \(noun)s" }
        if regions > 0, nodesBesideRegion > 0 {
            let more = "\(nodesBesideRegion) more node\(nodesBesideRegion == 1 ? "" : "s")"
            return "any region and \(more), or \(some(nodes, "node"))"
        }
        if regions > 0 { return some(regions, "region") + (nodes > regions ? ", or \(some(nodes, "node"))" : "") }
        if survivesNodePerRegion, nodes < 2 { return "a node in each region" }
        return nodes > 0 ? some(nodes, "node") : "no failure"
    }
}

extension Configuration {
    public var tolerance: FailureTolerance {
        tolerance(without: [])
            ?? FailureTolerance(
                nodes: 0, regions: 0, nodesBesideRegion: 0, survivesNodePerRegion: false)
    }

    /// The further failures that are survived while the voters in `down` have failed. Nil if those are already too
    /// many.
    public func tolerance(without down: Set<VoterID>) -> FailureTolerance? {
        guard survives(down) else { return nil }
        let up = voters.filter { !down.contains($0.id) }
        let regions = Set(up.map(\.region)).sorted().map { name in up.filter { $0.region == name }.map(\.id) }
        var fatalRegionsMin = regions.count
        // Try sets of at most four regions: a joint configuration may have twice the usual regions, and no layout
        // survives the loss of more than three.
        for mask in 1..<1 << regions.count where mask.nonzeroBitCount < min(fatalRegionsMin, 5) {
            let lost = regions.indices.filter { mask >> $0 & 1 == 1 }.flatMap { regions[$0] }
            if !survives(down.union(lost)) { fatalRegionsMin = mask.nonzeroBitCount }
        }
        let survivedRegions = min(fatalRegionsMin, 5) - 1
        let beside = survivedRegions > 0 ? regions.map { survivedNodes(down.union($0)) }.min() : nil
        return FailureTolerance(
            nodes: survivedNodes(down), regions: survivedRegions, nodesBesideRegion: beside ?? 0,
            survivesNodePerRegion: regions.count > 1 && survives(down.union(regions.map { $0[0] })))
    }

    func survivesLoss(ofRegion region: String) -> Bool {
        survives(Set(voters.filter { $0.region == region }.map(\.id)))
    }

    private func survives(_ down: Set<VoterID>) -> Bool {
        isCommitQuorum { !down.contains($0.id) } && isTakeoverQuorum { !down.contains($0.id) }
    }

    private func survivedNodes(_ down: Set<VoterID>) -> Int {
        min(current.survivedNodes(down), next?.survivedNodes(down) ?? .max)
    }
}

extension VoterSet {
    /// The number of further voter failures that are survived in the worst case. The zones that lose their majority
    /// with the fewest failures fail first.
    fileprivate func survivedNodes(_ down: Set<VoterID>) -> Int {
        let decisive = zones.map { zone in zone.filter { !down.contains($0.id) }.dropFirst(zone.count / 2) }
        var failed = down
        var count = 0
        for voter in decisive.sorted(by: { $0.count < $1.count }).flatMap({ $0 }) + voters
        where failed.insert(voter.id).inserted {
            guard isCommitQuorum({ !failed.contains($0.id) }), isTakeoverQuorum({ !failed.contains($0.id) }) else {
                break
            }
            count += 1
        }
        return count
    }
}
