/// The keys that local and remote frames write while anti-entropy compares a partition. The comparison leaves them out.
import A2Base
import A2CRDT

/// Divides a partition's keys by a hash that all nodes share. Each comparison has its own salt, so a key does not always
/// share its bucket with the same busy one.
public struct KeyBuckets {
    public let count: Int
    public let salt: UInt64

    public init(count: Int, salt: UInt64) {
        self.count = count
        self.salt = salt
    }

    public func hash(of name: ByteView) -> UInt64 { sharedHash(name, seed: salt) }
    public func bucket(ofHash hash: UInt64) -> Int { Int(hash % UInt64(count)) }
    public func bucket(of name: ByteView) -> Int { bucket(ofHash: hash(of: name)) }
}

final class WrittenKeys {
    fileprivate let buckets: KeyBuckets
    fileprivate let invalidations: Int
    fileprivate var hashes: Set<UInt64> = []

    private static let keysMax = 1 << 15
    /// The most records of one frame whose keys are noted. Reading more would keep the partition locked for long.
    private static let recordsPerFrameMax = 1 << 14

    fileprivate init(_ buckets: KeyBuckets, invalidations: Int) {
        self.buckets = buckets
        self.invalidations = invalidations
    }

    /// Notes the keys of a frame's records. Returns false if there are too many, or if a record names no single key.
    @inline(never)
    fileprivate func note(_ records: ByteView) -> Bool {
        var reader = ByteReader(records)
        for _ in 0..<Self.recordsPerFrameMax {
            if reader.isAtEnd { return hashes.count <= Self.keysMax }
            var again = reader
            if let record = PlainRecord(&reader) {
                hashes.insert(buckets.hash(of: record.place.key))
                continue
            }
            guard case .key(let key, _)? = RecordCodec.decode(&again) else { return false }
            hashes.insert(key.key.withView { buckets.hash(of: $0) })
            reader = again
        }
        return false
    }
}

extension Partition {
    /// Starts collecting the hashes of written keys. Returns the current version vector; later writes are collected.
    public mutating func startNotingWrites(_ buckets: KeyBuckets) -> VersionVector {
        writtenKeys = WrittenKeys(buckets, invalidations: digestCache.invalidations)
        return versions
    }

    public mutating func stopNotingWrites() { writtenKeys = nil }

    /// The hashes of the keys written since `startNotingWrites`. Nil if none are being collected, if there were too
    /// many, or after a change that names no keys, such as a flush or a state transfer.
    public var writtenKeyHashes: Set<UInt64>? {
        writtenKeys?.invalidations == digestCache.invalidations ? writtenKeys?.hashes : nil
    }

    @inline(__always)
    mutating func noteWrittenKeys(_ records: ByteView) {
        if writtenKeys?.note(records) == false { writtenKeys = nil }
    }
}
