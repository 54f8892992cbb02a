/// Nodes that keep a log: the disk work that a server would do for them, what a crash leaves of the log, and their
/// recovery from it.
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
import Synchronization

/// A snapshot being written.
struct ClusterWalk {
    let start: Int
    let countsOthers: Bool
    let replica: Replica
    let holding: Holding
    var states: [Int: [UInt8]] = [:]
    var partition = 0
    var export: StateExport?
    var bytes: [UInt8] = []
    /// The number of batches in the log when the last partition had been written; nil until then.
    var end: Int?
}

extension Cluster {
    private static let leaseMilliseconds: Int64 = 3000

    func makeDisk(_ index: Int) -> ClusterDisk {
        let replica = Replica(node: max(slots[index].number, 1))
        return ClusterDisk(replica: replica, sync: pick([.always, .everySecond, .everySecond, .slow]))
    }

    // MARK: starting

    /// Starts a process from the contents of the disk, or a new node if the disk is empty.
    func wake(_ index: Int, _ plainSettings: ReplicationSettings) -> ClusterNode? {
        guard var disk = slots[index].disk else { return nil }
        var settings = plainSettings
        let isNew = disk.incarnation == 0
        if isNew {
            disk.incarnation = UInt128(random.next())
            disk.firstLife = slots[index].lives
        }
        settings.incarnation = disk.incarnation
        let wall = moment(index).unixMilliseconds
        let sinceEpoch = UInt64(max(wall, disk.leaseMilliseconds) - Stamp.epochMilliseconds)
        let lease = disk.leaseMilliseconds
        let core = SimNode(
            replica: disk.replicaAtStart, counted: [disk.replicaAtStart], seed: random.next(),
            backlogBytes: plan.backlogBytes,
            start: sinceEpoch << 22, keepsLog: true,
            hasQuotas: plan.hasQuotas, packing: nil)
        core.node.backlog.log?.isSynchronous.store(disk.sync == .always, ordering: .relaxed)
        core.node.id = disk.replica.isPooled ? slots[index].number : disk.replica.impliedNode
        core.setClock(wall)
        var past = RecoveredState()
        do {
            try disk.replay(
                into: core, shares: 1 + random.below(3), leaseMilliseconds: lease, nowMilliseconds: wall,
                faults: plan.mergeFaultsNow)
        } catch {
            fail("node \(slots[index].number) does not come back: \(error)")
            return nil
        }
        past.isWhole = disk.isWhole && !disk.isCopy
        past.resumePoints = disk.resumePoints
        past.isUnsure = disk.isUnsure
        past.cluster = disk.cluster
        past.incarnation = disk.knownIncarnation
        past.isCopy = disk.isCopy
        past.meters = disk.isCopy ? .lostWithLog : disk.hasBookedMeters ? .known : .lost
        disk.hasBookedMeters = false
        if let kept = KeptReplication(disk.members) {
            past.members = kept.members
        } else {
            fail("node \(slots[index].number) cannot read its members")
        }
        note("node \(slots[index].number) comes back as \(disk.replica), whole \(past.isWhole), \(disk.sync)")
        let node = ClusterNode(
            settings: settings, life: slots[index].lives, core: core, recovered: past, random: &random)
        for partition in Self.watchedPartitions { node.recovered[partition] = node.versions(partition) }
        node.isWhole = past.isWhole
        if !isNew { checkRecovered(index, node: node, disk: disk, lease: lease) }
        if disk.sync != .always { disk.isWhole = false }
        if disk.isCut, let last = disk.batches.popLast() {
            // Only the replay reveals the versions of a batch that the crash has truncated.
            disk.batches.append(
                ClusterDisk.Batch(
                    entries: last.entries, versions: Self.watchedPartitions.map { node.versions($0) }))
        }
        disk.isCut = false
        disk.shown = nil
        disk.batchesSynced = disk.batchesWritten
        slots[index].disk = disk
        slots[index].node = node
        renewLease(index)
        notePlace(index, node)
        queue.insert(.sync(node: index, life: node.life), at: now + 1)
        if plan.walkMilliseconds > 0 {
            queue.insert(.walk(node: index, life: node.life), at: now + Int64(random.below(plan.walkMilliseconds)))
        }
        return node
    }

    // MARK: running

    /// Renews the clock lease once half of it is used up, so that no stamp lies beyond it.
    func renewLease(_ index: Int) {
        guard let disk = slots[index].disk, let node = slots[index].node else { return }
        var latest = moment(index).unixMilliseconds
        for partition in Self.watchedPartitions {
            latest = max(latest, node.core.partition(partition).pointee.momentMilliseconds)
        }
        if disk.leaseMilliseconds < latest + Self.leaseMilliseconds / 2 {
            slots[index].disk?.leaseMilliseconds = latest + Self.leaseMilliseconds
        }
    }

    /// Writes the node's new log entries to its disk, without syncing them.
    func drain(_ index: Int) {
        guard let node = slots[index].node else { return }
        guard slots[index].disk != nil else {
            // A peer's message may make a node write a frame of its own.
            node.core.drainBacklog()
            noteName(index, node)
            return readOwnFrames(index, node)
        }
        if slots[index].disk?.sync == .always, node.stack.hasAllOwnWrites { slots[index].disk?.isWhole = true }
        // Renews the lease, as a server does when it receives a peer's stamp, because a quota transfer may follow that
        // stamp at once.
        if plan.hasQuotas { renewLease(index) }
        let entries = node.core.takeEntries()
        if entries.isEmpty { return }
        // An amendment may have a later stamp than the lease too, so the lease is renewed for it.
        let latest = node.core.sent[node.framesRead...].map(\.header.stamp.unixMilliseconds).max()
        if let latest, latest > (slots[index].disk?.leaseMilliseconds ?? .max) { renewLease(index) }
        noteName(index, node)
        readOwnFrames(index, node)
        let batch = ClusterDisk.Batch(entries: entries, versions: Self.watchedPartitions.map { node.versions($0) })
        slots[index].disk?.batches.append(batch)
        notePlace(index, node)
    }

    /// Syncs the log ahead of its schedule, because a client or a peer waits for that.
    func syncNow(_ index: Int, _ node: ClusterNode) {
        drain(index)
        guard let disk = slots[index].disk, !spreading.stalledDisks.contains(index) else { return }
        slots[index].disk?.batchesSynced = disk.batchesWritten
        node.core.node.backlog.log?.noteDurable(upTo: node.core.drainedPosition)
        finishWalk(index, node)
        planTurn(index, in: 0)
    }

    func sync(_ index: Int, _ node: ClusterNode) {
        syncNow(index, node)
        guard let disk = slots[index].disk else { return }
        let milliseconds =
            switch disk.sync {
            case .always, .often: random.below(20)
            case .everySecond: random.below(1000)
            case .slow: random.below(5000)
            case .never: 3_600_000
            }
        queue.insert(.sync(node: index, life: node.life), at: now + 1 + Int64(milliseconds))
    }

    // MARK: snapshots

    func walk(_ index: Int, _ node: ClusterNode) {
        if node.walk == nil {
            if isQuiescing { return }
            beginWalk(index, node)
        }
        let isDone = stepWalk(node)
        if isDone { node.core.node.cluster.holdings.endSnapshot() }
        drain(index)
        if isDone, let walk = node.walk, !walk.countsOthers, !node.core.partition(0).pointee.isStandalone {
            // The node met its first peer during the walk, so only some partitions were written as standalone. The
            // snapshot is dropped.
            node.walk = nil
        } else if isDone {
            node.walk?.end = slots[index].disk?.batchesWritten
            counts.snapshots += 1
        }
        let isDrawnOut = node.walk.map { isSlow($0) } ?? false
        let wait =
            isDone
            ? plan.walkMilliseconds + random.below(plan.walkMilliseconds)
            : random.below(isDrawnOut ? plan.slowWalkMilliseconds : 60)
        queue.insert(.walk(node: index, life: node.life), at: now + 1 + Int64(wait))
    }

    private func isSlow(_ walk: ClusterWalk) -> Bool {
        plan.slowWalkMilliseconds > 0 && walk.partition == Workload.partitions[0]
    }

    func beginWalk(_ index: Int, _ node: ClusterNode) {
        drain(index)
        node.walk = ClusterWalk(
            start: slots[index].disk?.batchesWritten ?? 0, countsOthers: !node.core.partition(0).pointee.isStandalone,
            replica: node.replica, holding: node.core.node.cluster.holdings.beginSnapshot { 0 }.holding)
    }

    /// Writes one slice of a partition that clients use, or several of the other partitions. Returns whether the
    /// snapshot is complete.
    private func stepWalk(_ node: ClusterNode) -> Bool {
        guard var walk = node.walk, walk.end == nil else { return false }
        defer { node.walk = walk }
        while walk.partition < Slots.partitionCount {
            let partition = node.core.partition(walk.partition)
            var bytes = ByteBuffer()
            var export: StateExport
            if let begun = walk.export {
                export = begun
            } else {
                partition.pointee.causal.beginWalk()
                export = StateExport(.everything)
                export.writeHead(partition, into: &bytes)
                if isSlow(walk) {
                    // The walk continues in a later turn, as it would for any key but the first of a partition.
                    walk.bytes = bytes.array
                    walk.export = export
                    return false
                }
            }
            let isDone = export.writeSlice(partition, bucketsMax: 1 + random.below(2), into: &bytes)
            walk.bytes += bytes.array
            walk.export = export
            if isDone {
                partition.pointee.causal.endWalk()
                walk.states[walk.partition] = walk.bytes
                walk.export = nil
                walk.bytes = []
                walk.partition += 1
            }
            if Self.watchedPartitions.contains(walk.partition) { return false }
        }
        return true
    }

    /// Installs the snapshot once the log is synced up to where the snapshot's walk ended, and then drops the log from
    /// before the walk began.
    private func finishWalk(_ index: Int, _ node: ClusterNode) {
        guard let walk = node.walk, let end = walk.end, let disk = slots[index].disk,
            disk.batchesSynced >= end
        else { return }
        node.walk = nil
        note("node \(slots[index].number) has a snapshot")
        slots[index].disk?.snapshot = ClusterDisk.Snapshot(
            states: walk.states, countsOthers: walk.countsOthers, replica: walk.replica, holding: walk.holding)
        slots[index].disk?.drop(before: walk.start)
    }

    // MARK: ending

    /// Records what the disk keeps when the node's process ends. With `isClean` the log is synced first; otherwise a
    /// random tail of the unsynced batches is lost.
    func leaveDisk(_ index: Int, _ node: ClusterNode, isClean: Bool) {
        guard slots[index].disk != nil else { return }
        drain(index)
        guard var disk = slots[index].disk else { return }
        disk.floor = disk.synced ?? []
        disk.moments = Self.watchedPartitions.map { node.core.partition($0).pointee.momentMilliseconds }
        if isClean { disk.batchesSynced = disk.batchesWritten }
        if isClean { disk.isWhole = node.stack.hasAllOwnWrites }
        let lost = disk.lose(random: &random)
        counts.batchesLost += lost
        if lost == 0 {
            var time = max(disk.leaseMilliseconds, moment(index).unixMilliseconds)
            time = max(time, node.core.moment(Self.watchedPartitions)) + 10
            disk.shown = (at: time, views: shownKeys(node.core, at: time))
        }
        note("the disk of \(slots[index].number) has lost \(lost) batches, clean \(isClean)")
        slots[index].disk = disk
    }

    /// Saves a copy of a running node's disk for a later rollback. The copy holds what a crash would leave.
    func copyDisk(_ index: Int) {
        guard let node = slots[index].node, !node.isOutside, node.takesWrites else { return }
        drain(index)
        guard var copy = slots[index].disk, !node.core.partition(0).pointee.isStandalone else { return }
        note("the disk of \(slots[index].number) is copied")
        _ = copy.lose(random: &random)
        copy.batchesSynced = copy.batchesWritten
        copy.isWhole = false
        copy.floor = []
        slots[index].copy = copy
    }

    func restoreDisk(_ index: Int) {
        guard var copy = slots[index].copy else { return }
        note("node \(slots[index].number) is set back to the copy")
        copy.moments = []
        copy.isCopy = true
        counts.setBack += 1
        spreading.hasLostDisk = true
        slots[index].disk = copy
        slots[index].lifeSetBack = slots[index].lives + 1
        coveredOnDisk = coveredOnDisk.filter { $0.other != index }
    }

    static let everyKey = Workload.keys + Workload.pair + Ledger.keys + bigKeys

    func shownKeys(_ node: SimNode, at time: Int64) -> [KeyView] { Self.everyKey.map { node.view($0, at: time) } }

    /// The operator empties the directory.
    func wipe(_ index: Int) {
        slots[index].copy = nil
        if spreading.left.remove(index) == nil { spreading.hasLostDisk = true }
        if let disk = slots[index].disk { slots[index].disk = ClusterDisk(replica: disk.founder, sync: disk.sync) }
    }

    /// If the log line `text` tells the operator to restart the node with an empty directory, schedules that.
    func obeyOperator(_ index: Int, _ node: ClusterNode, _ text: String) {
        guard plan.durablePercent > 0, !node.isOutside else { return }
        let isOut =
            slots[index].disk != nil && text.contains("rejects writes: ") && text.contains("restart it with an empty")
        let isRefused =
            text.hasPrefix("a peer refused the link") && text.contains("restart it with an empty data directory")
        guard isOut || isRefused else { return }
        node.isOutside = true
        node.isGivenUp = isRefused
        slots[index].comesBack = true
        queue.insert(.stop(node: index), at: now + 300)
    }
}
