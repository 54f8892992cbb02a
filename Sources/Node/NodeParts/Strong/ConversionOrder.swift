/// The catalog's record of A2.KEYSPACE ADOPT and RELEASE. The keyspace's log decides them: see `ConversionCoordinator`.
import A2Base

public struct ConversionOrder: Equatable, Sendable {
    /// 0 is the adoption, and each RELEASE has a higher number.
    public var attempt = 0
    public var pauseMilliseconds = 2000
    /// Commands that would get CROSSKEYSPACE do not stop the adoption.
    public var isForced = false

    public static let pauseMillisecondsMax = 60_000

    public init(isForced: Bool = false) { self.isForced = isForced }

    public var isAdoption: Bool { attempt == 0 }

    public var encoded: [UInt8] {
        var bytes = ByteBuffer(capacity: 32)
        for figure in [attempt, pauseMilliseconds, isForced ? 1 : 0] { bytes.append(varint: figure) }
        return bytes.array
    }

    public init(reading reader: inout ByteReader) {
        attempt = reader.figure()
        pauseMilliseconds = reader.figure()
        isForced = reader.figure() != 0
    }
}

/// The end of an attempt, as one member has learned it from the keyspace's log.
public struct ConversionOutcome: Equatable, Sendable {
    public let attempt: Int
    /// The keys are CRDT keys, and the keyspace never serves again.
    public let isReturned: Bool
    /// Why the attempt was aborted; empty if it succeeded.
    public let failure: String
    /// The member has no hidden CRDT keys under the prefix.
    public var isCleanedUp: Bool

    public init(attempt: Int, isReturned: Bool, failure: String) {
        self.attempt = attempt
        self.isReturned = isReturned
        self.failure = failure
        isCleanedUp = isReturned
    }

    public var encoded: [UInt8] {
        var bytes = ByteBuffer(capacity: 32)
        for figure in [attempt, isReturned ? 1 : 0, isCleanedUp ? 1 : 0] { bytes.append(varint: figure) }
        return bytes.array + failure.utf8
    }

    init(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        attempt = reader.figure()
        isReturned = reader.figure() != 0
        isCleanedUp = reader.figure() != 0
        failure = reader.view(reader.remaining).string
    }
}

extension KeyspaceCatalog.Entry {
    /// The latest conversion order; nil if the keyspace was never converted.
    public var order: ConversionOrder? { release ?? definition?.adoption }

    /// The outcome of the latest order, once a member has recorded it.
    public var outcome: ConversionOutcome? {
        outcomes.filter { $0.value.isReturned || $0.value.attempt >= (order?.attempt ?? 0) }.min { $0.key < $1.key }?
            .value
    }

    public var isReturned: Bool { outcomes.values.contains(where: \.isReturned) }
    public var isConverting: Bool { order != nil && outcome == nil }

    /// Whether the keys under the prefix are strong keys, as far as the catalog knows: the keyspace is open, not
    /// released, and not still being adopted.
    public var holdsKeys: Bool { isOpen && !isReturned && !(isConverting && release == nil) }

    /// Whether this member has nothing left to do for a conversion.
    public func isFinished(by node: UInt8) -> Bool {
        guard let order else { return true }
        return outcomes[node].map { $0.isReturned || $0.isCleanedUp && $0.attempt >= order.attempt } == true
    }
}
