/// What the replicator watches from turn to turn: its own clock, dead members, and links that A2.LINK holds back.
import Base
import Commands
import NodeState
import Replication

/// Whether this node's clock may make stamps. `Replicator+Clock` acts on it.
struct ClockWatch {
    private enum Trust {
        case trusted
        /// The log has a complaint, and the clock has not shut the gate.
        case suspected
        case refused
    }

    private var trust = Trust.trusted
    /// Made at the start, when the clocks are known.
    var limits: ClockGuard?
    /// The latest clock of any partition at the last heartbeat.
    var latestMomentMilliseconds = Int64.min

    var isRefused: Bool { trust == .refused }

    /// Returns whether the suspicion is new.
    mutating func suspect() -> Bool {
        guard trust == .trusted else { return false }
        trust = .suspected
        return true
    }

    mutating func refuse() { trust = .refused }

    /// Returns whether the clock had shut the gate.
    mutating func trustAgain() -> Bool {
        defer { trust = .trusted }
        return isRefused
    }

    /// Something else keeps the gate shut from now on: a clock that is right again must not open it.
    mutating func yieldGate() {
        if isRefused { trust = .suspected }
    }
}

/// When the failure detector runs, and since when members have been dead. `Replicator+Health` acts on it.
struct HealthWatch {
    private var nextMilliseconds: Int64 = 0
    private var deaths: [(replica: Replica, monotonicMilliseconds: Int64)] = []

    /// True ten times a second.
    mutating func startRound(_ now: Moment) -> Bool {
        guard now.monotonicMilliseconds >= nextMilliseconds else { return false }
        nextMilliseconds = now.monotonicMilliseconds + 100
        return true
    }

    mutating func note(_ condition: PeerCondition, of replica: Replica, _ now: Moment) {
        deaths.removeAll { $0.replica == replica }
        if condition == .dead { deaths.append((replica, now.monotonicMilliseconds)) }
    }

    mutating func takeDead(before monotonicMilliseconds: Int64) -> [Replica] {
        defer { deaths.removeAll { $0.monotonicMilliseconds < monotonicMilliseconds } }
        return deaths.filter { $0.monotonicMilliseconds < monotonicMilliseconds }.map(\.replica)
    }
}

/// What A2.LINK has asked for, by node id.
struct LinkPolicies {
    private var down: Set<UInt8> = []
    private var delays: [UInt8: Int] = [:]

    var hasDelays: Bool { !delays.isEmpty }
    func isDown(_ node: UInt8) -> Bool { down.contains(node) }
    func delayMilliseconds(_ node: UInt8) -> Int { delays[node] ?? 0 }

    mutating func set(_ policy: LinkPolicy, for node: UInt8) {
        delays[node] = nil
        switch policy {
        case .up: down.remove(node)
        case .down: down.insert(node)
        case .delay(let milliseconds): delays[node] = milliseconds
        }
    }
}

/// Keeps the log from repeating what other machines can cause at will.
struct Complaints {
    /// Two limiters, so that a port scanner does not hide a refused peer.
    var strangers = LogLimiter(intervalMilliseconds: 10_000)
    var refusedPeers = LogLimiter(intervalMilliseconds: 10_000)
    /// A peer whose clock leads shows it with every heartbeat.
    var stamps = LogLimiter(intervalMilliseconds: 60_000)
    /// Replicas whose fences the log has called wrong.
    var brokenFences: Set<Replica> = []
}
