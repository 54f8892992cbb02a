/// Decides a conversion at the keyspace's owner, from the reports of all members.
///
/// The keys are copied while clients work. Then their commands are held, every member reports its last writes, and the
/// copiers finish. One entry of the keyspace's log ends the attempt, so a crash leaves the keys wholly on one side.
/// `Converter` is a member's part. All times are monotonic milliseconds.
import A2Base
import A2NodeState

public struct ConversionCoordinator {
    private struct Member {
        var report: ConversionReport
        let requestNumber: UInt64
        let lastHeard: MonotonicTime
    }

    public var faults = StrongFaults.injected
    private var members: [UInt8: Member] = [:]
    /// When this owner first saw the current phase.
    private var since: MonotonicTime?
    private var hasAllReports = false

    private static let silenceMillisecondsMax: Int64 = 10_000

    public init() {}

    /// Records a member's report, which may begin a release or abort the attempt. Returns whether the report is new,
    /// and belongs to an attempt that is still under way.
    public mutating func take(
        _ report: ConversionReport, from node: UInt8, number: UInt64, state: inout ConversionState, now: MonotonicTime
    ) -> Bool {
        if state.phase == .serving, report.order.attempt > state.attempt {
            state = ConversionState()
            state.attempt = report.order.attempt
            state.phase = .copying
        }
        // A delayed report must not count: one of an earlier attempt could end this attempt, and an overtaken one would
        // write older copies over newer ones.
        guard state.isUnderWay, report.order.attempt == state.attempt || faults.contains(.ignoresAttempt),
            number > (members[node]?.requestNumber ?? 0)
        else { return false }
        members[node] = Member(report: report, requestNumber: number, lastHeard: now)
        members[node]?.report.batch = CopyBatch()
        if !report.failure.isEmpty {
            abort(&state, because: "on node \(node) \(report.failure)")
        } else if report.stage == .new, !state.copiers.isEmpty, !faults.contains(.admitsLatecomers) {
            // A new process has not followed the changes, so a key that was copied and then deleted would survive.
            abort(&state, because: "node \(node) has restarted or joined; try again")
        }
        return state.isUnderWay
    }

    /// Sets the node's stage back from `done` to `frozen`. Call when that copier has to send keys again.
    mutating func revokeDone(of node: UInt8) {
        if members[node]?.report.stage == .done { members[node]?.report.stage = .frozen }
    }

    public mutating func abort(_ state: inout ConversionState, because reason: String) {
        state.failure = reason
        end(&state, in: state.attempt == 0 ? .returned : .serving)
    }

    private mutating func end(_ state: inout ConversionState, in phase: ConversionState.Phase) {
        invariant(state.isUnderWay, "a conversion ends twice")
        state.phase = phase
        state.copiers = []
        members = [:]
        since = nil
        hasAllReports = false
    }

    /// Takes the next step if all members are ready for it, and aborts if they take too long.
    public mutating func review(_ state: inout ConversionState, owner: UInt8, knownMembers: [UInt8], now: MonotonicTime)
    {
        guard state.isUnderWay else { return }
        let since = self.since ?? now
        self.since = since
        // A joiner may accept writes before the owner has heard of it, but its sponsor's report names it.
        let reported = faults.contains(.ignoresJoiners) ? [] : members.values.flatMap(\.report.members)
        let needed = Set(knownMembers + reported).sorted()
        // Abort if a copier has left, because the other members would report that they are done without having copied
        // its partitions.
        if let former = state.copiers.first(where: { !needed.contains($0) }), !faults.contains(.forgetsCopiers) {
            return abort(&state, because: "node \(former), which copies keys, is no longer a member; try again")
        }
        hasAllReports = needed.allSatisfy { members[$0] != nil }
        func first(before stage: ConversionReport.Stage) -> UInt8? {
            needed.first { (members[$0]?.report.stage ?? .new) < stage }
        }
        if state.phase == .frozen {
            guard let late = first(before: .frozen) ?? first(before: .done) else {
                return end(&state, in: state.attempt == 0 ? .serving : .returned)
            }
            let pause =
                members.values.map(\.report.order.pauseMilliseconds).max() ?? ConversionOrder().pauseMilliseconds
            guard now - since >= pause, !faults.contains(.pausesWithoutLimit) else { return }
            abort(&state, because: "node \(late) was not ready within \(pause) ms; check its lag, or raise PAUSE")
        } else if let silent = needed.first(where: {
            now - (members[$0]?.lastHeard ?? since) > Self.silenceMillisecondsMax
        }) {
            abort(&state, because: "node \(silent) does not answer, and all members must be up")
        } else if state.copiers.isEmpty {
            if hasAllReports { assignCopiers(&state, among: [owner] + needed) }
        } else if first(before: .caughtUp) == nil {
            state.phase = .frozen
            self.since = now
        }
    }

    /// Assigns each partition to the first of `nodes` that holds it. The owner's node comes first, because its batches
    /// cross no link.
    private mutating func assignCopiers(_ state: inout ConversionState, among nodes: [UInt8]) {
        state.copiers = (0..<Slots.partitionCount).compactMap { partition in
            nodes.first { members[$0]?.report.held.contains(partition) == true }
        }
        if state.copiers.count < Slots.partitionCount {
            abort(&state, because: "no member holds some of the partitions")
        }
    }

    /// For each partition, the union of the members' version vectors, once all have reported theirs for this phase.
    /// Otherwise empty.
    func barrier(in state: ConversionState) -> [VersionVector] {
        let reports = members.values.map(\.report)
        guard hasAllReports, state.phase == .copying || reports.allSatisfy({ $0.stage >= .frozen }),
            !reports.contains(where: \.versions.isEmpty)
        else { return [] }
        return (0..<Slots.partitionCount).map { partition in
            reports.reduce(into: VersionVector()) { $0.formUnion($1.versions[partition]) }
        }
    }
}
