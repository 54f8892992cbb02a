/// The stamps up to which a node's copies have every write of every member.
///
///     complete(8), varint count, then partition(1) floor(8) each
import A2Base

public struct Floors: Equatable, Sendable {
    /// The floor of all confirmed and leaving partitions.
    public var complete = Stamp.zero
    /// The floor of each partition in the phase `serving`.
    public var serving: [Int: Stamp] = [:]

    public init() {}

    public subscript(partition: Int, phase: HoldingPhase) -> Stamp {
        phase.isComplete ? complete : phase == .serving ? serving[partition] ?? .zero : .zero
    }

    public mutating func raise(_ partition: Int, to floor: Stamp) {
        serving[partition] = max(serving[partition] ?? .zero, floor)
    }

    public init?(_ reader: inout ByteReader) {
        complete = reader.stamp()
        guard let pairs = reader.list(atMost: Slots.partitionCount, { (Int($0.byte()), $0.stamp()) }),
            zip(pairs, pairs.dropFirst()).allSatisfy({ $0.0 < $1.0 })
        else { return nil }
        serving = Dictionary(uniqueKeysWithValues: pairs)
    }

    public func encode(to out: inout ByteBuffer) {
        out.append(littleEndian: complete.rawValue)
        out.append(varint: serving.count)
        for (partition, floor) in serving.sorted(by: { $0.key < $1.key }) {
            out.append(UInt8(partition))
            out.append(littleEndian: floor.rawValue)
        }
    }
}
