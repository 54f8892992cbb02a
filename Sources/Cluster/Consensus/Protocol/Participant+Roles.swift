/// A participant's transitions from follower to owner and back, its timers, and its status.
import A2Base

extension Participant {
    // MARK: Taking over

    /// Starts the pre-vote, which keeps a voter that is merely cut off from deposing a working owner.
    private func askForSupport() {
        guard log.isVoter, isReady, !log.isDiskStalled else { return }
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
        promise(Ballot(counter: max(ballot, log.promised).number + 1, voter: log.id))
        role = .candidate(Candidacy(log))
    }

    /// Takes the next ballot as the successor of the owner whose log ends at `last`. Does nothing if this node has
    /// promised a higher ballot: then an election has begun, or this node has already used the successor's ballot.
    func succeed(after last: LogPosition, ageMilliseconds: Int64?) {
        guard log.promised == last.ballot, log.last == last, last.ballot.voter != log.id, log.isVoter else { return }
        log.commit(through: last.index)
        let isDistant = context.faults.contains(.succeedsUnderDistantBallot)
        log.noteLastEntry(ageMilliseconds: ageMilliseconds, at: context.raw)
        promise(isDistant ? Ballot(counter: last.ballot.number + 9, voter: log.id) : last.ballot.passed(to: log.id))
        role = .successor
    }

    /// Passes the ownership to `successor` without waiting for the disk, which may hang. No process resumes a ballot
    /// after a restart, so this node's ballot is given up for good.
    private func handOver(to successor: Voter) {
        probe("an owner has handed over")
        sendHandOver(to: successor)
        if context.faults.contains(.keepsBallotAfterHandOver) { return }
        handOverCount += 1
        context.notice(log.keyspace, "this node has handed over to node \(successor.node)")
        endTenure()
        role = .predecessor(of: successor)
    }

    private func sendHandOver(to successor: Voter) {
        log.send(
            .handOver(last: log.last, successor: successor.id, ageMilliseconds: log.reportedAgeMilliseconds),
            to: successor.node)
    }

    private func becomeOwner() {
        candidacy?.adoptAgeOfLastEntry()
        // No other node's snapshot may replace the log of an owner.
        if draft.isReceiving { draft.abandon() }
        for item in candidacy?.olderSlots ?? [] { log.append(item) }
        role = .owner(Tenure(log, formerVoters: view.latest?.report.voters ?? []))
        if log.configuration.next != nil { probe("a new owner inherits a joint configuration") }
        if !log.isVoter { probe("a new owner is not a voter") }
        takeoverCount += 1
        context.notice(log.keyspace, "this node is the owner, with ballot \(log.promised.number)")
    }

    /// Ends this node's ownership or candidacy. An owner drops its held replies, and the requesting nodes send the
    /// requests again to the next owner.
    func stepDown(because reason: String) {
        if tenure != nil {
            context.warn(
                log.keyspace,
                "this node is no longer the owner: \(reason). If this repeats, check the network and the disk")
        }
        endTenure()
    }

    private func endTenure() {
        if let tenure {
            feed.stop()
            tenure.noteActivity()
            broadcast(tenure.report(isServing: false))
            view.forgetOwnReport()
            view.updateRoute(feed)
        }
        role = .follower
        postponeElection()
    }

    // MARK: The runner

    func take(_ report: RunnerReport) {
        tenure?.noteActivity()
        switch report {
        case .loaded: feed.noteLoaded()
        case .applied(let index): feed.noteApplied(through: index)
        case .stopped: feed.noteStopped()
        case .propose(let proposal): take(proposal)
        case .snapshotChunk(let chunk, let isLast): draft.take(chunk, isLast: isLast)
        case .readWaits: if tenure == nil, !hearsOwner { feed.noteWaitingRead() }
        case .shrunk: tenure?.ownership.promiseSnapshotToSilentFollowers()
        case .summary(let bytes): tenure?.summary = bytes
        }
    }

    private func take(_ proposal: Proposal) {
        // A batch was computed from the state of its ballot. After that ballot it must not enter the log, and the
        // runner's state, which has its changes, must be reloaded.
        let owner = proposal.ballot == log.promised && feed.proposes(under: proposal.ballot) ? tenure : nil
        if !proposal.payload.isEmpty {
            if owner == nil { probe("a batch arrives after its ballot is lost") }
            guard owner != nil || context.faults.contains(.appendsLateBatch) else { return feed.requireReload() }
            log.append(LogItem(ballot: log.promised, .payload(proposal.payload)))
            log.noteLastEntry(ageMilliseconds: 0, at: context.raw)
            feed.noteProposed(log.last)
        }
        owner?.ownership.hold(proposal, through: feed.position.index)
        if proposal.needsRound { owner?.handOver.traffic.count(proposal.replies) }
    }

    /// Appends an entry that changes nothing, unless the runner's state is past `index` already.
    func appendEntry(after index: Int) {
        guard let tenure, feed.isServing, feed.position.index <= index else { return }
        tenure.noteActivity()
        log.append(LogItem(ballot: log.promised, .barrier))
        feed.noteProposed(log.last)
    }

    // MARK: Turns

    private var hasLocalWork: Bool {
        !log.isSynced || !feed.isIdle || !draft.isIdle || view.hasPendingChanges || repair != nil
            || catchUpDeadline != nil
    }

    /// Whether turns may skip this keyspace, because it has nothing to do until an input arrives or a node becomes
    /// reachable or unreachable.
    var mayRest: Bool {
        switch role {
        case .owner(let tenure): tenure.isIdle && !hasLocalWork
        case .follower: view.hasIdleOwner && !hasLocalWork
        default: false
        }
    }

    /// Ends the owner's idle period, whether it is this node or another. Call when the members or the reachable nodes
    /// have changed, or this node begins to retire.
    func noteClusterChange() {
        tenure?.noteActivity()
        if view.hasIdleOwner, let owner = view.latest?.node { log.send(.survey, to: owner) }
    }

    /// Runs once per heartbeat interval, unless the keyspace rests.
    func tick() {
        switch role {
        case .follower: continueRepair { $0.tick(asksForVoters: recovery != nil) }
        case .successor: break
        case .predecessor(let successor): sendHandOver(to: successor)
        case .probing: sendProbes()
        case .candidate(let candidacy):
            // Each attempt makes all voters sync, so on slow disks a fixed timeout would fail again and again.
            let failedCount = max(candidacy.ballot.counter - log.last.ballot.number - 1, 0)
            let patience = context.patienceMilliseconds(log.configuration) << min(failedCount, 3)
            if context.now - candidacy.lastProgress > patience, log.durablePromise == log.promised {
                probe("an election times out")
                stepDown(because: "its election has timed out")
            } else {
                candidacy.tick()
            }
        case .owner(let tenure):
            if !tenure.isIdle, tenure.ownership.hasLostQuorum {
                probe("an owner loses its quorum")
                stepDown(because: "too few voters have answered")
                break
            }
            // A stalled owner steps down if it cannot hand over: a lagging voter may need entries from this disk, and
            // the heartbeats would keep the others from starting an election.
            if log.isDiskStalled || context.losesPackets, tenure.handOver.isOverdue {
                probe("a stalled owner cannot hand over")
                stepDown(because: "it is stalled, and a hand-over has timed out")
                break
            }
            if log.lacksMemory, feed.isBehind {
                stepDown(because: "it has no memory for the latest entries")
                break
            }
            tenure.tick(mayRest: feed.isServing && !hasLocalWork && !context.isRetiring)
        }
        if draft.damage != nil, feed.position.index <= log.outline.snapshotIndex, let owner = view.current?.node {
            sendOrReceive(.entryRequest(after: log.outline.snapshotIndex), to: owner)
        }
        draft.beginIfDue(
            isLogNeeded: tenure?.ownership.isFeedingFromDisk ?? false,
            isAwaited: tenure?.ownership.owesSnapshot ?? false)
        // Log the commit index. That record also marks the previous write as durable, so that damage to it is not
        // mistaken for a torn write.
        if log.isSynced { log.noteCommit() }
        reviewChanges()
        view.updateRoute(feed)
    }

    func reviewChanges() {
        for (message, node) in view.reviewChanges() { sendOrReceive(message, to: node) }
    }

    func linkOpened(_ node: UInt8) {
        sendProbes()
        guard let tenure else { return }
        tenure.noteActivity()
        tenure.ownership.linkOpened(node)
        log.send(.owner(tenure.report(isServing: feed.isServing)), to: node)
    }

    /// When `flush` has work to do without any new input.
    var deadline: MonotonicTime {
        switch role {
        case .follower, .probing, .predecessor: electionDue
        case .candidate, .successor: .distantFuture
        case .owner(let tenure): tenure.ownership.roundDue
        }
    }

    private func checkElectionTimer() {
        if let owner = view.takeLapsedOwner() {
            postponeElection()
            // The owner's link has already been silent for the election timeout, so do not wait that long again.
            if context.isLinked(owner), !context.isReachable(owner) {
                electionDue -= context.settings.electionMilliseconds
            }
        }
        guard tenure == nil, context.now >= deadline else { return }
        if view.hasIdleOwner || repair != nil { return postponeElection() }
        // A node that cannot start an election now tries again soon.
        electionDue = context.now + (log.isOnlyVoter ? 5 : context.settings.heartbeatMilliseconds)
        role = .follower
        askForSupport()
    }

    /// Ends a turn: acts on everything that has happened in it.
    func flush() {
        needsFlush = false
        let allowedReads = feed.allowsReads
        if log.lostEnd == nil, recovery == nil { repair = nil }
        checkElectionTimer()
        if case .successor = role, log.isSynced { becomeOwner() }
        if let candidacy {
            candidacy.startIfDurable()
            if candidacy.hasWon { becomeOwner() }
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
        log.evict(keepingBytes: mayRest ? 0 : context.settings.cacheBytes)
        sendOwedAnswers()
        if feed.allowsReads != allowedReads { view.updateRoute(feed) }
        reviewCatchUp()
    }

    /// Decides whether this node still reports that it is catching up. Until it has loaded the keyspace and votes, the
    /// keyspace is one failure closer to losing its quorum than the operator thinks. The node gives up if no owner
    /// sends it the log, because waiting would change nothing.
    private func reviewCatchUp() {
        guard var deadline = catchUpDeadline else { return }
        let patience = context.settings.quorumLossMilliseconds
        var isLoaded = false
        if let report = view.current?.report, report.service != nil {
            let index = catchUpIndex ?? report.commit
            catchUpIndex = index
            isLoaded = !report.hasCopy(on: context.node) || feed.isConsistent && feed.position.index >= index
            let own = report.configuration.voters.filter { $0.node == context.node }
            if isLoaded, own.isEmpty || own.map(\.id) == [log.id] && report.isConfigurationFinal {
                catchUpDeadline = nil
                return
            }
        }
        if !isLoaded, !feed.isIdle { deadline = context.now + patience }
        // On a slow link the owner's reports, even its first, queue behind the entries, so arriving entries count as
        // progress.
        if log.commit < view.latest?.report.commit ?? .max {
            deadline = max(deadline, (draft.isReceiving ? context.now : lastAccept) + patience)
        }
        // An owner may still be changing the voters. A congested link may not have delivered its first message yet.
        let mayHaveOwner = view.current != nil || !context.hasHeardLinks(since: deadline - patience / 2)
        let waitsLonger = mayHaveOwner && !context.faults.contains(.givesUpBesideOwner)
        let end = deadline + (waitsLonger ? context.settings.changeTimeoutMilliseconds : 0)
        catchUpDeadline = end > context.now ? deadline : nil
    }

    private func serve(_ tenure: Tenure) {
        let ballot = tenure.ownership.ballot
        if tenure.handOver.isActive {
            feed.stop()
            if feed.canServe(ballot), let successor = tenure.handOver.readySuccessor { return handOver(to: successor) }
        } else if tenure.ownership.isEstablished, feed.canServe(ballot) {
            tenure.serviceCount += 1
            feed.serve(ballot)
        }
        feed.note(fullVoter: tenure.ownership.indispensableFullVoter)
        let uncommitted = log.outline.cachedBytes(after: min(log.commit, log.durableIndex))
        feed.pause(uncommitted + tenure.ownership.heldBytes > context.settings.uncommittedBytes)
        let state = (feed.isServing ? tenure.serviceCount : nil, log.configurationIndex, log.isConfigurationFinal)
        guard context.now >= tenure.reportDue || tenure.reported.map({ $0 != state }) ?? true else {
            return
        }
        tenure.reported = state
        tenure.reportDue = tenure.isIdle ? .distantFuture : context.now + context.settings.reportMilliseconds
        let report = tenure.report(isServing: feed.isServing)
        broadcast(report)
        _ = view.take(report, from: context.node)
        view.updateRoute(feed)
    }

    private func broadcast(_ report: OwnerReport) {
        for node in context.linkedNodes { log.send(.owner(report), to: node) }
    }

    // MARK: Status

    /// Whether an orderly stop need not wait for this keyspace: no hand-over, or move of a diskless node's vote, is
    /// pending.
    var hasRetired: Bool {
        switch role {
        case .successor, .predecessor: return false
        case .owner(let tenure):
            if !context.isDurable, tenure.changes.hasHeir { return false }
            return !tenure.handOver.isActive && tenure.handOver.successors.isEmpty
        default: return context.isDurable || !holdsVote || view.current == nil
        }
    }

    /// Describes for the operator which log entries were lost to damage; nil if none were.
    var loss: String? {
        log.lostEnd.map { "the log is unreadable from entry \(log.last.index + 1) on, and had \($0.index) entries" }
    }

    /// Describes the log that A2.KEYSPACE RECOVER would continue from, and what may be lost. Call once `PeerRepair` can
    /// copy no more.
    var recoveryAccount: RecoveryOutcome.Account {
        let last = log.last.index
        let owner = repair?.copiedNode.map { "node \($0)" } ?? "this node"
        let source = last == 0 ? "the restored snapshot" : "the log of \(owner), up to entry \(last)"
        var losses =
            loss.map { ["\($0.prefix(1).uppercased() + $0.dropFirst()): the writes from that entry on are lost"] } ?? []
        if let commit = view.latest?.report.commit, commit > last {
            losses.append("An owner had committed \(commit) entries, so the last \(commit - last) of them are lost")
        }
        let isLossCertain = !losses.isEmpty
        if let better = repair?.uncopiedLog {
            losses.append("Node \(better.node) has a log up to entry \(better.last.index), which could not be copied")
        }
        func isUnheard(_ voter: Voter) -> Bool {
            voter.id == log.id ? log.lostEnd != nil : repair?.intactVoters.contains(voter.id) != true
        }
        let configuration = view.configuration
        // During a change, an unheard owner may have committed with the old voters alone, or with the new ones.
        if [configuration.current, configuration.next].contains(where: { $0?.isCommitQuorum(isUnheard) == true }) {
            let nodes = Set(configuration.voters.filter(isUnheard).map(\.node)).sorted().map(String.init)
            let voters = nodes.count == 1 ? "voter on node" : "voters on nodes"
            losses.append(
                "The logs of the \(voters) \(nodes.joined(separator: ", ")) are out of reach, and any later writes "
                    + "that were acknowledged there are lost")
        }
        if let (report, node) = view.current, report.service != nil {
            losses.insert("Node \(node) is still the owner, so check that the quorum is really lost", at: 0)
        }
        let text = losses.isEmpty ? "No acknowledged write is lost" : losses.joined(separator: ". ")
        return RecoveryOutcome.Account(source: source, loss: text, isLossCertain: isLossCertain)
    }

    /// Whether the keyspace would lose a voter or its owner if this node left the cluster.
    var holdsVote: Bool {
        guard tenure == nil, let report = view.latest?.report else { return log.isVoter || tenure != nil }
        return report.configuration.contains(log.id) || !report.isConfigurationFinal && log.last.index > 0
    }

    /// Whether this node may delete its copy: the owner has long listed it as neither voter nor learner, and nothing is
    /// using the copy.
    var hasObsoleteCopy: Bool {
        guard log.last.index > 0 || log.lostEnd != nil, case .follower = role, let (report, _) = view.current,
            report.isConfigurationFinal,
            !report.hasCopy(on: context.node), report.commit >= log.last.index
        else { return false }
        return context.now - lastAccept > context.settings.retentionMilliseconds && log.isSynced
            && feed.isIdle && (feed.isReady || log.lacksMemory) && !draft.awaitsChunk && !view.hasPendingChanges
    }

    var status: KeyspaceStatus {
        let report = tenure?.report(isServing: feed.isServing) ?? view.current?.report
        let configuration = report?.configuration ?? view.configuration
        let lacksMemory = log.lacksMemory && tenure == nil && log.last.index > 0
        var voters =
            report?.voters
            ?? configuration.voters.map {
                let isUp = $0.node == context.node ? $0.id == log.id : context.isReachable($0.node)
                return KeyspaceStatus.VoterStatus(voter: $0, lagEntries: 0, isResponsive: isUp)
            }
        // A voter with a full disk or a damaged log still answers heartbeats, so only that voter knows that it cannot
        // vote.
        if log.isDiskFull || log.lostEnd != nil || lacksMemory,
            let own = voters.firstIndex(where: { $0.voter.id == log.id })
        {
            voters[own].isResponsive = false
        }
        let isLearner = log.last.index > 0 && report?.hasCopy(on: context.node) != false
        let passive: KeyspaceStatus.Role =
            configuration.contains(log.id) ? .follower : isLearner ? .learner : .forwarder
        return KeyspaceStatus(
            keyspace: log.keyspace, role: tenure != nil ? .owner : candidacy != nil ? .candidate : passive,
            owner: view.current.flatMap { $0.report.service == nil ? nil : $0.node },
            ballot: report?.ballot ?? log.promised, commit: max(report?.commit ?? 0, log.commit),
            applied: feed.position.index, snapshotIndex: log.outline.snapshotIndex, logBytes: log.outline.byteCount,
            configuration: configuration, voters: voters, learners: report?.learners ?? [], reloads: feed.reloadCount,
            takeovers: takeoverCount,
            handOvers: handOverCount, summary: tenure?.summary ?? view.latest?.report.summary ?? [],
            isDiskFull: log.isDiskFull, isDiskStalled: log.isDiskStalled, damage: loss ?? draft.damage,
            votingRight: context.votingRight, isCatchingUp: catchUpDeadline != nil,
            lacksMemory: lacksMemory,
            fullVoters: context.memory.fullPeers.filter { node in voters.contains { $0.voter.node == node } })
    }
}
