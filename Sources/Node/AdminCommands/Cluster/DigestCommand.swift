/// A2.DIGEST: checksums of this node's data, with which a client compares nodes and finds the keys that differ.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP

let digestCommands: [Command] = [
    Command(
        name: "A2.DIGEST", arity: -1, impact: .reads, flags: [.admin, .loading, .walks, .readsAllKeys, .relayable],
        reach: .digest,
        arguments: "[PARTITIONS | partition [BUCKETS | bucket] | KEYSPACE name] [WITHVERSIONS] [KEYS]",
        summary:
            "Computes a checksum of the keys, values and expiration times in all data, one partition or one bucket. Nodes with equal data have equal checksums. Without arguments it includes the nearest copy of each strong keyspace. In a spread cluster it covers only the partitions that this node holds, and is null for the others.",
        since: "0.9.0", group: "a2", complexity: "O(N) for N keys and elements in the partitions covered.",
        conflict: "equal on all nodes that have applied the same writes", handler: digest)
]

/// Which keys are digested, and how the reply is subdivided. A bucket is one of a partition's 64 hash slots.
private enum DigestScope {
    case everything
    case everyPartition
    case partition(Int)
    case everyBucket(ofPartition: Int)
    case bucket(Int, ofPartition: Int)

    /// The partition, if the scope is limited to one.
    var partition: Int? {
        switch self {
        case .everything, .everyPartition: nil
        case .partition(let partition), .everyBucket(let partition), .bucket(_, let partition): partition
        }
    }

    /// Nil if the reply is a single digest, not a list.
    var partCount: Int? {
        switch self {
        case .everything, .partition, .bucket: nil
        case .everyPartition: Slots.partitionCount
        case .everyBucket: Slots.perPartition
        }
    }

    /// The part that a key belongs to; nil if it is out of scope.
    func part(of name: ByteView) -> Int? {
        switch self {
        case .everything, .partition: 0
        case .everyPartition: Slots.partition(of: name)
        case .everyBucket: Slots.slot(of: name) % Slots.perPartition
        case .bucket(let bucket, _): Slots.slot(of: name) % Slots.perPartition == bucket ? 0 : nil
        }
    }
}

@Sendable
private func digest(_ call: inout Invocation) throws(CommandError) {
    var index = 1
    var scope = DigestScope.everything
    if index < call.arguments.count, call.arguments.isWord(index, "partitions") {
        scope = .everyPartition
        index += 1
    } else if call.arguments.count == 3, call.arguments.isWord(1, "keyspace") {
        guard call.partitions.isSingle else {
            guard let sum = call.strongDigestSum else { throw .noSuchKeyspace }
            return call.reply.bulk(Fingerprint.hexadecimal(sum))
        }
        index = 3
    } else if let partition = try call.arguments.number(
        index, below: Slots.partitionCount, "ERR partition must be between 0 and 255")
    {
        scope = .partition(partition)
        index += 1
        if index < call.arguments.count, call.arguments.isWord(index, "buckets") {
            scope = .everyBucket(ofPartition: partition)
            index += 1
        } else if let bucket = try call.arguments.number(
            index, below: Slots.perPartition, "ERR bucket must be between 0 and 63")
        {
            scope = .bucket(bucket, ofPartition: partition)
            index += 1
        }
    }
    let walk = DigestWalk(
        scope, clusterKey: call.node.settings.text(.cluster).withBytes { Fingerprint.key(named: $0) },
        databaseCount: call.node.databaseCount)
    while index < call.arguments.count {
        if call.arguments.isWord(index, "withversions") {
            walk.tellsVersions = true
        } else if call.arguments.isWord(index, "keys") {
            walk.tellsKeys = true
        } else {
            throw .syntax
        }
        index += 1
    }
    walk.add(call.strongDigestSum ?? 0)
    call.effect = .walk(walk)
}

extension Invocation {
    /// The sum of the digests that the strong keyspaces have replied with; nil if none was asked.
    fileprivate var strongDigestSum: UInt128? {
        session.strong.gathered?.reduce(0) {
            $0 &+ (UInt128($1.dropLast(2).suffix(32).map(\.self).text, radix: 16) ?? 0)
        }
    }
}

/// Sums the keys' fingerprints. The sum is commutative, so hash seeds and insertion order do not affect it.
private final class DigestWalk: Walk {
    private struct KeyLine {
        let database: Int
        let key: [UInt8]
        var fingerprint: UInt128
    }

    /// The state of one digest in the reply.
    private struct Part {
        var sum: UInt128 = 0
        var lines: [KeyLine] = []
    }

    private let scope: DigestScope
    private let clusterKey: (UInt64, UInt64)
    private let databaseCount: Int
    var tellsVersions = false
    var tellsKeys = false
    private var database = 0
    private var position: UInt64 = 0
    private var parts: [Part]
    /// Large collections found by the scan, and how far each has been summed.
    private var large: [(line: KeyLine, part: Int, position: CellPosition)] = []
    /// The scanned partitions of which this node has no copy.
    private var absent = PartitionSet()
    /// The non-empty version vectors of the scanned partitions.
    private var versions: [(partition: Int, stamps: [Stamp])] = []

    init(_ scope: DigestScope, clusterKey: (UInt64, UInt64), databaseCount: Int) {
        self.scope = scope
        self.clusterKey = clusterKey
        self.databaseCount = databaseCount
        parts = Array(repeating: Part(), count: scope.partCount ?? 1)
        super.init()
        partition = scope.partition ?? 0
    }

    func add(_ sum: UInt128) { parts[0].sum &+= sum }

    override func visit(_ visit: inout PartitionVisit) {
        if let partition, !visit.hasData {
            absent.insert(partition)
            database = 0
            position = 0
            large = []
            if scope.partition == nil { advance() } else { self.partition = nil }
            return
        }
        var bucketsLeft = visit.bucketsMax
        while bucketsLeft > 0 {
            bucketsLeft -= 1
            if !large.isEmpty {
                addBucketOfLarge(visit)
                continue
            }
            if database < databaseCount {
                let next = visit.visitKeys(database, from: position) { add($0.name, visit) }
                position = next ?? 0
                if next == nil { database += 1 }
                continue
            }
            let stamps = visit.versions.stamps
            if tellsVersions, !stamps.isEmpty, let partition { versions.append((partition, stamps)) }
            database = 0
            if scope.partition == nil { advance() } else { partition = nil }
            return
        }
    }

    private func addBucketOfLarge(_ visit: PartitionVisit) {
        var (line, part, position) = large.removeLast()
        let database = line.database
        let name = line.key
        let next = name.withView {
            visit.key($0, database: database).peekCollection()?.addFingerprints(
                from: position, key: clusterKey, to: &line.fingerprint)
        }
        if let next { return large.append((line, part, next)) }
        parts[part].sum &+= line.fingerprint
        if tellsKeys { parts[part].lines.append(line) }
    }

    private func add(_ name: ByteView, _ visit: PartitionVisit) {
        guard let part = scope.part(of: name) else { return }
        let handle = visit.key(name, database: database)
        let stored = handle.coldFingerprint(key: clusterKey)
        if stored == nil, (handle.peekCollection()?.count ?? 0) > 16 {
            return large.append((KeyLine(database: database, key: name.array, fingerprint: 0), part, CellPosition()))
        }
        guard let fingerprint = stored ?? handle.fingerprint(key: clusterKey) else { return }
        parts[part].sum &+= fingerprint
        if tellsKeys {
            parts[part].lines.append(KeyLine(database: database, key: name.array, fingerprint: fingerprint))
        }
    }

    override func finish(_ call: inout Invocation) {
        if scope.partition != nil, !absent.isEmpty { return call.reply.null() }
        guard scope.partCount != nil else { return write(parts[0], versions, &call) }
        call.reply.array(parts.count)
        for (index, part) in parts.enumerated() {
            if absent.contains(index) {
                call.reply.null()
                continue
            }
            // Buckets report their partition's version vector.
            write(part, scope.partition == nil ? versions.filter { $0.partition == index } : versions, &call)
        }
    }

    private func write(_ part: Part, _ versions: [(partition: Int, stamps: [Stamp])], _ call: inout Invocation) {
        let text = Fingerprint.hexadecimal(part.sum)
        guard tellsVersions || tellsKeys else { return call.reply.bulk(text) }
        call.reply.map(1 + (tellsVersions ? 1 : 0) + (tellsKeys ? 1 : 0))
        call.reply.bulk("digest")
        call.reply.bulk(text)
        if tellsVersions {
            call.reply.bulk("versions")
            call.reply.map(versions.count)
            for (partition, stamps) in versions {
                call.reply.integer(partition)
                call.reply.versions(stamps)
            }
        }
        if tellsKeys { write(part.lines, &call) }
    }

    private func write(_ lines: [KeyLine], _ call: inout Invocation) {
        let sorted = lines.sorted { left, right in
            left.database != right.database
                ? left.database < right.database : left.key.lexicographicallyPrecedes(right.key)
        }
        call.reply.bulk("keys")
        call.reply.array(sorted.count)
        for line in sorted {
            call.reply.array(3)
            call.reply.integer(line.database)
            line.key.withView { call.reply.bulk($0) }
            call.reply.bulk(Fingerprint.hexadecimal(line.fingerprint))
        }
    }
}
