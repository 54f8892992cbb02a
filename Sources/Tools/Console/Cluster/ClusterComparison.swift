/// Compares digests from roots to partitions, buckets and keys, descending only where they differ. Repeats after one
/// lag interval to distinguish writes in flight from divergence.
import A2Base
import A2OS
import A2RESP

final class ClusterComparison {
    struct Bounds: Equatable {
        /// The limits on the partitions examined, the buckets examined in each, and the keys listed.
        var partitionsMax = 32
        var bucketsPerPartitionMax = 8
        var keysMax = 100
        /// The maximum number of samples of a key that stays undecided.
        var roundsMax = 3

        static let all = Bounds(
            partitionsMax: Slots.partitionCount, bucketsPerPartitionMax: Slots.perPartition, keysMax: .max, roundsMax: 3
        )
    }

    private struct Bucket: Hashable {
        let partition: Int
        let bucket: Int
    }

    private struct KeyName: Hashable {
        let bucket: Bucket
        let database: Int
        let key: [UInt8]
    }

    private let gatherer: ClusterGatherer
    private let bounds: Bounds
    private var cluster: ClusterReading
    /// Indices of the compared nodes in the reading. A node that stops answering is dropped.
    private var places: [Int]
    private var started: MonotonicTime = .zero

    init(_ gatherer: ClusterGatherer, _ cluster: ClusterReading, bounds: Bounds = Bounds()) {
        self.gatherer = gatherer
        self.cluster = cluster
        self.bounds = bounds
        places = cluster.answering
    }

    /// Time for a write to reach all nodes: twice the measured lag, since it may have grown.
    static func lagInterval(_ cluster: ClusterReading) -> Int64 {
        let up = cluster.directions.compactMap { direction -> Int64? in
            let link = cluster.link(reader: direction.reader, writer: direction.writer)
            return link.state == .up ? link.lagMilliseconds : nil
        }
        return min(max((up.max() ?? 0) * 2, 250), 5000)
    }

    // MARK: Full comparison

    /// Runs the comparison. If a node stops answering, starts again without it, since samples of different node sets
    /// are not comparable.
    func run() -> DigestReading {
        while true {
            let count = places.count
            let before = cluster
            let result = attempt()
            // After Ctrl-C, returns the earlier reading: the nodes whose replies were abandoned are not down, and half
            // of a comparison proves nothing.
            if gatherer.isStopped() { return DigestReading(cluster: before, isInterrupted: true) }
            if places.count == count { return result }
        }
    }

    private func attempt() -> DigestReading {
        started = SystemClock.monotonicTime
        var result = DigestReading(cluster: cluster, compared: roots())
        guard places.count > 1, Set(result.compared.map(\.root)).count > 1, let first = partitions() else {
            result.cluster = cluster
            return result
        }
        // Examine first the partitions with equal version vectors, where lag cannot explain a difference.
        let suspects = first.looks.indices.filter { !first.looks[$0].isEqual }
            .sorted { (rank(first.looks[$0]), $0) < (rank(first.looks[$1]), $1) }
        let looked = Array(suspects.prefix(bounds.partitionsMax))
        let (buckets, cut) = differingBuckets(of: looked)
        let keys = differingKeys(in: buckets)
        if !suspects.isEmpty { pause() }
        guard let second = partitions() else {
            result.cluster = cluster
            return result
        }
        result.partitions = second.agreements(after: first)
        result.partitionsWithoutCopy = second.looks.count(where: \.holders.isEmpty)
        result.missing = second.missing(since: first, unixMilliseconds: SystemClock.wallMilliseconds)
        let differing = settle(keys).filter { $0.agreement != .equal }.sorted(by: Self.isListedBefore)
        for key in differing { result.partitions[key.partition] = max(result.partitions[key.partition], key.agreement) }
        result.keys = Array(differing.prefix(bounds.keysMax))
        result.keysOmitted = differing.count - result.keys.count
        let omitted = Set(suspects.dropFirst(looked.count)).union(cut)
        result.partitionsOmitted = omitted.count { result.partitions[$0] != .equal }
        if !suspects.isEmpty { result.waitedMilliseconds = SystemClock.monotonicTime - started }
        compareKeyspaces(into: &result)
        result.compared = roots()
        result.cluster = cluster
        return result
    }

    /// Compares the strong keyspaces separately, because the root digests include them but the partition digests do
    /// not.
    private func compareKeyspaces(into result: inout DigestReading) {
        func digests(of names: [String]) -> [[String?]] {
            let replies = gatherer.replies(
                from: places, names.map { Self.request("KEYSPACE", $0) },
                silenceMilliseconds: gatherer.limits.digestMilliseconds)
            return names.indices.map { index in places.map { replies[$0]?[index].text } }
        }
        let names = cluster.keyspaces.map(\.name)
        let suspects = zip(names, digests(of: names)).filter { Set($1).count > 1 || $1.contains(nil) }
        if suspects.isEmpty { return }
        pause()
        for ((name, first), second) in zip(suspects, digests(of: suspects.map(\.0))) {
            if second.contains(nil) {
                result.keyspacesOmitted.append(name)
            } else if Set(second).count > 1 {
                if second == first { result.differingKeyspaces.append(name) } else { result.busyKeyspaces.append(name) }
            }
        }
    }

    private func rank(_ look: AgreementLook) -> Int { look.hasEqualVersions ? 0 : 1 }

    private static func isListedBefore(_ left: KeyDifference, _ right: KeyDifference) -> Bool {
        if left.agreement != right.agreement { return left.agreement > right.agreement }
        if left.partition != right.partition { return left.partition < right.partition }
        if left.database != right.database { return left.database < right.database }
        return left.key.lexicographicallyPrecedes(right.key)
    }

    private func pause() {
        let end = SystemClock.monotonicTime + Self.lagInterval(cluster)
        while true {
            let left = end - SystemClock.monotonicTime
            if left <= 0 || gatherer.isStopped() { return }
            ClusterPoll.sleep(until: [], timeoutMilliseconds: min(left, 50))
        }
    }

    // MARK: Queries

    static func request(_ words: String...) -> [[UInt8]] {
        [Array("A2.DIGEST".utf8)] + words.map { Array($0.utf8) }
    }

    /// The replies of the compared nodes, in the order of `places`. A node that fails is dropped.
    private func ask(_ requests: [[[UInt8]]]) -> [[ClusterReply]] {
        let outcomes = gatherer.ask(
            Dictionary(uniqueKeysWithValues: places.map { ($0, requests) }),
            silenceMilliseconds: gatherer.limits.digestMilliseconds)
        var all: [[ClusterReply]] = []
        places = places.filter { place in
            switch outcomes[place] {
            case .replies(let replies):
                guard let error = replies.lazy.compactMap(\.error).first else {
                    all.append(replies)
                    return true
                }
                cluster.nodes[place].condition = .silent("A2.DIGEST: \(error)")
            case .failure(let reason): cluster.nodes[place].condition = .silent(reason)
            case nil: break
            }
            return false
        }
        return all
    }

    private func roots() -> [DigestReading.Node] {
        let replies = ask([Self.request()])
        return zip(places, replies).map { DigestReading.Node(index: $0, root: $1[0].text ?? "") }
    }

    /// All partitions in one reply: one command each caused visible load in `:top` on an idle cluster.
    static let partitionsRequest = request("PARTITIONS", "WITHVERSIONS")

    /// Parses each node's reply to `partitionsRequest`.
    static func partitionLooks(_ replies: [ClusterReply]) -> PartitionLooks {
        let parts = replies.map { $0.elements ?? [] }
        return PartitionLooks(
            looks: (0..<Slots.partitionCount).map { index in
                look(parts.map { index < $0.count ? $0[index] : ClusterReply(.null) })
            })
    }

    /// The digest at `index` in each reply; null if missing.
    private static func part(_ index: Int, of replies: [ClusterReply]) -> [ClusterReply] {
        replies.map { reply in
            guard let parts = reply.elements, parts.indices.contains(index) else { return ClusterReply(.null) }
            return parts[index]
        }
    }

    /// Samples all partitions on the compared nodes. Nil if fewer than two nodes still answer.
    private func partitions() -> PartitionLooks? {
        let replies = ask([Self.partitionsRequest])
        return places.count > 1 ? Self.partitionLooks(replies.map { $0[0] }) : nil
    }

    private static func look(_ replies: [ClusterReply]) -> AgreementLook {
        // Most nodes report the same vector, and comparing two costs much less than parsing one.
        var parsed: [(reply: ReplyValue?, versions: VersionVector)] = []
        let versions = replies.map { reply in
            let entry = reply["versions"]
            if let known = parsed.first(where: { $0.reply == entry?.value }) { return known.versions }
            parsed.append((entry?.value, entry?.members?.first?.value.versions ?? VersionVector()))
            return parsed[parsed.count - 1].versions
        }
        return AgreementLook(
            fingerprints: replies.map { $0.text("digest") }, versions: versions,
            nonHolders: Set(replies.indices.filter { replies[$0].isNull }))
    }

    /// The differing buckets to examine, and in `cut` the partitions that have more of them than the limit.
    private func differingBuckets(of partitions: [Int]) -> (buckets: [Bucket], cut: [Int]) {
        guard !partitions.isEmpty, places.count > 1 else { return ([], []) }
        let replies = ask(partitions.map { Self.request("\($0)", "BUCKETS") })
        guard places.count > 1 else { return ([], []) }
        var buckets = [Bucket]()
        var cut = [Int]()
        for (index, partition) in partitions.enumerated() {
            let ofPartition = replies.map { $0[index] }.filter { !$0.isNull }
            let differing = (0..<Slots.perPartition).filter { bucket in
                Set(Self.part(bucket, of: ofPartition).map(\.text)).count > 1
            }
            buckets += differing.prefix(bounds.bucketsPerPartitionMax).map { Bucket(partition: partition, bucket: $0) }
            if differing.count > bounds.bucketsPerPartitionMax { cut.append(partition) }
        }
        return (buckets, cut)
    }

    /// The keys in these buckets that differ, with their samples.
    private func differingKeys(in buckets: [Bucket]) -> [KeyName: AgreementLook] {
        guard !buckets.isEmpty, places.count > 1 else { return [:] }
        let replies = ask(buckets.map { Self.request("\($0.partition)", "\($0.bucket)", "WITHVERSIONS", "KEYS") })
        var found: [KeyName: AgreementLook] = [:]
        for (index, bucket) in buckets.enumerated() where places.count > 1 {
            let looks = Self.keys(of: bucket, replies.map { $0[index] })
            for (name, look) in looks where !look.isEqual { found[name] = look }
        }
        return found
    }

    private static func keys(of bucket: Bucket, _ replies: [ClusterReply]) -> [KeyName: AgreementLook] {
        var blank = look(replies)
        blank.fingerprints = replies.map { _ in nil }
        var looks: [KeyName: AgreementLook] = [:]
        for (node, reply) in replies.enumerated() {
            for line in reply["keys"]?.elements ?? [] {
                guard let parts = line.elements, parts.count == 3, let database = parts[0].number,
                    let key = parts[1].bytes
                else { continue }
                let name = KeyName(bucket: bucket, database: Int(clamping: database), key: key)
                looks[name, default: blank].fingerprints[node] = parts[2].text
            }
        }
        return looks
    }

    // MARK: Deciding

    /// Resamples the keys until they are decided or the round limit is reached.
    private func settle(_ keys: [KeyName: AgreementLook]) -> [KeyDifference] {
        var open = keys
        var settled: [KeyDifference] = []
        var round = 0
        while !open.isEmpty {
            round += 1
            if round > 1 { pause() }
            let count = places.count
            let again = looks(at: open)
            guard places.count == count, count > 1 else {
                return settled + open.map { Self.difference($0, $1, .inFlight) }
            }
            var undecided: [KeyName: AgreementLook] = [:]
            for (name, look) in again {
                let agreement = open[name].map { look.agreement(after: $0) } ?? .inFlight
                if agreement == .inFlight, round < bounds.roundsMax, !gatherer.isStopped() {
                    undecided[name] = look
                } else {
                    settled.append(Self.difference(name, look, agreement))
                }
            }
            open = undecided
        }
        return settled
    }

    private func looks(at keys: [KeyName: AgreementLook]) -> [KeyName: AgreementLook] {
        let buckets = Set(keys.keys.map(\.bucket)).sorted { ($0.partition, $0.bucket) < ($1.partition, $1.bucket) }
        let replies = ask(buckets.map { Self.request("\($0.partition)", "\($0.bucket)", "WITHVERSIONS", "KEYS") })
        var found: [KeyName: AgreementLook] = [:]
        for (index, bucket) in buckets.enumerated() where places.count > 1 {
            let looks = Self.keys(of: bucket, replies.map { $0[index] })
            for name in keys.keys where name.bucket == bucket {
                // Gone everywhere: equal.
                found[name] = looks[name] ?? AgreementLook(fingerprints: places.map { _ in nil }, versions: [])
            }
        }
        return found
    }

    private static func difference(_ name: KeyName, _ look: AgreementLook, _ agreement: Agreement) -> KeyDifference {
        KeyDifference(
            database: name.database, key: name.key, partition: name.bucket.partition, bucket: name.bucket.bucket,
            agreement: agreement, fingerprints: look.fingerprints, nonHolders: look.nonHolders)
    }

    // MARK: One key

    /// Whether the copies of one key agree, and how long the verdict took. If they differ, they are resampled after one
    /// lag interval. Nil if fewer than two nodes answer.
    func agreement(of key: [UInt8], database: Int) -> (agreement: Agreement, waitedMilliseconds: Int64)? {
        guard places.count > 1 else { return nil }
        let slot = key.withView { Slots.slot(of: $0) }
        let bucket = Bucket(partition: slot / Slots.perPartition, bucket: slot % Slots.perPartition)
        let name = KeyName(bucket: bucket, database: database, key: key)
        started = SystemClock.monotonicTime
        let blank = AgreementLook(fingerprints: places.map { _ in nil }, versions: [])
        let first = looks(at: [name: blank])
        guard places.count > 1, let look = first[name] else { return nil }
        if look.isEqual { return (.equal, 0) }
        pause()
        let worst = settle(first).map(\.agreement).max()
        return worst.map { ($0, SystemClock.monotonicTime - started) }
    }
}
