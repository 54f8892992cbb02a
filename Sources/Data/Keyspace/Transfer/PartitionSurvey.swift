/// Computes the digests that two nodes compare for anti-entropy, in slices so that clients are not blocked.
///
/// A write between two slices aborts a survey of the total. The others go on, and are valid for the keys not written. A
/// state join or a repair aborts every survey.
import A2Base
import A2CRDT

public struct PartitionSurvey {
    public enum Subject {
        /// Fills `digest`.
        case total
        /// Fills `ranges` with a sum for each bucket.
        case buckets(KeyBuckets)
        /// Fills `keys`.
        case keys(KeyBuckets, wanted: Set<Int>)
        /// Divides the cells of a key into ranges by a hash that all nodes share. If `wanted` is empty, fills `ranges`
        /// with a sum for each range. Otherwise fills `states` with the cells of the wanted ranges.
        case ranges(database: Int, key: [UInt8], count: Int, wanted: Set<Int>)
    }

    /// The digest's `versions` is zero unless the survey completed.
    public private(set) var digest = PartitionDigest()
    /// A version vector that covers every write that the survey has seen. Nil unless the survey has scanned the whole
    /// partition, and also nil if a key may hold a write beyond the vector.
    public private(set) var finalVersions: VersionVector?
    public private(set) var keys: [KeyDigest] = []
    public private(set) var ranges: [UInt32] = []
    /// The states of the cells in the wanted ranges, in the format of `KeyStates.write`.
    public private(set) var states: [UInt8] = []
    /// The work so far, in steps. A bucket, a cell, and each 256 bytes of a large value count as one step.
    public private(set) var stepCount = 0

    private let subject: Subject
    private let milliseconds: Int64
    private let clusterKey: (UInt64, UInt64)
    private var versions: VersionVector?
    private var cursor = CellCursor()
    private var open = KeySum()
    private var openModified = Stamp.zero
    private var keyPlaces: [DatabaseKey: Int] = [:]
    private var invalidations = 0
    /// See `DigestCache.times`.
    private var times = Int64.min...Int64.max

    /// Surveys the keys that exist at `before`, in Unix milliseconds. `key` is the cluster's fingerprint key.
    public init(_ subject: Subject, before milliseconds: Int64, key: (UInt64, UInt64)) {
        self.subject = subject
        self.milliseconds = milliseconds
        clusterKey = key
        if case .buckets(let buckets) = subject { ranges = Array(repeating: 0, count: buckets.count) }
        if case .ranges(_, _, let count, _) = subject { ranges = Array(repeating: 0, count: count) }
    }

    /// Examines about `stepsMax` buckets and cells. Returns whether the survey has completed or aborted.
    public mutating func advance(_ partition: UnsafeMutablePointer<Partition>, stepsMax: Int) -> Bool {
        let present = partition.pointee.versions
        if let versions {
            if invalidations != partition.pointee.digestCache.invalidations { return true }
            if case .total = subject, versions != present { return true }
        }
        if versions == nil, case .total = subject,
            let kept = partition.pointee.digestCache.digest(of: present, before: milliseconds, key: clusterKey)
        {
            digest = kept
            return true
        }
        versions = present
        invalidations = partition.pointee.digestCache.invalidations
        var cursor = cursor
        var steps = 0
        let subject = subject
        let readsCold =
            subject.needsCells || (partition.pointee.pages.coldStore?.fingerprintKey ?? clusterKey) != clusterKey
        var exported = ByteBuffer(capacity: 16)
        while steps < stepsMax, !cursor.isAtEnd(partition) {
            steps += 1
            cursor.step(
                partition, wants: { subject.includes($0, $1.key) }, reads: { _ in readsCold },
                { place, entry in
                    steps += 1 + (entry.kind == .bytes ? entry.allocatedBytes : entry.footprintBytes) / 256
                    add(place, entry, &exported)
                })
        }
        states += exported.array
        stepCount += steps
        self.cursor = cursor
        guard cursor.isAtEnd(partition) else { return false }
        finish(partition, present)
        return true
    }

    private mutating func add(_ place: CellPlace, _ entry: Entry, _ exported: inout ByteBuffer) {
        if entry.isCold { return add(stub: entry, at: place) }
        if place.part == .deadline, let deadline = entry.firstEndOfMarks { noteChange(at: deadline) }
        if entry.hasDeadline { noteChange(at: entry.deadlineMilliseconds) }
        // Writes that outlive a deadline may have deadlines of their own.
        if entry.hasDeadline, entry.isUnsettled, entry.deadlineMilliseconds <= milliseconds {
            times = milliseconds...milliseconds
        }
        if case .ranges(_, _, let count, let wanted) = subject {
            let range = Int(StateExport.nameHash(place, salt: clusterKey.0) % UInt64(count))
            if wanted.isEmpty {
                ranges[range] &+= UInt32(
                    truncatingIfNeeded: entry.fingerprint(place, at: milliseconds, key: clusterKey) ?? 0)
            } else if wanted.contains(range) {
                entry.export(place, to: &exported)
            }
            return
        }
        guard let fingerprint = entry.fingerprint(place, at: milliseconds, key: clusterKey) else { return }
        if case .total = subject, !place.isInCollection {
            digest.sum &+= fingerprint
            return
        }
        if !open.goesOn(with: place) {
            closeKey()
            open.begin(place)
            openModified = .zero
        }
        open.add(fingerprint, place, deadline: place.part == .deadline ? entry.firstEndOfMarks : nil)
        openModified = max(openModified, entry.stamp)
    }

    private mutating func add(stub entry: Entry, at place: CellPlace) {
        if entry.hasDeadline { noteChange(at: entry.deadlineMilliseconds) }
        if entry.isExpired(at: milliseconds) { return }
        closeKey()
        open.begin(place)
        open.add(Stub(entry))
        openModified = entry.stamp
    }

    private mutating func noteChange(at deadline: Int64) {
        times = times.clamped(to: deadline <= milliseconds ? deadline...Int64.max : Int64.min...deadline - 1)
    }

    private mutating func closeKey() {
        guard open.isThere(at: milliseconds) else { return }
        if case .buckets(let buckets) = subject {
            let bucket = open.name.withView { buckets.bucket(of: $0) }
            ranges[bucket] &+= UInt32(truncatingIfNeeded: open.sum)
        }
        digest.sum &+= open.sum
        guard case .keys = subject else { return }
        // Several types under one name are one key.
        let name = DatabaseKey(database: open.database, key: open.name)
        let index = keyPlaces[name] ?? keys.count
        keyPlaces[name] = index
        if index == keys.count { keys.append(KeyDigest(database: open.database, name: open.name)) }
        keys[index].fingerprint &+= open.sum
        keys[index].modified = max(keys[index].modified, openModified)
        keys[index].cellCount += open.cellCount
    }

    private mutating func finish(_ partition: UnsafeMutablePointer<Partition>, _ versions: VersionVector) {
        closeKey()
        digest.versions = PartitionDigest.name(of: versions, key: clusterKey)
        if !partition.pointee.causal.showsMore { finalVersions = versions }
        switch subject {
        case .total:
            partition.pointee.digestCache.versions = versions
            partition.pointee.digestCache.digest = digest
            partition.pointee.digestCache.key = clusterKey
            partition.pointee.digestCache.times = times
        case .buckets, .keys: break
        case .ranges:
            // Write the header last: its settle cut must cover everything that settled during the scan.
            var head = ByteBuffer(capacity: 16)
            KeyStates.write([], of: partition.pointee, into: &head)
            states.insert(contentsOf: head.array, at: 0)
        }
    }
}

extension PartitionSurvey.Subject {
    fileprivate var needsCells: Bool { if case .ranges = self { true } else { false } }

    fileprivate func includes(_ database: Int, _ name: ByteView) -> Bool {
        switch self {
        case .total, .buckets: true
        case .keys(let buckets, let wanted): wanted.contains(buckets.bucket(of: name))
        case .ranges(let wanted, let key, _, _): database == wanted && key.withView { $0 == name }
        }
    }
}
