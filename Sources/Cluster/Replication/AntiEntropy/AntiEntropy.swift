/// Anti-entropy: finds keys that differ although both nodes have applied the same writes.
///
/// The downstream requests the digests of all partitions. Where a digest or the version vectors differ, it requests the
/// sums of the partition's buckets, then the keys of those that differ, and then exchanges the states of the differing
/// keys. The later state wins on both sides, and `Disputes` decides between states with equal stamps.
///
/// Writes go on meanwhile, and the downstream notes their keys (`WrittenKeys`). The upstream surveys once it has all
/// that the downstream had at the start, and the downstream once it has all that the upstream had at the end. So both
/// have seen the same writes of every key that was not noted, and only these are compared.
///
/// A large collection takes one more step: the sums of ranges of its cells, and the states of the ranges that differ.
/// Each step needs a `PartitionSurvey`, which `SurveyScheduler` runs in slices.
import A2Backlog
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

extension Int64 {
    /// This Unix time in milliseconds, rounded up to a whole minute between one and two minutes later. Both sides of a
    /// comparison exclude the keys that expire by then; the rounding lets sums be cached for a while.
    var nearFutureMinute: Int64 { (self / 60_000 + 2) * 60_000 }
}

/// A round sends no total for a partition that was written this recently, because the two nodes' version vectors would
/// hardly be equal.
private let busyMilliseconds: Int64 = 500

/// The sums of the partitions that one turn has surveyed, grouped into messages.
private struct RoundAnswers {
    private(set) var batches: [(link: Int, expiry: Int64, sums: [UInt8])] = []

    mutating func add(_ job: SurveyScheduler.Job) {
        let expiry = job.expiryUnixMilliseconds
        let index = batches.firstIndex { $0.link == job.link && $0.expiry == expiry } ?? batches.count
        if index == batches.count { batches.append((job.link, expiry, [])) }
        var sum = ByteBuffer(capacity: 32)
        sum.append(varint: job.partition)
        sum.append(littleEndian: job.survey.digest.versions)
        sum.append(littleEndian: job.survey.digest.sum)
        batches[index].sums += sum.view.raw
    }
}

final class AntiEntropy: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = [.digestRequest, .digestReply, .keyStatesRequest, .keyStates]
    let replicator: Replicator
    var surveys = SurveyScheduler()
    var comparisons = KeyComparisons()
    var disputes = Disputes()
    /// By link number: when the next round is due, and whether the last one is paced, that is, limited to a small share
    /// of CPU time. It is never iterated, so that hash order has no effect.
    private var rounds: [Int: (due: MonotonicTime, isPaced: Bool)] = [:]

    /// The partitions that had a quarantined write at startup, which are not compared for the first minute. This node
    /// may have copied such a partition from a peer that skipped the write, and must then wait for that peer's repair.
    private let quarantined: PartitionSet
    private lazy var repairsDue = network.now.monotonic + 60_000

    init(_ replicator: Replicator) {
        network = replicator.network
        self.replicator = replicator
        var quarantined = PartitionSet()
        let quarantine = replicator.node.quarantine
        for case .write(let partition, _) in quarantine.culprits where !quarantine.hasOpaqueWrite(in: partition) {
            quarantined.insert(partition)
        }
        self.quarantined = quarantined
    }

    private var settleMilliseconds: Int64 { replicator.stability.settleCut.unixMilliseconds }

    /// Whether this node takes part in comparisons of the partition. The node must be a confirmed holder, because a
    /// leaving one must not send keys to others. The partition must not be busy, nor await the repair of a skipped
    /// write, which must not be copied back.
    func compares(_ partition: Int) -> Bool {
        network.holdings.own.confirmed.contains(partition) && !replicator.executor.isBusy(partition)
            && !node.quarantine.repairs.contains { $0.partition == partition }
            && (!quarantined.contains(partition) || network.now.monotonic >= repairsDue)
    }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        switch message {
        case .digestRequest(let request) where link.isUpstream: answer(request, link, now)
        case .digestReply(0, let body) where !link.isUpstream: receiveTotals(link, body)
        case .digestReply(let request, let body) where !link.isUpstream: receiveAnswer(to: request, body, link, now)
        case .keyStatesRequest(let request, let partition, let keys) where link.isUpstream:
            let names = keys.map { DatabaseKey(database: Int($0.database), key: $0.name.array) }
            sendKeyStates(names, partition, request: request, link)
        case .keyStates(_, let body): receiveKeyStates(link, body, now)
        default: network.reject(message, link)
        }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .linkClosed(let link, _):
            surveys.removeAll(link: link.number)
            comparisons.removeAll(link: link.number)
            rounds[link.number] = nil
            if let peer = link.peer, !link.isUpstream { disputes.removeVotes(of: peer.node) }
        case .membersDeparted(let gone) where !gone.isEmpty: comparisons.forgetAges()
        case .planChanged, .startedOver: comparisons.forgetAges()
        case .heartbeatDue:
            let (age, areAllCompared) = comparisons.oldestAge(among: network.holdings.own.confirmed, now)
            network.counters.uncomparedMilliseconds = age
            network.counters.oldestComparisonMilliseconds = areAllCompared ? age : nil
            network.counters.disputes = disputes.report(among: network.holdings.own.confirmed, holderCount: voterCount)
        default: break
        }
    }

    func tick(_ now: Moment) {
        let interval = settings.timing.antiEntropyMilliseconds
        for link in network.downstreams where interval > 0 {
            guard let due = rounds[link.number]?.due else {
                rounds[link.number] = (now.monotonic + interval, true)
                continue
            }
            if due <= now.monotonic { startComparison(link, isPaced: true, now) }
        }
        surveys.earnCredit(now)
        let hasCredit = surveys.hasCredit
        for job in surveys.reviewWaiting(now, versions: { replicator.executor.versions($0) }) { conclude(job, now) }
        advanceSurveys(now)
        advanceComparisons(hasCredit: hasCredit, now)
    }

    func nextTick(_ now: Moment) -> MonotonicTime { surveys.nextDue(now) ?? .distantFuture }

    /// Starts a round of anti-entropy by asking the peer for the digests of all partitions. `isPaced` limits the
    /// round's CPU time; it is false for A2.SYNC.
    func startComparison(_ link: PeerLink, isPaced: Bool, _ now: Moment) {
        rounds[link.number] = (now.monotonic + settings.timing.antiEntropyMilliseconds, isPaced)
        network.counters.digestRounds &+= 1
        network.holdings.own.confirmed.intersection(link.receiving.question.theirs?.confirmed ?? .all).forEach {
            // The peer sends no total for a partition that was never written.
            if replicator.executor.versions($0).stamps.isEmpty { comparisons.noteCompared($0, now) }
            comparisons.noteRound(of: $0, now)
        }
        link.send(.versionsRequest)
        link.send(.digestRequest(request(.partitions(isPaced: isPaced), now)))
    }

    private func advanceComparisons(hasCredit: Bool, _ now: Moment) {
        let partitions = node.partitions
        comparisons.running.removeAll { comparison in
            guard comparison.isFinished || comparison.deadline <= now.monotonic else {
                return false
            }
            let index = comparison.partition
            return replicator.executor.sliceUnlessParked(of: index) { partitions[index].pointee.stopNotingWrites() }
                != nil
        }
        while let (number, index, count) = comparisons.takeNext(hasCredit: hasCredit) {
            let buckets = KeyBuckets(count: count, salt: UInt64(truncatingIfNeeded: now.unixMilliseconds))
            func start() -> VersionVector { partitions[index].pointee.startNotingWrites(buckets) }
            guard compares(index), let link = network.link(number),
                let versions = replicator.executor.sliceUnlessParked(of: index, start)
            else { continue }
            comparisons.running.append(
                .init(link: number, partition: index, buckets: buckets, versions: versions, deadline: .zero))
            let level = DigestRequest.Level.buckets(partition: index, count: count, salt: buckets.salt, wanted: [])
            ask(level, in: comparisons.running.count - 1, link, now)
        }
    }

    /// Raises the requested expiry cutoff to one that both sides can evaluate. Keys that expired up to the settle cut
    /// may have been reclaimed on either side, and the requester's clock, which may be minutes behind, does not reflect
    /// that.
    func comparable(_ asked: Int64) -> Int64 {
        max(asked, settleMilliseconds.nearFutureMinute)
    }

    func request(_ level: DigestRequest.Level, _ now: Moment) -> DigestRequest {
        DigestRequest(
            request: surveys.makeRequestNumber(),
            expiryUnixMilliseconds: comparable(now.unixMilliseconds.nearFutureMinute), level: level)
    }

    func ask(_ level: DigestRequest.Level, in comparison: Int, _ link: PeerLink, _ now: Moment) {
        var request = request(level, now)
        request.versions = comparisons.running[comparison].versions
        comparisons.running[comparison].questions.append((request.request, level, false))
        comparisons.running[comparison].deadline =
            now.monotonic + KeyComparisons.patienceMilliseconds
        link.send(.digestRequest(request))
    }

    /// The fingerprint key, which is the same on every node of the cluster.
    private var clusterKey: (UInt64, UInt64) {
        settings.cluster.withBytes { Fingerprint.key(named: $0) }
    }

    // MARK: surveys

    private func job(
        _ purpose: SurveyScheduler.Purpose, _ level: DigestRequest.Level, partition: Int, expiry: Int64, link: Int
    ) -> SurveyScheduler.Job {
        SurveyScheduler.Job(
            link: link, partition: partition, expiryUnixMilliseconds: expiry, purpose: purpose,
            survey: PartitionSurvey(level.subject, before: expiry, key: clusterKey))
    }

    /// Does one turn's share of the surveys.
    private func advanceSurveys(_ now: Moment) {
        var left = SurveyScheduler.stepsPerTurn
        var sums = RoundAnswers()
        while left > 0, var job = surveys.takeJob() ?? nextJobOfRound(&sums, now) {
            let before = job.survey.stepCount
            let isOver = replicator.executor.advance(&job.survey, job.partition)
            left -= job.survey.stepCount - before + 1
            surveys.charge(steps: job.survey.stepCount - before)
            guard isOver else {
                surveys.resume(job)
                continue
            }
            if case .round = job.purpose, isCurrent(job) { sums.add(job) }
            conclude(job, now)
        }
        for batch in sums.batches {
            guard let link = network.link(batch.link) else { continue }
            reply(request: 0, expiry: batch.expiry, link) { $0.append(batch.sums) }
        }
    }

    /// Whether the survey's result is still usable: this node still compares the partition, and the settle cut has not
    /// reached the job's expiry cutoff, after which expired keys may be gone.
    private func isCurrent(_ job: SurveyScheduler.Job) -> Bool {
        compares(job.partition) && settleMilliseconds < job.expiryUnixMilliseconds
    }

    /// Uses an ended survey for its purpose: answers the peer, or compares it with the peer's digests. The survey may
    /// have been aborted instead of finished.
    private func conclude(_ job: SurveyScheduler.Job, _ now: Moment) {
        guard let link = network.link(job.link) else { return }
        switch job.purpose {
        case .round: break
        case .answer(let request, let level): answer(request, level, with: job, link)
        case .compareTotal(let versions, let sum):
            // Compare by buckets even if the totals are equal while disputes are open, because a peer that agrees has a
            // vote too.
            guard job.survey.digest.versions == versions, job.survey.digest.sum == sum,
                disputes.keys(in: job.partition).isEmpty
            else {
                return compareByBuckets(job.partition, link)
            }
            comparisons.noteCompared(job.partition, now)
        case .compare(let request, let level, let sums):
            guard let (index, question) = comparisons.place(of: request, link: job.link) else { return }
            comparisons.running[index].questions.remove(at: question)
            guard isCurrent(job), job.survey.finalVersions != nil else { return }
            sums.withView { compare(level, job, with: $0, in: index, link: link, now) }
        }
    }

    private func nextJobOfRound(_ sums: inout RoundAnswers, _ now: Moment) -> SurveyScheduler.Job? {
        while let round = surveys.takeRoundStep() {
            let partition = round.nextPartition
            guard compares(partition), network.link(round.link)?.sending.filter.confirmed.contains(partition) == true
            else { continue }
            guard let latest = replicator.executor.versions(partition).stamps.max() else { continue }
            let job = job(
                .round, .partitions(isPaced: round.isPaced), partition: partition,
                expiry: comparable(round.expiryUnixMilliseconds), link: round.link)
            if latest.unixMilliseconds < now.unixMilliseconds - busyMilliseconds { return job }
            sums.add(job)
        }
        return nil
    }

    // MARK: answering

    func answer(_ request: DigestRequest, _ link: PeerLink, _ now: Moment) {
        let partition: Int
        switch request.level {
        case .partitions(let isPaced):
            return surveys.begin(
                .init(link: link.number, expiryUnixMilliseconds: request.expiryUnixMilliseconds, isPaced: isPaced))
        case .buckets(let named, _, _, _): partition = named
        case .ranges(let ranges): partition = ranges.partition
        }
        surveys.add(
            job(
                .answer(request: request.request, request.level), request.level, partition: partition,
                expiry: comparable(request.expiryUnixMilliseconds), link: link.number), after: request.versions, now)
    }

    private func reply(
        request: UInt64, expiry: Int64, _ link: PeerLink, _ body: (inout ByteBuffer) -> Void
    ) {
        let output = link.bulk.waiting
        let mark = output.pointee.beginReply(.digestReply, request: request)
        output.pointee.append(zigzag: expiry)
        body(&output.pointee)
        output.pointee.endMessage(mark)
    }

    private func answer(
        _ request: UInt64, _ level: DigestRequest.Level, with job: SurveyScheduler.Job, _ link: PeerLink
    ) {
        let found = job.survey
        let versions = isCurrent(job) ? found.finalVersions : nil
        if case .ranges(let ranges) = level, !ranges.wanted.isEmpty {
            guard versions != nil else { return }
            let output = link.bulk.waiting
            let mark = output.pointee.beginReply(.keyStates, request: 0)
            output.pointee.append(varint: job.partition)
            output.pointee.append(found.states)
            output.pointee.endMessage(mark)
            link.bulk.tellsUpTo = node.backlog.end
            return
        }
        reply(request: request, expiry: job.expiryUnixMilliseconds, link) { output in
            // An empty answer ends the comparison.
            guard let versions else { return }
            output.append(versions)
            for sum in found.ranges { output.append(littleEndian: sum) }
            for key in found.keys {
                key.name.withView { output.appendKeyName(database: UInt8(key.database), $0) }
                output.append(littleEndian: key.fingerprint)
            }
        }
    }

    // MARK: comparing

    private func receiveTotals(_ link: PeerLink, _ body: ByteView) {
        var reader = ByteReader(body)
        let expiry = reader.zigzag()
        repeat {
            let partition = Int(clamping: reader.varint())
            let versions = reader.littleEndian(UInt64.self)
            let sum = reader.littleEndian(UInt128.self)
            guard reader.isValid, partition < Slots.partitionCount else {
                return network.fail(link, "a malformed digest")
            }
            guard versions != 0,
                PartitionDigest.name(of: replicator.executor.versions(partition), key: clusterKey) == versions
            else {
                compareByBuckets(partition, link)
                continue
            }
            surveys.add(
                job(
                    .compareTotal(versions: versions, sum: sum), .partitions(isPaced: false), partition: partition,
                    expiry: expiry, link: link.number))
        } while !reader.isAtEnd
    }

    private func compareByBuckets(_ partition: Int, _ link: PeerLink) {
        comparisons.enqueue(partition, link: link.number, isPaced: rounds[link.number]?.isPaced ?? true)
    }

    private func receiveAnswer(to request: UInt64, _ body: ByteView, _ link: PeerLink, _ now: Moment) {
        guard let (index, question) = comparisons.place(of: request, link: link.number),
            case (_, let level, false) = comparisons.running[index].questions[question]
        else { return }
        comparisons.running[index].questions[question].isAnswered = true
        var reader = ByteReader(body)
        let expiry = reader.zigzag()
        if reader.isAtEnd {
            comparisons.running[index].questions = []
            return
        }
        let versions = reader.versions()
        guard reader.isValid else { return network.fail(link, "a malformed digest") }
        let purpose = SurveyScheduler.Purpose.compare(
            request: request, level, sums: reader.view(reader.remaining).array)
        let partition = comparisons.running[index].partition
        surveys.add(job(purpose, level, partition: partition, expiry: expiry, link: link.number), after: versions, now)
    }

    private func compare(
        _ level: DigestRequest.Level, _ job: SurveyScheduler.Job, with sums: ByteView, in comparison: Int,
        link: PeerLink, _ now: Moment
    ) {
        let partition = job.partition
        let noted = replicator.executor.sliceUnlessParked(of: partition) {
            node.partitions[partition].pointee.writtenKeyHashes
        }
        guard case let written?? = noted else { return }
        let buckets = comparisons.running[comparison].buckets
        func isWritten(_ name: [UInt8]) -> Bool { written.contains(name.withView { buckets.hash(of: $0) }) }
        var reader = ByteReader(sums)
        let differing = job.survey.ranges.indices.filter { job.survey.ranges[$0] != reader.littleEndian(UInt32.self) }
        switch level {
        case _ where !reader.isValid, .partitions: break
        case .buckets(_, let count, let salt, []):
            let busy = Set(written.map(buckets.bucket(ofHash:)))
            if !busy.isEmpty { probe("a partition is compared while it is written") }
            comparisons.note(writtenKeys: written.count, in: partition)
            if busy.count > count / 2 {
                compareByBuckets(partition, link)
            } else {
                comparisons.noteCompared(partition, now)
            }
            let disputed = disputes.keys(in: partition).map { $0.key.withView(buckets.bucket(of:)) }
            let wanted = Set(differing.filter { !busy.contains($0) } + disputed).sorted()
            guard !wanted.isEmpty else { break }
            ask(.buckets(partition: partition, count: count, salt: salt, wanted: wanted), in: comparison, link, now)
        case .buckets(_, _, _, let wanted):
            let keys = ComparedKeys(own: job.survey.keys, theirs: &reader, buckets: wanted)
            if reader.isValid { repair(keys, in: comparison, isWritten: isWritten, link, now) }
        case .ranges(var ranges):
            ranges.wanted = differing
            guard !differing.isEmpty, !isWritten(ranges.key) else { break }
            let request = request(.ranges(ranges), now)
            link.send(.digestRequest(request))
            comparisons.running[comparison].awaitedStateCount += 1
            answer(request, link, now)
        }
        if !reader.isValid { network.fail(link, "a malformed digest") }
    }
}

extension DigestRequest.Level {
    fileprivate var subject: PartitionSurvey.Subject {
        switch self {
        case .partitions: .total
        case .buckets(_, let count, let salt, []): .buckets(KeyBuckets(count: count, salt: salt))
        case .buckets(_, let count, let salt, let wanted):
            .keys(KeyBuckets(count: count, salt: salt), wanted: Set(wanted))
        case .ranges(let ranges):
            .ranges(database: Int(ranges.database), key: ranges.key, count: ranges.count, wanted: Set(ranges.wanted))
        }
    }
}

extension DigestRequest.Ranges {
    fileprivate var partition: Int { key.withView { Slots.partition(of: $0) } }
}
