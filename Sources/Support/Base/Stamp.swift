/// The id under which a node writes: ten bits, whose low byte is not zero.
///
///     1 to 255       the usual id of the node with that number
///     257 to 767     the pool. A node that may have lost writes continues under one of these; see `SpareReplicas`
///     769 to 1023    a second id for each node, which a restored backup takes
///
/// Only the member table says which node writes under an id.
public struct Replica: Hashable, Comparable, Sendable {
    public let rawValue: UInt16

    public static let countMax = 1024
    public static let pool = (257..<768).compactMap { Replica(exactly: $0) }

    /// The node's usual id.
    @inlinable
    public init(node: UInt8) {
        precondition(node > 0, "node 0")
        rawValue = UInt16(node)
    }

    public init(restoredNode node: UInt8) { rawValue = 768 + Replica(node: node).rawValue }

    @inlinable
    public init(rawValue: UInt16) {
        precondition(rawValue < Self.countMax, "replica \(rawValue)")
        self.rawValue = rawValue
    }

    public init?(exactly number: some BinaryInteger) {
        guard let rawValue = UInt16(exactly: number), rawValue < Self.countMax, rawValue & 255 != 0 else { return nil }
        self.rawValue = rawValue
    }

    public var isPooled: Bool { (256..<768).contains(rawValue) }

    /// The node to assume if a file or a message names only the replica, which is always the case at format level 1.
    @inlinable public var impliedNode: UInt8 { UInt8(truncatingIfNeeded: rawValue) }

    @inlinable
    public static func < (left: Replica, right: Replica) -> Bool { left.rawValue < right.rawValue }
}

extension Replica: CustomStringConvertible {
    public var description: String { "\(rawValue)" }

    /// For messages that are made without the member table.
    public var label: String { isPooled ? "replica \(self)" : "node \(impliedNode)" }
}

/// A write's hybrid logical timestamp with its author. It identifies the write (as its "dot"), and gives the
/// last-writer-wins order. Eight bytes: 42 bits of milliseconds since 2024, a 12-bit counter, and the 10-bit replica,
/// inverted so that the lower replica wins a tie.
public struct Stamp: Hashable, Comparable, Sendable {
    public let rawValue: UInt64

    /// Before every write.
    public static let zero = Stamp(rawValue: 0)
    /// After every write.
    public static let distantFuture = Stamp(rawValue: .max)

    /// 2024-01-01T00:00:00Z in Unix milliseconds.
    public static let epochMilliseconds: Int64 = 1_704_067_200_000
    public static let counterBits: UInt64 = 12
    public static let replicaBits: UInt64 = 10
    /// The largest tick that fits above the replica bits.
    public static let tickMax: UInt64 = 1 << (64 - replicaBits) - 1

    @inlinable
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    /// `tick` is milliseconds since 2024, followed by the counter bits.
    @inlinable
    public init(tick: UInt64, replica: Replica) {
        rawValue = tick << Self.replicaBits | UInt64(1023 - replica.rawValue)
    }

    /// Milliseconds and counter together. The next stamp must exceed it.
    @inlinable public var tick: UInt64 { rawValue >> Self.replicaBits }

    @inlinable public var replica: Replica { Replica(rawValue: 1023 - UInt16(truncatingIfNeeded: rawValue & 1023)) }

    @inlinable public var counter: UInt16 { UInt16(truncatingIfNeeded: tick & 4095) }

    @inlinable
    public var unixMilliseconds: Int64 {
        Int64(rawValue >> (Self.replicaBits + Self.counterBits)) + Self.epochMilliseconds
    }

    @inlinable public var isZero: Bool { rawValue == 0 }

    /// The highest stamp that any replica could issue at this tick, so that a comparison with it includes all of the
    /// tick's writes. The tick alone then decides, whichever replica this stamp has. Zero stays zero.
    @inlinable public var asCut: Stamp { isZero ? self : Stamp(rawValue: rawValue | 1023) }

    @inlinable
    public static func < (left: Stamp, right: Stamp) -> Bool { left.rawValue < right.rawValue }
}

extension Stamp: CustomStringConvertible {
    public var description: String {
        isZero ? "0" : "\(unixMilliseconds)+\(counter)@\(replica)"
    }

    /// Reads a `description`.
    public init?(text: String) {
        let parts = text.split { $0 == "+" || $0 == "@" }
        if parts.count == 3, let milliseconds = Int64(parts[0]), let counter = UInt64(parts[1]),
            let replica = UInt16(parts[2]), Self.epochMilliseconds..<Self.epochMilliseconds + 1 << 42 ~= milliseconds,
            counter < 1 << Self.counterBits, replica < Replica.countMax
        {
            let tick = UInt64(milliseconds - Self.epochMilliseconds) << Self.counterBits | counter
            self.init(tick: tick, replica: Replica(rawValue: replica))
        } else {
            self = .zero
        }
        guard description == text else { return nil }
    }
}

/// The hybrid logical clock of one partition. It never falls behind wall time or any observed stamp. Counter overflow
/// carries into the next millisecond.
public struct HybridClock: Sendable {
    /// The highest tick issued or seen.
    public private(set) var tick: UInt64 = 0

    public init() {}

    @inline(__always)
    public mutating func next(unixMilliseconds: Int64, replica: Replica) -> Stamp {
        let sinceEpoch = max(unixMilliseconds - Stamp.epochMilliseconds, 0)
        tick = max(UInt64(sinceEpoch) << Stamp.counterBits, tick + 1)
        return Stamp(tick: tick, replica: replica)
    }

    /// A lower bound on the time of the next stamp.
    @inline(__always)
    public var unixMilliseconds: Int64 { Int64((tick &+ 1) >> Stamp.counterBits) + Stamp.epochMilliseconds }

    @inline(__always)
    public mutating func observe(_ stamp: Stamp) {
        tick = max(tick, stamp.tick)
    }
}
