/// A node that starts with peers has to be sure of its own past before it writes: it may have lost what it wrote
/// under the same name, and a stamp must never be used twice.
///
/// Until every peer it knows of has told its versions, and whatever they led in has been joined, clients may only
/// read. After five seconds without some of them it goes on as its next generation, if it had a past at all. A node whose
/// disk has all that it ever told its peers keeps its name, and waits for no peer that cannot be reached. A copy of a
/// directory waits for all: it cannot tell which generations there have been since it was made.
import Base
import Commands
import Engine
import NodeState
import Replication

extension WriteGate {
    /// Closed before the first client can be served, where there are peers to ask.
    public static let asksForPast = WriteGate(
        "LOADING a2 is asking its peers what this node wrote before; writes are taken in a few seconds at most")
}

extension Replicator {
    public var logEntriesWritten: UInt64 { executor.context.pointee.logEntriesWritten }

    /// Whether all that was ever written under this name is here. The disk of a node that stops before that must not
    /// say that it has everything, however orderly the stop.
    public var knowsOwnPast: Bool { formation.isMember && (!past.isAsking || past.isWhole) }

    func startAskingForPast(_ now: Moment) {
        past.ask(until: now.monotonicMilliseconds + settings.timing.ownPastMilliseconds)
        node.writeGate = .asksForPast
    }

    /// Another process runs under our name, perhaps on the original of our data directory: what it has written since is
    /// not on our disk, whatever that says.
    func noteTakenName() {
        if past.isAsking { past.doubtDisk() }
    }

    /// What we write a peer cannot take beside what it has under our name, and will not: clients have to know.
    func noteFork(_ refusal: Refusal) {
        guard refusal.code == .otherHistory || refusal.code == .nameUsed, !standing.isOut,
            node.writeGate?.text.hasSuffix(refusal.text) != true
        else { return }
        barWrites(refusal.text)
        log(.error, refusal.text)
    }

    /// The other process of this name is gone, and the peer that knew it is about to tell what it wrote.
    func askAgain(_ now: Moment) {
        past.wait(until: now.monotonicMilliseconds + settings.timing.ownPastMilliseconds)
    }

    func checkPast(_ now: Moment) {
        if past.open() { node.writeGate = nil }
        guard past.isAsking, !standing.isDoubted, formation.isMember else { return }
        if faults.contains(.noGate) { return openGate(isSure: true, now) }
        // Peers may have got writes of a departed replica since they answered: this node asks them once more.
        let isSure = departures.isEmpty && targets.allSatisfy { $0.isSelf || isDeserted($0) || hasTold($0) }
        // The process that holds this node's id may be its own former run, which the peers will miss soon. If not, it
        // must not write under that name.
        let taken = targets.first(where: \.refusesAsDuplicate)
        let isLate = hasWaitedEnough(now)
        let awaited = past.isCopy ? membersWhoHaveNotTold : []
        if isSure, past.phase == .asking {
            confirmPast()
        } else if isSure || taken == nil && isLate && awaited.isEmpty {
            // Where all who knew its past are gone, a copy may have been written on under its name.
            let hasHeard = !past.isCopy || targets.contains { hasTold($0) }
            openGate(isSure: isSure && hasHeard, now)
        } else if let taken, isLate, node.writeGate == .asksForPast || !past.awaited.isEmpty {
            past.awaited = ""
            node.writeGate = WriteGate("READONLY \(taken.complaint)")
        } else if taken == nil, isLate {
            tellWhomACopyAwaits(awaited)
        }
    }

    /// A node that has everything only has to hear whether its place has been taken, or it was expelled, meanwhile.
    private func hasWaitedEnough(_ now: Moment) -> Bool {
        let left = past.deadlineMilliseconds - now.monotonicMilliseconds
        if left <= 0 || !past.isWhole { return left <= 0 }
        return left <= settings.timing.ownPastMilliseconds * 9 / 10
            || targets.allSatisfy { $0.isSelf || $0.isUnreachable || isDeserted($0) || hasTold($0) }
    }

    private var membersWhoHaveNotTold: [MemberEntry] {
        members.present.filter { $0.replica.node != replica.node && !hasTold($0.replica) }
    }

    /// A next generation may have been written under already, and the members that know may be the very ones that are
    /// away.
    private func tellWhomACopyAwaits(_ awaited: [MemberEntry]) {
        let names = awaited.filter { peer($0.replica)?.downstream == nil }.map(\.label).joined(separator: ", ")
        guard names != past.awaited else { return }
        past.awaited = names
        // The linked members are about to tell.
        if names.isEmpty { return node.writeGate = .asksForPast }
        let text =
            "the data directory of this node is a copy, or was restored: what was written since only its peers know, "
            + "and it takes no writes before these have answered, or were expelled (A2.EXPEL): \(names)"
        node.writeGate = WriteGate("READONLY \(text)")
        log(.warning, text)
    }

    /// No peer knows more of this node's past than its directory does: that is no copy any more.
    func settleHome() {
        if past.adoptDirectory() { actions.append(.keepHome) }
    }

    /// A peer that had lost its own data may have got writes of this node since it answered, from a process that has ended
    /// meanwhile. Now that all are back, what they do not know is not to be had.
    private func confirmPast() {
        past.confirm()
        for link in links where link.isEstablished && !link.isUpstream {
            link.receiving.awaitsVersions = true
            link.send(.versionsRequest)
        }
    }

    /// Whether the peer behind a target has told us all it has, and counts us.
    func hasTold(_ target: DialTarget) -> Bool { target.replica.map { hasTold($0) } ?? false }

    private func hasTold(_ replica: Replica) -> Bool {
        guard let link = telling(replica) else { return false }
        return hasShownAll(link) && link.receiving.announcedCounted?.contains(self.replica) == true
    }

    /// The link on which a peer tells us what it has.
    func telling(_ replica: Replica) -> PeerLink? {
        guard let number = peer(replica)?.downstream, let link = link(number), link.isEstablished else { return nil }
        return link
    }

    /// Whether everything that the peer had when it was asked is here.
    func hasShownAll(_ link: PeerLink) -> Bool {
        !link.receiving.awaitsVersions && link.receiving.comparison == nil
            && !repair.isNeeded(link: link.number, ofOrigin: false)
    }

    private func openGate(isSure: Bool, _ now: Moment) {
        settleHome()
        let former = replica
        let hasPast = (0..<Slots.partitionCount).contains { !executor.versions($0)[replica].isZero }
        // A former run may have sent writes to a peer, and lost them with the log's tail.
        let mayHavePast = hasPast || past.hadPeers
        let wasUnsure = past.isUnsure
        past.noteAnswers(areComplete: isSure)
        if !isSure, past.isWhole {
            log(.notice, "not all peers have answered; the disk has all that this node wrote: it takes writes now")
        } else if !isSure, mayHavePast || isKnownUnderAnotherIncarnation {
            guard goOnAsNextGeneration(now) else {
                // Once all who know its past have come back it needs no new name.
                return past.wait(until: .max)
            }
        } else if !isSure {
            log(.warning, "not all peers have answered; this node is new to the peers that did, and takes writes now")
        } else {
            log(.notice, "all peers have answered: this node takes writes\(hasPast ? ", its own past recovered" : "")")
        }
        if replica == former, past.isUnsure != wasUnsure { keepName(replica) }
        // A new name is on the disk by the next turn, and nothing is written under it before.
        node.writeGate = .asksForPast
        past.prepareOpening()
        checkClock(now)
        if replica == former || node.backlog.log == nil, past.open() { node.writeGate = nil }
        // Where the disk had all of it, so has the stream.
        if past.isWhole { return }
        past.resumableFrom = node.backlog.end + (past.disk == .lacking ? 1 : 0)
        if faults.contains(.resumesPastRecoveredWrites) { past.resumableFrom = node.backlog.end }
        for link in links where link.isEstablished && link.isUpstream { tellAll(link) }
    }

    private var isKnownUnderAnotherIncarnation: Bool {
        members.entries.contains { $0.replica == replica && $0.incarnation != incarnation }
    }

    private func goOnAsNextGeneration(_ now: Moment) -> Bool {
        let former = replica
        guard let next = nextName else {
            node.writeGate = WriteGate(
                "READONLY a2 has lost its past too often as node \(replica.node): bring back the peers that know "
                    + "what it wrote or expel them (A2.EXPEL), or start it with another --node-id")
            log(
                .error,
                "all generations of node \(replica.node) are used up: it takes no writes before it has reached all "
                    + "peers")
            return false
        }
        let kind = members.current(next) == nil ? "" : ", a name that is free again"
        log(
            .warning,
            "not all peers have answered: node \(former) goes on as \(next)\(kind), so that no stamp is used twice")
        goOn(as: next, now)
        return true
    }

    private func goOn(as free: Replica, _ now: Moment) {
        let former = replica
        if members.isFree(free) { incarnation = Incarnation.next(incarnation) }
        takeName(free)
        past.doubtDisk()
        members.leave(former)
        members.admit(identity)
        // Every peer has to learn the new name.
        for link in links where !link.isClosing { close(link, "goes on as \(free)", now) }
        // What others have of the former is what this one is missing.
        startDepartures([former])
        recount()
    }
}
