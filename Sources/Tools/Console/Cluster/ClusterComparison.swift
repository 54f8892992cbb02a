/// Compares digests from partitions to buckets and keys, descending only where they differ. Repeats after one lag
/// interval to distinguish writes in flight from divergence.
///
/// No request covers more than one partition or strong keyspace, and only a few are outstanding. So a node that is large
/// is not mistaken for a silent one, and has little work left when the comparison is interrupted.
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

    /// A node has been dropped, or the user has pressed Ctrl-C, so the samples so far are void.
    private struct Abandoned: Error {}

    /// Called before each batch of requests.
    var report: (ScanProgress) -> Void = { _ in }
    private let gatherer: ClusterGatherer
    private let bounds: Bounds
    private var cluster: ClusterReading
    /// Indices of the compared nodes in the reading. A node that stops answering is dropped.
    private var places: [Int]
    private var started: MonotonicTime = .zero

    /// The time that the nodes should need for one batch of requests, apart from the round trip.
    private static let batchMilliseconds: Int64 = 200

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
            let before = cluster
            let result = try? attempt()
            // After Ctrl-C, returns the earlier reading: the nodes whose replies were abandoned are not down, and half
            // of a comparison proves nothing.
            if gatherer.isStopped() { return DigestReading(cluster: before, isInterrupted: true) }
            if let result { return result }
        }
    }

    private func attempt() throws(Abandoned) -> DigestReading {
        started = SystemClock.monotonicTime
        var result = DigestReading(cluster: cluster)
        if places.isEmpty { return result }
        var looks = try sample(Array(0..<Slots.partitionCount), "comparing partitions").looks
        if places.count > 1 { try examineDifferences(in: &looks, into: &result) }
        let digests = looks.map(\.fingerprints) + (try compareKeyspaces(into: &result))
        // Digests are sums, so this is the reply that A2.DIGEST would give without arguments.
        result.compared = places.enumerated().map { node, place in
            let sum = digests.compactMap { $0[node].flatMap(Self.sum) }.reduce(0, &+)
            return DigestReading.Node(index: place, root: Fingerprint.hexadecimal(sum))
        }
        return result
    }

    /// Finds the keys that differ, and samples their partitions again. `looks` gets the new samples.
    private func examineDifferences(in looks: inout [AgreementLook], into result: inout DigestReading) throws(Abandoned)
    {
        result.partitions = looks.map { _ in .equal }
        result.partitionsWithoutCopy = looks.count(where: \.holders.isEmpty)
        // Examine first the partitions with equal version vectors, where lag cannot explain a difference.
        let suspects = looks.indices.filter { !looks[$0].isEqual }
            .sorted { [looks] in (rank(looks[$0]), $0) < (rank(looks[$1]), $1) }
        if suspects.isEmpty { return }
        let looked = Array(suspects.prefix(bounds.partitionsMax))
        let (buckets, cut) = try differingBuckets(of: looked)
        let keys = try differingKeys(in: buckets)
        pause()
        let first = PartitionLooks(looks: suspects.map { looks[$0] })
        let second = try sample(suspects, "comparing the differing partitions again")
        for (partition, look) in zip(suspects, second.looks) {
            result.partitions[partition] = look.agreement(after: exchange(&looks[partition], with: look))
        }
        result.missing = second.missing(since: first, unixMilliseconds: SystemClock.wallMilliseconds)
        let differing = try settle(keys).filter { $0.agreement != .equal }.sorted(by: Self.isListedBefore)
        for key in differing { result.partitions[key.partition] = max(result.partitions[key.partition], key.agreement) }
        result.keys = Array(differing.prefix(bounds.keysMax))
        result.keysOmitted = differing.count - result.keys.count
        let omitted = Set(suspects.dropFirst(looked.count)).union(cut)
        result.partitionsOmitted = omitted.count { result.partitions[$0] != .equal }
        result.waitedMilliseconds = SystemClock.monotonicTime - started
    }

    /// Compares the strong keyspaces, which the digests of the partitions do not include. Returns the last digests of
    /// each keyspace, in the order of `places`.
    private func compareKeyspaces(into result: inout DigestReading) throws(Abandoned) -> [[String?]] {
        var digests: [String: [String?]] = [:]
        func sample(_ names: [String]) throws(Abandoned) {
            let requests = names.map { Self.request("KEYSPACE", $0) }
            try ask(requests, "comparing strong keyspaces", allowsErrors: true) { index, replies in
                digests[names[index]] = replies.map { $0.error == nil ? $0.text : nil }
            }
        }
        let names = cluster.keyspaces.map(\.name)
        try sample(names)
        let first = digests
        let suspects = names.filter { name in first[name].map { Set($0).count > 1 || $0.contains(nil) } ?? false }
        if !suspects.isEmpty { pause() }
        try sample(suspects)
        for name in suspects {
            guard let second = digests[name], !second.contains(nil) else {
                result.keyspacesOmitted.append(name)
                continue
            }
            if Set(second).count < 2 { continue }
            if second == first[name] {
                result.differingKeyspaces.append(name)
            } else {
                result.busyKeyspaces.append(name)
            }
        }
        return Array(digests.values)
    }

    /// The inverse of `Fingerprint.hexadecimal`.
    private static func sum(_ digest: String) -> UInt128? { UInt128(digest, radix: 16)?.byteSwapped }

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

    /// Sends the requests to the compared nodes in batches, whose size follows the time that the last one took. `take`
    /// gets the index of each request and the nodes' replies, in the order of `places`.
    private func ask(
        _ requests: [[[UInt8]]], _ activity: String, allowsErrors: Bool = false, take: (Int, [ClusterReply]) -> Void
    ) throws(Abandoned) {
        let roundTrip = places.compactMap { cluster.nodes[$0].roundTripMilliseconds }.max() ?? 0
        let wantedMilliseconds = Self.batchMilliseconds + Int64(roundTrip)
        var done = 0
        var batchCount = 1
        while done < requests.count {
            report(ScanProgress(activity: activity, done: Int64(done), total: Int64(requests.count)))
            let batch = Array(requests[done...].prefix(batchCount))
            let sent = SystemClock.monotonicTime
            let replies = try ask(batch, allowsErrors: allowsErrors)
            let took = max(SystemClock.monotonicTime - sent, 1)
            batchCount = min(max(batchCount * Int(wantedMilliseconds) / Int(took), 1), batchCount * 4, 32)
            for index in batch.indices { take(done + index, replies.map { $0[index] }) }
            done += batch.count
        }
    }

    /// The replies of the compared nodes, in the order of `places`. Drops the nodes that fail, and then throws.
    private func ask(_ batch: [[[UInt8]]], allowsErrors: Bool) throws(Abandoned) -> [[ClusterReply]] {
        if gatherer.isStopped() { throw Abandoned() }
        let outcomes = gatherer.ask(
            Dictionary(uniqueKeysWithValues: places.map { ($0, batch) }),
            silenceMilliseconds: gatherer.limits.scanMilliseconds)
        let count = places.count
        var all: [[ClusterReply]] = []
        places = places.filter { place in
            switch outcomes[place] {
            case .replies(let replies):
                guard !allowsErrors, let error = replies.lazy.compactMap(\.error).first else {
                    all.append(replies)
                    return true
                }
                cluster.nodes[place].condition = .silent("A2.DIGEST: \(error)")
            case .failure(let reason): cluster.nodes[place].condition = .silent(reason)
            case nil: break
            }
            return false
        }
        guard places.count == count else { throw Abandoned() }
        return all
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

    private func sample(_ partitions: [Int], _ activity: String) throws(Abandoned) -> PartitionLooks {
        var looks: [AgreementLook] = []
        try ask(partitions.map { Self.request("\($0)", "WITHVERSIONS") }, activity) { looks.append(Self.look($1)) }
        return PartitionLooks(looks: looks)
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
    private func differingBuckets(of partitions: [Int]) throws(Abandoned) -> (buckets: [Bucket], cut: [Int]) {
        var buckets = [Bucket]()
        var cut = [Int]()
        try ask(partitions.map { Self.request("\($0)", "BUCKETS") }, "narrowing down the differences") {
            index, replies in
            let partition = partitions[index]
            let ofHolders = replies.filter { !$0.isNull }
            let differing = (0..<Slots.perPartition).filter { Set(Self.part($0, of: ofHolders).map(\.text)).count > 1 }
            buckets += differing.prefix(bounds.bucketsPerPartitionMax).map { Bucket(partition: partition, bucket: $0) }
            if differing.count > bounds.bucketsPerPartitionMax { cut.append(partition) }
        }
        return (buckets, cut)
    }

    /// The keys in these buckets that differ, with their samples.
    private func differingKeys(in buckets: [Bucket]) throws(Abandoned) -> [KeyName: AgreementLook] {
        var found: [KeyName: AgreementLook] = [:]
        try sampleKeys(in: buckets, "finding the keys that differ") { _, looks in
            for (name, look) in looks where !look.isEqual { found[name] = look }
        }
        return found
    }

    private func sampleKeys(
        in buckets: [Bucket], _ activity: String, take: (Bucket, [KeyName: AgreementLook]) -> Void
    ) throws(Abandoned) {
        let requests = buckets.map { Self.request("\($0.partition)", "\($0.bucket)", "WITHVERSIONS", "KEYS") }
        try ask(requests, activity) { take(buckets[$0], Self.keys(of: buckets[$0], $1)) }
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
    private func settle(_ keys: [KeyName: AgreementLook]) throws(Abandoned) -> [KeyDifference] {
        var open = keys
        var settled: [KeyDifference] = []
        var round = 0
        while !open.isEmpty {
            round += 1
            if round > 1 { pause() }
            var undecided: [KeyName: AgreementLook] = [:]
            for (name, look) in try looks(at: open.keys) {
                let agreement = open[name].map { look.agreement(after: $0) } ?? .inFlight
                if agreement == .inFlight, round < bounds.roundsMax {
                    undecided[name] = look
                } else {
                    settled.append(Self.difference(name, look, agreement))
                }
            }
            open = undecided
        }
        return settled
    }

    private func looks(at keys: some Sequence<KeyName>) throws(Abandoned) -> [KeyName: AgreementLook] {
        let names = Dictionary(grouping: keys, by: \.bucket)
        let buckets = names.keys.sorted { ($0.partition, $0.bucket) < ($1.partition, $1.bucket) }
        let goneEverywhere = AgreementLook(fingerprints: places.map { _ in nil }, versions: [])
        var found: [KeyName: AgreementLook] = [:]
        try sampleKeys(in: buckets, "comparing the differing keys again") { bucket, looks in
            for name in names[bucket] ?? [] { found[name] = looks[name] ?? goneEverywhere }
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
    /// lag interval. Nil if there are fewer than two nodes, or one stops answering.
    func agreement(of key: [UInt8], database: Int) -> (agreement: Agreement, waitedMilliseconds: Int64)? {
        guard places.count > 1 else { return nil }
        let slot = key.withView { Slots.slot(of: $0) }
        let bucket = Bucket(partition: slot / Slots.perPartition, bucket: slot % Slots.perPartition)
        let name = KeyName(bucket: bucket, database: database, key: key)
        started = SystemClock.monotonicTime
        guard let first = try? looks(at: [name]), let look = first[name] else { return nil }
        if look.isEqual { return (.equal, 0) }
        pause()
        let worst = try? settle(first).map(\.agreement).max()
        return worst.map { ($0, SystemClock.monotonicTime - started) }
    }
}
