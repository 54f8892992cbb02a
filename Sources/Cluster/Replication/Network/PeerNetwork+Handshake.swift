/// The handshake of a link: both ends prove the secret, state who they are and check that they belong together.
import A2Backlog
import A2Base
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

extension PeerNetwork {
    /// This node's identity in handshakes. Its replica may have changed since startup.
    var identity: PeerIdentity {
        var identity = settings.identity
        identity.replica = replica
        identity.node = nodeID
        identity.incarnation = incarnation
        return identity
    }

    func handshake(_ role: HandshakeRole, helper: UInt8? = nil) -> Handshake {
        var profile = HandshakeProfile(clusterID: formation.clusterID)
        profile.helper = helper
        profile.isJoining = formation.isJoining
        profile.hasAssignedID = !settings.isNodeNumberGiven
        profile.isDurable = node.backlog.log != nil
        profile.companions = peers.map(\.identity.incarnation) + storedResumePoints.map(\.incarnation)
        data.describe(&profile)
        profile.companions = Set(profile.companions).subtracting([incarnation]).sorted()
        let nonce = runs.id == nil ? newNonce() : Hello.nonceAnnouncingRuns(UInt64(truncatingIfNeeded: newNonce()))
        return Handshake(role, identity: identity, nonce: nonce, profile: profile, protocols: spokenProtocols)
    }

    var spokenProtocols: ClosedRange<UInt8> { format.level.peerProtocol...settings.readableLevel.peerProtocol }

    /// A random nonce from the system's entropy, because a stranger who sees nonces could predict the seeded generator
    /// from them. That generator is mixed in only to keep the nonces distinct in simulations without entropy.
    func newNonce() -> UInt128 {
        let entropy = node.process.secretBytes(16).reduce(UInt128(0)) { $0 << 8 | UInt128($1) }
        return entropy ^ (UInt128(random.next()) << 64 | UInt128(random.next()))
    }

    var linksWithPeers: Bool { formation.isJoining || formation.isMember }

    /// Sends the dialler's first message.
    func greet(_ link: PeerLink) {
        if let target = directLinks.dialled[link.number] {
            return greetDirect(target.node, for: target.purpose, on: link)
        }
        if let request = link.tunnelRequest {
            return greetDirect(request.helper, destination: request.destination, on: link)
        }
        if case .made(let node) = link.standby { return greetDirect(node, destination: nodeID, on: link) }
        guard link.isUpstream else { return }
        guard linksWithPeers else { return introduce(link) }
        link.handshake = handshake(.dialler, helper: link.helper)
        if let hello = link.handshake.start() { link.send(hello) }
    }

    /// Creates the authentication layer for a new link; nil if the cluster has no secret. `secretChoice` selects which
    /// of the accepted secrets to prove.
    func sealedConnection(_ role: HandshakeRole, _ place: LinkPlace, secretChoice: Int = 0) -> SealedConnection? {
        if settings.trust.secretKeys.isEmpty { return nil }
        // A waiting node needs the promise of members that have joined since its invitation, whose keys it learns only
        // with the data. It exchanges nothing but introductions, so the secret is enough.
        var trust = settings.trust
        if formation.isWaiting { trust.demandsInvitation = false }
        trust.secretKeys.swapAt(0, secretChoice % trust.secretKeys.count)
        var opening = LinkOpening(role, trust: trust, nonce: newNonce(), place: place)
        opening.demandsEncryption = settings.demandsEncryption
        return SealedConnection(opening)
    }

    func adopt(_ trust: LinkTrust) {
        settings.trust = trust
        directLinks.notePolicyChange()
        for link in links where link.isEstablished && !isAdmitted(link) { close(link) }
    }

    private func isAdmitted(_ link: PeerLink) -> Bool {
        guard let sealed = link.sealed else { return true }
        return sealed.credentials.map(settings.trust.verdict) == .admitted
    }

    /// Answers a node whose key was revoked, only so that it learns of its removal. Nothing that it says is recorded.
    private func turnAway(_ link: PeerLink, _ message: LinkMessage, _ now: Moment) {
        guard link.handshake.role == .acceptor, link.sealed?.credentials.map(settings.trust.verdict) == .revoked
        else { return close(link) }
        switch link.handshake.receive(message, facts) {
        case .send(let challenge): return link.send(challenge)
        case .introduced(let theirs) where members.isRetired(name: theirs.identity.name):
            introduce(link, to: theirs.identity.name)
        case .refused(_, _, let answer): if let answer { link.send(answer) }
        case .established, .introduced, .unrelated:
            let text = "the key of the connecting node was revoked: it needs the command that 'a2 cluster add' prints"
            link.send(.refuse(Refusal(.expelled, text)))
        }
        logRefusal("refused \(link.place), whose key was revoked: stop that node", &complaints.refusedPeers, now)
        close(link)
    }

    public func encrypted(link number: Int, binding: [UInt8]) {
        links.first { $0.number == number }?.sealed?.bind(to: binding)
    }

    /// Handles input until both ends have authenticated.
    func open(_ link: PeerLink, sealed: SealedConnection, bytes: inout ByteBuffer, now: Moment) {
        while !link.isClosing, let step = sealed.takeOpening(&bytes) {
            switch step {
            case .send: continue
            case .opened: greet(link)
            case .refused(let refusal, let isTheirs, _):
                if refusal.code == .malformedMessage, !isTheirs {
                    logRefusal(
                        "refused an unauthenticated connection: \(refusal.text)", &complaints.unauthenticated, now)
                } else {
                    noteRefusal(refusal, isTheirs: isTheirs, isProved: false, link, now)
                }
                close(link)
            }
        }
    }

    /// The cluster state that a handshake needs: the members, links, holding and resume points.
    var facts: HandshakeFacts {
        var facts = HandshakeFacts(table: members)
        facts.holders = nodeIDs.holders(members)
        facts.linksWithPeers = linksWithPeers
        facts.isAlone = !hasEverMet
        if holdings.isAnnouncing { facts.holding = holdings.own }
        if holdings.isSpread { facts.soleCopyCounts = soleCopyCounts }
        facts.connected = links.filter(\.isEstablished).compactMap(\.peer)
        facts.resumePoints = peers.compactMap { peer in
            (peer.resumeWithGaps ?? peer.resumePosition).map {
                HandshakeFacts.ResumePoint(
                    peer.identity.replica, incarnation: peer.identity.incarnation, position: $0)
            }
        }
        // The disk may have resume points of peers that this run has not met.
        facts.resumePoints += storedResumePoints.filter { peer($0.replica) == nil }
        return facts
    }

    /// By node id, the number of partitions that only that member holds. Lists only members without a link, since a new
    /// process can replace only such a member.
    private var soleCopyCounts: [UInt8: Int] {
        let view = node.cluster.holdings.view
        var counts: [UInt8: Int] = [:]
        for member in members.present where member.node != nodeID && downstream(from: member.replica) == nil {
            if case let count = view.partitionsHeldOnly(by: member.node).count, count > 0 {
                counts[member.node] = count
            }
        }
        return counts
    }

    func advance(_ link: PeerLink, _ message: LinkMessage, _ now: Moment) {
        guard formation.isWaiting || isAdmitted(link) else { return turnAway(link, message, now) }
        if case .direct(let greeting) = message { return receive(greeting, link) }
        guard directLinks.dialled[link.number] == nil, link.tunnelRequest == nil, link.standby == nil else {
            return close(link)
        }
        // The node may have joined a cluster since it accepted the connection.
        if case .hello(let hello) = message, link.handshake.awaitsHello {
            link.handshake = handshake(.acceptor)
            link.helper = hello.profile.helper
        }
        if case .challenge(let challenge) = message { link.isPeerDurable = challenge.profile.isDurable }
        if case .runs(let statement) = message { return receive(statement, link, now) }
        if case .firstMembers(let rows) = message { return formation.isJoining ? collect(rows, link) : close(link) }
        guard checkRuns(before: message, link, now) else { return }
        let dialled = link.handshake.dialled
        let challenged = link.handshake.challenged
        let hasProved = link.sealed != nil || dialled != nil
        switch link.handshake.receive(message, facts) {
        case .send(let answer): send(answer, to: message, link, now)
        case .unrelated: introduce(link)
        case .introduced(let theirs): receive(theirs, link, now)
        case .established(let peer, let welcome): establish(link, peer: peer, welcome: welcome, now: now)
        case .refused(let refusal, let isTheirs, let answer):
            if let answer { link.send(answer) }
            if !isTheirs, refusal.code == .oneself, case .hello(let hello) = message {
                return noteOneself(hello, link, now)
            }
            if !isTheirs, refusal.code == .expelled, let challenged, !facts.knows(challenged) {
                counters.outsiderContacts &+= 1
                counters.outsider = challenged.label
            }
            if isTheirs, let dialled { noteShutOut(by: refusal, from: dialled.replica, now) }
            noteRefusal(refusal, isTheirs: isTheirs, isProved: hasProved, link, now)
            close(link)
            guard isTheirs, dialled != nil else { return }
            if refusal.code == .nameUsed { noteFork(refusal) }
            if refusal.code == .otherRunAlive { noteOtherRun(refusal) }
            if refusal.code == .idTaken, formation.isJoining { notify(.mustStartOver(reason: refusal.text)) }
        }
    }

    /// Sends the challenge or the consent, after the messages that have to precede it.
    private func send(_ answer: LinkMessage, to message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        if case .hello(let hello) = message {
            if hello.announcesRuns { sendRuns(to: hello.identity, on: link) }
            brief(hello.identity, hello.profile, highestProtocol: hello.highestProtocol, on: link)
        } else if case .challenge(let challenge) = message {
            // The clocks are compared only at a node's first contact, and a briefing counts as one.
            if !link.arrivingMembers.isEmpty,
                let reason = reasonAgainstClock(of: challenge.identity, horizon: challenge.profile.horizon, now)
            {
                return refuse(link, asBusy: reason)
            }
            guard takeBriefing(link, now) else { return }
            brief(challenge.identity, challenge.profile, highestProtocol: challenge.protocolVersion, on: link)
        }
        link.send(answer)
    }

    private func refuse(_ link: PeerLink, asBusy reason: String) {
        link.send(.refuse(Refusal(.busy, reason)))
        close(link)
    }

    /// Checks the peer's runs for a clone or a rollback before a handshake message is handled. Returns false, having
    /// refused the peer and closed the link, if the handshake must not go on.
    private func checkRuns(before message: LinkMessage, _ link: PeerLink, _ now: Moment) -> Bool {
        let peer: PeerIdentity? =
            switch message {
            case .challenge(let challenge) where link.isUpstream && challenge.profile.clusterID == formation.clusterID:
                challenge.identity
            case .consent: link.handshake.challenged
            case .welcome: link.handshake.dialled
            default: nil
            }
        guard let peer else { return true }
        let refusal = objection(toRunOf: peer, on: link)
        if case .challenge = message, link.runs != nil { sendRuns(to: peer, on: link) }
        guard let refusal else { return true }
        link.send(.refuse(refusal))
        if !runs.standing.isExcluded { noteRefusal(refusal, isTheirs: false, isProved: true, link, now) }
        close(link)
        return false
    }

    /// This node has dialled its own address and received its own hello. Mark the target here, because the dialling end
    /// sees only a refusal, which any unauthenticated host could send.
    private func noteOneself(_ hello: Hello, _ link: PeerLink, _ now: Moment) {
        for other in links where other.handshake.nonce == hello.nonce {
            if let target = other.target { targets[target].finding = .thisNode }
        }
        close(link)
    }

    /// Logs a refused handshake and schedules the next dial. `isTheirs` means that the other end refused, and
    /// `isProved` that it had authenticated. A refusal before authentication only causes a later redial.
    func noteRefusal(
        _ refusal: Refusal, isTheirs: Bool, isProved: Bool, _ link: PeerLink, _ now: Moment
    ) {
        if refusal.code == .oneself, let target = link.target, targets[target].isSelf {
            // Another node may have this address later.
            targets[target].nextDial =
                now.monotonic + targets[target].backoff.refused(&random)
            return
        }
        if refusal.code == .probingOtherRun {
            // This refusal is a normal part of a restart after a power failure, so it is not logged.
            guard let target = link.target else { return }
            targets[target].nextDial = now.monotonic + settings.timing.dialMillisecondsMin
            guard isTheirs, isProved else { return }
            targets[target].finding = .refusesAsDuplicate
            targets[target].complaint = refusal.text
            return
        }
        counters.refusals &+= 1
        // Before authentication a refusal names no node.
        let text = link.sealed?.isOpen == false ? "\(link.place): \(refusal.text)" : refusal.text
        guard let target = link.target else {
            let message = isTheirs ? "a peer refused the link: \(text)" : "refused a peer: \(text)"
            return logRefusal(message, &complaints.refusedPeers, now)
        }
        let isDuplicate = isTheirs && isProved && refusal.code == .duplicateNode
        if !link.isIntroduced { targets[target].finding = isDuplicate ? .refusesAsDuplicate : .nothingWrong }
        if isDuplicate { notify(.duplicateDetected) }
        // These refusals are transient: this node's previous process times out, and a link that is kept down comes up.
        var isPassing = refusal.code == .duplicateNode || refusal.code == .busy
        if refusal.code == .secretWrong, isTheirs, settings.trust.secretKeys.count > 1 {
            probe("a dial tries another secret")
            targets[target].secretChoice += 1
            isPassing = true
        }
        let delay = isPassing ? targets[target].backoff.failed(&random) : targets[target].backoff.refused(&random)
        targets[target].nextDial = now.monotonic + delay
        complain(target, isTheirs ? "a peer refused the link: \(text)" : text)
    }

    private func establish(_ link: PeerLink, peer: EstablishedPeer, welcome: LinkMessage?, now: Moment) {
        let replica = peer.identity.replica
        if let reason = reasonAgainst(peer, link, now) { return refuse(link, asBusy: reason) }
        guard takeBriefing(link, now) else { return }
        meet(peer.identity, now)
        notify(.peerMet)
        if let former = link.isUpstream ? self.peer(replica)?.upstream : self.peer(replica)?.downstream,
            let old = self.link(former)
        {
            // The peer reconnected before the failure was noticed, or has two addresses. Both sides keep the newer
            // link.
            close(old)
        }
        if let welcome { link.send(welcome) }
        link.peer = peer.identity
        link.protocolVersion = peer.protocolVersion
        restateRuns(on: link)
        noteLinkedRun(link)
        if let holding = peer.holding {
            if link.isUpstream { link.sending.filter.adopt(holding, number: 1) }
            link.receiving.question.sentNumber = 1
        }
        change(replica) {
            if link.isUpstream { $0.upstream = link.number } else { $0.downstream = link.number }
        }
        if let target = link.target {
            targets[target].peer = peer.identity
            noteHelper(link.helper, of: peer.identity, now)
            if targets[target].refusesAsDuplicate { notify(.duplicateGone) }
            targets[target].finding = .nothingWrong
            targets[target].complaint = ""
        }
        detector.heard(from: replica, now)
        detector.noteLinked(with: replica)
        membership.forgetNotice(of: replica)
        announce(peer.identity, now)
        // Persist the peer now: a node whose disk lists no peer asks none after a crash.
        keepMembers()
        if nodeIDs.fulfil(peer.identity.node) { keepCluster() }
        if link.isUpstream {
            link.sendChanges(members)
        } else {
            dialAtOnce(peer.identity, now)
        }
        notify(.linkEstablished(link, resume: peer.resume))
        log(.notice, "linked \(link.isUpstream ? "to" : "from") \(peer.identity.logName)")
    }

    private func reasonAgainst(_ peer: EstablishedPeer, _ link: PeerLink, _ now: Moment) -> String? {
        let node = peer.identity.node
        if policies.forbids(node, helper: link.helper) { return "A2.LINK has disabled the links with node \(node)" }
        if peer.protocolVersion < format.level.peerProtocol {
            return "the format level has risen during this handshake"
        }
        if hasMissedExpulsion(peer.identity, link) { return "a node was expelled during this handshake" }
        // The last message of a dead process may arrive after its successor has joined. A live process dials again.
        if members.hasRival(of: peer.identity, since: link.tableAtOpening), !faults.contains(.acceptsLateHandshake) {
            return "another process has joined as node \(node) during this handshake"
        }
        return reasonAgainstClock(of: peer.identity, horizon: peer.horizon, now)
    }

    /// A joiner must stamp its writes after the cluster's cuts, so it refuses cuts that are far ahead of its clock.
    private func reasonAgainstClock(of peer: PeerIdentity, horizon: Stamp, _ now: Moment) -> String? {
        guard !hasEverMet, isTooFarAhead(horizon, now) else { return nil }
        let lead = (horizon.unixMilliseconds - now.unixMilliseconds) / 1000
        let reason =
            "the clock of \(peer.logName), or of its cluster, is \(lead) seconds ahead of this node's. "
            + "The link is refused until the wrong clock is corrected \(ClockRefusal.remedy)"
        logRefusal(reason, &complaints.refusedPeers, now)
        return reason
    }

    /// Registers the peer. A new incarnation of a known replica has none of the previous one's data.
    private func meet(_ identity: PeerIdentity, _ now: Moment) {
        guard let index = peers.firstIndex(where: { $0.identity.replica == identity.replica }) else {
            let position = peers.firstIndex { $0.identity.replica > identity.replica } ?? peers.count
            var peer = Peer(identity: identity)
            peer.resumePosition = facts.resumePoint(of: identity)
            peers.insert(peer, at: position)
            return
        }
        if peers[index].identity.incarnation != identity.incarnation {
            forgetResumePoint(of: identity.replica)
            notify(.peerReplaced(identity))
        }
        peers[index].identity = identity
    }

    // MARK: resume points

    /// Persists how far each peer's backlog is durable here, once a second if it has advanced.
    func keepResumePoints(_ now: Moment) {
        guard now.monotonic >= nextResumePoints else { return }
        nextResumePoints = now.monotonic + 1000
        noteRuns()
        guard node.backlog.log != nil else { return }
        let points = resumePoints { $0.resumeOnDisk }
        guard points != storedResumePoints else { return }
        storedResumePoints = points
        actions.append(.noteResumePoints(points, onceSynced: false))
    }

    /// Persists the final resume points, which become valid once the log is synced to its end.
    func keepLastResumePoints() {
        guard node.backlog.log != nil else { return }
        noteRuns()
        actions.append(.noteResumePoints(resumePoints { $0.resumePosition }, onceSynced: true))
    }

    private func resumePoints(_ position: (Peer) -> UInt64?) -> [HandshakeFacts.ResumePoint] {
        var points = storedResumePoints
        for peer in peers {
            guard let position = position(peer) else { continue }
            points.removeAll { $0.replica == peer.identity.replica }
            points.append(
                HandshakeFacts.ResumePoint(
                    peer.identity.replica, incarnation: peer.identity.incarnation, position: position))
        }
        return points
    }

    func forgetResumePoint(of replica: Replica) {
        change(replica) {
            $0.resumePosition = nil
            $0.resumeWithGaps = nil
            $0.resumeOnDisk = nil
        }
        storedResumePoints.removeAll { $0.replica == replica }
    }
}
