/// Answers the `OwnerCall`s at a keyspace's owner: it writes the keys of an adoption, and feeds those of a release and
/// of Redis replicas. A feed ends when the keyspace gets another owner.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState

final class OwnerTransfers {
    private final class Feed {
        let node: UInt8
        let reader: UInt64
        let keys: KeyCopier
        var sentCount = 0
        var last = CopyBatch()
        var usedAt: MonotonicTime = .zero

        init(node: UInt8, reader: UInt64, keys: KeyCopier) {
            self.node = node
            self.reader = reader
            self.keys = keys
        }

        var isOfRelease: Bool { reader == 0 }
    }

    var monotonicTime: MonotonicTime = .zero
    private let state: KeyspaceState
    private let scope: KeyspaceScope
    private var coordinator = ConversionCoordinator()
    private var feeds: [Feed] = [] { didSet { scope.feeds = feeds.map(\.keys.feed.changes) } }

    private static let unusedMillisecondsMax: Int64 = 60_000

    init(_ state: KeyspaceState, _ scope: KeyspaceScope) {
        self.state = state
        self.scope = scope
    }

    var releasedKeyCount: Int { feeds.filter(\.isOfRelease).reduce(0) { $0 + $1.keys.feed.walkedCount } }

    func review(_ runner: RequestExecutor) {
        if state.conversion.isUnderWay {
            coordinator.review(
                &state.conversion, owner: runner.node.id, knownMembers: runner.node.memberNodes, now: monotonicTime
            )
        }
        if feeds.isEmpty { return }
        feeds.removeAll {
            $0.isOfRelease
                ? !state.conversion.isUnderWay : monotonicTime - $0.usedAt > Self.unusedMillisecondsMax
        }
    }

    /// Answers a call. A member that already takes part in the conversion needs no quorum round: any committed state is
    /// good enough for it, because no later attempt begins without that member.
    func handle(_ queued: QueuedRequest, _ runner: RequestExecutor) -> (outcome: Outcome, needsRound: Bool) {
        queued.request.body.withView { body in
            var reader = ByteReader(body)
            var answer = OwnerAnswer()
            guard queued.request.intent == .convert else {
                let request = FeedRequest(reading: &reader)
                guard reader.isValid, request.reader != 0, !state.conversion.holdsClients else {
                    return (.cancelled, true)
                }
                answer.batch = read(request, for: queued.id.node, partitions: .all, runner)
                return (.done(replies: answer.encoded), request.sequence == 0)
            }
            let report = ConversionReport(reading: &reader)
            guard reader.isValid else { return (.cancelled, true) }
            follow(report, queued.id, runner, answer: &answer)
            review(runner)
            answer.state = state.conversion
            if report.stage == .frozen || report.stage <= .copying && report.feed == nil {
                answer.barrier = coordinator.barrier(in: state.conversion)
            }
            return (.done(replies: answer.encoded), report.stage == .new)
        }
    }

    private func follow(
        _ report: ConversionReport, _ id: RequestID, _ runner: RequestExecutor, answer: inout OwnerAnswer
    ) {
        let isNew = coordinator.take(
            report, from: id.node, number: id.number, state: &state.conversion, now: monotonicTime)
        guard state.conversion.isUnderWay, report.order.attempt == state.conversion.attempt else { return }
        if state.isClosed { return coordinator.abort(&state.conversion, because: "the keyspace is being dropped") }
        if let request = report.feed {
            answer.batch = read(
                request, for: id.node, partitions: state.conversion.partitions(copiedBy: id.node), runner)
        }
        guard isNew, report.order.isAdoption else { return }
        for copy in report.batch.copies {
            let isWritten = runner.visit { report.batch.write(copy, database: state.definition.database, in: $0) }
            if !isWritten { answer.missing.append(copy.key.name) }
        }
        if !answer.missing.isEmpty { coordinator.revokeDone(of: id.node) }
    }

    private func read(_ request: FeedRequest, for node: UInt8, partitions: PartitionSet, _ runner: RequestExecutor)
        -> CopyBatch
    {
        func isWanted(_ feed: Feed) -> Bool { feed.node == node && feed.reader == request.reader }
        if request.sequence == 0, !feeds.contains(where: isWanted) {
            let keys = KeyCopier(state.definition, partitions: partitions, isOfKeyspace: true)
            feeds.append(Feed(node: node, reader: request.reader, keys: keys))
            runner.enter(state, scope)
        }
        guard let feed = feeds.first(where: isWanted) else {
            var lost = CopyBatch()
            lost.failure = "the keyspace has got another owner"
            return lost
        }
        feed.usedAt = monotonicTime
        guard request.sequence == feed.sentCount else { return feed.last }
        feed.keys.copyAgain(request.missing)
        feed.last = feed.keys.next(includesChanges: request.includesChanges, nowMilliseconds: state.time.milliseconds) {
            runner.visit($1)
        }
        feed.sentCount += 1
        return feed.last
    }
}
