/// Sends a busy node's frames to each other region once. The first link that sends a message makes its peer the *relay*,
/// which passes the bytes on to the *targets*: the peers of its region whose streams are at the same place.
///
/// Only the transport changes. Heartbeats and acknowledgements stay on the direct links, and `RelayedParts` keeps the
/// order. A relay may lose parts, because the origin keeps each part until its target acknowledges it, and sends an
/// overdue one directly. The additional hop is avoided on a quiet node, and whenever a client waits.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

struct RegionRelay {
    private let network: PeerNetwork

    private static let retryMilliseconds: Int64 = 30_000

    init(_ network: PeerNetwork) { self.network = network }

    // MARK: The origin

    private func isCandidate(_ link: PeerLink) -> Bool {
        link.isRemote && network.pace.isBusy && !network.pace.isAwaited && link.helper == nil
            && !link.sending.filter.isActive && link.sending.fromLog == nil
            && link.peerReplica.flatMap(network.detector.condition) != .stalled
    }

    private func isTarget(_ link: PeerLink, of relay: PeerLink, at place: StreamPlace, _ now: Moment) -> Bool {
        link !== relay && isCandidate(link) && link.streamPlace == place && !link.sending.hasWaiters
            && link.stream.isEmpty && link.peer?.region == relay.peer?.region
            && link.relayOutbox.directUntil <= now.monotonic
            && (link.relayOutbox.unacknowledged.isEmpty || link.relayOutbox.relay == relay.number)
            && link.relayOutbox.byteCount < RelayInbox.bytesMax / 2
    }

    /// Whether the link should wait because its relay is about to send the same frames. Bypassing a congested relay
    /// would double the traffic.
    func leavesFramesToRelay(_ link: PeerLink, _ now: Moment) -> Bool {
        guard !link.relayOutbox.unacknowledged.isEmpty, let relay = network.link(link.relayOutbox.relay) else {
            return false
        }
        return relay.isEstablished && relay.relayOutbox.unacknowledged.isEmpty && isCandidate(relay)
            && isTarget(link, of: relay, at: relay.streamPlace, now)
    }

    /// Makes the peer on `relay` pass these frames on to the peers of its region whose streams are at `place`. Call
    /// before sending the frames, which have advanced that link from `place`.
    func share(_ frames: ByteView, count: UInt64, from place: StreamPlace, through relay: PeerLink, _ now: Moment) {
        guard isCandidate(relay) else { return }
        var shared: RelayedFrames?
        for link in network.links where link.isUpstream && isTarget(link, of: relay, at: place, now) {
            guard link.isEstablished, let target = link.peerReplica else { continue }
            let message =
                shared ?? RelayedFrames(origin: network.replica, position: relay.sending.cursor, frames: frames.array)
            shared = message
            if link.relayOutbox.nextNumber == 0 { link.relayOutbox.nextNumber = network.random.next() >> 2 + 1 }
            if !link.relayOutbox.isRunOpen { link.send(.relay(.begin(number: link.relayOutbox.nextNumber))) }
            link.relayOutbox.isRunOpen = true
            relay.send(.relay(.forward(target: target, number: link.relayOutbox.nextNumber)))
            link.relayOutbox.relay = relay.number
            link.relayOutbox.append(message, now)
            link.sending.cursor = relay.sending.cursor
            link.sending.largeFrame = relay.sending.largeFrame
            link.sending.framesSent &+= count
            link.sending.notePositionSent()
            network.counters.bytesRelayed &+= UInt64(frames.count)
        }
    }

    /// Sends relayed parts again directly if their relay has failed, or a client has begun to wait for them.
    func resendOverdue(isEnding: Bool, _ now: Moment) {
        for link in network.links where !link.relayOutbox.unacknowledged.isEmpty && link.isEstablished {
            // A target acknowledges after each heartbeat.
            let heartbeat = HeartbeatPace.intervalMilliseconds(
                isBusy: false, memberCount: network.peers.count + 1, network.settings)
            let trip = link.peer.flatMap { network.peer($0.replica)?.roundTripMilliseconds } ?? 0
            if now.monotonic - link.relayOutbox.lastProgress > heartbeat * 3 / 2 + min(trip, 2000) {
                probe("a relay is overdue")
                link.relayOutbox.directUntil = now.monotonic + Self.retryMilliseconds
            } else if network.link(link.relayOutbox.relay)?.isEstablished == true, !isEnding, !network.pace.isAwaited {
                continue
            }
            network.counters.bytesResent &+= UInt64(link.relayOutbox.byteCount)
            while let (number, message) = link.relayOutbox.unacknowledged.first {
                message.send(on: link, firstNumber: number)
                link.relayOutbox.remove(before: number + UInt64(message.partCount), now)
            }
        }
    }

    // MARK: The relay and the target

    /// On a relay: passes these frames on to the targets that the origin has named for them, if any. Call for each
    /// received message of frames.
    func forward(_ frames: ByteView, position: UInt64, from link: PeerLink) {
        guard !link.relayInbox.targets.isEmpty, let origin = link.peerReplica else { return }
        let message = RelayedFrames(origin: origin, position: position, frames: frames.array)
        for (target, number) in exchange(&link.relayInbox.targets, with: []) {
            guard let next = network.peer(target)?.upstream.flatMap(network.link), next.isEstablished,
                next.unsentByteCount < network.settings.bounds.linkOutputBytesMax
            else { continue }
            message.send(on: next, firstNumber: number)
        }
    }

    /// Notes a relay message in the `RelayInbox` of its stream, from which the network takes what is next in order.
    func receive(_ message: RelayMessage, _ link: PeerLink) {
        switch message {
        case .forward(let target, let number):
            link.relayInbox.targets.removeAll { $0.replica == target }
            link.relayInbox.targets.append((target, number))
        case .begin(let number): link.relayInbox.begin(at: number)
        case .end(let number): link.relayInbox.end(before: number)
        case .part(let origin, let number, let position, let frames):
            network.downstream(from: origin)?.relayInbox.insert(frames, number: number, position: position)
        }
    }
}
