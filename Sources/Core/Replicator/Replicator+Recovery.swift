/// A node that starts with peers has to be sure of its own past before it writes: it may have lost what it wrote
/// under the same name, and a stamp must never be used twice.
///
/// Until every peer it knows of has told its versions, and whatever they led in has been joined, clients may only
/// read. After five seconds without some of them it goes on as its next generation, if it had a past at all. A node whose
/// disk has all that it ever told its peers keeps its name, and waits for no peer that cannot be reached. A copy of a
/// directory waits for all: it cannot tell which generations there have been since it was made.
import Base
import Engine
import NodeState
import Replication

extension WriteGate {
    /// Closed before the first client can be served, where there are peers to ask.
    public static let recovering = WriteGate(
        "LOADING a2 is recovering this node's earlier writes from its peers; retry in a few seconds")
}

extension Replicator {
    /// Whether all that was ever written under this name is here. The disk of a node that stops before that must not
    /// say that it has everything, however orderly the stop.
    var hasAllOwnWrites: Bool { network.formation.isMember && (!recovery.isAsking || recovery.isWhole) }

    /// Closed while the node has no cluster, and until it is sure of its own earlier writes.
    var recoveryGate: WriteGate? {
        get { node[gate: .recovery] }
        set { node[gate: .recovery] = newValue }
    }

    func startRecovery(_ now: Moment) {
        recovery.ask(until: now.monotonicMilliseconds + settings.timing.recoveryMilliseconds)
        recoveryGate = .recovering
    }

    /// Another process runs under our name, perhaps on the original of our data directory: what it has written since is
    /// not on our disk, whatever that says.
    func noteDuplicate() {
        if recovery.isAsking { recovery.doubtDisk() }
    }

    /// The other process of this name is gone, and the peer that knew it is about to tell what it wrote.
    func askAgain(_ now: Moment) {
        recovery.wait(until: now.monotonicMilliseconds + settings.timing.recoveryMilliseconds)
    }

    func advanceRecovery(_ now: Moment) {
        if recovery.open() { recoveryGate = nil }
        guard recovery.isAsking, !network.isDoubted, network.formation.isMember else { return }
        if faults.contains(.noGate) { return openGate(isSure: true, now) }
        // Peers may have got writes of a departed replica since they answered: this node asks them once more.
        let isSure =
            departures.isEmpty && network.targets.allSatisfy { $0.isSelf || network.isDeserted($0) || hasTold($0) }
        // The process that holds this node's id may be its own former run, which the peers will miss soon. If not, it
        // must not write under that name.
        let taken = network.targets.first(where: \.refusesAsDuplicate)
        let isLate = hasWaitedEnough(now)
        let awaited = recovery.isCopy ? membersWhoHaveNotTold : []
        if isSure, recovery.phase == .asking {
            confirmRecovery()
        } else if isSure || taken == nil && isLate && awaited.isEmpty {
            // Where all who knew its past are gone, a copy may have been written on under its name.
            let hasHeard = !recovery.isCopy || network.targets.contains { hasTold($0) }
            openGate(isSure: isSure && hasHeard, now)
        } else if let taken, isLate, recoveryGate == .recovering || !recovery.awaited.isEmpty {
            recovery.awaited = ""
            recoveryGate = WriteGate("READONLY \(taken.complaint)")
        } else if taken == nil, isLate {
            reportAwaitedMembers(awaited)
        }
    }

    /// A node that has everything only has to hear whether its place has been taken, or it was expelled, meanwhile.
    private func hasWaitedEnough(_ now: Moment) -> Bool {
        let left = recovery.deadlineMilliseconds - now.monotonicMilliseconds
        if left <= 0 || !recovery.isWhole { return left <= 0 }
        return left <= settings.timing.recoveryMilliseconds * 9 / 10
            || network.targets.allSatisfy { $0.isSelf || $0.isUnreachable || network.isDeserted($0) || hasTold($0) }
    }

    private var membersWhoHaveNotTold: [MemberEntry] {
        network.members.present.filter { $0.replica.node != replica.node && !hasTold($0.replica) }
    }

    /// A next generation may have been written under already, and the members that know may be the very ones that are
    /// away.
    private func reportAwaitedMembers(_ awaited: [MemberEntry]) {
        let names = awaited.filter { network.peer($0.replica)?.downstream == nil }.map(\.label).joined(separator: ", ")
        guard names != recovery.awaited else { return }
        recovery.awaited = names
        // The linked members are about to tell.
        if names.isEmpty { return recoveryGate = .recovering }
        let text =
            "the data directory of this node is a copy or was restored, and may lack later writes. Writes are "
            + "rejected until these members answer or are expelled (A2.EXPEL): \(names)"
        recoveryGate = WriteGate("READONLY \(text)")
        log(.warning, text)
    }

    /// No peer knows more of this node's past than its directory does: that is no copy any more.
    func settleHome() {
        if recovery.adoptDirectory() { network.actions.append(.keepHome) }
    }

    /// A peer that had lost its own data may have got writes of this node since it answered, from a process that has ended
    /// meanwhile. Now that all are back, what they do not know is not to be had.
    private func confirmRecovery() {
        recovery.confirm()
        for link in network.downstreams {
            link.receiving.awaitsVersions = true
            link.send(.versionsRequest)
        }
    }

    /// Whether the peer behind a target has told us all it has, and counts us.
    func hasTold(_ target: DialTarget) -> Bool { target.replica.map { hasTold($0) } ?? false }

    private func hasTold(_ replica: Replica) -> Bool {
        guard let link = network.downstream(from: replica) else { return false }
        return hasShownAll(link) && link.receiving.announcedCounted?.contains(self.replica) == true
    }

    /// Whether everything that the peer had when it was asked is here.
    func hasShownAll(_ link: PeerLink) -> Bool {
        !link.receiving.awaitsVersions && link.receiving.comparison == nil
            && !repair.isNeeded(link: link.number, ofOrigin: false)
    }

    private func openGate(isSure: Bool, _ now: Moment) {
        settleHome()
        let former = replica
        let hasWritten = (0..<Slots.partitionCount).contains { !executor.versions($0)[replica].isZero }
        // A former run may have sent writes to a peer, and lost them with the log's tail.
        let mayHaveWritten = hasWritten || recovery.hadPeers
        let wasUnsure = recovery.isUnsure
        recovery.noteAnswers(areComplete: isSure)
        if !isSure, recovery.isWhole {
            log(
                .notice,
                "not all peers have answered, but the disk has all of this node's writes: this node accepts writes")
        } else if !isSure, mayHaveWritten || isKnownUnderAnotherIncarnation {
            guard goOnAsNextGeneration(now) else {
                // Once all who know its past have come back it needs no new name.
                return recovery.wait(until: .max)
            }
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
        // A new name is on the disk by the next turn, and nothing is written under it before.
        recoveryGate = .recovering
        recovery.prepareOpening()
        checkClock(now)
        if replica == former || node.backlog.log == nil, recovery.open() { recoveryGate = nil }
        // Where the disk had all of it, so has the stream.
        if recovery.isWhole { return }
        recovery.resumableFrom = node.backlog.end + (recovery.disk == .lacking ? 1 : 0)
        if faults.contains(.resumesPastRecoveredWrites) { recovery.resumableFrom = node.backlog.end }
        for link in network.upstreams { tellAll(link) }
    }

    private var isKnownUnderAnotherIncarnation: Bool {
        network.members.entries.contains { $0.replica == replica && $0.incarnation != network.incarnation }
    }

    private func goOnAsNextGeneration(_ now: Moment) -> Bool {
        let former = replica
        guard let next = nextName else {
            recoveryGate = WriteGate(
                "READONLY node \(replica.node) has no unused generation left: start the unreachable peers, expel "
                    + "them (A2.EXPEL), or restart this node with another --node-id")
            log(
                .error,
                "node \(replica.node) has no unused generation left, and rejects writes until all peers answer: "
                    + "start the unreachable peers, or expel them (A2.EXPEL)")
            return false
        }
        let kind = network.members.current(next) == nil ? "" : " (a reused generation)"
        log(
            .warning,
            "not all peers have answered: node \(former) continues as \(next)\(kind), so that no timestamp is "
                + "used twice. It accepts writes; check that the other peers are running")
        goOn(as: next, now)
        return true
    }

    private func goOn(as free: Replica, _ now: Moment) {
        let former = replica
        if network.members.isFree(free) { network.incarnation = Incarnation.next(network.incarnation) }
        takeName(free)
        recovery.doubtDisk()
        network.members.leave(former)
        network.members.admit(network.identity)
        // Every peer has to learn the new name.
        for link in network.links where !link.isClosing { network.close(link) }
        // What others have of the former is what this one is missing.
        startDepartures([former])
        recount()
    }
}
