/// Moves the ownership to another voter without a reload: at a stop, at the operator's wish, or after the traffic.
import A2Base

/// Finds the region that sends most of a keyspace's requests.
struct TrafficMeter {
    private var requestsByNode = [Int](repeating: 0, count: 256)
    private var windowStartMilliseconds: Int64
    private var leader: (region: String, windowCount: Int)?

    private static let requestsMin = 20
    private static let percentMin = 60

    init(now: Int64) { windowStartMilliseconds = now }

    /// The region that has dominated the last two windows.
    var dominantRegion: String? { leader.flatMap { $0.windowCount >= 2 ? $0.region : nil } }

    mutating func count(_ replies: [AddressedMessage]) { for reply in replies { requestsByNode[Int(reply.node)] += 1 } }

    mutating func tick(_ context: ProtocolContext) {
        guard context.now - windowStartMilliseconds >= context.settings.trafficWindowMilliseconds else { return }
        let total = requestsByNode.reduce(0, +)
        let region = context.members.map(\.region).first { region in
            let requests = context.members.reduce(0) { $0 + ($1.region == region ? requestsByNode[Int($1.node)] : 0) }
            return total >= Self.requestsMin && requests * 100 >= total * Self.percentMin
        }
        leader = region.map { ($0, $0 == leader?.region ? (leader?.windowCount ?? 0) + 1 : 1) }
        requestsByNode = [Int](repeating: 0, count: 256)
        windowStartMilliseconds = context.now
    }
}

final class HandOver {
    private enum State {
        /// No attempt is made before this time.
        case idle(untilMilliseconds: Int64)
        case draining(Voter, untilMilliseconds: Int64)
        case sent(untilMilliseconds: Int64)
    }

    private let log: VoterLog
    private let ownership: Ownership
    private let changes: VoterChanges
    private var context: ProtocolContext { log.context }
    private var state = State.idle(untilMilliseconds: .min)
    /// The meter's two windows are also the least time for which an owner stays.
    var traffic: TrafficMeter

    init(_ log: VoterLog, _ ownership: Ownership, _ changes: VoterChanges) {
        self.log = log
        self.ownership = ownership
        self.changes = changes
        traffic = TrafficMeter(now: log.context.now)
    }

    var isActive: Bool { if case .idle = state { false } else { true } }

    var isSent: Bool { if case .sent = state { true } else { false } }

    func tick() {
        traffic.tick(context)
        switch state {
        case .idle(let until):
            guard context.now >= until || context.isRetiring, ownership.isEstablished, log.isConfigurationFinal,
                let target = target()
            else { return }
            state = .draining(target, untilMilliseconds: context.now + context.patienceMilliseconds(log.configuration))
        case .draining(_, let until), .sent(let until):
            guard context.now >= until else { return }
            probe("a hand-over times out")
            state = .idle(untilMilliseconds: context.now + context.settings.quorumLossMilliseconds)
            context.warn(log.keyspace, "a hand-over timed out, so this node stays the owner. Check the other voters")
        }
    }

    /// `hasStopped`: the runner will propose nothing more.
    func advance(hasStopped: Bool) {
        guard case .draining(let target, _) = state, hasStopped, ownership.isDrained,
            ownership.follower(of: target)?.matched == log.last.index
        else { return }
        log.send(.handOver(ownership.ballot, commit: log.commit), to: target.node)
        state = .sent(untilMilliseconds: context.now + context.patienceMilliseconds(log.configuration))
    }

    /// The voters that could take over now, the nearest first.
    var successors: [Voter] {
        // Without a Q1, the target's Prepare would depose this owner and elect none.
        guard log.configuration.isTakeoverQuorum(ownership.isResponsive) else { return [] }
        return log.configuration.voters
            .filter { ownership.follower(of: $0)?.isReady == true && changes.isKeepingUp($0) }
            .sorted {
                (context.roundTripMilliseconds($0.node), $0.node) < (context.roundTripMilliseconds($1.node), $1.node)
            }
    }

    private func target() -> Voter? {
        let pinned = log.configuration.pinnedOwner
        if !log.isVoter || context.isRetiring || log.isDiskFull {
            let voters = successors
            return voters.first { $0.node == pinned } ?? voters.first
        }
        if let pinned { return pinned == context.node ? nil : successors.first { $0.node == pinned } }
        guard let region = traffic.dominantRegion, region != context.region else { return nil }
        return successors.first { $0.region == region }
    }
}
