/// Lifetime marks determine a key's expiry: they record its creations (births) and the deadlines that writers set or
/// saw.
///
/// A frame leaves at most one mark on a key, under the frame's stamp. The mark may have several roles, which later
/// frames remove individually. `LifetimeRules` interprets a set of marks.
import A2Base

public struct LifetimeMark: Equatable, Sendable {
    public struct Flags: OptionSet, Hashable, Sendable {
        public let rawValue: UInt8
        public init(rawValue: UInt8) { self.rawValue = rawValue }

        /// The frame created the key.
        public static let birth = Flags(rawValue: 1)
        /// EXPIRE or PERSIST. It replaces the EXPIREs that its author had seen.
        public static let expire = Flags(rawValue: 2)
        /// The deadline that was in force after the replica's last write. It outlives a concurrent DEL, as the write does.
        public static let kept = Flags(rawValue: 4)
        /// The author saw several births of the key, so the deadline also applies to the earlier ones.
        public static let spansLives = Flags(rawValue: 8)
        /// The author held no EXPIRE at or below the frame's cut, so the record removes any that a receiver still has.
        /// The receiver may get this frame before the EXPIRE that replaced them, and the deadline must not depend on
        /// whether it has settled them.
        public static let replacesSettled = Flags(rawValue: 16)

        public static let deadlines: Flags = [.expire, .kept]
        public static let roles: Flags = [.birth, .expire, .kept]
        public static let all = Flags(rawValue: 31)
    }

    public var dot: Stamp
    public private(set) var flags: Flags
    /// Unix milliseconds, or `Lifetime.never`.
    public private(set) var deadline: Int64
    /// The latest birth that the author had seen, or the frame's cut if that is later. The deadline applies to the births up
    /// to it.
    public private(set) var life: Stamp

    /// Without a deadline role in `flags`, `deadline` and `life` are ignored, so that equivalent marks have equal
    /// fields.
    @inline(__always)
    public init(dot: Stamp, flags: Flags, deadline: Int64 = Lifetime.never, life: Stamp = .zero) {
        let hasDeadline = !flags.isDisjoint(with: .deadlines)
        self.dot = dot
        self.flags = hasDeadline ? flags : flags.intersection(.birth)
        self.deadline = hasDeadline ? deadline : Lifetime.never
        self.life = hasDeadline ? life : .zero
    }

    /// An EXPIRE that applies to everything written up to its own stamp.
    public init(expireAt deadline: Int64, dot: Stamp) {
        self.init(dot: dot, flags: .expire, deadline: deadline, life: dot)
    }

    @inline(__always)
    public var hasDeadline: Bool { !flags.isDisjoint(with: .deadlines) }

    /// The mark without these roles; nil if no role is left.
    @inline(__always)
    func without(_ roles: Flags) -> LifetimeMark? {
        let left = flags.subtracting(roles)
        return left.isDisjoint(with: .roles) ? nil : LifetimeMark(dot: dot, flags: left, deadline: deadline, life: life)
    }
}

/// A record's change to the key's expiry. It always replaces the kept deadline of its own replica, and those up to the
/// frame's cut.
public struct LifetimeChange: Equatable, Sendable {
    public var flags: LifetimeMark.Flags
    public var deadline: Int64
    /// See `LifetimeMark.life`. Zero if it equals the frame's cut or the frame's own stamp.
    public var life = Stamp.zero

    public init(flags: LifetimeMark.Flags = [], deadline: Int64 = Lifetime.never) {
        self.flags = flags
        self.deadline = deadline
    }

    /// EXPIRE, or PERSIST with `Lifetime.never`.
    @inline(__always)
    public init(expireAt deadline: Int64) {
        self.init(flags: deadline == Lifetime.never ? .expire : .deadlines, deadline: deadline)
    }
}

/// Roles that a record removes from the mark with this dot.
public struct MarkRemoval: Equatable, Sendable {
    public var dot: Stamp
    public var roles: LifetimeMark.Flags

    public init(dot: Stamp, roles: LifetimeMark.Flags) {
        self.dot = dot
        self.roles = roles
    }
}

/// The SET that gives a string its visible value: a birth, whose deadline counts as an EXPIRE until replaced.
public struct WinningSet {
    public var dot: Stamp
    public var deadline: Int64?

    /// Nil for the zero stamp, which names no SET.
    @inline(__always)
    public init?(dot: Stamp, deadline: Int64?) {
        if dot.isZero { return nil }
        self.dot = dot
        self.deadline = deadline
    }
}
