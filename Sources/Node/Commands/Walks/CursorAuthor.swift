/// The process that made a cursor of SCAN, HSCAN, SSCAN or ZSCAN on spread data.
///
/// Each process orders keys by a hash with its own seed, so its positions mean nothing to the partition's next home, or
/// after a restart. A process that gets another's cursor starts the scan again. The author's mark replaces the lowest
/// bits of the position, to keep cursors below 2^53, so a call may end only at a position in which those bits are zero.
import A2Backlog
import A2Base
import A2Keyspace
import A2NodeState
import A2PeerWire

public struct CursorAuthor {
    private static let bits = 24
    private static let mask: UInt64 = (1 << bits - 1) & ~ScanCursor.eraMask
    private static let unusedBits = 64 - Partition.positionBits
    /// The bits of a hash that a cursor has no room for.
    private static let fineMask: UInt64 = 1 << (unusedBits + bits) - 1

    private let mark: UInt64

    /// Nil if a client always reaches the same process: in a strong keyspace, or if the data has never been spread.
    public init?(_ call: borrowing Invocation) {
        guard !call.partitions.isSingle, call.node.cluster.routing.hasBeenSpread else { return nil }
        mark = call.node.identity.runID.withBytes { keyHash($0, seed: 0) } & Self.mask
    }

    /// The first position from this one on at which a call may end; nil if there is none.
    public static func end(from position: UInt64) -> UInt64? {
        position > ~fineMask ? nil : (position + fineMask) & ~fineMask
    }

    public func signed(_ position: UInt64) -> UInt64 {
        assert(position & Self.fineMask == 0, "a call ended between two positions")
        return position == 0 ? 0 : position | mark << Self.unusedBits
    }

    /// The position in a signed cursor. If another process signed it, returns 0, so that the scan starts again.
    public func position(ofSigned signed: UInt64) -> UInt64 {
        signed >> Self.unusedBits & Self.mask == mark ? signed & ~Self.fineMask : 0
    }
}

extension Invocation {
    /// Whether a scan has to ignore its cursor and return everything, because the next owner of the strong keyspace may
    /// order the names differently. Release 0.11 chose a seed that counts as secret for one keyspace in 65,536.
    public var scansAtOnce: Bool {
        partitions.isSingle && node.backlog.formatLevel < .third && partitions[0].pointee.hasSecretSeed
    }
}
