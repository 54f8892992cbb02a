/// A request for a partition's state. It lists what the requester already has, so that this can be omitted.
///
///     request  = version(1) flags(1: 1 empty) versions fences     versions = count, then 8 bytes each
import A2Base
import A2CRDT

public struct StateRequest: Equatable, Sendable {
    public var versions: VersionVector
    /// Per replica, a stamp up to which all its frames have been applied.
    public var fences: VersionVector
    /// The requester has no keys, so it needs no names to detect deletions.
    public var isEmpty: Bool

    public init(versions: VersionVector, fences: VersionVector, isEmpty: Bool) {
        self.versions = versions
        self.fences = fences
        self.isEmpty = isEmpty
    }

    /// The request of an empty node.
    public static let everything = StateRequest(versions: VersionVector(), fences: VersionVector(), isEmpty: true)

    public func encode(to out: inout ByteBuffer) {
        out.append(StateExport.version)
        out.append(isEmpty ? 1 : 0 as UInt8)
        out.append(versions)
        out.append(fences)
    }

    /// Nil for malformed input.
    public static func decode(_ bytes: ByteView) -> StateRequest? {
        var reader = ByteReader(bytes)
        guard reader.byte() == StateExport.version else { return nil }
        let flags = reader.byte()
        let versions = reader.versions()
        let fences = reader.versions()
        guard reader.isValid, reader.isAtEnd, flags < 2 else { return nil }
        return StateRequest(versions: versions, fences: fences, isEmpty: flags == 1)
    }

    func coverage(of replica: Replica) -> Stamp { max(versions[replica], fences[replica]) }
}

extension Partition {
    /// A request that describes this partition's contents.
    public func stateRequest() -> StateRequest {
        StateRequest(versions: versions, fences: causal.fences, isEmpty: keyCount == 0)
    }
}

extension ByteBuffer {
    public mutating func append(_ versions: VersionVector) {
        append(varint: versions.stamps.count)
        for stamp in versions.stamps { append(littleEndian: stamp.rawValue) }
    }

    mutating func append(_ stamp: Stamp) { append(littleEndian: stamp.rawValue) }
}

extension ByteReader {
    /// Reads a version vector. The reader fails unless the stamps ascend by replica, with one stamp for each.
    public mutating func versions() -> VersionVector {
        let count = count()
        guard count <= Replica.countMax, count <= remaining / 8 else {
            fail()
            return VersionVector()
        }
        var versions = VersionVector()
        var last: Replica?
        for _ in 0..<count {
            let stamp = stamp()
            guard !stamp.isZero, last.map({ $0 < stamp.replica }) ?? true else {
                fail()
                return VersionVector()
            }
            last = stamp.replica
            versions.advance(to: stamp)
        }
        return versions
    }
}
