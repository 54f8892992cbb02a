/// Clusters whose nodes hold only some partitions: their further faults, and what must hold while partitions move.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2Replication

struct Spreading {
    /// By place, the options that the operator has changed.
    var options: [Int: PlacementOptions] = [:]
    /// By place, a forced plan that outlasts a restart.
    var keptPlans: [Int: [[UInt8]]] = [:]
    /// The places whose disks do not sync for now.
    var stalledDisks: Set<Int> = []
    var phaseToCrashIn: HoldingPhase?
    /// A node was lost with its data, or expelled. It may have had the only copy of some writes.
    var hasLostDisk = false
    /// The places whose node has left in order, until their disks are emptied.
    var left: Set<Int> = []
}

extension Cluster {
    var isSpread: Bool { plan.copies != nil }

    func region(_ index: Int) -> String { plan.regionCount > 1 ? "r\(index % plan.regionCount)" : "" }

    func placement(_ index: Int) -> PlacementOptions {
        spreading.options[index] ?? PlacementOptions(copies: plan.copies)
    }

    /// Whether a client's command on these keys would be sent to this node.
    func serves(_ node: ClusterNode, _ keys: [[UInt8]]) -> Bool {
        guard isSpread else { return true }
        let partitions = Set(keys.map { $0.withView { Slots.partition(of: $0) } })
        return partitions.count == 1 && partitions.allSatisfy { node.phase($0).takesClients }
    }

    // MARK: faults

    func disturbPlacement(_ fault: ClusterFault) {
        guard !members.isEmpty else { return }
        let index = pick(members)
        switch fault {
        case .ownPlan: forceRandomPlan(index)
        case .replan:
            var options = placement(index)
            if chance(70) { options.weight = pick([0, 80, 100, 120]) } else { options.copies = pick([1, 2, 3]) }
            note("node \(slots[index].number) has the options \(options)")
            spreading.options[index] = options
            slots[index].node?.stack.request(
                .place(options, replaceAfterMilliseconds: plan.timing.replaceAfterMilliseconds), moment(index))
            obey(index)
            planTurn(index, in: 0)
        case .longDeath where members.count > 2:
            crash(index, returns: false)
            slots[index].isToRestart = true
            queue.insert(.start(node: index), at: now + 7000 + Int64(random.below(3000)))
        case .crashInPhase: spreading.phaseToCrashIn = pick(HoldingPhase.allCases)
        default: break
        }
    }

    /// Forces a plan with random holders for the watched partitions on this node, and on most others of its region. The
    /// plan does not move the other partitions, so that the node's moves are those of the partitions that clients use.
    private func forceRandomPlan(_ index: Int) {
        let neighbours = members.filter { region($0) == region(index) }
        var forced = [[UInt8]](repeating: [], count: Slots.partitionCount)
        for partition in Self.watchedPartitions {
            forced[partition] = Set((0..<Int(plan.copies ?? 1)).map { _ in slots[pick(neighbours)].number }).sorted()
        }
        for other in neighbours where other == index || chance(70) {
            note("node \(slots[other].number) plans \(Self.watchedPartitions.map { forced[$0] })")
            force(forced, on: other)
        }
    }

    func force(_ plan: [[UInt8]]?, on index: Int) {
        #if DEBUG
            slots[index].node?.stack.force(plan: plan)
        #endif
        planTurn(index, in: 0)
    }

    func followRealPlan() {
        guard isSpread else { return }
        spreading.phaseToCrashIn = nil
        for index in slots.indices where spreading.keptPlans[index] == nil { force(nil, on: index) }
    }

    /// Call just before a crash, so that it keeps none of the unsynced entries.
    func loseUnsynced(_ index: Int) {
        drain(index)
        guard let disk = slots[index].disk else { return }
        slots[index].disk?.batches.removeLast(disk.batchesWritten - disk.batchesSynced)
    }

    // MARK: checks

    /// Notes the watched partitions whose phase has changed, checks each drop, and crashes the node if a partition has
    /// reached `phaseToCrashIn`. Call it after each turn.
    func notePhases(_ index: Int, _ node: ClusterNode) {
        var mustCrash = false
        for partition in Self.watchedPartitions where node.phase(partition) != node.formerHolding[partition] {
            let former = node.formerHolding[partition]
            let phase = node.phase(partition)
            node.formerHolding[partition] = phase
            note("node \(slots[index].number) has partition \(partition) \(phase.name) at \(node.versions(partition))")
            if former == .absent { counts.takes += 1 }
            if former == .leaving, phase == .absent { checkDrop(index, node, partition) }
            mustCrash = mustCrash || phase == spreading.phaseToCrashIn
        }
        guard mustCrash, members.count > 1 else { return }
        spreading.phaseToCrashIn = nil
        crash(index, returns: true)
    }

    /// Checks the drop of a partition, unless a disk has been lost: another copy must remain, and each running holder
    /// with a base must have the dropping node's writes.
    private func checkDrop(_ index: Int, _ node: ClusterNode, _ partition: Int) {
        counts.drops += 1
        node.dropped.insert(partition)
        guard !spreading.hasLostDisk else { return }
        let others = slots.indices.filter { $0 != index }
        // Until a new node has met the cluster, it holds all of its own empty partitions.
        let holders = others.compactMap { slots[$0].node }.filter {
            $0.cluster.id == node.cluster.id && $0.phase(partition).isComplete
        }
        if holders.isEmpty, !others.contains(where: { slots[$0].isToRestart }) {
            fail("node \(slots[index].number) has dropped the last copy of partition \(partition)")
        }
        guard let latest = node.core.sent.last(where: { $0.header.partition == partition })?.header.stamp else {
            return
        }
        for holder in holders where !holder.versions(partition).covers(latest) {
            fail(
                "node \(slots[index].number) has dropped partition \(partition), and \(holder.replica) lacks \(latest)")
        }
    }

    func checkHolder(_ index: Int, _ node: ClusterNode) {
        checkAcknowledgedPartitions(index, node)
        guard node.takesWrites else { return }
        for partition in Self.watchedPartitions where node.phase(partition).takesClients {
            let here = node.core.partition(partition)
            let versions = here.pointee.versions
            let fences = here.pointee.stateRequest().fences
            for stamp in survivors(of: partition, for: node) where !versions.covers(stamp) {
                guard stamp <= max(here.pointee.announcedCut, fences[stamp.replica]) else { continue }
                return fail(
                    "node \(slots[index].number) serves partition \(partition) without \(stamp), below its cut "
                        + "\(here.pointee.announcedCut) or its fence \(fences[stamp.replica])")
            }
        }
    }

    /// Writes that must reach every holder: the latest ones that members have, and while no disk was lost, all those of
    /// running processes. A restored copy may bring back writes that the cluster had lost.
    private func survivors(of partition: Int, for node: ClusterNode) -> [Stamp] {
        guard counts.setBack == 0 else { return [] }
        let peers = members.compactMap { slots[$0].node }.filter { $0.cluster.id == node.cluster.id }
        let held = peers.filter { $0.phase(partition).isHeld }.flatMap { $0.versions(partition).stamps }
        guard !spreading.hasLostDisk else { return held }
        return held
            + peers.flatMap { $0.core.sent.lazy.filter { $0.header.partition == partition }.map(\.header.stamp) }
    }

    private func checkAcknowledgedPartitions(_ index: Int, _ node: ClusterNode) {
        let marks = node.core.node.cluster.acknowledgements
        let end = node.core.node.backlog.end
        for (partition, stamp) in writtenStamps(node) where !spreading.hasLostDisk {
            for other in members where other != index && slots[other].lives == 1 {
                // A node that has not joined yet has a provisional id, which may be a member's.
                guard let peer = slots[other].node, peer.cluster.id == node.cluster.id,
                    !peer.dropped.contains(partition),
                    marks.has(.applied, node: peer.id, upTo: end, in: partition),
                    !peer.versions(partition).covers(stamp)
                else { continue }
                fail("node \(peer.replica) has acknowledged \(stamp) of partition \(partition) without having it")
            }
        }
    }

    /// Describes why the node's moves are unfinished. Nil once it holds the partitions of its plan, at the same
    /// versions as the other holders.
    func unfinishedMove(_ node: ClusterNode) -> String? {
        let view = node.core.node.cluster.holdings.view
        if let wait = view.waits.first { return "waits for \(wait)" }
        let forced = spreading.keptPlans[slots.firstIndex { $0.node === node } ?? 0]
        let real = node.core.node.cluster.plans.current
        let planned = PartitionSet(
            (0..<Slots.partitionCount).filter {
                $0 == Holding.sharedPartition
                    || (forced?[$0] ?? real?.holders(of: $0) ?? []).contains(node.id)
            })
        guard view.own.held == planned, view.own.confirmed == planned else {
            return "holds \(view.own), and its plan has \(planned.count)"
        }
        for other in members.compactMap({ slots[$0].node }) where forced == nil {
            if other.settings.region == node.settings.region, other.core.node.cluster.plans.current != real {
                return "follows another plan than \(other.replica)"
            }
        }
        for other in members.compactMap({ slots[$0].node }) {
            for partition in Self.watchedPartitions
            where planned.contains(partition) && other.phase(partition).isHeld
                && other.versions(partition) != node.versions(partition)
            {
                return "has \(node.versions(partition)) of partition \(partition), and node \(other.replica) "
                    + "\(other.versions(partition))"
            }
        }
        return nil
    }

    /// Checks that each watched partition has a confirmed holder, and that no write of a running process is lost,
    /// wherever its partition has moved. Writes are not checked if a disk was lost. Call it once the cluster is at
    /// rest.
    func checkNothingLost() {
        let nodes = members.compactMap { slots[$0].node }
        for partition in Self.watchedPartitions where !nodes.isEmpty {
            let holders = nodes.filter { $0.phase(partition) == .confirmed }
            if holders.isEmpty { fail("no node holds partition \(partition)") }
            for stamp in spreading.hasLostDisk ? [] : survivors(of: partition, for: nodes[0]) {
                guard let holder = holders.first(where: { !$0.versions(partition).covers(stamp) }) else { continue }
                return fail("at rest, node \(holder.replica) lacks \(stamp) of partition \(partition)")
            }
        }
    }
}
