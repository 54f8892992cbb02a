/// Links until both sides trust each other, and what begins then.
import Base
import Commands
import Engine
import NodeState
import Replication

extension Replicator {
    /// How this node introduces itself: the name may have changed since the start.
    var identity: PeerIdentity {
        var identity = settings.identity
        identity.replica = replica
        identity.incarnation = incarnation
        return identity
    }

    func handshake(_ role: HandshakeRole) -> Handshake {
        var standing = HandshakeStanding(clusterID: formation.clusterID, horizon: horizon)
        standing.isUnsure = past.isUnsure
        standing.isJoining = formation.isJoining
        standing.hasAssignedID = !settings.isNodeNumberGiven
        standing.companions = companions
        return Handshake(role, identity: identity, nonce: newNonce(), standing: standing)
    }

    func newNonce() -> UInt128 { UInt128(random.next()) << 64 | UInt128(random.next()) }

    private var linksWithPeers: Bool { formation.isJoining || formation.isMember }

    /// The dialler's first message.
    func greet(_ link: PeerLink) {
        guard link.isUpstream else { return }
        guard linksWithPeers else { return introduce(link) }
        link.handshake = handshake(.dialler)
        if let hello = link.handshake.start() { link.send(hello) }
    }

    /// Nil where the cluster has no secret.
    func sealedConnection(_ role: HandshakeRole, _ place: LinkPlace) -> SealedConnection? {
        if settings.linkKey.isEmpty { return nil }
        var opening = LinkOpening(role, key: settings.linkKey, nonce: newNonce(), place: place)
        opening.otherKeys = settings.otherLinkKeys
        opening.demandsEncryption = settings.demandsEncryption
        return SealedConnection(opening)
    }

    public func encrypted(link number: Int, binding: [UInt8]) {
        links.first { $0.number == number }?.sealed?.bind(to: binding)
    }

    /// Takes what comes before both ends have proved that they know the secret.
    func open(_ link: PeerLink, _ sealed: SealedConnection, _ bytes: inout ByteBuffer, _ now: Moment) {
        while !link.isClosing, let step = sealed.takeOpening(&bytes) {
            switch step {
            case .send: continue
            case .opened: greet(link)
            case .refused(let refusal, let isTheirs, _):
                if refusal.code == .malformedMessage, !isTheirs {
                    logRefusal("refused a stranger: \(refusal.text)", &complaints.strangers, now)
                } else {
                    noteRefusal(refusal, isTheirs: isTheirs, isProved: false, link, now)
                }
                close(link, refusal.text, now)
            }
        }
    }

    /// No member's cut is later than this. Zero for a node that has never had a peer.
    var horizon: Stamp {
        guard hasEverMet else { return .zero }
        let latest = fences.stamps.map(\.tick).max() ?? 0
        // A clock that is refused has promised nothing.
        let trusted = clock.isRefused ? 0 : executor.context.pointee.nowMilliseconds
        let now = UInt64(max(trusted - Stamp.epochMilliseconds, 0))
        return Stamp(tick: max(latest, stability.cut.tick, now << Stamp.counterBits), replica: replica).asCut
    }

    var companions: [UInt128] {
        let met = peers.map(\.identity.incarnation) + onDisk.resumePoints.map(\.incarnation)
        // A node that has left hands out its old member table, and no data.
        let hasHeard =
            fences.stamps.contains { $0.replica.node != replica.node } || faults.contains(.namesUnheardMembers)
        return Set((hasHeard ? members.present.map(\.incarnation) : []) + met).subtracting([incarnation]).sorted()
    }

    /// What the handshake has to know of the other peers.
    private var facts: HandshakeFacts {
        var facts = HandshakeFacts(table: members)
        facts.holders = nodeIDs.holders(members)
        facts.linksWithPeers = linksWithPeers
        facts.connected = links.filter(\.isEstablished).compactMap(\.peer)
        facts.resumePoints = peers.compactMap { peer in
            peer.resumePosition.map {
                HandshakeFacts.ResumePoint(
                    peer.identity.replica, incarnation: peer.identity.incarnation, position: $0)
            }
        }
        // The disk may have resume points of peers that this run has not met.
        facts.resumePoints += onDisk.resumePoints.filter { peer($0.replica) == nil }
        return facts
    }

    func advance(_ link: PeerLink, _ message: LinkMessage, _ now: Moment) {
        // The node may have joined a cluster since it accepted the connection.
        if case .hello = message, link.handshake.awaitsHello { link.handshake = handshake(.acceptor) }
        let dialled = link.handshake.dialled
        let hasProved = link.sealed != nil || dialled != nil
        switch link.handshake.receive(message, facts) {
        case .send(let answer): link.send(answer)
        case .unrelated: introduce(link)
        case .introduced(let theirs): receive(theirs, link, now)
        case .established(let peer, let welcome): establish(link, peer, welcome, now)
        case .refused(let refusal, let isTheirs, let answer):
            if let answer { link.send(answer) }
            if !isTheirs, refusal.code == .oneself, case .hello(let hello) = message {
                return noteOneself(hello, link, now)
            }
            if isTheirs, let dialled { noteShutOut(by: refusal, from: dialled.replica, now) }
            noteRefusal(refusal, isTheirs: isTheirs, isProved: hasProved, link, now)
            close(link, refusal.text, now)
            guard isTheirs, dialled != nil else { return }
            if refusal.code == .nameUsed { noteFork(refusal) }
            if refusal.code == .idTaken, formation.isJoining { giveUpCluster(because: refusal.text, now) }
        }
    }

    /// An address that we dial is our own: the hello that has come is one of ours. The other end of that link will only
    /// hear that it is refused, which any stranger could say.
    private func noteOneself(_ hello: Hello, _ link: PeerLink, _ now: Moment) {
        for other in links where other.handshake.nonce == hello.nonce {
            if let target = other.target { targets[target].finding = .thisNode }
        }
        close(link, "it is this node", now)
    }

    /// What comes before a proof is a reason to dial again later, and nothing more.
    func noteRefusal(
        _ refusal: Refusal, isTheirs: Bool, isProved: Bool, _ link: PeerLink, _ now: Moment
    ) {
        if refusal.code == .oneself, let target = link.target, targets[target].isSelf {
            // Another node may be there one day.
            targets[target].nextDialMilliseconds =
                now.monotonicMilliseconds + targets[target].backoff.refused(&random)
            return
        }
        counters.refusals &+= 1
        // Before the proofs a refusal names no node.
        let text = link.sealed?.isOpen == false ? "\(link.place): \(refusal.text)" : refusal.text
        guard let target = link.target else {
            return logRefusal("refused a peer: \(text)", &complaints.refusedPeers, now)
        }
        let isDuplicate = isTheirs && isProved && refusal.code == .duplicateNode
        if !link.isIntroduced { targets[target].finding = isDuplicate ? .refusesAsDuplicate : .nothingWrong }
        if isDuplicate { noteTakenName() }
        // Our own former self goes away by itself, and a link kept down comes up.
        let isPassing = refusal.code == .duplicateNode || refusal.code == .busy
        let delay = isPassing ? targets[target].backoff.failed(&random) : targets[target].backoff.refused(&random)
        targets[target].nextDialMilliseconds = now.monotonicMilliseconds + delay
        complain(target, isTheirs ? "a peer refuses this node: \(text)" : text)
    }

    private func establish(_ link: PeerLink, _ peer: EstablishedPeer, _ welcome: LinkMessage?, _ now: Moment) {
        let replica = peer.identity.replica
        if let reason = reasonAgainst(peer, link, now) {
            link.send(.refuse(Refusal(.busy, reason)))
            return close(link, reason, now)
        }
        meet(peer.identity, now)
        startCountingPartitions()
        if let former = link.isUpstream ? self.peer(replica)?.upstream : self.peer(replica)?.downstream,
            let old = self.link(former)
        {
            // The peer has come back before we noticed that it was gone, or has two addresses. Both sides keep the
            // newer one.
            close(old, "a newer link", now)
        }
        if let welcome { link.send(welcome) }
        link.peer = peer.identity
        change(replica) {
            if link.isUpstream { $0.upstream = link.number } else { $0.downstream = link.number }
        }
        if let target = link.target {
            targets[target].replica = replica
            if targets[target].refusesAsDuplicate { askAgain(now) }
            targets[target].finding = .nothingWrong
            targets[target].complaint = ""
        }
        detector.heard(from: replica, now)
        standing.forgetFarewell(of: replica)
        announce(peer.identity, now)
        // A node whose disk names no peer asks none after a crash.
        keepMembers()
        if link.isUpstream {
            startSending(link, resume: peer.resume, now)
        } else {
            startReceiving(link, resume: peer.resume)
            dialAtOnce(peer.identity, now)
        }
        log(.notice, "linked \(link.isUpstream ? "to" : "from") \(describe(peer.identity))")
    }

    private func reasonAgainst(_ peer: EstablishedPeer, _ link: PeerLink, _ now: Moment) -> String? {
        let node = peer.identity.replica.node
        if policies.isDown(node) { return "links with node \(node) are kept down" }
        // The last message of a dead process may arrive after its successor has joined. A live process dials again.
        if members.hasRival(of: peer.identity, since: link.tableAtOpening), !faults.contains(.acceptsLateHandshake) {
            return "another process has joined as node \(node) during this handshake"
        }
        // A joiner writes later than the cluster's cuts: not at a time that is an hour away.
        guard !hasEverMet, peer.horizon > latestFollowed(now) else { return nil }
        let lead = (peer.horizon.unixMilliseconds - now.unixMilliseconds) / 1000
        let reason =
            "the clock of \(describe(peer.identity)), or of its cluster, is \(lead) seconds ahead of this node's: set the "
            + "one that is wrong right (chronyc makestep, timedatectl set-ntp true); until then they do not link"
        logRefusal(reason, &complaints.refusedPeers, now)
        return reason
    }

    /// Notes the peer. A new incarnation of a known replica has nothing of what the former had.
    private func meet(_ identity: PeerIdentity, _ now: Moment) {
        guard let index = peers.firstIndex(where: { $0.identity.replica == identity.replica }) else {
            let position = peers.firstIndex { $0.identity.replica > identity.replica } ?? peers.count
            var peer = Peer(identity: identity)
            peer.resumePosition = facts.resumePoint(of: identity)
            peers.insert(peer, at: position)
            return
        }
        if peers[index].identity.incarnation != identity.incarnation {
            peers[index].resumePosition = nil
            peers[index].resumeOnDisk = nil
            onDisk.resumePoints.removeAll { $0.replica == identity.replica }
            // What the former lost will not come, and what is held behind it must not be applied by chance: the new one
            // is asked what it knows of its past.
            held.removeAll(origin: identity.replica)
            node.acknowledgements.forget(node: identity.replica.node)
        }
        peers[index].identity = identity
    }
}
