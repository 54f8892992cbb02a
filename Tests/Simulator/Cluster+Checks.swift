/// The invariants of a cluster, at each check during a run and once it is quiet.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Health
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2Replication

/// The frames of each replica, in the order of their writing, by partition.
struct Chains {
    struct Chain {
        let replica: Replica
        let partition: Int
        var life: (slot: Int, number: Int)
        var latest: Stamp
        var stamps: Set<Stamp>
    }

    private var chains: [Int: Chain] = [:]

    subscript(replica: Replica, partition: Int) -> Chain? {
        get { chains[Int(replica.rawValue) << 8 | partition] }
        set { chains[Int(replica.rawValue) << 8 | partition] = newValue }
    }
}

/// Records that the versions of `other` have once covered the cut of `node`. From then on they must always cover it.
struct CutPair: Hashable {
    let node: Int
    let life: Int
    let other: Int
    let otherLife: Int
}

extension Cluster {
    static let watchedPartitions: [Int] = {
        var partitions: [Int] = []
        let keys = Workload.keys + Ledger.keys + bigKeys
        for partition in keys.map({ $0.withView { Slots.partition(of: $0) } }) where !partitions.contains(partition) {
            partitions.append(partition)
        }
        return partitions.sorted()
    }()

    func check(_ when: String) {
        for index in members {
            guard let node = slots[index].node, node.cluster.id == latestCluster else { continue }
            checkLedger(index, node, when)
            checkPair(index, node)
            checkReplaced(index, node, when)
            checkVersions(index, node)
            if isSpread { checkHolder(index, node) } else { checkAcknowledgements(index, node) }
            if let watchedKey {
                node.core.setClock(moment(index).unixMilliseconds)
                note("\(slots[index].number) remembers \(text(node.core.run([Array("A2.META".utf8), watchedKey])))")
            }
        }
        if plan.hasShortLivedKeys { renewSessions() }
        compareEquals(when)
        checkCuts()
    }

    // MARK: one node

    /// Checks that each ledger key on the node has exactly the writes that the node's version vector covers.
    func checkLedger(_ index: Int, _ node: ClusterNode, _ when: String) {
        for key in Ledger.keys.indices where node.phase(Ledger.partitions[key]).isHeld {
            if node.core.partition(Ledger.partitions[key]).pointee.causal.showsMore { continue }
            let versions = node.versions(Ledger.partitions[key])
            let expected = ledger.expected(key, versions)
            let shown = node.core.view(Ledger.keys[key], at: node.core.moment([Ledger.partitions[key]]))
            if shown.value != expected {
                fail(
                    "\(when), \(text(Ledger.keys[key])) at \(slots[index].number) is \(text(shown)), not "
                        + "\(text(KeyView(value: expected))), at \(versions)")
            }
        }
    }

    /// Checks that the keys of `Workload.pair`, which are only ever written together, are equal on this node.
    func checkPair(_ index: Int, _ node: ClusterNode) {
        // The slices of a state are exported at different moments, so the two keys may differ until the later frames
        // have arrived.
        let partition = Workload.pair[0].withView { Slots.partition(of: $0) }
        guard node.phase(partition).isHeld else { return }
        let versions = node.versions(partition)
        let isBehind = slots.contains { $0.node.map { !versions.covers($0.versions(partition)) } ?? false }
        if isBehind, plan.stateMessageBytesMax <= 1024 { return }
        let time = node.core.moment(Workload.partitions)
        let values = Workload.pair.map { node.core.view($0, at: time) }
        if values[0] != values[1] { fail("\(slots[index].number) shows half a MULTI: \(values.map { text($0) })") }
    }

    /// Checks that a node which has applied a remove never shows the value that the removing client saw, whether that
    /// value had reached the client's node by frame or by state.
    func checkReplaced(_ index: Int, _ node: ClusterNode, _ when: String) {
        for key in Self.replacedKeys where plan.replaces {
            let partition = key.withView { Slots.partition(of: $0) }
            let shown = node.core.view(key, at: node.core.moment([partition]))
            guard node.phase(partition).isHeld, case .string(let bytes) = shown.value, let removes = replaced[bytes]
            else { continue }
            let versions = node.versions(partition)
            guard let remove = removes.first(where: { versions.covers($0) }) else { continue }
            fail("\(when), \(text(key)) at \(slots[index].number) is \(text(shown)) again, removed by \(remove)")
        }
    }

    private func checkVersions(_ index: Int, _ node: ClusterNode) {
        for partition in Self.watchedPartitions {
            for stamp in node.versions(partition).stamps {
                if chains[stamp.replica, partition]?.stamps.contains(stamp) != true {
                    fail("\(slots[index].number) claims \(stamp) in \(partition), which nobody wrote")
                }
            }
            let here = node.core.partition(partition)
            if here.pointee.settleCut > here.pointee.announcedCut {
                fail("\(slots[index].number) settles beyond its own cut")
            }
        }
    }

    /// Checks that a peer which has acknowledged a whole backlog has every write in it, unless it has lost its memory
    /// since. Writes from the node's earlier lives are exempt: they were never in this backlog, and some peers may
    /// still lack them.
    private func checkAcknowledgements(_ index: Int, _ node: ClusterNode) {
        let count = node.core.node.cluster.acknowledgements.count(.applied, upTo: node.core.node.backlog.end)
        if count == 0 { return }
        let written = writtenStamps(node)
        let others = slots.indices.filter { $0 != index }
        let without = others.filter { other in
            guard let peer = slots[other].node else { return false }
            return written.contains { !peer.versions($0.partition).covers($0.stamp) }
        }
        let holders = others.count - without.count { slots[$0].lives == 1 }
        guard count > holders else { return }
        fail(
            "\(count) have acknowledged all of \(slots[index].number), \(holders) have it, not "
                + "\(without.map { slots[$0].number })")
    }

    /// The stamp of the last frame that this process has written to its backlog, for each watched partition.
    func writtenStamps(_ node: ClusterNode) -> [(partition: Int, stamp: Stamp)] {
        Self.watchedPartitions.compactMap { partition in
            let last = node.core.sent.last { $0.header.partition == partition }
            return last.map { (partition, $0.header.stamp) }
        }
    }

    /// Reads the node's new frames, and checks that each follows its predecessor, that no stamp is used twice, and that
    /// no node still has frames which their author lost and continued without.
    func readOwnFrames(_ index: Int, _ node: ClusterNode, author: Replica? = nil) {
        for frame in node.core.sent[node.framesRead...] {
            let header = frame.header
            let replica = header.origin
            if replica != (author ?? node.replica) { fail("\(header) of \(node.replica) names another author") }
            var chain =
                chains[replica, header.partition]
                ?? Chains.Chain(
                    replica: replica, partition: header.partition, life: (index, node.life), latest: .zero, stamps: [])
            if let disk = slots[index].disk, header.stamp.unixMilliseconds > disk.leaseMilliseconds {
                fail("\(header) lies beyond what node \(slots[index].number) has reserved")
            }
            if header.stamp <= header.prev { fail("\(header) is not later than the one before") }
            if header.prev != chain.latest {
                // A partition whose holders were all lost begins again.
                let mayBeginAgain = spreading.hasLostDisk && node.dropped.contains(header.partition)
                if chain.life == (index, node.life), !mayBeginAgain {
                    fail("\(header) does not follow \(chain.latest)")
                }
                if !header.prev.isZero, !chain.stamps.contains(header.prev) { fail("\(header) follows what never was") }
                lose(replica, header.partition, from: header.prev, to: chain.latest, before: node.life, of: index)
                // Neither a copy nor a node without a disk knows the lost stamps. `lose` has checked that no node holds them.
                if chain.life.number < slots[index].lifeSetBack || slots[index].disk == nil {
                    chain.stamps = chain.stamps.filter { $0 <= header.prev }
                }
            }
            if chain.stamps.contains(header.stamp) { fail("\(header.stamp) is used twice in \(header.partition)") }
            chain.life = (index, node.life)
            chain.latest = header.stamp
            chain.stamps.insert(header.stamp)
            chains[replica, header.partition] = chain
            for pack in frame.packs {
                if let key = Ledger.keys.firstIndex(of: pack.key.key) {
                    ledger.packs.append((key, header.stamp, pack.range))
                }
            }
        }
        node.framesRead = node.core.sent.count
    }

    /// Records that the node has switched to another replica id, if it has.
    func noteName(_ index: Int, _ node: ClusterNode) {
        guard node.replica != node.formerReplica else { return }
        note("node \(slots[index].number) is \(node.replica) from now on")
        if node.replica.isPooled { counts.newReplicas += 1 }
        readOwnFrames(index, node, author: node.formerReplica)
        node.formerReplica = node.replica
    }

    /// Records that a new process of `replica` has continued from the stamp `from`, so that its writes after that and
    /// up to `to` are lost. Checks that no other node has any of them. Writes from the life `life` on are not lost,
    /// although their stamps may lie in that range if the clock is behind.
    private func lose(
        _ replica: Replica, _ partition: Int, from: Stamp, to: Stamp, before life: Int, of slot: Int
    ) {
        for index in members where slots[index].node?.cluster.id == slots[slot].node?.cluster.id {
            guard let latest = slots[index].node?.versions(partition)[replica], slots[index].node?.replica != replica
            else { continue }
            if latest > from, latest <= to, !isExpelled(index, accordingTo: slot) {
                fail("\(replica) goes on from \(from) in \(partition), and \(slots[index].number) has \(latest)")
            }
        }
        ledger.packs.removeAll {
            Ledger.partitions[$0.key] == partition && $0.frame.replica == replica && $0.frame > from && $0.frame <= to
        }
        for index in ledger.entries.indices {
            let entry = ledger.entries[index]
            guard entry.partition == partition, entry.stamp.replica == replica, entry.stamp > from else { continue }
            if entry.slot == slot, entry.life == life, !isSpread { continue }
            if entry.stamp <= to { ledger.entries[index].isLost = true }
        }
    }

    // MARK: several nodes

    /// Checks that no other place is in a second cluster or has the same node id. Call it when the node has founded,
    /// joined or given up a cluster.
    func checkFormation(_ index: Int, _ node: ClusterNode) {
        guard let id = node.cluster.id else { return }
        if !knownClusters.contains(id) { knownClusters.append(id) }
        for other in slots.indices where other != index {
            let peer = slots[other].node
            guard let theirs = peer?.cluster ?? slots[other].disk?.cluster, theirs.id != nil else { continue }
            let areComplete = node.isComplete && !theirs.isLoading
            if theirs.id != id {
                if areComplete, !mayHaveTwoClusters { fail("places \(index) and \(other) are members of two clusters") }
            } else if slots[other].number == slots[index].number, areComplete || counts.crashes + counts.restarts == 0 {
                // Members that have lost their promises refuse the second joiner before it has their data.
                fail("places \(index) and \(other) share node id \(slots[index].number)")
            }
        }
    }

    /// Checks that nodes which have applied the same frames of a partition show the same keys, now and at several later
    /// times.
    private func compareEquals(_ when: String) {
        let running = members
        var start = now
        for index in running { start = max(start, slots[index].node?.core.moment(Self.watchedPartitions) ?? 0) }
        for (position, left) in running.enumerated() {
            for right in running[(position + 1)...] {
                guard let one = slots[left].node, let other = slots[right].node else { continue }
                for partition in Self.watchedPartitions where one.versions(partition) == other.versions(partition) {
                    if !one.phase(partition).isHeld || !other.phase(partition).isHeld { continue }
                    if [one, other].contains(where: { $0.core.partition(partition).pointee.causal.showsMore }) {
                        continue
                    }
                    compare(one, with: other, partition: partition, start: start + 10, when: when)
                }
            }
        }
    }

    private func compare(_ one: ClusterNode, with other: ClusterNode, partition: Int, start: Int64, when: String) {
        for key in Workload.keys + Workload.pair + Self.bigKeys + shortLived.names
        where key.withView({ Slots.partition(of: $0) }) == partition {
            for later: Int64 in [0, 12, 45, 100_000] {
                let left = one.core.view(key, at: start + later)
                let right = other.core.view(key, at: start + later)
                if left != right {
                    for node in [one, other] { noteCells(of: key, at: node) }
                    fail(
                        "\(when), \(text(key)) at +\(later): node \(one.replica) shows \(text(left)), node "
                            + "\(other.replica) \(text(right)), both at \(one.versions(partition))")
                    return
                }
                if left.deadline == nil, right.deadline == nil { break }
            }
        }
    }

    func noteCells(of key: [UInt8], at node: ClusterNode) {
        #if DEBUG
            let partition = node.core.partition(key.withView { Slots.partition(of: $0) })
            for cell in partition.pointee.describeCells(of: key) { note("\(node.replica) stores \(cell)") }
        #endif
    }

    /// Checks that a node's cut is never ahead of the versions of a member that it counts, once these have covered it.
    private func checkCuts() {
        for index in members {
            guard let node = slots[index].node, node.takesWrites, !isSpread || !spreading.hasLostDisk else { continue }
            let counted = node.report.counted
            for other in members where other != index {
                // Skips a peer that is still fetching its earlier writes, because it may have lost writes that it had
                // announced.
                guard let peer = slots[other].node, peer.takesWrites || slots[other].keepsWhatItSays,
                    counted.contains(peer.replica)
                else { continue }
                guard peer.isComplete, peer.cluster.id == node.cluster.id else { continue }
                let pair = CutPair(node: index, life: node.life, other: other, otherLife: peer.life)
                let missing = missingBelowCut(node, counted) {
                    peer.phase(Self.watchedPartitions[$0]).isComplete ? peer.versions(Self.watchedPartitions[$0]) : nil
                }
                if !isSpread, let synced = slots[other].disk?.synced,
                    missingBelowCut(node, counted, { synced[$0] }) == nil
                {
                    coveredOnDisk.insert(pair)
                }
                if missing == nil {
                    covered.insert(pair)
                } else if let missing, covered.contains(pair) {
                    fail("the cut of \(slots[index].number) is ahead of \(slots[other].number): it lacks \(missing)")
                }
            }
        }
    }

    private func missingBelowCut(
        _ node: ClusterNode, _ counted: [Replica], _ versionsAt: (Int) -> VersionVector?
    ) -> String? {
        for (position, partition) in Self.watchedPartitions.enumerated() {
            let cut = node.core.partition(partition).pointee.announcedCut
            guard !cut.isZero, let versions = versionsAt(position) else { continue }
            for author in members {
                guard let origin = slots[author].node, counted.contains(origin.replica),
                    origin.report.counted.contains(node.replica)
                else { continue }
                let last = origin.core.sent.last {
                    $0.header.partition == partition && $0.header.stamp <= cut && $0.header.origin == origin.replica
                }
                if let stamp = last?.header.stamp, !versions.covers(stamp) {
                    return "\(stamp) of partition \(partition), the cut being \(cut)"
                }
            }
        }
        return nil
    }

    // MARK: rest

    /// Why the cluster has not come to rest yet; nil once it has.
    func reasonForUnrest() -> String? {
        if let waiting = slots.first(where: \.isToRestart) { return "node \(waiting.number) is to come back" }
        if let going = slots.first(where: { $0.node?.isOutside == true }) { return "node \(going.number) is leaving" }
        let running = members
        guard let first = running.first, let model = slots[first].node else { return nil }
        let replicas = running.compactMap { slots[$0].node?.replica }.sorted()
        for index in running {
            guard let node = slots[index].node else { continue }
            let name = "node \(slots[index].number)"
            if node.core.node.isLoading { return "\(name) is loading: \(node.report.obstacle)" }
            if let gate = node.core.node.writeGate { return "\(name) takes no writes: \(gate.text)" }
            let report = node.report
            for other in replicas where other != node.replica {
                guard let peer = report.peers.first(where: { $0.replica == other }) else {
                    return "\(name) does not know \(other)"
                }
                if peer.outgoing != .up { return "the link of \(name) to \(other) is \(peer.outgoing)" }
                if peer.incoming != .up { return "the link of \(name) from \(other) is \(peer.incoming)" }
                if peer.health != "alive" { return "\(other) is \(peer.health) to \(name)" }
                if peer.membership != "member" {
                    return "\(other) is \(peer.membership) to \(name), which knows \(describe(report))"
                }
                if running.count > 1, peer.pendingBytes > 0 { return "\(other) has not acknowledged all of \(name)" }
            }
            if running.count > 1, report.counted != replicas {
                return "\(name) counts \(report.counted), not \(replicas)"
            }
            if report.framesHeldBytes > 0 { return "\(name) holds frames" }
            if isSpread, let reason = unfinishedMove(node) { return "\(name) \(reason)" }
            for partition in 0..<Slots.partitionCount
            where !isSpread && node.versions(partition) != model.versions(partition) {
                return "\(name) has \(node.versions(partition)) of partition \(partition), node "
                    + "\(slots[first].number) \(model.versions(partition))"
            }
            let sentBefore = node.core.sent.count
            if let history = historyLeft(index, node) { return "\(name) remembers \(history)" }
            // `historyLeft` has run this node's maintenance. If that wrote a frame, the comparisons with the earlier
            // nodes are outdated.
            if node.core.sent.count > sentBefore { return "\(name) has just written during maintenance" }
        }
        return nil
    }

    private func describe(_ report: ClusterReport) -> String {
        report.peers.map { "\($0.replica) \($0.membership) \($0.health) \($0.outgoing)/\($0.incoming)" }
            .joined(separator: ", ") + " and counts \(report.counted)"
    }

    private func historyLeft(_ index: Int, _ node: ClusterNode) -> History? {
        var history = History()
        for partition in Self.watchedPartitions {
            maintain(index, node, partition)
            history += History(of: node.core.partition(partition).pointee)
        }
        history.keptStrings = 0
        // A node keeps a remove whose target a crash has lost everywhere, because it cannot know that the write will
        // never come. A node that counted a peer, but stopped before saving that peer to disk, keeps its history for
        // the next peer.
        if !node.core.partition(0).pointee.isStandalone, !node.network.hasEverMet { return nil }
        if counts.crashes > 0 {
            history.deferredKeys = 0
            history.pendingClears = 0
        }
        return history == History() ? nil : history
    }

    private static let turnsAtRestMax = 200

    private func busyMembersOfNextSecond() -> [(node: Int, turns: Int)] {
        let before = members.map { slots[$0].node?.turns ?? 0 }
        advance(to: now + 1000)
        return zip(members, before).map { (node: Int(slots[$0].number), turns: (slots[$0].node?.turns ?? 0) - $1) }
            .filter { $0.turns > Self.turnsAtRestMax }
    }

    func checkRest() {
        note("all is quiet")
        let start = now
        check("at rest")
        checkSessions()
        if isSpread { checkNothingLost() }
        // No event runs after a failure, so the checks below would report a cluster that is stuck.
        guard failures.isEmpty else { return }
        // Makes every member compare all its data with its peers, which must find no difference.
        for index in members {
            slots[index].node?.stack.request(.sync(node: nil), moment(index))
            planTurn(index, in: 0)
        }
        // Each message of the comparison takes a turn, so a large cluster is at rest only in the second after it.
        if !busyMembersOfNextSecond().isEmpty {
            for (node, count) in busyMembersOfNextSecond() { fail("node \(node) does \(count) turns a second at rest") }
        }
        check("after comparing")
        // A node may log its cuts once more after the comparison, so allow time for that.
        for _ in 0..<10 where plan.durablePercent > 0 && reasonForUnrest() != nil { advance(to: now + 200) }
        // The check has loaded cold values, whose marks settle only in memory.
        for _ in 0..<10 where SimNode.spillsValues && reasonForUnrest() != nil { advance(to: now + 200) }
        // A key may expire at any time and make a node's upkeep write a frame, so wait longer if such a frame was
        // written.
        var reason = reasonForUnrest()
        for _ in 0..<200 where reason != nil && amendedAt >= start {
            advance(to: now + 200)
            reason = reasonForUnrest()
        }
        if let reason { fail("not at rest after comparing: \(reason)") }
    }

    /// A leaver has sent all its writes to a running peer, or to one that has gone down since and may have confirmed to
    /// the leaver just before that it has everything. The last node of a cluster is exempt.
    func checkDeparture(_ index: Int, _ node: ClusterNode) {
        // A peer that is leaving too passes the writes on, or stays.
        let others = slots.compactMap(\.node).filter { $0 !== node && (!$0.isOutside || $0.isHandingOver) }
        let present = node.report.peers.filter { ["member", "joining"].contains($0.membership) }
        if present.isEmpty, !node.report.peers.isEmpty || node.settings.seeds.isEmpty { return }
        // A silent crash is noticed only when the link has been silent for long enough.
        let isSilentUntil = now - node.settings.timing.linkSilenceMilliseconds
        let isLost = slots.contains { slot in
            guard slot.disk == nil, let peer = present.first(where: { $0.node == slot.number }) else {
                return false
            }
            return slot.node == nil ? peer.membership == "member" : (slot.crashedAt ?? .min) >= isSilentUntil
        }
        if isLost { return }
        for partition in Self.watchedPartitions where node.phase(partition).isHeld {
            let latest = node.core.partition(partition).pointee.latestOwnStamp
            if !others.contains(where: { $0.versions(partition).covers(latest) }) {
                fail("node \(slots[index].number) has left, and nobody has \(latest) of partition \(partition)")
            }
        }
    }
}
