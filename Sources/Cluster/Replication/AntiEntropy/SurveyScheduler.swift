/// Schedules the work of anti-entropy digest comparisons.
///
/// Fingerprinting a large database takes seconds, on the thread that also applies frames and sends heartbeats. So the
/// work is done in slices, one for each turn of that thread. The periodic round is also paced to about 1% of a core. It
/// pauses only between partitions, because a write to the partition would invalidate a paused survey.
import A2Base
import A2Keyspace
import A2Membership
import A2PeerWire

struct SurveyScheduler {
    /// The action that follows when a survey has finished.
    enum Purpose {
        /// Send the partition's total to the peer, as part of the link's `Round`.
        case round
        case answer(request: UInt64, DigestRequest.Level)
        case compareTotal(versions: UInt64, sum: UInt128)
        /// `sums` holds the fields of the peer's answer that follow its version vector.
        case compare(request: UInt64, DigestRequest.Level, sums: [UInt8])
    }

    struct Job {
        let link: Int
        let partition: Int
        let expiryUnixMilliseconds: Int64
        let purpose: Purpose
        var survey: PartitionSurvey
    }

    /// A peer's request for the sums of all partitions.
    struct Round {
        let link: Int
        let expiryUnixMilliseconds: Int64
        let isPaced: Bool
        var nextPartition = 0
    }

    /// A step is one bucket or one small cell, and takes about 0.4 µs.
    static let stepsPerTurn = 4096
    static let pacedStepsPerMillisecond = 24
    /// The most credit that paced rounds can save up. It lets a small database be compared without any pause.
    private static let burstSteps = 250_000
    /// Enough for the rounds of 128 links. Jobs beyond that are dropped, and the next round finds them again.
    private static let jobsMax = 128 * Slots.partitionCount
    private static let waitingJobsMax = 1024
    private static let waitMillisecondsMax: Int64 = 10_000

    private var lastRequest: UInt64 = 0
    private var current: Job?
    private var jobs: ArraySlice<Job> = []
    /// Jobs that wait until their partition's version vector covers `versions`, but no longer than `until`.
    private var waiting: [(job: Job, versions: VersionVector, until: MonotonicTime)] = []
    private var rounds: [Round] = []
    /// Steps that paced rounds may still take; negative while they pause.
    private var creditSteps = burstSteps
    private var creditedAt: MonotonicTime?

    mutating func makeRequestNumber() -> UInt64 {
        lastRequest &+= 1
        return lastRequest
    }

    mutating func add(_ job: Job) {
        if jobs.count < Self.jobsMax { jobs.append(job) }
    }

    mutating func add(_ job: Job, after versions: VersionVector, _ now: Moment) {
        guard waiting.count < Self.waitingJobsMax else { return }
        waiting.append((job, versions, now.monotonic + Self.waitMillisecondsMax))
    }

    /// Schedules the waiting jobs whose writes have arrived. Returns the jobs that have timed out.
    mutating func reviewWaiting(_ now: Moment, versions: (_ partition: Int) -> VersionVector) -> [Job] {
        var overdue: [Job] = []
        for entry in exchange(&waiting, with: []) {
            if versions(entry.job.partition).covers(entry.versions) {
                add(entry.job)
            } else if entry.until <= now.monotonic {
                overdue.append(entry.job)
            } else {
                waiting.append(entry)
            }
        }
        return overdue
    }

    /// Whether paced work may begin.
    var hasCredit: Bool { creditSteps > 0 }

    mutating func earnCredit(_ now: Moment) {
        let passed = now.monotonic - (creditedAt ?? now.monotonic)
        creditedAt = now.monotonic
        creditSteps = min(creditSteps + Int(passed) * Self.pacedStepsPerMillisecond, Self.burstSteps)
    }

    /// Starts a round for a link, unless one is still running. A round may take longer than its interval, and would
    /// never finish if it were restarted.
    mutating func begin(_ round: Round) {
        if round.isPaced, rounds.contains(where: { $0.link == round.link }) { return }
        rounds.removeAll { $0.link == round.link }
        rounds.append(round)
    }

    mutating func removeAll(link: Int) {
        if current?.link == link { current = nil }
        jobs.removeAll { $0.link == link }
        waiting.removeAll { $0.job.link == link }
        rounds.removeAll { $0.link == link }
    }

    /// The next job. Return an unfinished one with `resume`.
    mutating func takeJob() -> Job? { current.take() ?? jobs.popFirst() }

    mutating func resume(_ job: Job) { current = job }

    /// Returns a round that may survey its `nextPartition` now, and queues the rest of it; nil if none may. The rounds
    /// of several links take turns.
    mutating func takeRoundStep() -> Round? {
        guard let index = rounds.firstIndex(where: { !$0.isPaced || creditSteps > 0 }) else { return nil }
        let round = rounds.remove(at: index)
        var rest = round
        rest.nextPartition += 1
        if rest.nextPartition < Slots.partitionCount { rounds.append(rest) }
        return round
    }

    /// Deducts steps from the credit of paced rounds. Surveys for comparisons count too, because a peer's round makes
    /// this node do the same work.
    mutating func charge(steps: Int) {
        // Work that the operator requested must not suspend the periodic round for long.
        creditSteps = max(creditSteps - steps, -Self.pauseMillisecondsMax * Self.pacedStepsPerMillisecond)
    }

    private static let pauseMillisecondsMax = 600_000

    /// The monotonic time at which there is work again; nil if no job or round is pending.
    func nextDue(_ now: Moment) -> MonotonicTime? {
        if current != nil || !jobs.isEmpty || rounds.contains(where: { !$0.isPaced }) {
            return now.monotonic
        }
        if rounds.isEmpty { return nil }
        let pause = creditSteps > 0 ? 0 : -creditSteps / Self.pacedStepsPerMillisecond + 1
        return (creditedAt ?? now.monotonic) + Int64(pause)
    }
}
