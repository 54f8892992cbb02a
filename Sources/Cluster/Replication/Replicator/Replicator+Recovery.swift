/// Recovery of a node's own writes. A node that starts with peers may have lost writes that it made under the same
/// replica id, and a stamp must never be used twice.
///
/// Clients may only read until every known peer has reported its version vectors and this node has caught up with them.
/// If some have not answered after five seconds, a node that may have written before continues under a spare id.
/// A node whose disk has everything that it ever sent keeps its id and does not wait for unreachable peers. A copied
/// directory waits for all peers, because it cannot know which ids were used since the copy was made.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

extension Replicator {
    /// Whether every write ever made under this replica id is here. Until then, even a clean stop must not mark the
    /// disk as complete.
    var hasAllOwnWrites: Bool {
        network.formation.isMember && (!recovery.isAsking || recovery.isWhole) && network.runs.kept.copy == nil
    }

    /// The error with which writes are rejected while the node has no cluster, and until it is sure of its own earlier
    /// writes. Nil while the gate is open.
    var recoveryGate: WriteGate? {
        get { node[gate: .recovery] }
        set { node[gate: .recovery] = newValue }
    }

    func startRecovery(_ now: Moment) {
        recovery.ask(until: now.monotonic + settings.timing.recoveryMilliseconds)
        recoveryGate = .recovering
    }

    /// Stops trusting the disk and the spare ids. Call when another process runs under this replica id, perhaps on the
    /// original of this data directory: its writes are not on this disk, even if the disk is marked as complete.
    func noteDuplicate() {
        guard recovery.isAsking else { return }
        recovery.doubtDisk()
        spares.discardAll()
    }

    /// Marks the data directory as a copy and its data as outdated. Also discards the spare replica ids, which the
    /// original may have used.
    func distrustDirectory() {
        network.markAsCopy()
        node.cluster.routing.isOutdated.store(true, ordering: .relaxed)
        if !faults.contains(.usesSparesOfCopy) { spares.discardAll() }
    }

    /// Detects a rollback of this node's disk: a peer has more of this node's writes than a disk that counts as
    /// complete. This reveals even a rollback that is too short for the runs to show.
    func checkOwnWrites(in report: VersionsReport, of peer: PeerIdentity) {
        guard recovery.isAsking, recovery.isWhole, network.runs.id != nil,
            report.partitions.contains(where: {
                network.holdings.own[$0.partition].isComplete
                    && $0.versions[replica] > executor.versions($0.partition)[replica]
            })
        else { return }
        network.noteRollback(
            because: "the data directory of this node was rolled back: \(peer.logName) has later writes of it")
    }

    /// Restarts the wait for the peers' answers. Call when the other process with this id is gone, because the peer
    /// that knew it is about to report its writes.
    func askAgain(_ now: Moment) {
        recovery.wait(until: now.monotonic + settings.timing.recoveryMilliseconds)
    }

    func advanceRecovery(_ now: Moment) {
        if recovery.open() { recoveryGate = nil }
        if recovery.isCopy, !recovery.isAsking, node[gate: .barred] == nil { settleHomeAlone() }
        // A join that has begun may still bring writes of this node.
        guard recovery.isAsking, !network.isDoubted, network.formation.isMember, !longMerges.isJoining else { return }
        if faults.contains(.noGate) { return openGate(isSure: true, now) }
        // Pending departures must end first: peers may have received writes of a departed replica since they answered,
        // so they are asked once more.
        let isSure = departures.isEmpty && haveAllTold
        // The process that holds this node's id may be its own previous run, which the peers will time out soon. If
        // not, this node must not write under that id.
        let taken = network.targets.first(where: \.refusesAsDuplicate)
        let isLate = hasWaitedEnough(now)
        let awaited = recovery.isCopy ? membersWhoHaveNotTold : []
        if isSure, recovery.phase == .asking {
            confirmRecovery()
        } else if isSure || taken == nil && isLate && awaited.isEmpty {
            // If all peers that knew its history are gone, the original of a copy may have written more under this id.
            let hasHeard = !recovery.isCopy || network.targets.contains { hasTold($0) }
            openGate(isSure: isSure && hasHeard, now)
        } else if let taken, isLate, recoveryGate == .recovering || !recovery.awaited.isEmpty {
            recovery.awaited = ""
            recoveryGate = WriteGate("READONLY \(taken.complaint)")
        } else if taken == nil, isLate {
            reportAwaitedMembers(awaited)
        }
    }

    /// Whether the node may stop waiting for silent peers. One with a complete disk stops before the deadline, because
    /// it only needs to learn whether it was replaced or expelled meanwhile.
    private func hasWaitedEnough(_ now: Moment) -> Bool {
        let left = recovery.deadline - now.monotonic
        if left <= 0 || !recovery.isWhole { return left <= 0 }
        return hasWaitedBriefly(now)
            || network.targets.allSatisfy { $0.isSelf || $0.isUnreachable || network.isDeserted($0) || hasTold($0) }
    }

    func hasWaitedBriefly(_ now: Moment) -> Bool {
        recovery.deadline - now.monotonic <= settings.timing.recoveryMilliseconds * 9 / 10
    }

    /// Whether this node has caught up with every dial target and every member. Both are checked, because a member that
    /// is down has no target if this node or another now has its address.
    private var haveAllTold: Bool {
        network.targets.allSatisfy { $0.isSelf || network.isDeserted($0) || hasTold($0) }
            && membersWhoHaveNotTold.isEmpty
    }

    private var membersWhoHaveNotTold: [MemberEntry] {
        network.members.present.filter { $0.node != nodeID && !hasTold($0.replica) }
    }

    /// Reports the unreachable members that a copied directory waits for. Its original may have continued under another
    /// replica id, and only those members may know that.
    private func reportAwaitedMembers(_ awaited: [MemberEntry]) {
        let names = awaited.filter { network.peer($0.replica)?.downstream == nil }.map(\.label).joined(separator: ", ")
        guard names != recovery.awaited else { return }
        probe("a copied directory waits for members")
        recovery.awaited = names
        // The connected members are about to answer.
        if names.isEmpty {
            recoveryGate = .recovering
            return
        }
        let text =
            "the data directory of this node is a copy or was restored, and may lack later writes. Writes are "
            + "rejected until these members answer or are expelled (A2.EXPEL): \(names)"
        recoveryGate = WriteGate("READONLY \(text)")
        log(.warning, text)
    }

    /// Starts serving, and stops treating the directory as a copy. Call when no peer has more of this node's writes
    /// than the directory does.
    func settleHome() {
        network.beginServing()
        node.cluster.routing.isOutdated.store(false, ordering: .relaxed)
        if recovery.adoptDirectory() { network.actions.append(.keepHome) }
    }

    /// `settleHome` for a node that has no peer to ask, and so accepts writes at once. A copied directory stays marked
    /// as a copy until its keyspaces are open under the new voting right.
    func settleHomeAlone() {
        if !recovery.isCopy || hasOpenedKeyspaces { settleHome() }
    }

    /// Asks all peers for their version vectors again. A peer that had lost its own data may have received this node's
    /// writes since it answered, from a process that has stopped meanwhile. Now that all peers are back, a write that
    /// none of them has is lost for good.
    private func confirmRecovery() {
        recovery.confirm()
        for link in network.downstreams {
            link.receiving.comparison.restart()
            link.send(.versionsRequest)
        }
    }

    /// Whether this node has caught up with the target's peer, and that peer has announced that its stable cut waits
    /// for this node.
    func hasTold(_ target: DialTarget) -> Bool { target.replica.map { hasTold($0) } ?? false }

    private func hasTold(_ replica: Replica) -> Bool {
        guard let link = network.downstream(from: replica) else { return false }
        return hasShownAll(link) && link.receiving.announcedCounted?.contains(self.replica) == true
    }

    /// Whether everything that the peer had when it was asked is here.
    func hasShownAll(_ link: PeerLink) -> Bool {
        link.receiving.comparison.isFinished && !repair.isNeeded(link: link.number, ofOrigin: false)
    }

    /// Whether the node must take a new replica id. In a spread cluster a node that has lost its disk cannot collect
    /// its former writes, because it does not hold their partitions. The departure of its former replica id brings them
    /// to all holders instead.
    private var needsNewName: Bool {
        guard network.holdings.isSpread, !recovery.isWhole, !faults.contains(.keepsNameAfterLoss) else { return false }
        return network.holdings.hasForgottenPartitions
            || network.members.entries.contains {
                $0.replica == replica && $0.incarnation != network.incarnation && !$0.isClosed
            }
    }

    private func openGate(isSure: Bool, _ now: Moment) {
        // A copied directory must stay marked as a copy until its partitions are filling on the disk too, and its
        // keyspaces are open under the new voting right.
        guard network.holdings.pendingPosition == nil, !recovery.isCopy || hasOpenedKeyspaces else { return }
        let former = replica
        let hasWritten = (0..<Slots.partitionCount).contains { !executor.versions($0)[replica].isZero }
        // An earlier run may have sent writes to a peer, and lost them with the log's tail or with its directory.
        let mayHaveWritten =
            hasWritten || recovery.hadPeers || network.formation.hasJoined || isKnownUnderAnotherIncarnation
        var next: Replica?
        // A silent peer may have a write that this disk has lost. Another write under the same id would hide it for
        // good, because the version vector would then cover it.
        if needsNewName || !isSure && !recovery.isWhole && mayHaveWritten {
            next = takeSpare()
            if next == nil, network.hasEverMet { return reportLackOfSpares(now) }
        }
        settleHome()
        let wasUnsure = recovery.isUnsure
        recovery.noteAnswers(areComplete: isSure || next?.isPooled == true)
        if let next, isSure {
            probe("a node that lost its partitions changes its replica id")
            log(.notice, "this node has lost its partitions, and continues as replica \(next). It accepts writes")
            switchReplica(as: next, now)
        } else if let next {
            log(
                .warning,
                "not all peers have answered: this node continues as replica \(next), so that no timestamp is "
                    + "used twice. It accepts writes; check that the other peers are running")
            switchReplica(as: next, now)
        } else if !isSure, recovery.isWhole {
            log(
                .notice,
                "not all peers have answered, but the disk has all of this node's writes: this node accepts writes")
        } else if !isSure {
            log(
                .warning,
                "not all peers have answered, and those that did have no writes of this node: this node accepts "
                    + "writes. Check that the other peers are running")
        } else {
            log(
                .notice,
                "all peers have answered: this node accepts "
                    + "writes\(hasWritten ? " and has all its earlier ones" : "")")
        }
        if replica == former, recovery.isUnsure != wasUnsure { keepName(replica) }
        // A new replica id is durable by the next turn, and nothing is written under it before that.
        recoveryGate = .recovering
        recovery.prepareOpening()
        checkClock(now)
        if replica == former || node.backlog.log == nil, recovery.open() { recoveryGate = nil }
        // If the disk had all of this node's own writes, the stream has them too, and peers can resume it.
        if recovery.isWhole { return }
        // Writes that came back as states are not in the stream. A peer that resumed at or before their place would
        // accept the next fence without them, so it has to compare version vectors instead.
        recovery.resumableFrom = node.backlog.end + (recovery.disk == .lacking ? 1 : 0)
        if faults.contains(.resumesPastRecoveredWrites) { recovery.resumableFrom = node.backlog.end }
        for link in network.upstreams { scheduleVersionReport(link) }
    }

    /// Rejects writes with an error that names the absent members, because no spare replica id was found. It first
    /// waits one more recovery period, in which a member may give a spare.
    private func reportLackOfSpares(_ now: Moment) {
        guard now.monotonic - settings.timing.recoveryMilliseconds >= recovery.deadline else {
            return
        }
        // The connected members are about to answer, as they are when a long join has just ended.
        let unlinked = membersWhoHaveNotTold.filter { network.peer($0.replica)?.downstream == nil }
        let absent = unlinked.map(\.label).joined(separator: ", ")
        let text =
            "this node may have lost writes, and no member in reach has a spare replica id for it. Writes are rejected "
            + "until these members are started or removed (a2 cluster remove): \(absent)"
        guard !absent.isEmpty, recoveryGate?.text.hasSuffix(text) != true else { return }
        probe("a node finds no spare replica id")
        recoveryGate = WriteGate("READONLY \(text)")
        log(.warning, text)
    }

    private var isKnownUnderAnotherIncarnation: Bool {
        network.members.entries.contains { $0.replica == replica && $0.incarnation != network.incarnation }
    }

    private func switchReplica(as free: Replica, _ now: Moment) {
        if network.members.isFree(free) { probe("a replica id is reused") }
        let former = replica
        if network.members.isFree(free) { network.incarnation = Incarnation.next(network.incarnation) }
        takeName(free)
        recovery.doubtDisk()
        network.members.leave(former)
        network.admitThisNode()
        // Every peer must learn the new replica id.
        for link in network.links where !link.isClosing { network.close(link) }
        // Fetch whatever writes of the previous id the other members have.
        startDepartures([former])
        recount()
    }
}
