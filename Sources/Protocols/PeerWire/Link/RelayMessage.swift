/// The messages with which one node of a region passes an origin's frames on to the others; see `RegionRelay`.
import A2Base

public enum RelayMessage: Equatable {
    /// From the origin to the relay: the next message of frames is also for this target, as the parts from `number` on.
    case forward(target: Replica, number: UInt64)
    /// From the origin to a target: the stream continues with the parts from this number on.
    case begin(number: UInt64)
    /// From the origin to a target: the messages after this one come, in stream order, after the parts numbered below
    /// `number`.
    case end(number: UInt64)
    /// From the relay or the origin to a target. `position` is zero unless the part ends its message of frames.
    case part(origin: Replica, number: UInt64, position: UInt64, frames: ByteView)

    func encode(to out: inout ByteBuffer) {
        func begin(_ tag: UInt8, _ number: UInt64) {
            out.append(tag)
            out.append(littleEndian: number)
        }
        switch self {
        case .begin(let number): begin(0, number)
        case .end(let number): begin(1, number)
        case .forward(let target, let number):
            begin(2, number)
            out.append(littleEndian: target.rawValue)
        case .part(let origin, let number, let position, let frames):
            begin(3, number)
            out.append(littleEndian: origin.rawValue)
            out.append(varint: position)
            out.append(frames)
        }
    }

    init?(_ reader: inout ByteReader) {
        let tag = reader.byte()
        let number = reader.littleEndian(UInt64.self)
        if tag < 2 {
            self = tag == 0 ? .begin(number: number) : .end(number: number)
            return
        }
        guard tag < 4, let replica = reader.replica() else { return nil }
        self =
            tag == 2
            ? .forward(target: replica, number: number)
            : .part(origin: replica, number: number, position: reader.varint(), frames: reader.view(reader.remaining))
    }
}
