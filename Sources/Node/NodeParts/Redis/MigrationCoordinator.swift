/// Decides the steps of a move from Redis, and back, on the node that follows the source. `MigrationDriver` performs them.
///
/// Only one side accepts writes at any time. Every member has put on its disk that it holds its clients before the
/// source is closed, and the decision is on this node's disk before any member continues. After a failure or a crash, the
/// stored phase therefore says whether to finish the switch or to undo it. All times are monotonic milliseconds.
///
/// It shares the members' part, `Pledge`, with `ConversionCoordinator`, but not the decision. A conversion is decided in
/// a keyspace's log by whichever node owns it, and its abort is one entry. Here the other side is a foreign server, which
/// one node closes and has to open again.
import A2Base

public struct MigrationCoordinator {
    public enum Action: Equatable {
        /// Stores the phase. The action is done once the phase would survive a crash.
        case enter(MigrationState.Phase)
        /// Each of these waits for the votes of all members for the phase.
        case awaitVotes, awaitCopiedKeyspaces, awaitAdoptions, awaitLastWrites
        case checkMembers, connect, openSource
        /// The actions while the cluster forwards its commands to the source.
        case follow, rest, cancel
        /// The actions of the switch from the source to this cluster.
        case checkFollower, adoptKeyspaces, checkNotifications, catchUp, closeSource
        case awaitActiveReplica, stopFollowing, compareKeys, finishSwitch, abandonSwitch
        /// The actions of the way back from this cluster to the source.
        case awaitPartitions, copyBack, copyChanges, finishCopy, finishReturn, closeSourceAgain, abandonReturn
    }

    public enum Progress {
        case done
        /// The action is repeated until its time has passed, and then fails with this text.
        case waiting(obstacle: String)
        case failed(reason: String)
    }

    private enum Attempt {
        case none
        /// A switch or a return is being attempted, and a failed action ends that attempt. At other times it is
        /// retried.
        case running
        case failed
    }

    public var outcome = MigrationOutcome()
    private let faults: MigrationFaults
    private var attempt = Attempt.none
    private var actions: [Action] = []
    private var actionStart: MonotonicTime = .zero
    private var roundCount = 0
    /// Since when clients are held. All actions from then on share `pauseMillisecondsMax`.
    private var pauseStart: MonotonicTime?
    private var pauseMillisecondsMax: Int64 = 0
    private var hasKeyspaces = false

    private static let preparationMillisecondsMax: Int64 = 120_000
    /// Clients are held only once a round of catching up is this short, or after `roundsMax` rounds.
    private static let lagMillisecondsMax: Int64 = 100
    private static let roundsMax = 10
    private static let retryMilliseconds = 200

    public init(faults: MigrationFaults) { self.faults = faults }

    /// True while no actions are pending, so that the connections of the earlier actions are no longer needed.
    public var isBetweenPlans: Bool { actions.isEmpty }

    /// The action to perform now. If none is pending, it plans new ones from the phase and the request.
    /// `returnPauseMilliseconds` limits how long the way back holds clients; a request for the switch has its own
    /// limit.
    public mutating func next(
        in state: MigrationState, request: MigrationProgress.Request?, returnPauseMilliseconds: Int64,
        now: MonotonicTime
    ) -> Action {
        if actions.isEmpty {
            pauseMillisecondsMax = returnPauseMilliseconds
            hasKeyspaces = !state.keyspaces.isEmpty
            actionStart = now
            actions = plan(from: state.phase, request: request)
        }
        if case .enter(let phase) = actions[0] {
            invariant(state.phase.mayPrecede(phase) || !faults.isEmpty, "a migration skips a phase")
            if phase.stance == .holds { pauseStart = pauseStart ?? now }
        }
        return actions[0]
    }

    private mutating func plan(from phase: MigrationState.Phase, request: MigrationProgress.Request?) -> [Action] {
        if attempt == .none, [.preparing, .freezing, .closed, .draining, .drained].contains(phase) {
            fail(because: "the node that runs the move has restarted")
        }
        switch (phase, request) {
        case (.switched, _): return [.finishSwitch]
        case (.returned, _): return [.finishReturn]
        case (.preparing, _): return [.enter(.forwarding), .abandonSwitch]
        case (.freezing, _), (.closed, _): return [.connect, .openSource, .enter(.forwarding), .abandonSwitch]
        case (.forwarding, _) where attempt == .failed: return [.abandonSwitch]
        case (.forwarding, nil): return [.follow, .rest]
        case (.forwarding, .cancel): return [.cancel]
        case (.forwarding, .switchOver(_, let pauseMilliseconds, _)):
            pauseMillisecondsMax = pauseMilliseconds
            return begin(switchActions)
        case (.returning, _) where attempt == .none: return begin(returnActions)
        case (.returning, _), (.draining, _), (.drained, _):
            return [.enter(.returning), .closeSourceAgain, .abandonReturn]
        }
    }

    private var switchActions: [Action] {
        let preparation: [Action] = [
            .follow, .checkFollower, .checkMembers, .enter(.preparing), .adoptKeyspaces, .awaitCopiedKeyspaces,
            .connect, .checkNotifications, .catchUp,
        ]
        let closing: [Action] = [.enter(.freezing), .awaitVotes, .closeSource, .awaitActiveReplica]
        let lastWrites: [Action] = faults.contains(.skipsCatchUp) ? [] : [.catchUp]
        let decision: [Action] = [
            .stopFollowing, .compareKeys, .enter(.closed), .awaitAdoptions, .enter(.switched),
        ]
        return preparation + closing + lastWrites + decision
    }

    private var returnActions: [Action] {
        let preparation: [Action] = [.checkMembers, .awaitVotes, .awaitPartitions, .connect, .copyBack, .copyChanges]
        // A member may run a command forwarded by another, so no member knows its last write until all have finished
        // their commands.
        let draining: [Action] = [.enter(.draining), .awaitVotes, .enter(.drained), .awaitLastWrites]
        let decision: [Action] = [.finishCopy, .openSource, .enter(.returned)]
        return preparation + (faults.contains(.skipsLastWrites) ? [] : draining) + decision
    }

    private mutating func begin(_ plan: [Action]) -> [Action] {
        attempt = .running
        outcome = MigrationOutcome()
        roundCount = 0
        return plan
    }

    /// When the current action stops waiting.
    public var deadline: MonotonicTime {
        if let pauseStart { return pauseStart + pauseMillisecondsMax }
        return switch actions.first {
        case .awaitVotes: actionStart + 15_000
        case .closeSourceAgain: actionStart + 10_000
        // These actions have no deadline, since their duration depends on the data. An adoption fails by itself if a
        // member is silent.
        case .awaitCopiedKeyspaces where hasKeyspaces, .awaitPartitions, .copyChanges: .distantFuture
        default: actionStart + Self.preparationMillisecondsMax
        }
    }

    /// Takes the result of the action from `next`. Returns the milliseconds to wait before the next one.
    public mutating func note(_ progress: Progress, now: MonotonicTime) -> Int {
        switch progress {
        case .done: advance(now: now)
        case .waiting where now < deadline: return now - actionStart < 500 ? 1 : 20
        case .waiting(let obstacle) where actions.first == .closeSourceAgain:
            // The cluster has the data, and must not wait for a server that may never return.
            outcome.warnings = [obstacle + ", and may accept writes: let no client use it"]
            advance(now: now)
        case .waiting(let reason), .failed(let reason):
            actions = []
            guard attempt == .running else { return Self.retryMilliseconds }
            fail(because: reason)
        }
        return 0
    }

    private mutating func advance(now: MonotonicTime) {
        let elapsedMilliseconds = now - exchange(&actionStart, with: now)
        // Repeat until a round is short: after each round, only the writes made during that round remain to be copied.
        if [.catchUp, .copyChanges].contains(actions[0]), pauseStart == nil {
            roundCount += 1
            if elapsedMilliseconds >= Self.lagMillisecondsMax, roundCount < Self.roundsMax { return }
        }
        actions.removeFirst()
        guard actions.isEmpty else { return }
        attempt = .none
        if let start = pauseStart.take() { outcome.pauseMilliseconds = now - start }
    }

    private mutating func fail(because reason: String) {
        attempt = .failed
        pauseStart = nil
        outcome = MigrationOutcome()
        outcome.failure = reason
    }
}

extension MigrationState.Phase {
    /// Whether `next` may follow this phase. The final phases `switched` and `returned` come only after the last vote
    /// of their direction, and are never left.
    fileprivate func mayPrecede(_ next: Self) -> Bool {
        switch (self, next) {
        case (.forwarding, .preparing), (.preparing, .freezing), (.freezing, .closed), (.closed, .switched): true
        case (.preparing, .forwarding), (.freezing, .forwarding), (.closed, .forwarding): true
        case (.returning, .draining), (.draining, .drained), (.drained, .returned): true
        case (.returning, .returning), (.draining, .returning), (.drained, .returning): true
        default: false
        }
    }
}

/// See `Mutations`.
public struct MigrationFaults: OptionSet, Sendable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// A member votes while the source still has commands of its clients.
    public static let votesBeforeDrain = MigrationFaults(rawValue: 1 << 0)
    public static let votesBeforeSync = MigrationFaults(rawValue: 1 << 1)
    /// The switch does not wait for the end of the source's stream.
    public static let skipsCatchUp = MigrationFaults(rawValue: 1 << 2)
    /// The way back does not wait for the last writes of the other members.
    public static let skipsLastWrites = MigrationFaults(rawValue: 1 << 3)
}
