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
    private(set) var heardAtMilliseconds: Int64?
    /// When it was last known to be up, directly or from a report; initially, when monitoring began.
    private var evidenceAtMilliseconds: Int64
    private var watchedAtMilliseconds: Int64
    private var suspectedAtMilliseconds: Int64?
    /// When the peer announced that it was stopping.
    private var stoppedAtMilliseconds: Int64?
    private(set) var condition = PeerCondition.alive
    private var reported = PeerCondition.alive
    var probeAtMilliseconds: Int64
    /// The next helper to probe through; chosen at random for each period of silence.
    var helperTurn: Int?
    var roundTrip = RoundTrip()
    var progress = PeerProgress()

    init(_ replica: Replica, _ present: Int64) {
        self.replica = replica
        evidenceAtMilliseconds = present
        watchedAtMilliseconds = present
        probeAtMilliseconds = present
    }

    private func silence(_ present: Int64) -> Int64 { present - (heardAtMilliseconds ?? watchedAtMilliseconds) }

    func isHeard(_ present: Int64, _ timing: DetectorTiming) -> Bool {
        heardAtMilliseconds != nil && silence(present) <= timing.probeMilliseconds
    }

    func isProbeDue(_ present: Int64, _ timing: DetectorTiming) -> Bool {
        silence(present) > timing.probeMilliseconds && present >= probeAtMilliseconds
    }

    func report(_ present: Int64) -> PeerReport {
        let age = heardAtMilliseconds.map { UInt32(clamping: max(present - $0, 0)) }
        let health: PeerHealth =
            switch condition {
            case .alive, .stalled, .stopped, .unreachable: .alive
            case .suspect: .suspect
            case .dead: .dead
            }
        return PeerReport(replica, incarnation: incarnation, health: health, heardMilliseconds: age)
    }

    mutating func heard(incarnation: UInt64?, _ present: Int64) {
        self.incarnation = max(self.incarnation, incarnation ?? 0)
        heardAtMilliseconds = present
        helperTurn = nil
        trust(present)
    }

    mutating func noteLinked() {
        stoppedAtMilliseconds = nil
        progress.noteAnswer()
    }

    mutating func learn(own health: PeerHealth, _ present: Int64) {
        if health == .suspect { progress.noteReport(present) }
        if health == .dead { stoppedAtMilliseconds = present }
    }

    func isStuck(_ present: Int64) -> Bool { progress.isStuck(present, roundTrip: roundTrip) }

    private mutating func trust(_ evidenceAt: Int64) {
        evidenceAtMilliseconds = max(evidenceAtMilliseconds, evidenceAt)
    }

    mutating func learn(_ report: PeerReport, saidAtMilliseconds: Int64, _ present: Int64, _ timing: DetectorTiming) {
        if report.incarnation > incarnation {
            incarnation = report.incarnation
            // The peer has been heard under a higher incarnation, which refutes any suspicion of a lower one.
            if report.health == .alive, suspectedAtMilliseconds != nil { trust(saidAtMilliseconds) }
        }
        if let age = report.heardMilliseconds { trust(saidAtMilliseconds - Int64(age)) }
        // If another node has already declared the suspected incarnation dead, skip the local timeout.
        if report.health == .dead, report.incarnation == incarnation, let suspectedAt = suspectedAtMilliseconds {
            suspectedAtMilliseconds = min(suspectedAt, present - timing.deadMilliseconds - 1)
        }
    }

    mutating func judge(_ present: Int64, _ timing: DetectorTiming) {
        guard present - evidenceAtMilliseconds > timing.suspectMilliseconds else {
            suspectedAtMilliseconds = nil
            // The peer still counts as stopped if it was heard shortly after its announcement: its last messages may
            // follow that.
            if let stoppedAt = stoppedAtMilliseconds, evidenceAtMilliseconds - stoppedAt <= timing.suspectMilliseconds {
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
        let suspectedAt = suspectedAtMilliseconds ?? present
        suspectedAtMilliseconds = suspectedAt
        condition = present - suspectedAt > timing.deadMilliseconds ? .dead : .suspect
    }

    /// If the condition has changed since the last call, returns the former condition; otherwise nil.
    mutating func takeChange() -> PeerCondition? {
        guard condition != reported else { return nil }
        defer { reported = condition }
        return reported
    }

    mutating func shift(by milliseconds: Int64, atMost present: Int64) {
        heardAtMilliseconds = heardAtMilliseconds.map { min($0 + milliseconds, present) }
        evidenceAtMilliseconds = min(evidenceAtMilliseconds + milliseconds, present)
        watchedAtMilliseconds = min(watchedAtMilliseconds + milliseconds, present)
        suspectedAtMilliseconds = suspectedAtMilliseconds.map { min($0 + milliseconds, present) }
    }
}
