/// A participant's way from follower to owner and back, its timers, and its status.
import A2Base

extension Participant {
    // MARK: Taking over

    /// Asking first keeps a voter that is merely cut off from deposing a working owner.
    private func askForSupport() {
        guard log.isVoter, isReady else { return }
        role = .probing(supporters: [], highest: log.promised)
        postponeElection()
        noteSupport(of: log.id, promised: log.promised)
        sendProbes()
    }

    private func sendProbes() {
        guard case .probing = role else { return }
        for voter in log.configuration.voters where voter.node != context.node { log.send(.probe, to: voter.node) }
    }

    func noteSupport(of voter: VoterID, promised: Ballot) {
        guard case .probing(let earlier, let highest) = role, !earlier.contains(voter) else { return }
        let supporters = earlier + [voter]
        role = .probing(supporters: supporters, highest: max(highest, promised))
        let needsMajority = !context.faults.contains(.takeoverWithoutMajority)
        if log.configuration.isTakeoverQuorum(needsMajority: needsMajority, { supporters.contains($0.id) }) {
            stand(above: max(highest, promised))
        }
    }

    func stand(above ballot: Ballot) {
        promise(Ballot(counter: max(ballot, log.promised).counter + 1, voter: log.id))
        role = .candidate(Candidacy(log))
    }

    private func becomeOwner(after candidacy: Candidacy) {
        // No other node's snapshot may replace the log of an owner.
        if draft.isReceiving { draft.abandon() }
        for item in candidacy.olderSlots { log.append(item) }
        role = .owner(Tenure(log))
        if log.configuration.next != nil { probe("a new owner inherits a joint configuration") }
        if !log.isVoter { probe("a new owner is not a voter") }
        takeoverCount += 1
        context.notice(log.keyspace, "this node is the owner, with ballot \(log.promised.counter)")
    }

    /// Drops the held replies. Their origins send the requests again, to the next owner.
    func stepDown(because reason: String) {
        if let tenure {
            if tenure.handOver.isSent {
                probe("an owner has handed over")
                handOverCount += 1
                context.notice(log.keyspace, "this node has handed over to another voter")
            } else {
                context.warn(
                    log.keyspace, "this node is no longer the owner: \(reason). If this repeats, check the network")
            }
            feed.stop()
            role = .follower
            broadcast(report(of: tenure))
            view.forgetOwnReport()
            view.updateRoute(allowsReads: feed.allowsReads)
        }
        role = .follower
        postponeElection()
    }

    // MARK: The runner

    func take(_ report: RunnerReport) {
        switch report {
        case .loaded: feed.noteLoaded()
        case .applied(let index): feed.noteApplied(through: index)
        case .stopped: feed.noteStopped()
        case .propose(let proposal): take(proposal)
        case .snapshotChunk(let chunk, let isLast): draft.take(chunk, isLast: isLast)
        case .resign: if tenure != nil, !log.isOnlyVoter { stepDown(because: "its clock has jumped") }
        case .summary(let bytes): tenure?.summary = bytes
        }
    }

    private func take(_ proposal: Proposal) {
        let owner = proposal.ballot == log.promised && feed.proposes(under: proposal.ballot) ? tenure : nil
        if !proposal.payload.isEmpty {
            if owner == nil { probe("a batch arrives after its ballot is lost") }
            guard owner != nil || context.faults.contains(.appendsLateBatch) else { return feed.requireReload() }
            log.append(LogItem(ballot: log.promised, .payload(proposal.payload)))
            feed.noteProposed(log.last)
        }
        owner?.ownership.hold(proposal, through: feed.position.index)
        if proposal.needsRound { owner?.handOver.traffic.count(proposal.replies) }
    }

    // MARK: Turns

    /// Runs once per heartbeat interval.
    func tick() {
        switch role {
        case .follower: break
        case .probing: sendProbes()
        case .candidate(let candidacy):
            // Each attempt makes all voters sync, so on slow disks a fixed timeout would fail again and again.
            let failedCount = max(candidacy.ballot.counter - log.last.ballot.counter - 1, 0)
            let patience = context.patienceMilliseconds(log.configuration) << min(failedCount, 3)
            if context.now - candidacy.progressMilliseconds > patience, log.durablePromise == log.promised {
                probe("an election times out")
                stepDown(because: "its election has timed out")
            } else {
                candidacy.tick()
            }
        case .owner(let tenure):
            if tenure.ownership.hasLostQuorum {
                probe("an owner loses its quorum")
                stepDown(because: "too few voters have answered")
                break
            }
            if context.isClockAhead, !log.isOnlyVoter {
                probe("an owner steps down because of its clock")
                stepDown(because: "its clock is ahead")
                break
            }
            tenure.ownership.tick()
            tenure.handOver.tick()
            if !tenure.handOver.isActive { tenure.changes.tick() }
        }
        draft.beginIfDue(isLogNeeded: tenure?.ownership.isFeedingFromDisk ?? false)
        // The record also marks the previous write as durable, so that damage to it is not taken for a torn write.
        if log.isSynced { log.noteCommit() }
        reviewChanges()
        view.updateRoute(allowsReads: feed.allowsReads)
    }

    func reviewChanges() {
        for (message, node) in view.reviewChanges() { sendOrReceive(message, to: node) }
    }

    func linkOpened(_ node: UInt8) {
        sendProbes()
        guard let tenure else { return }
        tenure.ownership.linkOpened(node)
        log.send(.owner(report(of: tenure)), to: node)
    }

    /// When `flush` has work to do without any new input.
    var deadlineMilliseconds: Int64 {
        switch role {
        case .follower, .probing: electionMilliseconds
        case .candidate: .max
        case .owner(let tenure): tenure.ownership.roundDueMilliseconds
        }
    }

    /// Ends a turn: acts on everything that has happened in it.
    func flush() {
        needsFlush = false
        let allowedReads = feed.allowsReads
        if tenure == nil, candidacy == nil, context.now >= electionMilliseconds {
            // A node that cannot start an election now tries again soon.
            electionMilliseconds = context.now + (log.isOnlyVoter ? 5 : context.settings.heartbeatMilliseconds)
            askForSupport()
        }
        if let candidacy {
            candidacy.startIfDurable()
            if candidacy.hasWon { becomeOwner(after: candidacy) }
        }
        if let tenure {
            tenure.ownership.flush()
            let last = log.last
            tenure.changes.advance()
            if log.last != last { tenure.ownership.flush() }
        }
        feed.judgeStoppedState(owned: tenure?.ownership.ballot)
        draft.advance()
        feed.advance(mayReset: !draft.awaitsChunk)
        if let tenure { serve(tenure) }
        log.flush()
        log.evict()
        sendOwedAnswers()
        if feed.allowsReads != allowedReads { view.updateRoute(allowsReads: feed.allowsReads) }
    }

    private func serve(_ tenure: Tenure) {
        let ballot = tenure.ownership.ballot
        if tenure.handOver.isActive {
            feed.stop()
            tenure.handOver.advance(hasStopped: feed.canServe(ballot))
        } else if tenure.ownership.isEstablished, feed.canServe(ballot) {
            tenure.serviceCount += 1
            feed.serve(ballot)
        }
        let uncommitted = log.outline.cachedBytes(after: min(log.commit, log.durableIndex))
        feed.pause(uncommitted > context.settings.uncommittedBytes)
        let state = (feed.isServing ? tenure.serviceCount : nil, log.configurationIndex, log.isConfigurationFinal)
        guard context.now >= tenure.reportDueMilliseconds || tenure.reported.map({ $0 != state }) ?? true else {
            return
        }
        tenure.reported = state
        tenure.reportDueMilliseconds = context.now + context.settings.reportMilliseconds
        let report = report(of: tenure)
        broadcast(report)
        _ = view.take(report, from: context.node)
        view.updateRoute(allowsReads: feed.allowsReads)
    }

    private func broadcast(_ report: OwnerReport) {
        for node in context.linkedNodes { log.send(.owner(report), to: node) }
    }

    private func report(of tenure: Tenure) -> OwnerReport {
        let ownership = tenure.ownership
        let voters = log.configuration.voters.map { voter in
            let matched = voter.id == log.id ? log.durableIndex : ownership.follower(of: voter)?.matched ?? 0
            return KeyspaceStatus.VoterStatus(
                voter: voter, lagEntries: max(log.commit - matched, 0), isResponsive: ownership.isResponsive(voter))
        }
        return OwnerReport(
            ballot: ownership.ballot, service: feed.isServing ? tenure.serviceCount : nil, commit: log.commit,
            configuration: log.configuration, configurationIndex: log.configurationIndex, voters: voters,
            summary: tenure.summary)
    }

    // MARK: Status

    /// Whether the keyspace would lose a voter or its owner if this node left the cluster.
    var holdsVote: Bool {
        guard tenure == nil, let report = view.latest?.report else { return log.isVoter || tenure != nil }
        return report.configuration.contains(log.id) || !report.isConfigurationFinal && log.last.index > 0
    }

    /// Whether this node has a copy that no voter needs, and that nothing is using.
    var hasObsoleteCopy: Bool {
        guard log.last.index > 0, case .follower = role, let (report, _) = view.current, report.isConfigurationFinal,
            !report.configuration.contains(log.id), report.commit >= log.last.index
        else { return false }
        return context.now - acceptMilliseconds > context.settings.retentionMilliseconds && log.isSynced
            && feed.isIdle && feed.isReady && !draft.awaitsChunk && !view.hasPendingChanges
    }

    var status: KeyspaceStatus {
        let report = tenure.map(report(of:)) ?? view.current?.report
        let configuration = report?.configuration ?? view.configuration
        var voters =
            report?.voters
            ?? configuration.voters.map {
                let isUp = $0.node == context.node ? $0.id == log.id : context.isReachable($0.node)
                return KeyspaceStatus.VoterStatus(voter: $0, lagEntries: 0, isResponsive: isUp)
            }
        // A voter with a full disk still answers heartbeats, so only it knows that it cannot vote.
        if log.isDiskFull, let own = voters.firstIndex(where: { $0.voter.id == log.id }) {
            voters[own].isResponsive = false
        }
        let isLearner = log.last.index > 0 && context.isRecent(acceptMilliseconds, from: context.node)
        let passive: KeyspaceStatus.Role =
            configuration.contains(log.id) ? .follower : isLearner ? .learner : .forwarder
        return KeyspaceStatus(
            keyspace: log.keyspace, role: tenure != nil ? .owner : candidacy != nil ? .candidate : passive,
            owner: view.current.flatMap { $0.report.service == nil ? nil : $0.node },
            ballot: report?.ballot ?? log.promised, commit: max(report?.commit ?? 0, log.commit),
            applied: feed.position.index, snapshotIndex: log.outline.snapshotIndex, logBytes: log.outline.byteCount,
            configuration: configuration, voters: voters, reloads: feed.reloadCount, takeovers: takeoverCount,
            handOvers: handOverCount, summary: tenure?.summary ?? view.latest?.report.summary ?? [],
            isDiskFull: log.isDiskFull)
    }
}
