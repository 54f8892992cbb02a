/// Anti-entropy: finds keys that differ although both nodes have applied the same writes.
///
/// The downstream requests the digests of all partitions. If one differs under equal version vectors, it requests those
/// of the partition's buckets, then of a bucket's keys, and then exchanges the states of the differing keys. The later
/// state wins on both sides. A difference under unequal vectors is just a write in flight. Every answer names its
/// subject, so the steps are stateless.
///
/// A large collection takes one more step: the sums of ranges of its cells, and the states of the ranges that differ.
/// Each step needs a `PartitionSurvey`, which `SurveyScheduler` runs in slices.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

/// A range costs four bytes, and its cells if it differs.
private let cellsPerRange = 64
private let cellsOfWholeKeyMax = 256

extension Int64 {
    /// Both sides exclude keys about to expire. Rounded to whole minutes, so that sums can be cached for a while.
    fileprivate var nearFutureMinute: Int64 { (self / 60_000 + 2) * 60_000 }
}

/// The tag that begins every answer.
private enum Level: UInt8 {
    case partitions, buckets, keys, ranges

    /// Reads the fields that name the subject of an answer. Nil if they are invalid.
    func subject(_ reader: inout ByteReader) -> (DigestRequest.Level, partition: Int)? {
        if self == .ranges {
            let database = reader.byte()
            let key = reader.lengthPrefixed().array
            let ranges = DigestRequest.Ranges(database: database, key: key, count: (reader.remaining - 8) / 4)
            return 1...DigestRequest.Ranges.countMax ~= ranges.count ? (.ranges(ranges), ranges.partition) : nil
        }
        let partition = Int(clamping: reader.varint())
        let bucket = self == .keys ? Int(clamping: reader.varint()) : 0
        guard partition < Slots.partitionCount, bucket < Slots.perPartition else { return nil }
        switch self {
        case .buckets: return (.buckets(partition: partition), partition)
        case .keys: return (.keys(partition: partition, bucket: bucket), partition)
        case .partitions, .ranges: return (.partitions(isPaced: false), partition)
        }
    }
}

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

final class AntiEntropy<Locking: PartitionLocking>: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = [.digestRequest, .digestReply, .keyStatesRequest, .keyStates]
    private let replicator: Replicator<Locking>
    private var surveys = SurveyScheduler()
    /// By link number: when the next comparison is due. Looked up, never iterated.
    private var dueMilliseconds: [Int: Int64] = [:]

    init(_ replicator: Replicator<Locking>) {
        network = replicator.network
        self.replicator = replicator
    }

    private var settleMilliseconds: Int64 { replicator.stability.settleCut.unixMilliseconds }

    /// Only confirmed holders compare a partition. A leaving one must pass nothing on.
    private func compares(_ partition: Int) -> Bool { network.holdings.own.confirmed.contains(partition) }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        switch message {
        case .digestRequest(let request) where link.isUpstream: answer(request, link)
        case .digestReply(_, let body) where !link.isUpstream: receiveDigests(link, body)
        case .keyStatesRequest(let request, let partition, let keys) where link.isUpstream:
            let names = keys.map { (database: Int($0.database), name: $0.name.array) }
            sendKeyStates(names, partition, request: request, link)
        case .keyStates(_, let body): receiveKeyStates(link, body, now)
        default: network.reject(message, link)
        }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        guard case .linkClosed(let link, _) = event else { return }
        surveys.removeAll(link: link.number)
        dueMilliseconds[link.number] = nil
    }

    func tick(_ now: Moment) {
        let interval = settings.timing.antiEntropyMilliseconds
        for link in network.downstreams where interval > 0 {
            guard let due = dueMilliseconds[link.number] else {
                dueMilliseconds[link.number] = now.monotonicMilliseconds + interval
                continue
            }
            if due <= now.monotonicMilliseconds { startComparison(link, isPaced: true, now) }
        }
        advanceSurveys(now)
    }

    func nextTickMilliseconds(_ now: Moment) -> Int64 { surveys.nextMilliseconds(now) ?? .max }

    /// A2.SYNC starts a comparison that is not paced.
    func startComparison(_ link: PeerLink, isPaced: Bool, _ now: Moment) {
        dueMilliseconds[link.number] = now.monotonicMilliseconds + settings.timing.antiEntropyMilliseconds
        network.counters.digestRounds &+= 1
        link.send(.versionsRequest)
        ask(.partitions(isPaced: isPaced), expiry: comparable(now.unixMilliseconds.nearFutureMinute), link)
    }

    /// An expiry time that both sides can evaluate. Keys that expired up to the settle cut may have been reclaimed on
    /// either side, and the requester's clock, which may be minutes behind, does not reflect that.
    private func comparable(_ asked: Int64) -> Int64 {
        max(asked, settleMilliseconds.nearFutureMinute)
    }

    private func ask(_ level: DigestRequest.Level, expiry: Int64, _ link: PeerLink) {
        let request = surveys.makeRequestNumber()
        link.send(.digestRequest(DigestRequest(request: request, expiryUnixMilliseconds: expiry, level: level)))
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
        while left > 0, var job = surveys.takeJob() ?? nextJobOfRound(now) {
            let before = job.survey.stepCount
            let isOver = replicator.executor.advance(&job.survey, job.partition)
            left -= job.survey.stepCount - before + 1
            surveys.charge(steps: job.survey.stepCount - before)
            guard isOver else {
                surveys.resume(job)
                continue
            }
            // The settle cut may have passed the expiry meanwhile, and expired keys are gone then.
            guard let link = network.link(job.link), job.survey.digest.versions != 0, compares(job.partition),
                settleMilliseconds < job.expiryUnixMilliseconds
            else { continue }
            switch job.purpose {
            case .round: sums.add(job)
            case .answer(let request, let level): answer(request, level, with: job, link)
            case .compare(let level, let versions, let theirs):
                if job.survey.digest.versions == versions { theirs.withView { compare(level, job, with: $0, link) } }
            }
        }
        for batch in sums.batches {
            guard let link = network.link(batch.link) else { continue }
            reply(.partitions, request: 0, expiry: batch.expiry, link) { $0.append(batch.sums) }
        }
    }

    private func nextJobOfRound(_ now: Moment) -> SurveyScheduler.Job? {
        while let round = surveys.takeRoundStep(now) {
            let partition = round.nextPartition
            guard compares(partition), network.link(round.link)?.sending.filter.confirmed.contains(partition) == true
            else { continue }
            return job(
                .round, .partitions(isPaced: round.isPaced), partition: partition,
                expiry: comparable(round.expiryUnixMilliseconds), link: round.link)
        }
        return nil
    }

    // MARK: answering

    private func answer(_ request: DigestRequest, _ link: PeerLink) {
        let partition: Int
        switch request.level {
        case .partitions(let isPaced):
            return surveys.begin(
                .init(link: link.number, expiryUnixMilliseconds: request.expiryUnixMilliseconds, isPaced: isPaced))
        case .buckets(let named), .keys(let named, _): partition = named
        case .ranges(let ranges): partition = ranges.partition
        }
        surveys.add(
            job(
                .answer(request: request.request, request.level), request.level, partition: partition,
                expiry: comparable(request.expiryUnixMilliseconds), link: link.number))
    }

    private func reply(
        _ level: Level, request: UInt64, expiry: Int64, _ link: PeerLink, _ body: (inout ByteBuffer) -> Void
    ) {
        let output = link.bulk.waiting
        let mark = output.pointee.beginReply(.digestReply, request: request)
        output.pointee.append(zigzag: expiry)
        output.pointee.append(level.rawValue)
        body(&output.pointee)
        output.pointee.endMessage(mark)
    }

    private func answer(
        _ request: UInt64, _ level: DigestRequest.Level, with job: SurveyScheduler.Job, _ link: PeerLink
    ) {
        let found = job.survey
        let expiry = job.expiryUnixMilliseconds
        switch level {
        case .partitions: preconditionFailure("a round is answered in batches")
        case .buckets:
            reply(.buckets, request: request, expiry: expiry, link) { output in
                output.append(varint: job.partition)
                output.append(littleEndian: found.digest.versions)
                for sum in found.digest.buckets { output.append(littleEndian: sum) }
            }
        case .keys(_, let bucket):
            reply(.keys, request: request, expiry: expiry, link) { output in
                output.append(varint: job.partition)
                output.append(varint: bucket)
                output.append(littleEndian: found.digest.versions)
                for key in found.keys {
                    key.name.withView { output.appendKeyName(database: UInt8(key.database), $0) }
                    output.append(littleEndian: key.fingerprint)
                }
            }
        case .ranges(let ranges) where ranges.wanted.isEmpty:
            reply(.ranges, request: request, expiry: expiry, link) { output in
                ranges.key.withView { output.appendKeyName(database: ranges.database, $0) }
                output.append(littleEndian: found.digest.versions)
                for sum in found.ranges { output.append(littleEndian: sum) }
            }
        case .ranges:
            let output = link.bulk.waiting
            let mark = output.pointee.beginReply(.keyStates, request: 0)
            output.pointee.append(varint: job.partition)
            output.pointee.append(found.states)
            output.pointee.endMessage(mark)
            link.bulk.tellsUpTo = node.backlog.end
        }
    }

    private func sendKeyStates(
        _ names: [(database: Int, name: [UInt8])], _ partition: Int, request: UInt64, _ link: PeerLink
    ) {
        guard compares(partition) else { return }
        let output = link.bulk.waiting
        let mark = output.pointee.beginReply(.keyStates, request: request)
        output.pointee.append(varint: partition)
        replicator.executor.writeKeyStates(partition, names, into: &output.pointee)
        output.pointee.endMessage(mark)
        link.bulk.tellsUpTo = node.backlog.end
    }

    // MARK: comparing

    private func receiveDigests(_ link: PeerLink, _ body: ByteView) {
        var reader = ByteReader(body)
        let expiry = reader.zigzag()
        let level = Level(rawValue: reader.byte())
        repeat {
            guard let (subject, partition) = level?.subject(&reader) else {
                return network.fail(link, "a malformed digest")
            }
            let versions = reader.littleEndian(UInt64.self)
            let sums = reader.view(level == .partitions ? MemoryLayout<UInt128>.size : reader.remaining)
            guard reader.isValid else { return network.fail(link, "a malformed digest") }
            // Under unequal version vectors a difference means nothing, so skip the survey.
            guard PartitionDigest.name(of: replicator.executor.versions(partition), key: clusterKey) == versions else {
                continue
            }
            surveys.add(
                job(
                    .compare(subject, versions: versions, sums: sums.array), subject, partition: partition,
                    expiry: expiry, link: link.number))
        } while !reader.isAtEnd
    }

    /// Both sides have surveyed at the same version vector.
    private func compare(
        _ level: DigestRequest.Level, _ job: SurveyScheduler.Job, with sums: ByteView, _ link: PeerLink
    ) {
        var reader = ByteReader(sums)
        let here = job.survey
        let partition = job.partition
        let expiry = job.expiryUnixMilliseconds
        switch level {
        case .partitions:
            if here.digest.sum != reader.littleEndian(UInt128.self) {
                ask(.buckets(partition: partition), expiry: expiry, link)
            }
        case .buckets:
            for (bucket, sum) in here.digest.buckets.enumerated() where sum != reader.littleEndian(UInt128.self) {
                if reader.isValid { ask(.keys(partition: partition, bucket: bucket), expiry: expiry, link) }
            }
        case .keys: compareKeys(job, &reader, link)
        case .ranges(var ranges):
            ranges.wanted = here.ranges.indices.filter { here.ranges[$0] != reader.littleEndian(UInt32.self) }
            guard !ranges.wanted.isEmpty else { break }
            ask(.ranges(ranges), expiry: expiry, link)
            answer(DigestRequest(request: 0, expiryUnixMilliseconds: expiry, level: .ranges(ranges)), link)
        }
        if !reader.isValid { network.fail(link, "a malformed digest") }
    }

    private func compareKeys(_ job: SurveyScheduler.Job, _ reader: inout ByteReader, _ link: PeerLink) {
        let here = job.survey.keys
        var byName: [DatabaseKeyName: UInt128] = [:]
        for key in here { byName[DatabaseKeyName(database: key.database, name: key.name)] = key.fingerprint }
        var differing: [DatabaseKeyName] = []
        while reader.isValid, !reader.isAtEnd {
            let database = Int(reader.byte())
            let name = DatabaseKeyName(database: database, name: reader.lengthPrefixed().array)
            let fingerprint = reader.littleEndian(UInt128.self)
            if database >= Limits.storedDatabases { reader.fail() }
            guard reader.isValid else { return }
            if byName.removeValue(forKey: name) != fingerprint { differing.append(name) }
        }
        // The peer lacks the keys that it did not list.
        for key in here {
            let name = DatabaseKeyName(database: key.database, name: key.name)
            if byName[name] != nil { differing.append(name) }
        }
        guard !differing.isEmpty else { return }
        probe("digests reveal differing keys")
        report(differing, job.partition, link)
        for key in here where key.cellCount > cellsOfWholeKeyMax {
            guard let index = differing.firstIndex(of: DatabaseKeyName(database: key.database, name: key.name)) else {
                continue
            }
            differing.remove(at: index)
            let count = min(key.cellCount / cellsPerRange, DigestRequest.Ranges.countMax)
            ask(
                .ranges(.init(database: UInt8(key.database), key: key.name, count: count)),
                expiry: job.expiryUnixMilliseconds, link)
        }
        if !differing.isEmpty { exchange(differing, job.partition, link) }
    }

    private func report(_ names: [DatabaseKeyName], _ partition: Int, _ link: PeerLink) {
        network.counters.divergedKeys &+= UInt64(names.count)
        let shown = names.prefix(5).map { String(decoding: $0.name, as: UTF8.self) }.joined(separator: ", ")
        if let peer = link.peer {
            log(
                .error,
                "\(names.count) keys of partition \(partition) differ from \(peer.logName) although both have applied "
                    + "the same writes: \(shown)\(names.count > 5 ? ", …" : ""). Repairing them; please report this")
        }
    }

    /// Sends our states of keys that differ, and asks for the peer's.
    private func exchange(_ names: [DatabaseKeyName], _ partition: Int, _ link: PeerLink) {
        let request = surveys.makeRequestNumber()
        let output = link.bulk.waiting
        let mark = output.pointee.beginKeyStatesRequest(request: request, partition: partition)
        for name in names {
            name.name.withView { output.pointee.appendKeyName(database: UInt8(name.database), $0) }
        }
        output.pointee.endMessage(mark)
        sendKeyStates(names.map { (database: $0.database, name: $0.name) }, partition, request: request, link)
    }

    private func receiveKeyStates(_ link: PeerLink, _ body: ByteView, _ now: Moment) {
        var reader = ByteReader(body)
        let partition = Int(truncatingIfNeeded: reader.varint())
        guard reader.isValid, 0..<Slots.partitionCount ~= partition else {
            return network.fail(link, "malformed key states")
        }
        guard compares(partition) else { return }
        let outcome = replicator.executor.adoptKeyStates(
            partition, reader.view(reader.remaining), limit: network.latestFollowed(now), key: clusterKey)
        switch outcome {
        case .joined(let adopted):
            network.counters.keysRepaired &+= UInt64(adopted)
            if let peer = link.peer { network.change(peer.replica) { $0.keysRepaired &+= UInt64(adopted) } }
        // The next comparison finds them again.
        case .ahead: network.counters.framesAhead &+= 1
        case .malformed, .unknownVersion: network.fail(link, "malformed key states")
        }
    }
}

extension DigestRequest.Level {
    fileprivate var subject: PartitionSurvey.Subject {
        switch self {
        case .partitions, .buckets: .buckets
        case .keys(_, let bucket): .keys(bucket: bucket)
        case .ranges(let ranges):
            .ranges(database: Int(ranges.database), key: ranges.key, count: ranges.count, wanted: Set(ranges.wanted))
        }
    }
}

extension DigestRequest.Ranges {
    fileprivate var partition: Int { key.withView { Slots.partition(of: $0) } }
}

private struct DatabaseKeyName: Hashable {
    let database: Int
    let name: [UInt8]
}
