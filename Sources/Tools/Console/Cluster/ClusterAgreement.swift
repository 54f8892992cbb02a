/// Whether nodes that differ are converging or have diverged.
///
/// Everything is sampled twice, one lag interval apart. A difference is a divergence if no node's digest changed in
/// between, and every node has now applied all that any had applied at the first sample, so writes in transit cannot
/// explain it. Every other difference is in flight.
import A2Base

enum Agreement: Int, Comparable {
    case equal
    case inFlight
    case diverged

    static func < (left: Agreement, right: Agreement) -> Bool { left.rawValue < right.rawValue }

    var word: String {
        switch self {
        case .equal: "equal"
        case .inFlight: "in-flight"
        case .diverged: "diverged"
        }
    }

    var tone: ViewTone {
        switch self {
        case .equal: .good
        case .inFlight: .warning
        case .diverged: .bad
        }
    }
}

/// One sample of a partition, bucket or key on each compared node.
struct AgreementLook: Equatable {
    /// Each node's digest of the partition, bucket or key, in the order of the nodes; nil where the node has nothing.
    var fingerprints: [String?]
    /// Each node's version vector of the partition.
    var versions: [VersionVector]

    /// The nodes of a spread cluster that have no copy of the partition.
    var nonHolders: Set<Int> = []

    var holders: [Int] { fingerprints.indices.filter { !nonHolders.contains($0) } }

    var isEqual: Bool { Set(holders.map { fingerprints[$0] }).count < 2 }

    var heldVersions: [VersionVector] { versions.indices.filter { !nonHolders.contains($0) }.map { versions[$0] } }

    /// Whether all holders have the same version vector, so that writes in flight cannot explain a difference.
    var hasEqualVersions: Bool {
        let held = heldVersions
        return held.allSatisfy { $0 == held.first }
    }

    /// The union of the nodes' version vectors.
    var union: VersionVector {
        var union = VersionVector()
        for versions in versions { union.formUnion(versions) }
        return union
    }

    func agreement(after former: AgreementLook) -> Agreement {
        if isEqual { return .equal }
        guard fingerprints == former.fingerprints, nonHolders == former.nonHolders else { return .inFlight }
        let seen = former.union
        return heldVersions.allSatisfy { $0.covers(seen) } ? .diverged : .inFlight
    }

    /// The nodes that differ from the majority or, in a tie, from the first node.
    var outliers: [Int] {
        var groups: [(fingerprint: String?, count: Int)] = []
        for fingerprint in holders.map({ fingerprints[$0] }) {
            if let index = groups.firstIndex(where: { $0.fingerprint == fingerprint }) {
                groups[index].count += 1
            } else {
                groups.append((fingerprint, 1))
            }
        }
        let most = groups.map(\.count).max() ?? 0
        let reference = groups.first { $0.count == most }?.fingerprint ?? nil
        return holders.filter { fingerprints[$0] != reference }
    }
}

/// A node that lacks writes which another node had in an earlier reading.
struct MissingWrites: Equatable {
    var node: Int
    var replica: Replica
    var partitions: Int
    /// The age of the oldest write that the node is known to lack.
    var milliseconds: Int64
}

/// One sample of all partitions on the compared nodes.
struct PartitionLooks: Equatable {
    var looks: [AgreementLook]

    func agreements(after former: PartitionLooks) -> [Agreement] {
        looks.indices.map { looks[$0].agreement(after: former.looks[$0]) }
    }

    /// The writes that some node had in the former reading and another still lacks, by node and replica.
    func missing(since former: PartitionLooks, unixMilliseconds now: Int64) -> [MissingWrites] {
        var found: [MissingWrites] = []
        for (look, before) in zip(looks, former.looks) {
            let union = before.union
            for (node, versions) in look.versions.enumerated() where !look.nonHolders.contains(node) {
                for stamp in union.stamps where !versions.covers(stamp) {
                    let age = max(now - stamp.unixMilliseconds, 0)
                    let index = found.firstIndex { $0.node == node && $0.replica == stamp.replica }
                    guard let index else {
                        found.append(
                            MissingWrites(node: node, replica: stamp.replica, partitions: 1, milliseconds: age))
                        continue
                    }
                    found[index].partitions += 1
                    found[index].milliseconds = max(found[index].milliseconds, age)
                }
            }
        }
        return found.sorted { ($0.node, $0.replica) < ($1.node, $1.replica) }
    }
}
