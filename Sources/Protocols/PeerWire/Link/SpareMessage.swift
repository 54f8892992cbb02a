/// The messages by which members divide the pool of replica ids; see `SpareReplicas`.
///
///     kind(1), then the numbers as varints, then the ids
import A2Base

public enum SpareMessage: Equatable, Sendable {
    /// Asks which ids the receiver owns, and that it give up the wanted ones.
    case question(number: UInt64, wanted: [Replica])
    /// The ids that the sender owns. `giftMark` changes whenever the sender restarts or receives a `gift`.
    case answer(number: UInt64, giftMark: UInt64, owned: [Replica])
    /// The sender needs an id now.
    case request
    /// Hands these ids to the receiver. The sender has already removed them from its disk.
    case gift([Replica])

    init?(_ reader: inout ByteReader) {
        let kind = reader.byte()
        let number = kind < 2 ? reader.varint() : 0
        let giftMark = kind == 1 ? reader.varint() : 0
        guard let ids = kind == 2 ? [] : reader.pooledReplicas() else { return nil }
        switch kind {
        case 0: self = .question(number: number, wanted: ids)
        case 1: self = .answer(number: number, giftMark: giftMark, owned: ids)
        case 2: self = .request
        case 3: self = .gift(ids)
        default: return nil
        }
    }

    func encode(to out: inout ByteBuffer) {
        switch self {
        case .question(let number, let wanted):
            out.append(UInt8(0))
            out.append(varint: number)
            out.append(wanted)
        case .answer(let number, let giftMark, let owned):
            out.append(UInt8(1))
            out.append(varint: number)
            out.append(varint: giftMark)
            out.append(owned)
        case .request: out.append(UInt8(2))
        case .gift(let ids):
            out.append(UInt8(3))
            out.append(ids)
        }
    }
}

extension ByteReader {
    public mutating func pooledReplicas() -> [Replica]? {
        list { Replica(exactly: $0.littleEndian(UInt16.self)).flatMap { $0.isPooled ? $0 : nil } }
    }
}
