/// The format level: one number for everything that nodes of different releases must agree on.
///
/// A level covers the log, snapshots, the peer protocol, strong keyspaces, the merge rules and the digests. A binary
/// reads every level up to its own, and writes the level of its cluster, which only the operator raises. A frame has
/// the same bytes in the log and on every link, so a node cannot translate for one peer.
///
/// To change a format or a rule:
/// 1. Add a level here, make it `released`, and give `trial` the next number.
/// 2. Keep the reader of the older form, and write the new one only if `Backlog.formatLevel` has reached the level.
///    A command that needs it must say so until then.
/// 3. Record its samples: see Tests/Samples/README.md.
///
/// The messages of the handshake keep their layout for ever, apart from fields added at their end, so that any two
/// releases can name each other's levels.
import A2Base

public struct FormatLevel: Comparable, Sendable, CustomStringConvertible {
    public let rawValue: UInt8

    /// The highest possible level. It is far enough below 255 that the version numbers derived from a level also fit
    /// into a byte.
    public static let rawValueMax: UInt8 = 200

    public init?(rawValue: some BinaryInteger) {
        guard rawValue >= 1, rawValue <= Self.rawValueMax else { return nil }
        self.rawValue = UInt8(rawValue)
    }

    @inline(__always)
    private init(known rawValue: UInt8) { self.rawValue = rawValue }

    /// The level of release 0.9. Its logs and snapshots are read, because a directory that 0.11 has converted keeps them.
    @inline(__always)
    public static var first: FormatLevel { FormatLevel(known: 1) }

    /// The level of release 0.11, and the lowest at which a node runs. A node without a cluster begins here.
    @inline(__always)
    public static var base: FormatLevel { FormatLevel(known: 2) }

    /// The level of release 0.12. It adds the takeover of a dead member's rates, and secret seeds for strong keyspaces.
    @inline(__always)
    public static var third: FormatLevel { FormatLevel(known: 3) }

    /// The level of release 0.13. Frames declare the deletions of clients, and states carry the recent ones. Voters
    /// report the age of their last entry.
    @inline(__always)
    public static var fourth: FormatLevel { FormatLevel(known: 4) }

    /// The highest level that this release offers. New clusters begin here.
    @inline(__always)
    public static var released: FormatLevel { fourth }

    #if DEBUG
        /// Stands in for the next release in tests. Its frames have another version and an inverted checksum.
        public static var trial: FormatLevel { FormatLevel(known: 5) }
    #endif

    /// The highest level for which this build has code.
    @inline(__always)
    public static var newest: FormatLevel {
        #if DEBUG
            trial
        #else
            released
        #endif
    }

    @inline(__always)
    public static func < (left: FormatLevel, right: FormatLevel) -> Bool { left.rawValue < right.rawValue }

    public var description: String { "\(rawValue)" }

    private static let firstPeerProtocol: UInt8 = 15

    /// Each level has its own version of the peer protocol.
    public var peerProtocol: UInt8 { Self.firstPeerProtocol - 1 + rawValue }

    /// Nil for a version from before the first level.
    public init?(peerProtocol: UInt8) { self.init(rawValue: Int(peerProtocol) - Int(Self.firstPeerProtocol) + 1) }
}

/// The levels that a node states in its row of the member table. A row of release 0.9 states none, and gets the
/// defaults, because its node can only return with a later release.
public struct MemberFormats: Equatable, Sendable {
    /// The level that the node writes. It only rises, and the highest in the table is the cluster's.
    public var written = FormatLevel.base
    /// The highest level that its binary reads. It falls when an older binary returns.
    public var readable = FormatLevel.base
    /// Grows each time that the node states `readable`, so that the latest statement wins a merge.
    public var version: UInt64 = 0

    public init() {}

    mutating func formJoin(_ other: MemberFormats) {
        written = max(written, other.written)
        if version == other.version { readable = min(readable, other.readable) }
        if version < other.version {
            readable = other.readable
            version = other.version
        }
    }
}

extension Sequence<MemberEntry> {
    /// The cluster's level: the highest that any row writes. Departed members count too, so that the level never falls.
    public var formatLevel: FormatLevel { reduce(.base) { Swift.max($0, $1.formats.written) } }
}

extension MemberTable {
    /// Makes a node's own row state these levels. Returns whether the row has changed.
    public mutating func state(written: FormatLevel, readable: FormatLevel, of replica: Replica, incarnation: UInt128)
        -> Bool
    {
        guard var entry = entry(of: replica, incarnation: incarnation), !entry.status.isGone else { return false }
        entry.formats.written = written
        if entry.formats.readable != readable {
            entry.formats.readable = readable
            entry.formats.version = Self.next(entry.formats.version)
        }
        return merge([entry])
    }
}
