/// Per-peer failure detector state, and the link's round-trip time.
import A2Base
import A2PeerWire

/// The smoothed round-trip time of a link, computed as in TCP.
public struct RoundTrip: Equatable, Sendable {
    /// The longest valid sample. A longer one means that the clock was set while the message was in flight.
    private static let millisecondsMax: Int64 = 60_000

    private var smoothed: Double?

    public init() {}

    /// 0 where it was never measured.
    public var milliseconds: Int64 { Int64((smoothed ?? 0).rounded()) }
    public var isMeasured: Bool { smoothed != nil }

    public mutating func measured(milliseconds: Int64) {
        guard (0...Self.millisecondsMax).contains(milliseconds) else { return }
        let sample = Double(milliseconds)
        guard let present = smoothed else {
            smoothed = sample
            return
        }
        smoothed = present + (sample - present) / 8
    }
}

/// All times are milliseconds of the monotonic clock.
struct PeerHearing: Sendable {
    let replica: Replica
    /// The peer's highest detector incarnation that any node has reported.
    private(set) var incarnation: UInt64 = 0
    /// When the peer was last heard from directly.
    private(set) var heardAt: MonotonicTime?
    /// When it was last known to be up, directly or from a report; initially, when monitoring began.
    private var evidenceAt: MonotonicTime
    private var watchedAt: MonotonicTime
    private var suspectedAt: MonotonicTime?
    /// When the peer announced that it was stopping.
    private var stoppedAt: MonotonicTime?
    private(set) var condition = PeerCondition.alive
    private var reported = PeerCondition.alive
    var probeAt: MonotonicTime
    /// The next helper to probe through; chosen at random for each period of silence.
    var helperTurn: Int?
    var roundTrip = RoundTrip()
    var progress = PeerProgress()

    init(_ replica: Replica, _ present: MonotonicTime) {
        self.replica = replica
        evidenceAt = present
        watchedAt = present
        probeAt = present
    }

    private func silence(_ present: MonotonicTime) -> Int64 { present - (heardAt ?? watchedAt) }

    func isHeard(_ present: MonotonicTime, _ timing: DetectorTiming) -> Bool {
        heardAt != nil && silence(present) <= timing.probeMilliseconds
    }

    func isProbeDue(_ present: MonotonicTime, _ timing: DetectorTiming) -> Bool {
        silence(present) > timing.probeMilliseconds && present >= probeAt
    }

    func report(_ present: MonotonicTime) -> PeerReport {
        let age = heardAt.map { UInt32(clamping: max(present - $0, 0)) }
        let health: PeerHealth =
            switch condition {
            case .alive, .stalled, .stopped, .unreachable: .alive
            case .suspect: .suspect
            case .dead: .dead
            }
        return PeerReport(replica, incarnation: incarnation, health: health, heardMilliseconds: age)
    }

    mutating func heard(incarnation: UInt64?, _ present: MonotonicTime) {
        self.incarnation = max(self.incarnation, incarnation ?? 0)
        heardAt = present
        helperTurn = nil
        trust(present)
    }

    mutating func noteLinked() {
        stoppedAt = nil
        progress.noteAnswer()
    }

    mutating func learn(own health: PeerHealth, _ present: MonotonicTime) {
        if health == .suspect { progress.noteReport(present) }
        if health == .dead { stoppedAt = present }
    }

    func isStuck(_ present: MonotonicTime) -> Bool { progress.isStuck(present, roundTrip: roundTrip) }

    private mutating func trust(_ evidenceAt: MonotonicTime) {
        self.evidenceAt = max(self.evidenceAt, evidenceAt)
    }

    mutating func learn(_ report: PeerReport, saidAt: MonotonicTime, _ present: MonotonicTime, _ timing: DetectorTiming)
    {
        if report.incarnation > incarnation {
            incarnation = report.incarnation
            // The peer has been heard under a higher incarnation, which refutes any suspicion of a lower one.
            if report.health == .alive, self.suspectedAt != nil { trust(saidAt) }
        }
        if let age = report.heardMilliseconds { trust(saidAt - Int64(age)) }
        // If another node has already declared the suspected incarnation dead, skip the local timeout.
        if report.health == .dead, report.incarnation == incarnation, let suspectedAt = self.suspectedAt {
            self.suspectedAt = min(suspectedAt, present - timing.deadMilliseconds - 1)
        }
    }

    mutating func judge(_ present: MonotonicTime, _ timing: DetectorTiming) {
        guard present - evidenceAt > timing.suspectMilliseconds else {
            self.suspectedAt = nil
            // The peer still counts as stopped if it was heard shortly after its announcement: its last messages may
            // follow that.
            if let stoppedAt = self.stoppedAt, evidenceAt - stoppedAt <= timing.suspectMilliseconds {
                condition = .stopped
                progress = PeerProgress()
            } else if silence(present) > timing.suspectMilliseconds {
                condition = .unreachable
            } else {
                condition = progress.probation.isActive(present) ? .stalled : .alive
            }
            return
        }
        progress = PeerProgress()
        let suspectedAt = self.suspectedAt ?? present
        self.suspectedAt = suspectedAt
        condition = present - suspectedAt > timing.deadMilliseconds ? .dead : .suspect
    }

    /// If the condition has changed since the last call, returns the former condition; otherwise nil.
    mutating func takeChange() -> PeerCondition? {
        guard condition != reported else { return nil }
        defer { reported = condition }
        return reported
    }

    mutating func shift(by milliseconds: Int64, atMost present: MonotonicTime) {
        heardAt = heardAt.map { min($0 + milliseconds, present) }
        evidenceAt = min(evidenceAt + milliseconds, present)
        watchedAt = min(watchedAt + milliseconds, present)
        suspectedAt = suspectedAt.map { min($0 + milliseconds, present) }
    }
}
