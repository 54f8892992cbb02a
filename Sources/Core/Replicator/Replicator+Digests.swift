/// Looking for what should not be there: keys that differ although both sides have applied the same writes.
///
/// The downstream asks for fingerprints of all partitions; where they differ under equal versions, for those of
/// the partition's buckets, then of the bucket's keys, and then it exchanges the states of exactly the keys that
/// differ. Of two states the later one stays, on both sides. A difference under unequal versions is a write on
/// its way. No step remembers another: every answer says what it is about.
///
/// A large collection takes one more step: the sums of ranges of its cells, and the states of the ranges that differ.
import Base
import Commands
import Engine
import Replication

struct DigestComparison {
    var rounds: UInt64 = 0
    var nextRequest: UInt64 = 1

    /// A range costs four bytes, and its cells if it differs.
    static let cellsPerRange = 64
    static let cellsOfWholeKeyMax = 256
}

extension Int64 {
    /// Keys about to expire are left out on both sides; whole minutes, so that sums can be kept for a while.
    fileprivate var nearFutureMinute: Int64 { (self / 60_000 + 2) * 60_000 }
}

/// What stands in front of every answer.
private enum Level: UInt8 {
    case partitions, buckets, keys, ranges
}

extension Replicator {
    func compareWhatIsDue(_ now: Moment) {
        for link in links where link.isEstablished && !link.isUpstream {
            if link.receiving.nextDigestMilliseconds == 0 {
                link.receiving.nextDigestMilliseconds =
                    now.monotonicMilliseconds + settings.timing.antiEntropyMilliseconds
            }
            guard settings.timing.antiEntropyMilliseconds > 0,
                link.receiving.nextDigestMilliseconds <= now.monotonicMilliseconds
            else { continue }
            startComparison(link, now)
        }
    }

    /// Also what A2.SYNC asks for.
    func startComparison(_ link: PeerLink, _ now: Moment) {
        link.receiving.nextDigestMilliseconds = now.monotonicMilliseconds + settings.timing.antiEntropyMilliseconds
        comparison.rounds &+= 1
        link.send(.versionsRequest)
        ask(.partitions, expiry: comparable(now.unixMilliseconds.nearFutureMinute), link)
    }

    /// A time that both sides can speak of: what expired up to the settle cut may have been forgotten, by one of them
    /// or by both, and the clock of the asking node, which may be minutes behind, says nothing of that.
    private func comparable(_ asked: Int64) -> Int64 {
        max(asked, stability.settleCut.unixMilliseconds.nearFutureMinute)
    }

    private func ask(_ level: DigestRequest.Level, expiry: Int64, _ link: PeerLink) {
        let request = comparison.nextRequest
        comparison.nextRequest += 1
        link.send(.digestRequest(DigestRequest(request: request, expiryUnixMilliseconds: expiry, level: level)))
    }

    /// What fingerprints are made with: the same on every node of the cluster.
    private var clusterKey: (UInt64, UInt64) {
        settings.cluster.withBytes { Fingerprint.key(named: $0) }
    }

    private func survey(_ subject: PartitionSurvey.Subject, _ partition: Int, _ expiry: Int64) -> PartitionSurvey {
        var survey = PartitionSurvey(subject, before: expiry, key: clusterKey)
        executor.complete(&survey, partition)
        return survey
    }

    private func survey(_ ranges: DigestRequest.Ranges, _ expiry: Int64) -> PartitionSurvey {
        survey(
            .ranges(database: Int(ranges.database), key: ranges.key, count: ranges.count, wanted: Set(ranges.wanted)),
            ranges.partition, expiry)
    }

    // MARK: answering

    func answer(_ request: DigestRequest, _ link: PeerLink) {
        if case .ranges(let ranges) = request.level, !ranges.wanted.isEmpty { return sendStates(of: ranges, link) }
        let output = link.bulk.waiting
        let mark = output.pointee.beginReply(.digestReply, request: request.request)
        let expiry = comparable(request.expiryUnixMilliseconds)
        output.pointee.append(zigzag: expiry)
        switch request.level {
        case .partitions:
            output.pointee.append(Level.partitions.rawValue)
            for partition in 0..<Slots.partitionCount {
                let digest = survey(.buckets, partition, expiry).digest
                guard digest.versions != 0 else { continue }
                output.pointee.append(varint: partition)
                output.pointee.append(littleEndian: digest.versions)
                output.pointee.append(littleEndian: digest.sum)
            }
        case .buckets(let partition):
            let digest = survey(.buckets, partition, expiry).digest
            output.pointee.append(Level.buckets.rawValue)
            output.pointee.append(varint: partition)
            output.pointee.append(littleEndian: digest.versions)
            for sum in digest.buckets { output.pointee.append(littleEndian: sum) }
        case .keys(let partition, let bucket):
            output.pointee.append(Level.keys.rawValue)
            output.pointee.append(varint: partition)
            output.pointee.append(varint: bucket)
            let found = survey(.keys(bucket: bucket), partition, expiry)
            output.pointee.append(littleEndian: found.digest.versions)
            for key in found.keys {
                key.name.withView { output.pointee.appendKeyName(database: UInt8(key.database), $0) }
                output.pointee.append(littleEndian: key.fingerprint)
                output.pointee.append(littleEndian: key.modified.rawValue)
            }
        case .ranges(let ranges):
            let found = survey(ranges, expiry)
            output.pointee.append(Level.ranges.rawValue)
            ranges.key.withView { output.pointee.appendKeyName(database: ranges.database, $0) }
            output.pointee.append(littleEndian: found.digest.versions)
            for sum in found.ranges { output.pointee.append(littleEndian: sum) }
        }
        output.pointee.endMessage(mark)
    }

    private func sendStates(of ranges: DigestRequest.Ranges, _ link: PeerLink) {
        let found = survey(ranges, .min)
        guard found.digest.versions != 0 else { return }
        let output = link.bulk.waiting
        let mark = output.pointee.beginReply(.keyStates, request: 0)
        output.pointee.append(varint: ranges.partition)
        output.pointee.append(found.states)
        output.pointee.endMessage(mark)
        link.bulk.tellsUpTo = node.window.end
    }

    func answerKeyStates(_ link: PeerLink, request: UInt64, partition: Int, _ keys: KeyNames) {
        let output = link.bulk.waiting
        let mark = output.pointee.beginReply(.keyStates, request: request)
        output.pointee.append(varint: partition)
        executor.writeKeyStates(
            partition, keys.map { (database: Int($0.database), name: $0.name.array) }, into: &output.pointee)
        output.pointee.endMessage(mark)
        link.bulk.tellsUpTo = node.window.end
    }

    // MARK: comparing

    func receiveDigests(_ link: PeerLink, request: UInt64, _ body: ByteView, _ now: Moment) {
        var reader = ByteReader(body)
        let expiry = reader.zigzag()
        switch Level(rawValue: reader.byte()) {
        case .partitions: comparePartitions(link, &reader, expiry)
        case .buckets: compareBuckets(link, &reader, expiry)
        case .keys: compareKeys(link, &reader, expiry)
        case .ranges: compareRanges(link, &reader, expiry)
        case nil: reader.fail()
        }
        if !reader.isValid { fail(link, "a digest that cannot be read") }
    }

    private func comparePartitions(_ link: PeerLink, _ reader: inout ByteReader, _ expiry: Int64) {
        while reader.isValid, !reader.isAtEnd {
            let partition = Int(truncatingIfNeeded: reader.varint())
            let versions = reader.littleEndian(UInt64.self)
            let sum = reader.littleEndian(UInt128.self)
            guard reader.isValid, 0..<Slots.partitionCount ~= partition else { return reader.fail() }
            let here = survey(.buckets, partition, expiry).digest
            if here.versions == versions, here.sum != sum { ask(.buckets(partition: partition), expiry: expiry, link) }
        }
    }

    private func compareBuckets(_ link: PeerLink, _ reader: inout ByteReader, _ expiry: Int64) {
        let partition = Int(truncatingIfNeeded: reader.varint())
        let versions = reader.littleEndian(UInt64.self)
        guard reader.isValid, 0..<Slots.partitionCount ~= partition else { return reader.fail() }
        let here = survey(.buckets, partition, expiry).digest
        for bucket in 0..<Slots.perPartition {
            let sum = reader.littleEndian(UInt128.self)
            guard reader.isValid else { return }
            if versions != 0, here.versions == versions, here.buckets[bucket] != sum {
                ask(.keys(partition: partition, bucket: bucket), expiry: expiry, link)
            }
        }
    }

    private func compareKeys(_ link: PeerLink, _ reader: inout ByteReader, _ expiry: Int64) {
        let partition = Int(truncatingIfNeeded: reader.varint())
        let bucket = Int(truncatingIfNeeded: reader.varint())
        let versions = reader.littleEndian(UInt64.self)
        guard reader.isValid, 0..<Slots.partitionCount ~= partition, 0..<Slots.perPartition ~= bucket else {
            return reader.fail()
        }
        let found = survey(.keys(bucket: bucket), partition, expiry)
        let here = found.keys
        var byName: [DatabaseKeyName: UInt128] = [:]
        for key in here { byName[DatabaseKeyName(database: key.database, name: key.name)] = key.fingerprint }
        var differing: [DatabaseKeyName] = []
        while reader.isValid, !reader.isAtEnd {
            let database = Int(reader.byte())
            let name = DatabaseKeyName(database: database, name: reader.lengthPrefixed().array)
            let fingerprint = reader.littleEndian(UInt128.self)
            _ = reader.littleEndian(UInt64.self)
            guard reader.isValid else { return }
            if byName.removeValue(forKey: name) != fingerprint { differing.append(name) }
        }
        // What the peer did not list, it does not have.
        for key in here {
            let name = DatabaseKeyName(database: key.database, name: key.name)
            if byName[name] != nil { differing.append(name) }
        }
        guard !differing.isEmpty, versions != 0, found.digest.versions == versions else { return }
        report(differing, partition, link)
        for key in here where key.cellCount > DigestComparison.cellsOfWholeKeyMax {
            guard let index = differing.firstIndex(of: DatabaseKeyName(database: key.database, name: key.name)) else {
                continue
            }
            differing.remove(at: index)
            let count = min(key.cellCount / DigestComparison.cellsPerRange, DigestRequest.Ranges.countMax)
            ask(.ranges(.init(database: UInt8(key.database), key: key.name, count: count)), expiry: expiry, link)
        }
        if !differing.isEmpty { exchange(differing, partition, link) }
    }

    private func compareRanges(_ link: PeerLink, _ reader: inout ByteReader, _ expiry: Int64) {
        let (database, key) = (reader.byte(), reader.lengthPrefixed().array)
        let versions = reader.littleEndian(UInt64.self)
        var ranges = DigestRequest.Ranges(database: database, key: key, count: reader.remaining / 4)
        guard reader.isValid, 1...DigestRequest.Ranges.countMax ~= ranges.count else { return reader.fail() }
        let here = survey(ranges, expiry)
        ranges.wanted = here.ranges.indices.filter { here.ranges[$0] != reader.littleEndian(UInt32.self) }
        guard !ranges.wanted.isEmpty, versions != 0, here.digest.versions == versions else { return }
        ask(.ranges(ranges), expiry: expiry, link)
        sendStates(of: ranges, link)
    }

    private func report(_ names: [DatabaseKeyName], _ partition: Int, _ link: PeerLink) {
        counters.divergedKeys &+= UInt64(names.count)
        let shown = names.prefix(5).map { String(decoding: $0.name, as: UTF8.self) }.joined(separator: ", ")
        if let peer = link.peer {
            log(
                .error,
                "\(names.count) keys of partition \(partition) differ from \(describe(peer)) although both have applied "
                    + "the same writes: \(shown)\(names.count > 5 ? ", …" : ""). Repairing them; please report this")
        }
    }

    /// Sends our states of keys that differ, and asks for the peer's.
    private func exchange(_ names: [DatabaseKeyName], _ partition: Int, _ link: PeerLink) {
        let request = comparison.nextRequest
        comparison.nextRequest += 1
        let output = link.bulk.waiting
        let mark = output.pointee.beginKeyStatesRequest(request: request, partition: partition)
        for name in names {
            name.name.withView { output.pointee.appendKeyName(database: UInt8(name.database), $0) }
        }
        output.pointee.endMessage(mark)
        let reply = output.pointee.beginReply(.keyStates, request: request)
        output.pointee.append(varint: partition)
        executor.writeKeyStates(
            partition, names.map { (database: $0.database, name: $0.name) }, into: &output.pointee)
        output.pointee.endMessage(reply)
        link.bulk.tellsUpTo = node.window.end
    }

    func receiveKeyStates(_ link: PeerLink, request: UInt64, _ body: ByteView, _ now: Moment) {
        var reader = ByteReader(body)
        let partition = Int(truncatingIfNeeded: reader.varint())
        guard reader.isValid, 0..<Slots.partitionCount ~= partition else {
            return fail(link, "states of keys that cannot be read")
        }
        let outcome = executor.adoptKeyStates(
            partition, reader.view(reader.remaining), limit: latestFollowed(now), key: clusterKey)
        switch outcome {
        case .joined(let adopted):
            counters.keysRepaired &+= UInt64(adopted)
            if let peer = link.peer { change(peer.replica) { $0.keysRepaired &+= UInt64(adopted) } }
        // The next comparison finds them again.
        case .ahead: counters.heldAhead &+= 1
        case .malformed, .unknownVersion: fail(link, "states of keys that cannot be read")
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
