/// The state of a conversion in the keyspace's log, and the messages between the members and the keyspace's owner.
import A2Base
import A2Consensus
import A2Keyspace
import A2NodeState
import A2Remote

/// A request to the owner of a keyspace that a node makes for itself, not for a client: a conversion report, or a
/// request for the next keys of a feed.
public struct OwnerCall: Sendable {
    let keyspace: KeyspaceID
    let intent: StrongRequest.Intent
    let body: [UInt8]
    var mayWrite = false
}

public struct ConversionState: Equatable, Sendable {
    ///     adoption:            copying → frozen → serving, or returned after an abort
    ///     release:   serving → copying → frozen → returned, or serving after an abort
    public enum Phase: UInt8, Sendable {
        case serving, copying, frozen
        /// The keys are CRDT keys. This is final.
        case returned
    }

    /// The number of the latest attempt: 0 is the adoption, and each RELEASE has a higher number.
    public var attempt = 0
    public var phase = Phase.serving
    /// For each partition, the node that copies it; empty until all members have reported.
    public var copiers: [UInt8] = []
    /// Why the attempt was aborted; empty if it was not.
    public var failure = ""

    public init() {}

    public var isUnderWay: Bool { phase == .copying || phase == .frozen }
    /// Whether the keyspace has the authoritative copy of its keys. Otherwise the CRDT keys under its prefix are
    /// authoritative.
    public var holdsKeys: Bool { phase == .serving || isUnderWay && attempt > 0 }
    var holdsClients: Bool { phase == .frozen || phase == .copying && attempt == 0 }

    public func partitions(copiedBy node: UInt8) -> PartitionSet {
        PartitionSet(copiers.indices.filter { copiers[$0] == node })
    }

    func write(to bytes: inout ByteBuffer) {
        bytes.append(varint: attempt)
        bytes.append(phase.rawValue)
        bytes.appendCounted(copiers)
        bytes.appendCounted(Array(failure.utf8))
    }

    init(reading reader: inout ByteReader) {
        attempt = reader.figure()
        if let known = Phase(rawValue: reader.byte()) { phase = known } else { reader.fail() }
        copiers = reader.lengthPrefixed().array
        failure = reader.lengthPrefixed().string
        if !copiers.isEmpty, copiers.count != Slots.partitionCount { reader.fail() }
    }
}

/// A member's report on a conversion. The member repeats it until the attempt has ended, so a new owner needs nothing
/// but the log.
public struct ConversionReport {
    public enum Stage: UInt8, Comparable {
        /// This process has had no answer from the owner yet.
        case new
        case copying, caughtUp
        /// The member makes no further write to the CRDT keys, and has the earlier ones on its disk.
        case frozen
        /// The member has the writes of all frozen members. In an adoption, the keyspace has its copy of them.
        case done

        public static func < (left: Stage, right: Stage) -> Bool { left.rawValue < right.rawValue }
    }

    public var order: ConversionOrder
    public var stage = Stage.new
    /// The reason for which the member asks for an abort; empty if it does not.
    public var failure = ""
    /// The members that the sender knows. They have to report too.
    public var members: [UInt8] = []
    public var held = PartitionSet()
    /// The version vector of each partition when the member froze or, in a release, when it began. Empty in other
    /// reports.
    public var versions: [VersionVector] = []
    /// The next keys of an adoption.
    public var batch = CopyBatch()
    /// Asks for the next keys of a release.
    public var feed: FeedRequest?

    public init(_ order: ConversionOrder) { self.order = order }

    public func call(to keyspace: KeyspaceID) -> OwnerCall {
        var bytes = ByteBuffer()
        bytes.append(order.encoded + [stage.rawValue])
        for field in [Array(failure.utf8), members, held.array.map { UInt8($0) }] { bytes.appendCounted(field) }
        bytes.append(versions: versions)
        batch.write(to: &bytes)
        feed?.write(to: &bytes)
        return OwnerCall(keyspace: keyspace, intent: .convert, body: bytes.array, mayWrite: !batch.copies.isEmpty)
    }

    init(reading reader: inout ByteReader) {
        order = ConversionOrder(reading: &reader)
        if let known = Stage(rawValue: reader.byte()) { stage = known } else { reader.fail() }
        failure = reader.lengthPrefixed().string
        members = reader.lengthPrefixed().array
        held = PartitionSet(reader.lengthPrefixed().array.map { Int($0) })
        versions = reader.versions()
        batch = CopyBatch(reading: &reader)
        if !reader.isAtEnd { feed = FeedRequest(reading: &reader) }
    }
}

/// Asks the owner for the next keys of a `KeyFeed`.
public struct FeedRequest {
    /// Distinguishes the feeds of one node. A release has 0.
    public var reader: UInt64
    /// The number of batches that the reader has received, so that a retry gets the same one.
    public var sequence = 0
    public var includesChanges = true
    /// Keys of which the reader got a change that it cannot apply, so that it needs a whole copy.
    public var missing: [[UInt8]] = []

    public init(reader: UInt64) { self.reader = reader }

    public func call(to keyspace: KeyspaceID) -> OwnerCall {
        var bytes = ByteBuffer()
        write(to: &bytes)
        return OwnerCall(keyspace: keyspace, intent: .feed, body: bytes.array)
    }

    fileprivate func write(to bytes: inout ByteBuffer) {
        bytes.append(littleEndian: reader)
        bytes.append(varint: sequence)
        bytes.append(UInt8(includesChanges ? 1 : 0))
        bytes.append(words: missing)
    }

    init(reading bytes: inout ByteReader) {
        reader = bytes.littleEndian(UInt64.self)
        sequence = bytes.figure()
        includesChanges = bytes.byte() != 0
        missing = bytes.words()
    }
}

public struct OwnerAnswer {
    public var state = ConversionState()
    /// The union of the members' versions, once all have reported theirs for this phase. Otherwise empty.
    public var barrier: [VersionVector] = []
    /// Keys of the report's batch that the owner needs whole.
    public var missing: [[UInt8]] = []
    public var batch = CopyBatch()

    init() {}

    var encoded: [UInt8] {
        var bytes = ByteBuffer()
        state.write(to: &bytes)
        bytes.append(versions: barrier)
        bytes.append(words: missing)
        batch.write(to: &bytes)
        return bytes.array
    }

    public init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        state = ConversionState(reading: &reader)
        barrier = reader.versions()
        missing = reader.words()
        batch = CopyBatch(reading: &reader)
        guard reader.isValid else { return nil }
    }
}

extension ByteBuffer {
    fileprivate mutating func append(versions: [VersionVector]) {
        append(UInt8(versions.isEmpty ? 0 : 1))
        for vector in versions { append(vector: vector) }
    }
}

extension ByteReader {
    fileprivate mutating func versions() -> [VersionVector] {
        byte() == 0 ? [] : (0..<Slots.partitionCount).map { _ in vector() }
    }
}
