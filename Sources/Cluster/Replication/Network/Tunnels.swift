/// Carries the links with a member through a third one, the *helper*, while the direct path is broken.
///
/// The node authenticates with the helper and names the destination. The helper dials that, and from then on only copies
/// bytes, so the two ends authenticate and encrypt as on any connection. The direct links take the path of the ordinary
/// one. The node keeps dialling the member itself, and a link that succeeds replaces the tunnel.
///
/// If the helper is the destination itself, the connection is one of its `Standbys`.
import A2Base
import A2Membership
import A2PeerWire

struct Tunnels {
    struct Request {
        let target: Int
        let helper: UInt8
        let destination: UInt8
        /// Set if this node is the helper of another member's tunnel: that member, and its link.
        var source: (node: UInt8, link: Int)?
    }

    /// The attempts to tunnel to one member whose link is broken.
    struct Outage {
        /// The members that report hearing the cut-off member: by node id, until when that report counts.
        var witnesses: [UInt8: MonotonicTime] = [:]
        /// When the next tunnel is attempted. Nil while no other member reports hearing this one.
        var due: MonotonicTime?
        var attemptCount = 0
    }

    var outages: [Replica: Outage] = [:]
    /// By dial target, the connections that are being made to a helper.
    var dialling: [Int: Request] = [:]
    /// By link, the connections that a helper has agreed to. One target can have several at the same moment.
    var agreed: [Int: Request] = [:]
    /// By node id, the helper of the last link to that member.
    var helpers: [UInt8: UInt8] = [:]

    /// Added to the index of a `DialTarget`, which is dialled directly at the same time.
    static let targetOffset = 1 << 20
}

extension PeerNetwork {
    private func directUpstream(to node: UInt8) -> PeerLink? {
        upstreams.first { $0.peer?.node == node && $0.helper == nil }
    }

    func noteWitness(_ witness: UInt8, of report: PeerReport, _ now: Moment) {
        guard let age = report.heardMilliseconds, age < settings.timing.detector.probeMilliseconds else {
            tunnels.outages[report.replica]?.witnesses[witness] = nil
            return
        }
        tunnels.outages[report.replica]?.witnesses[witness] =
            now.monotonic + settings.timing.detector.suspectMilliseconds
    }

    func maintainTunnels(_ now: Moment) {
        guard settings.timing.tunnelMilliseconds > 0, !isGone else { return }
        maintainStandbys(now)
        let former = exchange(&tunnels.outages, with: [:])
        for member in members.present where member.node != nodeID {
            guard isBroken(member, wasBroken: former[member.replica] != nil, now) else { continue }
            var outage = former[member.replica] ?? Tunnels.Outage()
            outage.witnesses = outage.witnesses.filter { $0.value > now.monotonic }
            let due = outage.due ?? now.monotonic + settings.timing.tunnelMilliseconds
            outage.due = outage.witnesses.isEmpty ? nil : due
            if now.monotonic >= due { attemptTunnel(to: member, &outage, now) }
            tunnels.outages[member.replica] = outage
        }
    }

    private func isBroken(_ member: MemberEntry, wasBroken: Bool, _ now: Moment) -> Bool {
        if policies.isBlocked(member.node) { return false }
        let silenceMax = settings.timing.detector.probeMilliseconds + Int64(policies.delayMilliseconds(member.node))
        guard let upstream = peer(member.replica)?.upstream.flatMap(link) else { return true }
        // Judge by this node's own link too: the member may be heard again only through a tunnel that it opened itself,
        // which does not carry this node's link.
        if wasBroken, now.monotonic - upstream.lastHeard > silenceMax { return true }
        return (detector.silentMilliseconds(of: member.replica, now) ?? 0) > silenceMax
    }

    /// Dials a helper for a tunnel to `member`, unless an attempt is under way. The helpers take turns, beginning with
    /// those in the region of either end.
    private func attemptTunnel(to member: MemberEntry, _ outage: inout Tunnels.Outage, _ now: Moment) {
        func rank(_ helper: PeerIdentity) -> (Int, UInt8) {
            ([settings.region, member.region].contains(helper.region) ? 0 : 1, helper.node)
        }
        let helpers = outage.witnesses.keys.compactMap { directUpstream(to: $0)?.peer }.sorted { rank($0) < rank($1) }
        guard !helpers.isEmpty, let index = targets.firstIndex(where: { $0.address == member.address }),
            case let target = Tunnels.targetOffset + index, tunnels.dialling[target] == nil,
            !links.contains(where: {
                $0.tunnelRequest?.target == target || $0.target == index && $0.helper != nil && $0.peer == nil
            })
        else { return }
        dial(
            Tunnels.Request(
                target: target, helper: helpers[outage.attemptCount % helpers.count].node, destination: member.node),
            now)
        outage.attemptCount += 1
        outage.due =
            now.monotonic
            + min(Int64(outage.attemptCount) * settings.timing.tunnelMilliseconds, settings.timing.dialMillisecondsMax)
    }

    func dial(_ request: Tunnels.Request, _ now: Moment) {
        if request.helper == request.destination { return awaitStandby(for: request, now) }
        guard let address = directUpstream(to: request.helper).flatMap(ownAddress) else { return abandon(request, now) }
        tunnels.dialling[request.target] = request
        actions.append(.dial(target: request.target, address: address))
    }

    /// Gives up an attempt to open a tunnel. It leaves `dialling` and `agreed` alone, because another attempt for the
    /// same target may be under way.
    func abandon(_ request: Tunnels.Request, _ now: Moment) {
        if let source = request.source.flatMap({ link($0.link) }) { close(source) }
        if let direct = DirectLinks.target(numbered: request.target) { directLinks.retry(direct, &random, now) }
    }

    /// Turns `link` into the requested tunnel, now that the helper has agreed with `greeting`. Closes the link if the
    /// greeting does not match the request.
    func enterTunnel(_ request: Tunnels.Request, after greeting: DirectGreeting, _ link: PeerLink) {
        guard greeting.sender == request.helper, greeting.destination == request.destination else { return close(link) }
        if let source = request.source {
            guard let asking = self.link(source.link), !asking.isClosing else { return close(link) }
            probe("a member joins two that can only dial out")
            detach(link)
            return openTunnel(from: source.node, to: request.destination, at: .link(link.number), asking)
        }
        detach(link)
        tunnels.agreed[link.number] = request
        actions.append(.enterTunnel(link: link.number, target: request.target))
    }

    func serveTunnel(from source: UInt8, to destination: UInt8, _ link: PeerLink) {
        if destination == source { return receiveStandby(from: source, link) }
        if destination == nodeID, link.standby == .made(to: source) {
            return openTunnel(from: source, to: destination, at: .thisNode, link)
        }
        guard link.handshake.awaitsHello, link.standby == nil else { return close(link) }
        if let address = directUpstream(to: destination).flatMap(ownAddress) {
            probe("a member serves a tunnel")
            return openTunnel(from: source, to: destination, at: .address(address), link)
        }
        guard tunnels.helpers[destination] == destination else { return close(link) }
        let request = Tunnels.Request(
            target: 0, helper: destination, destination: destination, source: (source, link.number))
        awaitStandby(for: request, now)
    }

    private func openTunnel(from source: UInt8, to destination: UInt8, at end: TunnelEnd, _ link: PeerLink) {
        greetDirect(source, destination: destination, on: link)
        detach(link)
        actions.append(
            .serveTunnel(
                link: link.number, unsent: link.outgoing().pointee.array, to: end, between: [source, destination]))
    }

    /// Records the helper through which `peer` is reached (nil for a direct path), ends its outage, and logs any
    /// change. Call when a link to the peer is established.
    func noteHelper(_ helper: UInt8?, of peer: PeerIdentity, _ now: Moment) {
        tunnels.outages[peer.replica] = nil
        guard exchange(&tunnels.helpers[peer.node], with: helper) != helper else { return }
        directLinks.notePolicyChange()
        if helper != peer.node { abandonStandbys(of: peer.node, now) }
        guard let helper else { return log(.notice, "this node reaches \(peer.logName) directly again") }
        if helper == peer.node {
            return log(
                .notice,
                "this node cannot dial \(peer.logName), which opens the connections instead. Unless that node is "
                    + "behind NAT, check its firewall and its option advertise")
        }
        log(
            .warning, "this node reaches \(peer.logName) only through node \(helper): check the network between the two"
        )
    }
}
