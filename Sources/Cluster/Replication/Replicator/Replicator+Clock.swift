/// Whether this node's own clock can be trusted with stamps. While it leads the peers' clocks, writes are rejected.
import A2Backlog
import A2Base
import A2Execution
import A2Membership
import A2NodeState
import Synchronization

extension Replicator {
    func startClockGuard(_ now: Moment) {
        network.clockGuard?.confirm(stability.cut)
        clock.latestMomentMilliseconds = executor.latestMomentMilliseconds()
        let lead = stability.cut.unixMilliseconds - now.unixMilliseconds
        guard lead > settings.timing.clockLeadMilliseconds else { return }
        log(
            .warning,
            "the cluster's timestamps are \(lead / 1000) seconds ahead of this node's clock. Check the clock; if "
                + "it is correct, see Clocks in a2-replication(7)")
    }

    /// Closes the write gate while the local clock is too far ahead of the peers', and reopens it afterwards.
    func checkClock(_ now: Moment) {
        let isGuarding = isCounting && !recovery.isAsking && network.membership.isStaying
        defer {
            let offsetMax =
                isGuarding && node[gate: .barred] == nil ? network.clockGuard?.trustedOffsetMillisecondsMax : nil
            node.backlog.log?.trustedOffsetMillisecondsMax.store(offsetMax ?? .max, ordering: .relaxed)
        }
        guard isGuarding else { return }
        // Writes made before a clock jump was detected have advanced partition clocks, and peers would hold their
        // stamps. A lead of up to twice the limit is innocent: it can come from observing a peer that leads this node,
        // which leads the others.
        let followedMax = now.unixMilliseconds + 2 * settings.timing.clockLeadMilliseconds
        if clock.isRefused { clock.latestMomentMilliseconds = executor.latestMomentMilliseconds() }
        let lease =
            clock.isRefused || clock.latestMomentMilliseconds > followedMax ? clock.latestMomentMilliseconds : nil
        guard let verdict = network.clockGuard?.verdict(leaseUnixMilliseconds: lease, now) else { return }
        switch verdict {
        case .trusted: trustClockAgain(now)
        case .behind(let text):
            if clock.isRefused { trustClockAgain(now) }
            complainAboutClock(text)
        case .refuseWrites(let text):
            complainAboutClock(text)
            guard node[gate: .barred] == nil else { return }
            clock.refuse()
            // Set each time, because the reason and the remedy change once the clock has been corrected.
            node[gate: .clock] = WriteGate("MISCONF \(text)")
            node.backlog.log?.isClockRefused.store(true, ordering: .releasing)
        }
    }

    /// Stops refusing the clock, because another reason bars writes. A barred node has to raise its fence again, or it
    /// could not leave.
    func stopRefusingClock() {
        clock.yieldGate()
        node.backlog.log?.isClockRefused.store(false, ordering: .releasing)
        node[gate: .clock] = nil
    }

    private func trustClockAgain(_ now: Moment) {
        guard clock.trustAgain() else { return }
        // Renew the clock lease: if the peers have confirmed a jump of the clock, the lease has not followed it yet.
        node.backlog.log?.isClockRefused.store(false, ordering: .releasing)
        node.backlog.log?.reserve(unixMilliseconds: now.unixMilliseconds)
        node[gate: .clock] = nil
        log(.notice, "the clock is no longer ahead: this node accepts writes")
    }

    private func complainAboutClock(_ text: String) {
        // Log only the first time, because the seconds in the text keep changing.
        if clock.suspect() { log(.error, text) }
    }
}

/// Whether this node's clock is trusted for stamps.
struct ClockWatch {
    private enum Trust {
        case trusted
        /// A problem has been logged, but the clock has not closed the write gate.
        case suspected
        case refused
    }

    private var trust = Trust.trusted
    /// The latest clock of any partition at the last heartbeat.
    var latestMomentMilliseconds = Int64.min
    private var lastUnixMilliseconds = Int64.min

    var isRefused: Bool { trust == .refused }

    /// Returns whether the wall clock is earlier than at the last call.
    mutating func noteWallClock(_ now: Moment) -> Bool {
        now.unixMilliseconds < exchange(&lastUnixMilliseconds, with: now.unixMilliseconds)
    }

    /// Marks a trusted clock as suspected, and returns true. Does nothing if it is already suspected or refused.
    mutating func suspect() -> Bool {
        guard trust == .trusted else { return false }
        trust = .suspected
        return true
    }

    mutating func refuse() { trust = .refused }

    /// Marks the clock as trusted. Returns whether it was refused before, so that it had closed the write gate.
    mutating func trustAgain() -> Bool {
        defer { trust = .trusted }
        return isRefused
    }

    /// Marks a refused clock as merely suspected. Call when writes are barred for another reason from now on.
    mutating func yieldGate() {
        if isRefused { trust = .suspected }
    }
}
