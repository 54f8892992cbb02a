/// A downstream's comparison with its peer: the peer reports its version vectors, and this node fetches what it lacks.
///
/// Loading, the recovery of a node's own writes, departures and moves all wait for one.
import A2Base
import A2PeerWire

struct Comparison {
    /// The stream has begun or jumped, or the peer was asked again, and its report has not arrived.
    private(set) var awaitsReport = true
    /// The fences of the last report, until this node has caught up with it. Then they hold here too.
    private var pendingFences: VersionVector?
    /// The partitions for which those fences hold. One that the peer confirms later may have lacked writes then.
    private(set) var confirmedAtReport = PartitionSet.all
    /// See `VersionsReport.isComplete`; nil before the first report.
    private(set) var isPeerComplete: Bool?
    /// The numbers of this node's last holding that needs a report, and of the one that the last report is for.
    private var askedHolding: UInt64 = 0
    private var reportedHolding: UInt64?

    var hasReport: Bool { reportedHolding != nil }
    var isCatchingUp: Bool { pendingFences != nil }
    /// The peer has reported, and this node has caught up with that report.
    var isFinished: Bool { !awaitsReport && !isCatchingUp }
    /// Whether the peer's last report answers the latest holding for which this node asked. It then covers all
    /// partitions that this node has taken, and was made after every departure known here.
    var coversHolding: Bool { reportedHolding.map { $0 >= askedHolding } ?? false }

    mutating func restart() { awaitsReport = true }

    mutating func ask(forHolding number: UInt64) { askedHolding = number }

    mutating func receive(_ report: VersionsReport, confirmed: PartitionSet) {
        confirmedAtReport = confirmed
        awaitsReport = false
        isPeerComplete = report.isComplete
        reportedHolding = report.holdingNumber
        pendingFences = VersionVector(report.applied.map { Stamp(tick: $0.tick, replica: $0.replica) })
    }

    /// Call when all writes of the report are here. Returns its fences.
    mutating func finish() -> VersionVector? { pendingFences.take() }
}
