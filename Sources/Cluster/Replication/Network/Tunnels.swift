/// Carries the links with a member through a third one, the *helper*, while the direct path is broken.
///
/// The node authenticates with the helper and names the destination. The helper dials that, and from then on only copies
/// bytes, so the two ends authenticate and encrypt as on any connection. The direct links take the path of the ordinary
/// one. The node keeps dialling the member itself, and a link that succeeds replaces the tunnel.
import A2Base
import A2Membership
import A2PeerWire

struct Tunnels {
    struct Request {
        let target: Int
        let helper: UInt8
        let destination: UInt8
    }

    /// A member whose link is broken.
    struct Outage {
        /// By node id, until when that member's report of hearing it counts.
        var witnesses: [UInt8: Int64] = [:]
        /// Nil without a witness.
        var dueMilliseconds: Int64?
        var attemptCount = 0
    }

    var outages: [Replica: Outage] = [:]
    /// By dial target: the connections that are being made to a helper, and those that it has agreed to.
    var dialling: [Int: Request] = [:]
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
            now.monotonicMilliseconds + settings.timing.detector.suspectMilliseconds
    }

    func maintainTunnels(_ now: Moment) {
        guard settings.timing.tunnelMilliseconds > 0, !isGone else { return }
        let former = exchange(&tunnels.outages, with: [:])
        for member in members.present where member.node != nodeID && isBroken(member, now) {
            var outage = former[member.replica] ?? Tunnels.Outage()
            outage.witnesses = outage.witnesses.filter { $0.value > now.monotonicMilliseconds }
            let due = outage.dueMilliseconds ?? now.monotonicMilliseconds + settings.timing.tunnelMilliseconds
            outage.dueMilliseconds = outage.witnesses.isEmpty ? nil : due
            if now.monotonicMilliseconds >= due { attemptTunnel(to: member, &outage, now) }
            tunnels.outages[member.replica] = outage
        }
    }

    private func isBroken(_ member: MemberEntry, _ now: Moment) -> Bool {
        if policies.isBlocked(member.node) { return false }
        let silenceMax = settings.timing.detector.probeMilliseconds + Int64(policies.delayMilliseconds(member.node))
        return peer(member.replica)?.upstream == nil
            || (detector.silentMilliseconds(of: member.replica, now) ?? 0) > silenceMax
    }

    /// The helpers take turns, beginning with those in the region of either end.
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
        outage.dueMilliseconds =
            now.monotonicMilliseconds
            + min(Int64(outage.attemptCount) * settings.timing.tunnelMilliseconds, settings.timing.dialMillisecondsMax)
    }

    func dial(_ request: Tunnels.Request, _ now: Moment) {
        guard let index = directUpstream(to: request.helper)?.target else {
            return dialFailed(target: request.target, reason: "its helper is unreachable", now)
        }
        tunnels.dialling[request.target] = request
        actions.append(.dial(target: request.target, address: targets[index].address))
    }

    /// `greeting` is the helper's answer.
    func enterTunnel(_ request: Tunnels.Request, after greeting: DirectGreeting, _ link: PeerLink) {
        guard greeting.sender == request.helper, greeting.destination == request.destination else { return close(link) }
        detach(link)
        tunnels.agreed[request.target] = request
        actions.append(.enterTunnel(link: link.number, target: request.target))
    }

    func serveTunnel(from source: UInt8, to destination: UInt8, _ link: PeerLink) {
        guard link.handshake.awaitsHello, source != destination, let index = directUpstream(to: destination)?.target
        else { return close(link) }
        probe("a member serves a tunnel")
        greetDirect(source, destination: destination, on: link)
        detach(link)
        actions.append(
            .serveTunnel(
                link: link.number, unsent: link.outgoing.pointee.array, to: targets[index].address,
                between: [source, destination]))
    }

    /// Call when a link to the peer is established.
    func noteHelper(_ helper: UInt8?, of peer: PeerIdentity) {
        tunnels.outages[peer.replica] = nil
        guard exchange(&tunnels.helpers[peer.node], with: helper) != helper else { return }
        directLinks.notePolicyChange()
        guard let helper else { return log(.notice, "this node reaches \(peer.logName) directly again") }
        log(
            .warning, "this node reaches \(peer.logName) only through node \(helper): check the network between the two"
        )
    }
}
