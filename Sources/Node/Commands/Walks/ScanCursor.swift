/// The cursors and options of SCAN and its variants.
import A2Base
import A2CRDT
import A2Consensus
import A2Keyspace
import A2NodeState
import A2RESP

/// A cursor has the partition in its high bits and the position in its low bits. It is below 2^53, so clients that
/// store numbers as doubles keep it exact. Zero is both the start and the end.
///
/// The lowest bits (`eraMask`) show whether a strong keyspace has ended since the cursor was made. On spread data, the
/// bits of a `CursorAuthor` come just above them.
public struct ScanCursor {
    public static let eraMask: UInt64 = 0xF
    private static let positionBits = Partition.positionBits

    public let partition: Int
    public let position: UInt64

    public init(partition: Int, position: UInt64) {
        self.partition = partition
        self.position = position
    }

    /// Decodes a cursor. Nil if the number is past the last partition.
    public init?(_ number: UInt64) {
        guard number < UInt64(Slots.partitionCount) << Self.positionBits else { return nil }
        partition = Int(number >> Self.positionBits)
        position = number << (64 - Self.positionBits)
    }

    public var number: UInt64 { UInt64(partition) << Self.positionBits | position >> (64 - Self.positionBits) }

    /// The partition at which a SCAN continues. Nil for an invalid cursor, and for one that has reached the strong
    /// keyspaces.
    public static func partition(ofScan arguments: Arguments) -> Int? {
        arguments[1].scanCursor.flatMap { ScanCursor($0) }?.partition
    }

    public static func partition(ofClusterScan arguments: Arguments) -> Int? {
        guard arguments[1] == ByteView("0") else {
            return arguments[1].string.split(separator: "-").last.flatMap { UInt64($0) }.flatMap { ScanCursor($0) }?
                .partition
        }
        return (try? ScanOptions(arguments, from: 2, of: nil, takesSlot: true)).map {
            ($0.slot ?? 0) / Slots.perPartition
        }
    }
}

public struct ScanOptions {
    public var pattern: [UInt8] = [UInt8(ascii: "*")]
    public var count: Int64 = 10
    public var type: [UInt8]?
    public var showsValues = true
    public var slot: Int?

    /// `scanned` is the collection type, or nil for SCAN.
    public init(_ arguments: Arguments, from first: Int, of scanned: ValueType?, takesSlot: Bool = false)
        throws(CommandError)
    {
        var index = first
        while index < arguments.count {
            let isNoValues = arguments.isWord(index, "novalues")
            if isNoValues || arguments.isWord(index, "noscores") {
                if isNoValues, scanned != .hash { throw .fixed("ERR NOVALUES option can only be used in HSCAN") }
                if !isNoValues, scanned != .sortedSet { throw .fixed("ERR NOSCORES option can only be used in ZSCAN") }
                showsValues = false
                index += 1
                continue
            }
            guard index + 1 < arguments.count else { throw .syntax }
            if arguments.isWord(index, "count") {
                count = try arguments.integer(index + 1)
                guard count >= 1 else { throw .syntax }
            } else if arguments.isWord(index, "match") {
                pattern = try arguments.pattern(index + 1).array
            } else if scanned == nil, arguments.isWord(index, "type") {
                type = arguments[index + 1].array
            } else if takesSlot, arguments.isWord(index, "slot") {
                guard slot == nil else { throw .fixed("ERR SLOT option can only be specified once") }
                slot = try arguments.slot(index + 1)
            } else {
                throw .syntax
            }
            index += 2
        }
    }
}

extension ByteView {
    /// Parses a cursor as leniently as Redis does: leading zeros, a sign and the empty string are accepted.
    public var scanCursor: UInt64? {
        let isNegative = count > 1 && self[0] == UInt8(ascii: "-")
        let digits = isNegative || count > 1 && self[0] == UInt8(ascii: "+") ? dropFirst(1) : self
        var value: UInt64 = 0
        for index in 0..<digits.count {
            let digit = digits[index] &- 48
            guard digit < 10 else { return nil }
            let (product, overflow) = value.multipliedReportingOverflow(by: 10)
            let (sum, carry) = product.addingReportingOverflow(UInt64(digit))
            if overflow || carry { return nil }
            value = sum
        }
        if SourceCursor(value) != nil { return 0 }
        return isNegative ? 0 &- value : value
    }
}

extension ScanCursor {
    /// The partition at which a SCAN continues, and how many keys it asks for; nil for an invalid call.
    public static func progress(ofScan arguments: Arguments) -> (partition: Int, count: Int64)? {
        guard let options = try? ScanOptions(arguments, from: 2, of: nil) else { return nil }
        return ScanCursor.partition(ofScan: arguments).map { ($0, options.count) }
    }

    /// The partition whose start a SCAN cursor points to; nil for a cursor within a partition, and at the end of the
    /// scan.
    public static func partition(beginningAt cursor: ByteView) -> Int? {
        guard let cursor = cursor.scanCursor.flatMap({ ScanCursor($0 & ~eraMask) }), cursor.position == 0 else {
            return nil
        }
        return cursor.partition == 0 ? nil : cursor.partition
    }
}

/// A SCAN cursor that has passed the CRDT keys and is in a strong keyspace. Its high bits hold the partition count plus
/// the keyspace's `tag`, where a `ScanCursor` has the partition.
public struct KeyspaceCursor {
    public let tag: Int
    /// The cursor within the keyspace.
    public var inner: UInt64 = 0

    public init(tag: Int) { self.tag = tag }

    public init?(_ number: UInt64) {
        tag = Int(number >> Partition.positionBits) - Slots.partitionCount
        inner = number & (1 << Partition.positionBits - 1)
        guard 0..<KeyspaceID.scanTagCount ~= tag else { return nil }
    }

    public var number: UInt64 { UInt64(Slots.partitionCount + tag) << Partition.positionBits | inner }
}
