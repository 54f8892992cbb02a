/// Moves the ownership to another voter without an election or a reload: when the node stops, when its disk or
/// network fails or its memory is full, at the operator's request, to follow the traffic, or to balance the load.
import A2Base

/// Finds the region that sends most of a keyspace's requests.
struct TrafficMeter {
    private var requestsByNode = [Int](repeating: 0, count: 256)
    private var windowStart: MonotonicTime
    private var leader: (region: String, windowCount: Int)?

    private static let requestsMin = 20
    private static let percentMin = 60

    init(now: MonotonicTime) { windowStart = now }

    /// The region that sent at least `percentMin` of the requests in each of the last two windows; nil if there is
    /// none.
    var dominantRegion: String? { leader.flatMap { $0.windowCount >= 2 ? $0.region : nil } }

    /// Whether this node's region dominated the last window, or has sent most requests of the current one, however few.
    func isLocal(_ context: ProtocolContext) -> Bool {
        leader?.region == context.region || 2 * requests(from: context.region, context) > requestsByNode.reduce(0, +)
    }

    private func requests(from region: String, _ context: ProtocolContext) -> Int {
        context.members.reduce(0) { $0 + ($1.region == region ? requestsByNode[Int($1.node)] : 0) }
    }

    mutating func count(_ replies: [AddressedMessage]) { for reply in replies { requestsByNode[Int(reply.node)] += 1 } }

    mutating func tick(_ context: ProtocolContext) {
        guard context.now - windowStart >= context.settings.trafficWindowMilliseconds else { return }
        let total = requestsByNode.reduce(0, +)
        // The window of a quiet keyspace lasts until it has enough requests.
        guard total >= Self.requestsMin else { return }
        let region = context.members.map(\.region).first {
            requests(from: $0, context) * 100 >= total * Self.percentMin
        }
        leader = region.map { ($0, $0 == leader?.region ? (leader?.windowCount ?? 0) + 1 : 1) }
        requestsByNode = [Int](repeating: 0, count: 256)
        windowStart = context.now
    }
}

final class HandOver {
    private enum State {
        /// No hand-over is in progress. None begins before this time, unless the node is stopping.
        case idle(until: MonotonicTime)
        case draining(Voter, until: MonotonicTime)
    }

    private let log: VoterLog
    private let ownership: Ownership
    private let changes: VoterChanges
    private var context: ProtocolContext { log.context }
    private var state = State.idle(until: .distantPast)
    /// Measures where the requests come from. A region must dominate two windows, so an owner stays at least that long
    /// before it follows the traffic.
    var traffic: TrafficMeter

    init(_ log: VoterLog, _ ownership: Ownership, _ changes: VoterChanges) {
        self.log = log
        self.ownership = ownership
        self.changes = changes
        traffic = TrafficMeter(now: log.context.now)
    }

    var isActive: Bool { if case .idle = state { false } else { true } }

    var isOverdue: Bool { if case .draining(_, let until) = state { context.now >= until } else { false } }

    func tick() {
        traffic.tick(context)
        switch state {
        case .idle(let until):
            guard context.now >= until || context.isRetiring, ownership.isEstablished, log.isConfigurationFinal,
                let target = target()
            else { return }
            begin(to: target)
        case .draining:
            guard isOverdue else { return }
            probe("a hand-over times out")
            state = .idle(until: context.now + context.settings.quorumLossMilliseconds)
            context.warn(log.keyspace, "a hand-over timed out, so this node stays the owner. Check the other voters")
        }
    }

    private func begin(to target: Voter) {
        state = .draining(target, until: context.now + context.patienceMilliseconds(log.configuration))
    }

    /// The voter to hand over to, once it has the whole log and no reply is held; nil until then. Call when the runner
    /// will propose nothing more.
    var readySuccessor: Voter? {
        guard case .draining(let target, _) = state, ownership.isDrained, ownership.isResponsive(target),
            let follower = ownership.follower(of: target), follower.matched == log.last.index, follower.isReady
        else { return nil }
        return target
    }

    /// The voters that could take over now, the nearest first.
    var successors: [Voter] {
        guard log.configuration.isCommitQuorum(ownership.isResponsive) else { return [] }
        func distance(_ voter: Voter) -> (Int, Int64, UInt8) {
            (voter.region == context.region ? 0 : 1, context.roundTripMilliseconds(voter.node), voter.node)
        }
        return log.configuration.voters
            .filter { ownership.follower(of: $0)?.isReady == true && changes.isKeepingUp($0) }
            .sorted { distance($0) < distance($1) }
    }

    /// Begins a hand-over to a voter that owns at least two keyspaces fewer than this node, and returns whether it has.
    /// The ownership stays in this region if commits do not cross regions, or if most requests come from here.
    func balance() -> Bool {
        let own = context.node
        guard log.configuration.pinnedOwner == nil, case .idle(let until) = state, context.now >= until,
            log.configuration.voters.contains(where: { context.load[$0.node].owned + 2 <= context.load[own].owned })
        else { return false }
        let mayLeaveRegion = log.configuration.current.commitsAcrossRegions && !traffic.isLocal(context)
        let candidates = successors.filter { mayLeaveRegion || $0.region == context.region }
        guard let target = candidates.min(by: { context.load[$0.node].owned < context.load[$1.node].owned }),
            context.load[target.node].owned + 2 <= context.load[own].owned
        else { return false }
        probe("an owner hands over for balance")
        context.load[own].owned -= 1
        context.load[target.node].owned += 1
        begin(to: target)
        return true
    }

    func target() -> Voter? {
        let pinned = log.configuration.pinnedOwner
        if !log.isVoter || context.isRetiring || log.isDiskFull || log.isDiskStalled || context.losesPackets
            || context.isShortOfMemory
        {
            let voters = successors
            return voters.first { $0.node == pinned } ?? voters.first
        }
        if let pinned { return pinned == context.node ? nil : successors.first { $0.node == pinned } }
        guard let region = traffic.dominantRegion, region != context.region else { return nil }
        return successors.first { $0.region == region }
    }
}
