/// One process for each identity: the checks of a handshake that tell a restart from a clone or a rollback.
///
/// A process that finds that it was rolled back before it has accepted a write becomes a copy, and collects what it
/// lacks. One that has been serving, or whose original is alive, is excluded until it ends. It keeps dialling, so that
/// the members can report it, and so that it notices when its rival is gone. Release 0.11 takes no part.
import A2Base
import A2Execution
import A2Membership
import A2NodeState
import A2PeerWire

/// This process' run, and its records of the runs of its peers.
struct RunState {
    var kept: KeptRuns
    fileprivate(set) var standing: RunStatement.Standing
    /// The nodes whose records show that nothing has run on this directory since it was copied.
    fileprivate(set) var vouchers: Set<UInt8> = []
    /// The latest fence that a member has recorded of any run on this directory.
    fileprivate var recordedFenceTick: UInt64 = 0
    fileprivate var noted: KeptRuns
    /// For an excluded process that has accepted no write: when `recordedFenceTick` last grew, which shows that a
    /// member has heard the process that runs in its place. Otherwise nil.
    fileprivate var rivalHeardAt: MonotonicTime?

    init(_ recovered: RecoveredState) {
        kept = recovered.runs
        noted = kept
        standing = recovered.isCopy ? .copy : .starting
    }

    /// The id of this process's run. Nil if the driver has begun no run; the node then skips the checks for clones and
    /// rollbacks, as release 0.11 does.
    var id: UInt64? { kept.runs.last?.id }

    fileprivate func record(of peer: PeerIdentity) -> RunHistory? { kept.records.first { $0.isOf(peer.incarnation) } }

    fileprivate mutating func changeRecord(of peer: PeerIdentity, _ change: (inout RunHistory) -> Void) {
        let known = kept.records.firstIndex { $0.isOf(peer.incarnation) }
        if known == nil { kept.records.append(RunHistory(incarnation: peer.incarnation)) }
        change(&kept.records[known ?? kept.records.count - 1])
    }
}

extension PeerNetwork {
    // MARK: Statements

    /// Sends this node's runs, and its records of other nodes' runs. Call before sending the handshake's challenge or
    /// consent.
    func sendRuns(to peer: PeerIdentity, on link: PeerLink) {
        guard runs.id != nil else { return }
        var records = runs.kept.records
        for index in records.indices where !records[index].isOf(peer.incarnation) {
            records[index].runs = records[index].runs.suffix(1)
        }
        link.send(.runs(RunStatement(runs.standing, runs: runs.kept.runs, records: records)))
    }

    /// Sends this node's runs again, because its standing may have changed since the handshake.
    func restateRuns(on link: PeerLink) {
        if link.runs != nil { link.send(.runs(RunStatement(runs.standing, runs: runs.kept.runs))) }
    }

    func receive(_ statement: RunStatement, _ link: PeerLink, _ now: Moment) {
        // An established link belongs to one run for good.
        guard runs.id != nil, link.peer == nil || link.runs?.id == statement.id else {
            return reject(.runs(statement), link)
        }
        link.runs = statement
        if link.peer != nil { return noteLinkedRun(link) }
        guard let peer = link.handshake.challenged, statement.standing.isExcluded else { return }
        if statement.standing == .forked { counters.forks &+= 1 } else { counters.supersededContacts &+= 1 }
        counters.excludedProcess = "the process that connects from \(link.place) as \(peer.logName)"
    }

    func noteLinkedRun(_ link: PeerLink) {
        guard let peer = link.peer, let theirs = link.runs, let id = theirs.id else { return }
        if theirs.standing != .copy { runs.changeRecord(of: peer) { $0.linkedRun = id } }
        directLinks.endLinks(with: peer.node, except: id)
    }

    func noteFence(tick: UInt64, _ link: PeerLink) {
        guard tick > 0, let peer = link.peer, let theirs = link.runs else { return }
        runs.changeRecord(of: peer) {
            $0.fenceTick = max(tick, $0.runs.last?.id == theirs.id ? $0.fenceTick : 0)
            $0.runs = theirs.runs
        }
    }

    /// Passes the runs to the host if they have changed, without the records of departed members. They reach the disk
    /// with the next renewal of the clock lease.
    func noteRuns() {
        guard runs.kept != runs.noted else { return }
        let present = members.present
        runs.kept.records.removeAll { record in !present.contains { record.isOf($0.incarnation) } }
        runs.noted = runs.kept
        actions.append(.noteRuns(runs.kept))
    }

    private func keepRuns() {
        runs.noted = runs.kept
        if runs.id != nil { actions.append(.keepRuns(runs.kept)) }
    }

    // MARK: Judging a peer

    /// The refusal to send if either end runs on a clone or a rolled-back directory; nil if the handshake may go on.
    /// The peer's records may also make this process mark itself as such. Call at each step, because links come and go
    /// in between.
    func objection(toRunOf peer: PeerIdentity, on link: PeerLink) -> Refusal? {
        guard runs.id != nil, !Incarnation.isOfOneDirectory(peer.incarnation, incarnation) else { return nil }
        if link.runs?.standing.isExcluded == true {
            return Refusal(
                .busy, "\(peer.label) runs on a clone or an outdated copy of its data directory: see its log")
        }
        compareOwnRuns(with: link.runs?.records.first { $0.isOf(incarnation) }, of: peer)
        if runs.standing.isExcluded {
            return Refusal(
                .busy, "\(identity.label) runs on a clone or an outdated copy of its data directory: see its log")
        }
        guard let theirs = link.runs, let id = theirs.id else { return nil }
        if let refusal = probeOtherRun(besides: id, of: peer) { return refusal }
        // The peer's directory was rolled back. The peer sees that in this node's statement too, and dials again with
        // another standing.
        if theirs.standing != .copy, runs.record(of: peer)?.divergenceTick(from: theirs.runs) != nil {
            return Refusal(.busy, "the data directory of \(peer.label) is older than what it has sent before")
        }
        return checkThirdParties(theirs, of: peer)
    }

    /// Checks whether another run on the peer's directory is still alive. An open link proves nothing, because a
    /// machine that loses power closes none. The probe carries the new run's id, so an answer shows that both runs were
    /// alive at once. Without an answer, the old links end by a reset or by their silence.
    private func probeOtherRun(besides id: UInt64, of peer: PeerIdentity) -> Refusal? {
        let others = links.filter { link in
            link.isEstablished && link.runs != nil && link.runs?.id != id
                && link.peer.map { Incarnation.isOfOneDirectory($0.incarnation, peer.incarnation) } == true
        }
        guard let other = others.first?.peer else { return nil }
        if runs.record(of: peer)?.runs.last?.id == id {
            probe("an original displaces its clone")
            for link in others { close(link) }
            return nil
        }
        if others.contains(where: { $0.probedRuns[id] == true }) {
            return Refusal(
                .otherRunAlive, "the first process of node \(peer.node) still answers \(identity.label)")
        }
        for link in others where link.probedRuns[id] == nil {
            probe("a member probes the former run of a node")
            // A clone that keeps restarting must not grow the table.
            if link.probedRuns.count >= DirectoryRun.keptCountMax { link.probedRuns = [:] }
            link.probedRuns[id] = false
            link.send(.probe(sequence: id, about: other.replica))
        }
        return Refusal(
            .probingOtherRun, "\(identity.label) checks whether the former process of node \(peer.node) has ended")
    }

    /// Refuses a peer that has another history of some third node. A state transfer would treat the writes of that node
    /// that only one side has as deleted.
    private func checkThirdParties(_ theirs: RunStatement, of peer: PeerIdentity) -> Refusal? {
        for record in runs.kept.records where theirs.records.contains(where: record.contradicts) {
            guard let forked = members.present.first(where: { record.isOf($0.incarnation) }) else { continue }
            probe("two members hold different histories of a third")
            counters.forks &+= 1
            counters.excludedProcess = ""
            return Refusal(
                .busy,
                "\(peer.label) and \(identity.label) hold two histories of node \(forked.node), whose data directory "
                    + "was cloned or rolled back. Stop the nodes of one side, keep their data with 'a2 snapshot save "
                    + "--data-dir', and then restart them with empty data directories")
        }
        return nil
    }

    // MARK: This process

    private func compareOwnRuns(with record: RunHistory?, of peer: PeerIdentity) {
        guard !runs.standing.isExcluded else { return record.map(watchRival) ?? () }
        runs.recordedFenceTick = max(runs.recordedFenceTick, record?.fenceTick ?? 0)
        guard let divergence = record?.divergenceTick(from: runs.kept.runs) else {
            if runs.kept.runs.contains(where: { $0.id == record?.linkedRun }) {
                runs.vouchers.insert(peer.node)
            } else {
                doubtVotes()
            }
            return
        }
        let fact =
            "the data directory of this node is a clone or was rolled back: \(peer.logName) has heard of a later state"
        if (runs.kept.copy?.latestWriteTick ?? latestOwnWriteTick) > divergence {
            exclude(
                as: .forked,
                "\(fact), and this node has written since. It rejects writes, and the two histories are not merged: "
                    + Refusal.rejoinAdvice)
        } else if runs.standing == .running {
            exclude(
                as: .superseded,
                "\(fact). It rejects writes. If another machine runs as node \(nodeID), stop this one; otherwise "
                    + "restart it, and it fetches what it lacks")
        } else {
            noteRollback(because: fact)
        }
    }

    /// Asks for a restart once the members have not heard the rival of this process for `replace-after`. The next run
    /// then takes the node's place, as a copy does. A shorter wait would let a forgotten clone do so during an upgrade.
    private func watchRival(in record: RunHistory) {
        guard let heard = runs.rivalHeardAt else { return }
        let limit = settings.timing.replaceAfterMilliseconds
        if record.fenceTick > runs.recordedFenceTick {
            runs.recordedFenceTick = record.fenceTick
            runs.rivalHeardAt = now.monotonic
        } else if limit > 0, now.monotonic - heard >= limit {
            probe("a refused process exits because its rival is gone")
            runs.rivalHeardAt = nil
            log(
                .warning,
                "the members have not heard the other process of node \(nodeID) for \(limit / 1000) s (replace-after), "
                    + "so this one exits. Start it again, and it takes that process's place")
            actions.append(.exitForRestart)
        }
    }

    private var latestOwnWriteTick: UInt64 {
        let own = members.currents.filter(isOurs).map(\.replica) + [replica]
        return (own.map(data.latestStamp).max() ?? .zero).tick
    }

    /// Treats the rolled-back directory as a copy: the node closes its links, and accepts writes only once every member
    /// has answered. Call only if the process has accepted no write yet. `fact` is the evidence, for the log.
    func noteRollback(because fact: String) {
        let isNews = runs.standing == .starting
        markAsCopy()
        doubtVotes()
        guard isNews else { return }
        probe("a node finds that it was rolled back")
        runs.standing = .copy
        log(
            .warning,
            "\(fact). This node accepts writes once every member has answered; start or expel unreachable members")
        for link in links where link.isEstablished { close(link) }
        notify(.rolledBack)
    }

    /// Persists that the directory is a copy, so that a restart also waits for all members. It records the latest own
    /// write now, because later the node's own writes may have come back from its peers.
    func markAsCopy() {
        guard runs.kept.copy?.latestWriteTick == nil else { return }
        var copy = runs.kept.copy ?? KeptRuns.Copy(hasAllVotes: false)
        copy.latestWriteTick = latestOwnWriteTick
        runs.kept.copy = copy
        keepRuns()
    }

    func doubtVotes() {
        guard runs.kept.copy?.hasAllVotes == true else { return }
        runs.kept.copy?.hasAllVotes = false
        keepRuns()
    }

    /// Excludes this process, because a member has found an earlier process of this node alive. The verdict lasts until
    /// this process ends, so that a forgotten clone cannot take the node's place when the original restarts; see
    /// `watchRival`.
    func noteOtherRun(_ refusal: Refusal) {
        guard runs.id != nil, !runs.standing.isExcluded else { return }
        exclude(
            as: .superseded,
            "another process runs as node \(nodeID) on the same data directory or a clone of it: \(refusal.text). "
                + "This one rejects writes and casts no votes until it is restarted. Stop it; to add this machine to "
                + "the cluster, give it an empty data directory, and a name and an address of its own")
    }

    private func exclude(as standing: RunStatement.Standing, _ reason: String) {
        probe("a process is excluded in favour of another")
        markAsCopy()
        doubtVotes()
        runs.standing = standing
        let hasWritten = standing == .forked || latestOwnWriteTick > runs.kept.runs.last?.baseTick ?? 0
        runs.rivalHeardAt = hasWritten ? nil : now.monotonic
        for link in links where link.isEstablished { close(link) }
        directLinks.endAllLinks()
        barWrites(reason)
        log(.error, reason)
        notify(.statusChanged)
    }

    /// Sets this run's standing to running, and tells the peers. Call when the node is about to accept writes. A copied
    /// directory has by now collected the writes of all other runs, and so continues their history.
    func beginServing() {
        guard !runs.standing.isExcluded else { return }
        if runs.kept.copy.take() != nil, var run = runs.kept.runs.last {
            run.baseTick = max(run.baseTick, runs.recordedFenceTick, latestOwnWriteTick)
            runs.kept.runs = [run]
            noteRuns()
        }
        runs.standing = .running
        for link in links where link.isEstablished { restateRuns(on: link) }
    }

    /// Clears the records of peers' runs and the copy mark. Call when the node has discarded its data, and has a new
    /// incarnation.
    func forgetRuns() {
        runs.kept.records = []
        runs.kept.copy = nil
        runs.standing = .starting
        noteRuns()
    }
}
