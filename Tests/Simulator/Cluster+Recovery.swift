/// The invariants of a node that has recovered from its disk, before it receives any message.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState

extension Cluster {
    func checkRecovered(_ index: Int, node: ClusterNode, disk: ClusterDisk, lease: Int64) {
        counts.recoveries += 1
        let name = "node \(slots[index].number)"
        checkExtent(name, node, disk)
        for (moment, partition) in zip(disk.moments, Self.watchedPartitions)
        where node.core.moment([partition]) < moment {
            fail("\(name) may write at \(node.core.moment([partition])) in \(partition), having promised \(moment)")
        }
        if let watchedKey {
            let partition = watchedKey.withView { Slots.partition(of: $0) }
            note(
                "\(name) has \(node.versions(partition)) of \(text(watchedKey)), which is "
                    + text(node.core.view(watchedKey, at: node.core.moment([partition]))))
        }
        if let shown = disk.shown {
            let views = shownKeys(node.core, at: shown.at)
            for (position, key) in Self.everyKey.enumerated() where views[position] != shown.views[position] {
                guard node.phase(key.withView { Slots.partition(of: $0) }).isHeld else { continue }
                fail(
                    "\(name) came back with \(text(key)) being \(text(views[position])), not "
                        + text(shown.views[position]))
            }
        }
        checkLedger(index, node, "come back")
        checkPair(index, node)
        if chance(40) { checkAgain(name, node: node, disk: disk, lease: lease) }
        if disk.isWhole { checkWhole(index, node) }
        // The recovered node must still cover the cuts that its previous process had covered on disk.
        for pair in coveredOnDisk where pair.other == index && pair.otherLife == node.life - 1 {
            covered.insert(CutPair(node: pair.node, life: pair.life, other: index, otherLife: node.life))
        }
    }

    /// Checks that the node has exactly the writes in its log, including all that were synced.
    private func checkExtent(_ name: String, _ node: ClusterNode, _ disk: ClusterDisk) {
        for (position, partition) in Self.watchedPartitions.enumerated() where node.phase(partition).isHeld {
            let versions = node.versions(partition)
            if let last = disk.batches.last?.versions[position] {
                if disk.isCut ? !versions.stamps.allSatisfy(last.covers) : versions != last {
                    fail("\(name) came back at \(versions) of \(partition), its log ends at \(last)")
                }
            }
            guard !disk.floor.isEmpty, node.phase(partition) != .filling else { continue }
            for stamp in disk.floor[position].stamps where !versions.covers(stamp) {
                fail("\(name) came back at \(versions) of \(partition), \(stamp) had been synced")
            }
        }
    }

    /// Replays the same log into another node, and checks that the result is the same.
    private func checkAgain(_ name: String, node: ClusterNode, disk: ClusterDisk, lease: Int64) {
        let other = SimNode(
            replica: disk.replicaAtStart, counted: [disk.replicaAtStart], seed: random.next(),
            backlogBytes: plan.backlogBytes, keepsLog: true, hasQuotas: plan.hasQuotas, packing: nil)
        let wall = node.core.executor.context.pointee.nowMilliseconds
        other.setClock(wall)
        do {
            try disk.replay(
                into: other, shares: 1 + random.below(3), leaseMilliseconds: lease, nowMilliseconds: wall,
                faults: plan.mergeFaultsNow)
        } catch { return fail("\(name) comes back once, and then not: \(error)") }
        let time = max(node.core.moment(Self.watchedPartitions), other.moment(Self.watchedPartitions)) + 10
        let one = shownKeys(node.core, at: time)
        let two = shownKeys(other, at: time)
        for (position, key) in Self.everyKey.enumerated() where one[position] != two[position] {
            fail("\(name) replayed twice: \(text(key)) is \(text(one[position])) and \(text(two[position]))")
        }
        for partition in Self.watchedPartitions {
            let here = node.core.partition(partition)
            let there = other.partition(partition)
            if here.pointee.versions != there.pointee.versions { fail("\(name) replayed twice: two versions") }
            if here.pointee.latestOwnStamp != there.pointee.latestOwnStamp { fail("\(name) replayed twice: two pasts") }
            if here.pointee.settleCut != there.pointee.settleCut { fail("\(name) replayed twice: two cuts") }
        }
    }

    /// Checks that the recovered node has all of its own writes that any running peer has.
    private func checkWhole(_ index: Int, _ node: ClusterNode) {
        for other in members where other != index {
            guard let peer = slots[other].node, peer.cluster.id == node.cluster.id else { continue }
            for partition in Self.watchedPartitions where node.phase(partition).takesClients {
                let told = peer.versions(partition)[node.replica]
                if !node.versions(partition).covers(told) {
                    fail("node \(slots[index].number) came back without \(told), which \(slots[other].number) has")
                }
            }
        }
    }
}
