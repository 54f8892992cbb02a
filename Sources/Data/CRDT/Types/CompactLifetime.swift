/// A key's lifetime marks without a heap allocation, and their encoding inside an entry.
///
///     marks = count(1), then flags(1) dot(8) [deadline(8) life(8)]
import A2Base

public struct CompactLifetime: LifetimeRules {
    /// Enough marks for one birth, one EXPIRE, and six regions' kept deadlines.
    public static let countMax = 8

    public private(set) var count = 0
    private var marks = InlineArray<8, LifetimeMark>(repeating: LifetimeMark(dot: .zero, flags: []))

    @inline(__always)
    public init() {}

    /// Nil if there are more than `countMax` marks, or if an injected fault needs the general form.
    public init?(_ lifetime: Lifetime) {
        guard lifetime.count <= Self.countMax, lifetime.isBlank || lifetime.faults.isDisjoint(with: .lifetimeRules)
        else { return nil }
        count = lifetime.count
        for index in 0..<count { marks[index] = lifetime[index] }
    }

    public var faults: Faults { [] }

    @inline(__always)
    public subscript(index: Int) -> LifetimeMark {
        get { marks[index] }
        set { marks[index] = newValue }
    }

    public mutating func remove(at index: Int) {
        count -= 1
        for place in index..<count { marks[place] = marks[place + 1] }
    }

    public mutating func insert(_ mark: LifetimeMark, at index: Int) -> Bool {
        guard count < Self.countMax else { return false }
        var place = count
        while place > index {
            marks[place] = marks[place - 1]
            place -= 1
        }
        marks[index] = mark
        count += 1
        return true
    }

    public mutating func removeAll() { count = 0 }

    // MARK: inside an entry

    public var storedBytes: Int {
        var bytes = 1
        for index in 0..<count { bytes += marks[index].hasDeadline ? 25 : 9 }
        return bytes
    }

    /// Replaces the marks with those that `write` has stored at this address.
    public mutating func read(from start: UnsafeRawPointer) {
        count = Int(start.load(as: UInt8.self))
        var at = start + 1
        for index in 0..<count {
            let flags = LifetimeMark.Flags(rawValue: at.load(as: UInt8.self))
            let dot = Stamp(rawValue: at.loadUnaligned(fromByteOffset: 1, as: UInt64.self))
            if flags.isDisjoint(with: .deadlines) {
                marks[index] = LifetimeMark(dot: dot, flags: flags)
                at += 9
            } else {
                marks[index] = LifetimeMark(
                    dot: dot, flags: flags, deadline: at.loadUnaligned(fromByteOffset: 9, as: Int64.self),
                    life: Stamp(rawValue: at.loadUnaligned(fromByteOffset: 17, as: UInt64.self)))
                at += 25
            }
        }
    }

    /// Writes `storedBytes` bytes.
    public func write(to start: UnsafeMutableRawPointer) {
        start.storeBytes(of: UInt8(truncatingIfNeeded: count), as: UInt8.self)
        var at = start + 1
        for index in 0..<count {
            let mark = marks[index]
            at.storeBytes(of: mark.flags.rawValue, as: UInt8.self)
            at.storeBytes(of: mark.dot.rawValue, toByteOffset: 1, as: UInt64.self)
            at += 9
            guard mark.hasDeadline else { continue }
            at.storeBytes(of: mark.deadline, as: Int64.self)
            at.storeBytes(of: mark.life.rawValue, toByteOffset: 8, as: UInt64.self)
            at += 16
        }
    }
}
