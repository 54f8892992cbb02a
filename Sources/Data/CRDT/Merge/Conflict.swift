/// Two concurrent writes that a single Redis server would not both have allowed, or of which one was lost.
import A2Base

public final class Conflict: Sendable {
    /// If one peer write conflicts with several claims, the kind that is declared first here is reported.
    public enum Kind: UInt8, CaseIterable, Sendable {
        /// Both nodes found a key absent, and created it.
        case granted
        /// Both nodes gave the same element to a client.
        case taken
        /// A write depended on a value that another node was changing.
        case lost
        /// Both nodes counted elements and then added one. Nothing is lost, but together they may have passed a limit.
        case limit
        /// A different value has lost to a later one.
        case overwritten
    }

    public struct Side: Sendable {
        public let stamp: Stamp
        /// The first bytes of the written value; nil if the write has no value, or it is no longer known.
        public let value: [UInt8]?

        public init(_ stamp: Stamp, _ value: ByteView?) {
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

    public init(_ kind: Kind, at place: CellPlace, own: Side, rival: Side, client: UInt64) {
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
