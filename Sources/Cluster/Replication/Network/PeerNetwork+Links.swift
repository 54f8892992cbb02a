/// The life of a link from dial to close, and the decoding of its messages.
import A2Base
import A2Commands
import A2Membership
import A2NodeState
import A2PeerWire

extension PeerNetwork {
    func addTarget(_ address: PeerAddress) {
        guard address != settings.advertise, !targets.contains(where: { $0.address == address }) else { return }
        let target = DialTarget(
            address: address, isSeed: settings.seeds.contains(address),
            backoff: Backoff(
                millisecondsMin: settings.timing.dialMillisecondsMin,
                millisecondsMax: settings.timing.dialMillisecondsMax))
        // Reuse a stale slot, so that nodes that keep changing addresses do not grow the list.
        if let place = targets.firstIndex(where: { !$0.isSeed && $0.state == .waiting && isDeserted($0) }) {
            targets[place] = target
        } else {
            targets.append(target)
        }
    }

    func dialDueTargets(_ now: Moment) {
        for index in targets.indices where targets[index].state == .waiting {
            let target = targets[index]
            guard target.nextDial <= now.monotonic, isWorthDialling(target) else { continue }
            targets[index].state = .dialling
            actions.append(.dial(target: index, address: target.address))
        }
    }

    var nextDial: MonotonicTime {
        targets.lazy.filter { $0.state == .waiting && self.isWorthDialling($0) }.map(\.nextDial).min()
            ?? .distantFuture
    }

    func isWorthDialling(_ target: DialTarget) -> Bool {
        if isGone, !formation.isDeparted { return false }
        guard let identity = target.peer else { return target.isSeed || !isDeserted(target) }
        // Do not dial a second address of a peer to which this node already has a direct link.
        if let peer = peer(identity.replica), peer.identity.node == identity.node, peer.upstream != nil,
            tunnels.helpers[identity.node] == nil
        {
            return false
        }
        return !policies.isDown(identity.node) && !isDeserted(target)
    }

    /// This node has left or was expelled, so no member would link with it.
    var isGone: Bool { members.entry(of: replica, incarnation: incarnation)?.status.isGone == true }

    /// Whether the row belongs to this node, under any replica id.
    func isOurs(_ entry: MemberEntry) -> Bool {
        entry.node == nodeID && Incarnation.isOfOneDirectory(entry.incarnation, incarnation)
    }

    /// Where to open further connections to the peer of an upstream link that has no helper.
    ///
    /// The link may have been dialled under a name that is not the peer's own, such as a seed or the stale name of another
    /// member. That name can lead elsewhere by now, and the peer's own may be out of this node's reach.
    func ownAddress(ofPeerOn link: PeerLink) -> PeerAddress? {
        guard let dialled = link.target.map({ targets[$0].address }) else { return nil }
        return dialled == link.peer?.address ? dialled : link.socketAddress ?? dialled
    }

    /// Makes the dials to a peer due now, without their backoff. Call when it has connected to this node, and so is up.
    func dialAtOnce(_ identity: PeerIdentity, _ now: Moment) {
        for index in targets.indices
        where targets[index].replica == identity.replica || targets[index].address == identity.address {
            // Record the address's new node. Otherwise the target would count as a second address of its former node,
            // and not be dialled.
            if let former = targets[index].peer, former.node != identity.node, targets[index].state == .waiting {
                targets[index].peer = identity
            }
            targets[index].nextDial = min(
                targets[index].nextDial, now.monotonic)
        }
    }

    /// Whether the address is no longer worth dialling: no present member has it, and it is not a seed that has yet to
    /// appear in the member table. A node that continues under a new replica id keeps its address in use.
    func isDeserted(_ target: DialTarget) -> Bool {
        if members.present.contains(where: { $0.address == target.address }) { return false }
        // Keep the addresses that are being polled until the first member table has arrived.
        if !formation.isMember, !hasEverMet, formation.addresses.contains(target.address) { return false }
        return !target.isSeed || members.entries.contains { $0.address == target.address }
    }

    public func dialFailed(target index: Int, reason: String, _ now: Moment) {
        setClock(now)
        if let node = Standbys.node(ofTarget: index) {
            standbys.dialling.remove(node)
            return delayStandbys(to: node, now)
        }
        tunnels.dialling[index] = nil
        if index >= Tunnels.targetOffset { return }
        if let direct = DirectLinks.target(numbered: index) { return directLinks.retry(direct, &random, now) }
        let delay = targets[index].backoff.failed(&random)
        targets[index].state = .waiting
        targets[index].finding = .unreachable
        targets[index].nextDial = now.monotonic + delay
        if formation.isWaiting { formation.note(nil, from: targets[index].address) }
        complain(
            index,
            "cannot reach the peer at \(targets[index].address), retrying: \(reason). "
                + "Check that it runs and that its peer port is reachable")
    }

    func complain(_ index: Int, _ text: String) {
        guard targets[index].complaint != text else { return }
        targets[index].complaint = text
        log(.warning, text)
    }

    /// Call when a dial for `target` has connected. `socket` is the other end of the connection, "ip:port".
    public func dialled(target: Int, link number: Int, socket: String = "", _ now: Moment) {
        setClock(now)
        let helper = tunnels.agreed.removeValue(forKey: number)?.helper
        let request = helper == nil ? tunnels.dialling.removeValue(forKey: target) : nil
        let standbyFor = Standbys.node(ofTarget: target)
        if let standbyFor { standbys.dialling.remove(standbyFor) }
        let direct = DirectLinks.target(numbered: target)
        var index: Int?
        let address: String
        if let member = request?.helper ?? direct?.node ?? standbyFor {
            address = upstreams.first { $0.peer?.node == member }?.place ?? socket
            if let direct, request == nil { directLinks.noteDialled(direct, link: number) }
        } else {
            let found = target % Tunnels.targetOffset
            if helper == nil { targets[found].state = .connected }
            if targets[found].isUnreachable { targets[found].finding = .nothingWrong }
            index = found
            address = targets[found].address.description
        }
        let link = PeerLink(
            number: number, target: index, place: address, handshake: handshake(.dialler),
            sealed: sealedConnection(
                .dialler, LinkPlace(name: address, socket: socket),
                secretChoice: index.map { targets[$0].secretChoice } ?? 0), tableVersion: members.version,
            now)
        link.socketAddress = try? PeerAddress(socket)
        link.tunnelRequest = request
        link.helper = helper
        link.standby = standbyFor.map { .made(to: $0) }
        insert(link)
        if let sealed = link.sealed { return sealed.start() }
        greet(link)
    }

    private func insert(_ link: PeerLink) {
        links.insert(link, at: links.lastIndex { $0.number < link.number }.map { $0 + 1 } ?? 0)
    }

    /// Call for an incoming connection. `from` is the other end's address, for the log; `socket` is this end,
    /// "ip:port".
    public func accepted(link number: Int, from: String, socket: String = "", _ now: Moment) {
        setClock(now)
        let sealed = sealedConnection(.acceptor, LinkPlace(name: settings.advertise.description, socket: socket))
        insert(
            PeerLink(
                number: number, target: nil, place: from, handshake: handshake(.acceptor), sealed: sealed,
                tableVersion: members.version, now))
    }

    public func closed(link number: Int, reason: String, _ now: Moment) {
        setClock(now)
        take(.closed(link: number), now)
        if let request = tunnels.agreed.removeValue(forKey: number) { abandon(request, now) }
        guard let index = links.firstIndex(where: { $0.number == number }) else { return }
        let link = links.remove(at: index)
        forget(link)
        if let request = link.tunnelRequest { abandon(request, now) }
        if case .made(let node) = link.standby,
            now.monotonic - link.openedAt < settings.timing.tunnelMilliseconds
        {
            delayStandbys(to: node, now)
        }
        if let target = link.target, link.helper == nil {
            targets[target].state = .waiting
            if formation.isWaiting, !link.isIntroduced { formation.note(nil, from: targets[target].address) }
            // A link that broke right after connecting is no success, or it would be redialled in a tight loop.
            let age = now.monotonic - link.openedAt
            if link.peer != nil, age > settings.timing.dialMillisecondsMax { targets[target].backoff.succeeded() }
            if targets[target].nextDial <= now.monotonic {
                let delay = targets[target].backoff.failed(&random)
                targets[target].nextDial = now.monotonic + delay
            }
        }
        if let peer = link.peer, !link.isClosing {
            log(
                .warning,
                "lost the link \(link.isUpstream ? "to" : "from") \(peer.logName), waiting to reconnect: \(reason). "
                    + "If this repeats, check the network and that node's log")
        }
    }

    /// Removes the link from its peer's record and raises `linkClosed`. Runs when this node closes the link, and again
    /// when its connection is gone.
    private func forget(_ link: PeerLink) {
        var wasCurrent = false
        if let identity = link.peer {
            change(identity.replica) { peer in
                wasCurrent = peer.upstream == link.number || peer.downstream == link.number
                guard wasCurrent else { return }
                if link.isUpstream { peer.upstream = nil } else { peer.downstream = nil }
                peer.bytesSent &+= link.bytesSent
                peer.bytesReceived &+= link.bytesReceived
            }
        }
        notify(.linkClosed(link, wasCurrent: wasCurrent))
    }

    /// Closes a link from this side, for a reason that has been logged or need not be.
    func close(_ link: PeerLink) {
        guard !link.isClosing else { return }
        link.isClosing = true
        actions.append(.close(link: link.number))
        forget(link)
    }

    /// Removes a link without closing its connection, which continues as a tunnel or a direct link.
    func detach(_ link: PeerLink) {
        link.isClosing = true
        links.removeAll { $0 === link }
    }

    /// Closes a link after a protocol violation.
    func fail(_ link: PeerLink, _ reason: String) {
        guard !link.isClosing else { return }
        log(
            .error,
            "protocol error, closing the link with \(link.peer?.logName ?? link.place): it sent \(reason). "
                + "If this repeats, check the network and the versions of both nodes"
        )
        link.send(.refuse(Refusal(.malformedMessage, reason)))
        close(link)
    }

    /// Closes silent links, and handshakes that have timed out.
    func dropSilent(_ now: Moment) {
        for link in links where !link.isClosing {
            let silence = now.monotonic - link.lastHeard
            if link.peer == nil {
                let age = now.monotonic - link.openedAt
                guard age > settings.timing.handshakeMilliseconds else { continue }
                close(link)
                // Forget that the member refused this node as a duplicate: now that it is silent, that refusal would
                // delay this node's start for ever.
                if let target = link.target, targets[target].refusesAsDuplicate {
                    targets[target].finding = .unreachable
                }
            } else if silence > settings.timing.linkSilenceMilliseconds, let peer = link.peer {
                let advice =
                    link.wasPausedForLog
                    ? "This node stopped reading because its log is behind, or it is at memory-limit. If this "
                        + "repeats, check this node's disk and memory"
                    : "If this repeats, check the network and that node's load"
                log(
                    .warning, "no data from \(peer.logName) for \(silence) ms: closing the link to reconnect. \(advice)"
                )
                close(link)
            }
        }
    }

    func noteLife(of link: PeerLink, _ now: Moment) {
        link.lastHeard = now.monotonic
        link.wasPausedForLog = false
        if let peer = link.peerReplica { detector.heard(from: peer, now) }
    }

    /// Whether the link has completed its handshake, in which the other end proves that it belongs to the cluster.
    public func isProved(link number: Int) -> Bool { link(number)?.peer != nil }

    /// Call when the host has tried to send a link's output, and the connection has accepted `byteCount` bytes.
    public func noteSent(link number: Int, byteCount: Int, _ now: Moment) {
        guard let link = link(number) else { return }
        link.bytesSent &+= UInt64(byteCount)
        // Blocked output has drained, so the other end is alive, however long its answer takes.
        if link.waitsForRoom, byteCount > 0 {
            noteLife(of: link, now)
            if link.isUpstream, let peer = link.peerReplica { detector.noteAnswer(from: peer) }
        }
        if link.waitsForRoom { link.congestedAt = now.monotonic }
        link.waitsForRoom = link.unsentByteCount > 0
    }

    /// Call when the host skips reading this link because this node's log is behind.
    public func notePausedForLog(link number: Int) { link(number)?.wasPausedForLog = true }

    /// The size of the unsent answers to the peer's requests. While it is too large, the link is not read.
    public func waitingByteCount(link number: Int) -> Int { link(number)?.waitingByteCount ?? 0 }

    /// Whether the link's messages are handled no further because they have expanded enough, so that whole ones may be
    /// left. The host must then call `receive` again before it reads more.
    public func hasWaitingInput(link number: Int) -> Bool {
        link(number).map { !$0.isClosing && $0.hasExpandedEnough } ?? false
    }

    /// The bytes to send on a link; nil if the link is gone.
    public func output(link number: Int) -> UnsafeMutablePointer<ByteBuffer>? { link(number)?.outgoing(on: lanes) }

    // MARK: messages

    /// Handles the received messages, and leaves an incomplete one in `bytes`. See also `hasWaitingInput`.
    public func receive(link number: Int, _ bytes: inout ByteBuffer, _ now: Moment) {
        guard let link = link(number), !link.isClosing else { return bytes.removeAll() }
        setStreamClock(now)
        if link.peerReplica == nil { hasNews = true }
        noteLife(of: link, now)
        link.expandedBytes = 0
        defer {
            dispatchCollected(now)
            compression.endInput()
        }
        guard let sealed = link.sealed else { return takeMessages(&bytes, link, now) }
        open(link, sealed: sealed, bytes: &bytes, now: now)
        do { try sealed.open(&bytes, on: lanes) } catch { return fail(link, "\(error)") }
        takeMessages(&sealed.incoming.pointee, link, now)
    }

    private func takeMessages(_ bytes: inout ByteBuffer, _ link: PeerLink, _ now: Moment) {
        takeFromRelayInbox(link, now)
        while !link.isClosing {
            if link.hasExpandedEnough { return }
            let limit =
                link.peerReplica == nil ? MessageEnvelope.bytesMaxBeforeHandshake : MessageEnvelope.wholeBytesMax
            do {
                guard let (message, byteCount, latest) = try LinkMessage.decode(bytes.view, bytesMax: limit) else {
                    return
                }
                link.bytesReceived &+= UInt64(byteCount)
                if link.peerReplica == nil {
                    let isTable = message.kind == .firstMembers
                    advance(link, isTable ? believed(message, latest: latest, link, now) : message, now)
                } else if case .relay(.part(let origin, _, _, _)) = message {
                    take(message, link, now)
                    if let stream = downstream(from: origin) { takeFromRelayInbox(stream, now) }
                } else if link.relayInbox.isBlocked {
                    link.relayInbox.waiting.append(bytes.view.slice(0, byteCount))
                    // Close the link if too much is waiting. The next link resumes the stream.
                    if link.relayInbox.waiting.count > 2 * RelayInbox.bytesMax { close(link) }
                } else {
                    unwrap(message, latest: latest, following: bytes.view.dropFirst(byteCount), link, now)
                    takeFromRelayInbox(link, now)
                }
                bytes.consume(byteCount)
            } catch {
                refuse(link, error, now)
            }
        }
        bytes.removeAll()
    }

    /// Handles the relayed parts that are next in the link's stream, and the messages that have waited for them. One
    /// late part can release many megabytes, so they count as an expansion, and the rest is left to the next delivery.
    private func takeFromRelayInbox(_ link: PeerLink, _ now: Moment) {
        let inbox = link.relayInbox
        while link.isEstablished, !link.hasExpandedEnough {
            if let part = inbox.takeNext() {
                link.expandedBytes += part.frames.count
                if part.position == 0 { dispatchCollected(now) }
                let position = part.position == 0 ? link.receiving.receivedPosition : part.position
                part.frames.withView { collect($0, position: position, link, now) }
                continue
            }
            guard !inbox.isBlocked,
                let (message, byteCount, latest) = try? LinkMessage.decode(inbox.waiting.view, bytesMax: .max)
            else { break }
            link.expandedBytes += byteCount
            unwrap(message, latest: latest, link, now)
            inbox.waiting.consume(byteCount)
        }
        inbox.waiting.shrink(to: 4096)
    }

    private func unwrap(
        _ message: LinkMessage, latest: Stamp, following: ByteView = .empty, _ link: PeerLink, _ now: Moment
    ) {
        switch message {
        case .compressed(let body):
            guard let (inner, byteCount) = compression.expand(body, following: following, countMax: link.expansionsLeft)
            else { return fail(link, "a malformed compressed message") }
            link.expandedBytes += byteCount
            unwrap(inner, latest: .zero, link, now)
        case .piece(let channel, let piece): take(piece, of: link.channel(channel), link, now)
        default: take(believed(message, latest: latest, link, now), link, now)
        }
    }

    /// Handles the messages that a piece completes.
    private func take(_ piece: ByteView, of channel: ChannelBuffer, _ link: PeerLink, _ now: Moment) {
        channel.arriving.pointee.append(piece)
        while !link.isClosing {
            do {
                let found = try LinkMessage.decode(channel.arriving.pointee.view, bytesMax: MessageEnvelope.bytesMax)
                guard let (message, byteCount, latest) = found else { return }
                take(believed(message, latest: latest, link, now), link, now)
                channel.noteTaken(byteCount)
            } catch {
                refuse(link, error, now)
            }
        }
    }

    private func refuse(_ link: PeerLink, _ failure: MessageFailure, _ now: Moment) {
        guard link.peer == nil else { return fail(link, "\(failure)") }
        if case .refused(let refusal, _, let answer) = link.handshake.receive(failure) {
            if let answer { link.send(answer) }
            logRefusal("refused an unauthenticated connection: \(refusal.text)", &complaints.unauthenticated, now)
        }
        close(link)
    }

    private func take(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        switch message.kind {
        case .frames, .relay, .publish, .acknowledgementRequest, .acknowledgement: streamMessageCount &+= 1
        default: hasNews = true
        }
        if case .frames(let position, let frames) = message { return collect(frames, position: position, link, now) }
        dispatchCollected(now)
        guard !link.isClosing else { return }
        switch message {
        case .members(let entries): receive(exchange(&link.arrivingMembers, with: []) + entries, link, now)
        case .firstMembers(let entries): collect(entries, link)
        case .alive: break
        case .runs(let statement): receive(statement, link, now)
        case .probe(let sequence, let about):
            if let report = detector.report(on: about, now) {
                link.send(.probeReply(sequence: sequence, report: report))
            }
        case .probeReply(let sequence, let report):
            guard let peer = link.peer else { return }
            if link.probedRuns[sequence] != nil { link.probedRuns[sequence] = true }
            detector.learn(sequence: sequence, report, from: peer.replica, now)
            noteWitness(peer.node, of: report, now)
        case .refuse(let refusal):
            if let peer = link.peer { noteShutOut(by: refusal, from: peer.replica, now) }
            noteFork(refusal)
            let advice = refusal.code == .expelled ? ". For this node: \(Refusal.rejoinAdvice)" : ""
            if let peer = link.peer, !membership.isOut {
                log(.warning, "\(peer.logName) closed the link: \(refusal.text)\(advice)")
            }
            close(link)
        case .entrance(let entrance) where !link.isUpstream || link.runs != nil: link.entrance = entrance
        default: dispatch(message, link, now)
        }
    }

    func setPolicy(_ number: UInt8, _ policy: LinkPolicy, _ now: Moment) {
        policies.set(policy, for: number)
        directLinks.notePolicyChange()
        switch policy {
        case .up:
            log(.notice, "A2.LINK enabled the links with node \(number)")
            for index in targets.indices where targets[index].peer?.node == number {
                targets[index].nextDial = now.monotonic
            }
        case .down, .block:
            let which = policy == .down ? "the direct path to" : "the links with"
            log(.notice, "A2.LINK disabled \(which) node \(number): A2.LINK \(number) UP undoes that")
            for link in links where link.peer?.node == number {
                let isOnStandby = link.helper == number || link.helper == nodeID
                if isOnStandby || policies.forbids(number, helper: link.helper) { close(link) }
            }
        case .delay(let milliseconds): log(.notice, "A2.LINK delays node \(number) by \(milliseconds) ms")
        }
    }

    /// The artificial receive delay of a link, set by A2.LINK DELAY.
    public func deliveryDelayMilliseconds(link number: Int) -> Int {
        guard policies.hasDelays, let peer = link(number)?.peer else { return 0 }
        return policies.delayMilliseconds(peer.node)
    }
}

/// The settings made by A2.LINK, by node id.
struct LinkPolicies {
    private var down: Set<UInt8> = []
    /// The nodes in `down` that no tunnel may reach either.
    private var blocked: Set<UInt8> = []
    private var delays: [UInt8: Int] = [:]

    var hasDelays: Bool { !delays.isEmpty }
    func isDown(_ node: UInt8) -> Bool { down.contains(node) }
    func isBlocked(_ node: UInt8) -> Bool { blocked.contains(node) }
    func forbids(_ node: UInt8, helper: UInt8?) -> Bool { helper == nil ? isDown(node) : isBlocked(node) }
    func delayMilliseconds(_ node: UInt8) -> Int { delays[node] ?? 0 }

    mutating func set(_ policy: LinkPolicy, for node: UInt8) {
        delays[node] = nil
        if case .delay(let milliseconds) = policy {
            delays[node] = milliseconds
            return
        }
        if policy == .up { down.remove(node) } else { down.insert(node) }
        if policy == .block { blocked.insert(node) } else { blocked.remove(node) }
    }
}
