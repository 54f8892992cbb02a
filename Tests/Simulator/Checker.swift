/// The invariants of every run, which hold at each check.
import A2Base
import A2CRDT
import A2Keyspace
import A2PeerWire

extension Simulation {
    func views(_ node: Int, at time: Int64) -> [KeyView] {
        (Workload.keys + Workload.pair).map { nodes[node].view($0, at: time) }
    }

    /// Checks that nodes which have applied the same frames of a partition show the same keys, now and at several later
    /// times.
    mutating func compareEquals(_ moment: String) {
        for partition in Workload.partitions {
            for left in nodes.indices {
                for right in nodes.indices where right > left {
                    let versions = nodes[left].partition(partition).pointee.versions
                    guard versions == nodes[right].partition(partition).pointee.versions else { continue }
                    compare(left, with: right, partition: partition, moment: moment)
                }
            }
        }
    }

    private mutating func compare(_ left: Int, with right: Int, partition: Int, moment: String) {
        // A node whose clock is ahead may have dropped content that has expired for it, so compare from the latest of
        // the clocks on.
        let start = max(nodes[left].moment([partition]), nodes[right].moment([partition]), now) + 10
        for later: Int64 in [0, 12, 45, 100_000] {
            for key in Workload.keys + Workload.pair where key.withView({ Slots.partition(of: $0) }) == partition {
                let one = nodes[left].view(key, at: start + later)
                let other = nodes[right].view(key, at: start + later)
                if one != other {
                    fail(
                        "\(moment), \(text(key)) at +\(later): node \(left) shows \(text(one)), node \(right) \(text(other))"
                    )
                }
            }
        }
    }

    mutating func compareAll(_ moment: String) {
        for partition in Workload.partitions {
            let versions = nodes[0].partition(partition).pointee.versions
            for node in nodes.indices.dropFirst() {
                if nodes[node].partition(partition).pointee.versions != versions {
                    fail("\(moment), node \(node) has not all frames of partition \(partition)")
                }
            }
        }
        compareEquals(moment)
    }

    /// Checks that the keys of `Workload.pair`, which are only ever written together, are equal on this node.
    mutating func checkPair(_ node: Int) {
        let time = nodes[node].moment(Workload.partitions)
        let values = Workload.pair.map { nodes[node].view($0, at: time) }
        if values[0] != values[1] { fail("node \(node) shows half a MULTI: \(values.map { text($0) })") }
    }

    /// Checks that the node's versions are exactly what it has applied, and that its cuts are not ahead of any member.
    mutating func checkVersions(_ node: Int, _ partition: Int) {
        let here = nodes[node].partition(partition)
        for stamp in here.pointee.versions.stamps {
            guard let origin = nodes.firstIndex(where: { $0.replica == stamp.replica }) else { continue }
            if nodes[origin].stamps[partition]?.contains(stamp) != true {
                fail("node \(node) claims \(stamp), which nobody wrote")
            }
        }
        guard node < memberCount else { return }
        let cut = here.pointee.announcedCut
        if here.pointee.settleCut > cut { fail("node \(node) settles beyond its own cut") }
        if plan.members == 1 { return }
        for member in 0..<memberCount {
            let versions = nodes[member].partition(partition).pointee.versions
            for other in 0..<memberCount {
                let stable = nodes[other].sent.last { $0.header.partition == partition && $0.header.stamp <= cut }
                if let stamp = stable?.header.stamp, versions[stamp.replica] < stamp {
                    fail("the cut of node \(node) is ahead of what node \(member) has of node \(other)")
                }
            }
        }
    }

    /// Checks for each node and partition that stamps rise, that each frame names its predecessor, and that no stamp is
    /// used twice.
    mutating func checkStamps() {
        for node in nodes {
            var latest: [Int: Stamp] = [:]
            for frame in node.sent {
                let header = frame.header
                if header.prev != (latest[header.partition] ?? .zero) || header.stamp <= header.prev {
                    fail("\(header) does not follow \(latest[header.partition] ?? .zero)")
                }
                if header.origin != node.replica { fail("\(header) names another author") }
                latest[header.partition] = header.stamp
            }
        }
    }

    /// Checks that no member keeps merge metadata. Call it once the run is quiet and settled.
    mutating func checkMemory() {
        checkStamps()
        for node in 0..<memberCount {
            var history = History()
            for partition in Workload.partitions { history += History(of: nodes[node].partition(partition).pointee) }
            history.keptStrings = 0
            if history != History() { fail("node \(node) still remembers \(history)") }
        }
    }
}
