/// The plan of one region: which nodes should hold each partition, and which of them is its home.
///
/// The plan is rendezvous hashing with bounded loads, and a pure function of the members, so nodes agree on it without
/// a coordinator. It uses integers only, because all nodes must round alike. Any change of this function moves data.
import A2Base
import A2PeerWire

public struct Placement: Equatable, Sendable {
    public struct Member: Equatable, Sendable {
        public var node: UInt8
        public var options: PlacementOptions

        public init(node: UInt8, options: PlacementOptions) {
            self.node = node
            self.options = options
        }
    }

    /// The partition of the tag {a2}, with the users, functions and catalogs. Every member holds it.
    public static let sharedPartition = 184

    /// Ascending by node id.
    public let members: [Member]
    /// The number of planned holders of each partition, without substitutes. It is at most the number of nodes with
    /// weight.
    public let copies: Int
    /// The member that follows a Redis server. It applies one stream to all keys, so meanwhile it holds every partition
    /// beside the usual holders, and is the home of all.
    public let follower: UInt8?
    private var planned: [[UInt8]]

    /// `replaced`: members that have been dead for `replace-after`, whose partitions get substitutes. `follower` is
    /// ignored unless it is one of the members.
    public init(members: [Member], replaced: Set<UInt8> = [], follower: UInt8? = nil) {
        self.follower = members.first { $0.node == follower }?.node
        self.members = members.sorted { $0.node < $1.node }
        assert(Set(members.map(\.node)).count == members.count, "a node is planned once")
        let candidates = Candidate.list(self.members)
        copies = min(members.compactMap(\.options.copies).max().map(Int.init) ?? .max, candidates.count)
        var planner = Planner(candidates, copies: copies)
        planner.assignCopies()
        planner.chooseHomes()
        planner.addSubstitutes(for: replaced)
        planned = planner.holders.map { $0.map { candidates[$0].node } }
        let weighted = planned[Self.sharedPartition]
        planned[Self.sharedPartition] += self.members.map(\.node).filter { !weighted.contains($0) }
        guard let added = self.follower else { return }
        planned = planned.map { $0.contains(added) ? $0 : $0 + [added] }
    }

    /// The members of a region, as input for the plan. While a node changes its replica id it has two rows, and the one
    /// with the later placement options counts.
    public static func members(of table: MemberTable, region: String) -> [Member] {
        let rows = table.present.filter { $0.region == region }.sorted {
            ($0.node, $1.placementVersion, $1.replica) < ($1.node, $0.placementVersion, $0.replica)
        }
        var members: [Member] = []
        for row in rows where members.last?.node != row.node {
            members.append(Member(node: row.node, options: row.placement))
        }
        return members
    }

    /// The node ids of the partition's planned holders: the home first and the substitutes last. A dead holder stays
    /// planned, since it may return with its data.
    public func holders(of partition: Int) -> [UInt8] { planned[partition] }

    public func substitutes(of partition: Int) -> [UInt8] {
        partition == Self.sharedPartition ? [] : planned[partition].dropFirst(copies).filter { $0 != follower }
    }

    public func isPlanned(_ partition: Int, on node: UInt8) -> Bool { planned[partition].contains(node) }

    public func partitions(of node: UInt8) -> [Int] { planned.indices.filter { isPlanned($0, on: node) } }

    /// The planned holders, in the order in which they become the home.
    public func homes(of partition: Int) -> [UInt8] {
        guard let follower else { return planned[partition] }
        return [follower] + planned[partition].filter { $0 != follower }
    }

    /// The first planned holder that can take clients.
    public func home(of partition: Int, where isServing: (UInt8) -> Bool) -> UInt8? {
        homes(of: partition).first(where: isServing)
    }
}

/// A member that may be given copies.
private struct Candidate {
    let node: UInt8
    /// The index of the first member with the same zone. Members without a zone count as one zone.
    let zone: Int
    let weight: Int

    /// The data has to be somewhere. So if no member has weight, those that stay count as equal; and if all are leaving,
    /// the first keeps the data until the others have left.
    static func list(_ members: [Placement.Member]) -> [Candidate] {
        let weighted = members.filter { $0.options.weight > 0 }
        let staying = members.filter { !$0.options.isLeaving }
        let chosen = [weighted, staying].first { !$0.isEmpty } ?? Array(members.prefix(1))
        return chosen.map { member in
            Candidate(
                node: member.node, zone: chosen.firstIndex { $0.options.zone == member.options.zone } ?? 0,
                weight: max(Int(member.options.weight), 1))
        }
    }

    /// The finalizer of SplitMix64. It is a bijection, so no two pairs of partition and node tie.
    func score(_ partition: Int) -> UInt64 {
        var bits = (UInt64(partition) << 8 | UInt64(node)) &* 0x9E37_79B9_7F4A_7C15
        bits = (bits ^ bits >> 30) &* 0xBF58_476D_1CE4_E5B9
        bits = (bits ^ bits >> 27) &* 0x94D0_49BB_1331_11EB
        return bits ^ bits >> 31
    }
}

private struct Planner {
    private static let spreadPartitions = (0..<Slots.partitionCount).filter { $0 != Placement.sharedPartition }

    private let candidates: [Candidate]
    private let copies: Int
    /// For each partition, its holders as indices into `candidates`.
    private(set) var holders = [[Int]](repeating: [], count: Slots.partitionCount)

    init(_ candidates: [Candidate], copies: Int) {
        self.candidates = candidates
        self.copies = copies
    }

    /// Accepts the pairs of partition and node by descending score, as far as zones and shares allow. Partitions that
    /// still lack copies then get another round, with every share one higher.
    mutating func assignCopies() {
        holders[Placement.sharedPartition] = Array(candidates.indices)
        var pairs: [(score: UInt64, partition: Int, index: Int)] = []
        for partition in Self.spreadPartitions {
            for index in candidates.indices { pairs.append((candidates[index].score(partition), partition, index)) }
        }
        pairs.sort { $0.score > $1.score }
        let perZone = copiesPerZone(among: Array(candidates.indices))
        var room = shares()
        while !pairs.isEmpty {
            var postponed = pairs[..<0]
            for pair in pairs where holders[pair.partition].count < copies {
                guard count(holders[pair.partition], inZoneOf: pair.index) < perZone else { continue }
                if room[pair.index] > 0 {
                    holders[pair.partition].append(pair.index)
                    room[pair.index] -= 1
                } else {
                    postponed.append(pair)
                }
            }
            pairs = Array(postponed)
            for index in room.indices { room[index] += 1 }
        }
        assert(Self.spreadPartitions.allSatisfy { holders[$0].count == copies }, "the zone limit admits all copies")
    }

    /// The number of copies that each candidate should hold by its weight, rounded up. A node holds a partition only
    /// once, so the others divide the excess of a node with a high weight.
    private func shares() -> [Int] {
        let partitionCount = Self.spreadPartitions.count
        var shares = [Int](repeating: partitionCount, count: candidates.count)
        var copiesLeft = partitionCount * copies
        var weightLeft = candidates.reduce(0) { $0 + $1.weight }
        for index in candidates.indices.sorted(by: { candidates[$0].weight > candidates[$1].weight }) {
            let weight = candidates[index].weight
            if copiesLeft * weight > partitionCount * weightLeft {
                copiesLeft -= partitionCount
                weightLeft -= weight
            } else {
                shares[index] = (copiesLeft * weight + weightLeft - 1) / weightLeft
            }
        }
        return shares
    }

    /// The lowest limit on a partition's copies in one zone with which these candidates can hold all copies.
    private func copiesPerZone(among indices: [Int]) -> Int {
        var sizes = [Int](repeating: 0, count: candidates.count)
        for index in indices { sizes[candidates[index].zone] += 1 }
        return (0..<copies).first { limit in sizes.reduce(0) { $0 + min($1, limit) } >= copies } ?? copies
    }

    private func count(_ indices: [Int], inZoneOf index: Int) -> Int {
        indices.count { candidates[$0].zone == candidates[index].zone }
    }

    /// Orders each partition's holders so that the home is the one that is home to the fewest partitions so far,
    /// relative to its weight.
    mutating func chooseHomes() {
        var homes = [Int](repeating: 0, count: candidates.count)
        for partition in Self.spreadPartitions + [Placement.sharedPartition] {
            holders[partition] = holders[partition].enumerated().sorted { left, right in
                ((homes[left.element] + 1) * candidates[right.element].weight, left.offset)
                    < ((homes[right.element] + 1) * candidates[left.element].weight, right.offset)
            }.map(\.element)
            if let home = holders[partition].first { homes[home] += 1 }
        }
    }

    /// Adds substitutes for the replaced holders. It ignores the nodes' shares, so that a partition's substitute does
    /// not depend on those of other partitions.
    mutating func addSubstitutes(for replaced: Set<UInt8>) {
        let living = candidates.indices.filter { !replaced.contains(candidates[$0].node) }
        guard living.count < candidates.count else { return }
        let perZone = copiesPerZone(among: living)
        for partition in Self.spreadPartitions {
            var alive = holders[partition].filter { !replaced.contains(candidates[$0].node) }
            while alive.count < copies {
                let eligible = living.filter { !alive.contains($0) && count(alive, inZoneOf: $0) < perZone }
                let best = eligible.max { candidates[$0].score(partition) < candidates[$1].score(partition) }
                guard let best else { break }
                alive.append(best)
                holders[partition].append(best)
            }
        }
    }
}
