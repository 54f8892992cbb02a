/// Patches are stamped partial updates (APPEND, SETRANGE, SETBIT, PFADD), so concurrent ones all survive. LSET is also
/// a patch, so that it does not revive an element that another region has popped.
import A2Base

/// The raw values are part of the record format.
public enum PatchKind: UInt8, Sendable {
    case append, overwrite, clearBit, setBit, raise, replace, overwriteBits

    @inline(__always)
    var hasOffset: Bool { self != .append && self != .raise && self != .replace }

    @inline(__always)
    var hasBytes: Bool { self != .clearBit && self != .setBit }
}

public enum PatchOperation: Equatable, Sendable {
    case append([UInt8])
    case overwrite(offset: Int, bytes: [UInt8])
    /// Bit 0 is the highest of the first byte, as in Redis.
    case setBit(offset: Int, bit: Bool)
    /// Registers of a HyperLogLog, as `HyperLogLog.raise` takes them.
    case raise([UInt8])
    /// LSET. It is the only operation of its patch.
    case replace([UInt8])
    /// Packed SETBITs and SETRANGEs. For each byte from `offset` on: a mask of the bits that are written, and their values.
    case overwriteBits(offset: Int, pairs: [UInt8])

    public init(_ kind: PatchKind, offset: Int, bytes: [UInt8]) {
        self =
            switch kind {
            case .append: .append(bytes)
            case .overwrite: .overwrite(offset: offset, bytes: bytes)
            case .clearBit, .setBit: .setBit(offset: offset, bit: kind == .setBit)
            case .raise: .raise(bytes)
            case .replace: .replace(bytes)
            case .overwriteBits: .overwriteBits(offset: offset, pairs: bytes)
            }
    }

    /// The length of a value of `count` bytes after this operation. For `raise` it is an upper bound.
    private func length(from count: Int) -> Int {
        switch self {
        case .append(let bytes): count + bytes.count
        case .overwrite(let offset, let bytes): bytes.isEmpty ? count : max(count, offset + bytes.count)
        case .setBit(let offset, _): max(count, offset / 8 + 1)
        case .raise: max(count, HyperLogLog.denseBytes)
        case .replace(let bytes): bytes.count
        case .overwriteBits(let offset, let pairs): max(count, offset + pairs.count / 2)
        }
    }

    /// Whether a valid command could have produced this operation.
    public var isWithinLimits: Bool {
        if case .raise(let registers) = self, !HyperLogLog.areRegisters(registers) { return false }
        if case .overwriteBits(_, let pairs) = self, pairs.isEmpty || !pairs.count.isMultiple(of: 2) { return false }
        return Limits.admitsValue(bytes: length(from: 0))
    }

    /// Does nothing if the value would exceed the size limit, as if the command had been rejected. Concurrent appends
    /// can exceed it together.
    public func apply(to value: inout [UInt8]) {
        guard Limits.admitsValue(bytes: length(from: value.count)) else { return }
        switch self {
        case .append(let bytes):
            value += bytes
        case .overwrite(let offset, let bytes):
            if bytes.isEmpty { return }
            Self.pad(&value, to: offset + bytes.count)
            value.replaceSubrange(offset..<offset + bytes.count, with: bytes)
        case .setBit(let offset, let bit):
            Self.pad(&value, to: offset / 8 + 1)
            let mask: UInt8 = 0x80 >> UInt8(offset % 8)
            if bit { value[offset / 8] |= mask } else { value[offset / 8] &= ~mask }
        case .raise(let registers): HyperLogLog.raise(registers, in: &value)
        case .replace(let bytes): value = bytes
        case .overwriteBits(let offset, let pairs):
            Self.pad(&value, to: offset + pairs.count / 2)
            for index in 0..<pairs.count / 2 {
                let mask = pairs[2 * index]
                value[offset + index] = value[offset + index] & ~mask | pairs[2 * index + 1] & mask
            }
        }
    }

    private static func pad(_ value: inout [UInt8], to count: Int) {
        if value.count < count { value += repeatElement(0, count: count - value.count) }
    }
}

/// How the result of operations depends on their order.
enum PatchFamily {
    /// Each writes at the end of the value.
    case appends
    /// Each writes bits at a fixed place; the last write of a bit counts.
    case overwrites
    /// The order does not matter.
    case raises
}

extension PatchOperation {
    /// The range of bytes that the operation writes; nil unless it is in the family `overwrites`.
    @inline(__always)
    var overwrittenBytes: Range<Int>? {
        switch self {
        case .setBit(let offset, _): offset / 8..<offset / 8 + 1
        case .overwrite(let offset, let bytes): offset..<offset + bytes.count
        case .overwriteBits(let offset, let pairs): offset..<offset + pairs.count / 2
        case .append, .raise, .replace: nil
        }
    }

    var family: PatchFamily? {
        switch self {
        case .append: .appends
        case .overwrite, .setBit, .overwriteBits: .overwrites
        case .raise: .raises
        case .replace: nil
        }
    }
}

extension [PatchOperation] {
    /// Nil unless all operations belong to one family.
    var family: PatchFamily? {
        let family = first?.family
        return allSatisfy { $0.family == family } ? family : nil
    }

    var appendedBytes: Int {
        reduce(0) { sum, operation in if case .append(let bytes) = operation { sum + bytes.count } else { sum } }
    }

    var replacesValue: Bool { if case .replace? = first { true } else { false } }
}

/// The value a patch was made on.
public enum PatchTarget: Equatable, Sendable {
    /// There was no base: the key was absent, or consisted only of patches.
    case empty
    /// The base written by this dot.
    case base(Stamp)
    /// The fold of all the key's records up to this stamp, at which the author had settled the key. A receiver first
    /// folds its own parts up to the stamp. That is safe because any write that the author had not seen when it settled
    /// came from a node that had seen all of those parts.
    case settled(Stamp)

    public var stamp: Stamp {
        switch self {
        case .empty: .zero
        case .base(let stamp), .settled(let stamp): stamp
        }
    }
}

/// The patches one frame made on a cell, or several frames of one replica once they are packed.
public struct Patch: Equatable, Sendable {
    public var stamp: Stamp
    /// The earliest frame that is packed into it; `stamp` if it is not packed. See `PatchPack`.
    public var first: Stamp
    /// The dot of its base; zero for none. If that base is removed the patch remains, unless it `needsBase`.
    public var target: Stamp
    public var operations: [PatchOperation]
    /// For PFADD: the latest HyperLogLog epoch that the author knew; see `Cell.epoch`.
    public var epoch: Stamp

    public init(stamp: Stamp, target: Stamp, operations: [PatchOperation], epoch: Stamp = .zero) {
        self.stamp = stamp
        first = stamp
        self.target = target
        self.operations = operations
        self.epoch = epoch
    }

    /// Whether the patch has no effect without its base. That is true of LSET, which changes the value of a push:
    /// before the push has arrived, and after a pop, there is no element.
    var needsBase: Bool { operations.replacesValue }
}
