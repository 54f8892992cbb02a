/// Two concurrent writes that one Redis would not have allowed both, or of which one has lost.
import A2Base
import A2CRDT

public final class Conflict: Sendable {
    /// Where several claims meet one rival, the first of these counts.
    public enum Kind: UInt8, CaseIterable, Sendable {
        /// Both nodes found a key absent, and created it.
        case granted
        /// Both nodes gave the same element to a client.
        case taken
        /// A write depended on a value that another node was changing.
        case lost
        /// A different value has lost to a later one.
        case overwritten
    }

    public struct Side: Sendable {
        public let stamp: Stamp
        /// Its first bytes; nil if it has none, or that is no longer known.
        public let value: [UInt8]?

        init(_ stamp: Stamp, _ value: ByteView?) {
            self.stamp = stamp
            self.value = value?.shortened(to: 64)
        }
    }

    public let kind: Kind
    public let database: Int
    public let key: [UInt8]
    /// A field, a member or the id of a stream entry.
    public let element: [UInt8]?
    public let own: Side
    public let rival: Side
    /// The id of this node's client; 0 if it is not known.
    public let client: UInt64

    init(_ kind: Kind, at place: CellPlace, own: Side, rival: Side, client: UInt64) {
        self.kind = kind
        self.own = own
        self.rival = rival
        self.client = client
        database = place.database
        key = place.key.shortened(to: 200)
        if !place.isInCollection || place.part != .element || place.type == .list {
            element = nil
        } else if place.type == .stream {
            element = kind == .taken ? Array(StreamID(endOf: place.element).description.utf8) : nil
        } else {
            element = place.element.shortened(to: 200)
        }
    }
}

extension ByteView {
    fileprivate func shortened(to countMax: Int) -> [UInt8] { slice(0, min(count, countMax)).array }
}
