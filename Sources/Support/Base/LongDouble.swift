/// C's `long double`, in which Redis computes INCRBYFLOAT: 80 bits on x86-64 and 128 bits on arm64.
import A2CIntrinsics

public struct LongDouble: Comparable, ExpressibleByIntegerLiteral, Sendable {
    let bits: a2_long_double

    init(bits: a2_long_double) { self.bits = bits }

    public init(_ value: Double) { bits = a2_long_double_from(value) }

    public init(integerLiteral value: Int32) { self.init(Double(value)) }

    public static var greatestFiniteMagnitude: LongDouble { LongDouble(bits: a2_long_double_max()) }

    public var isFinite: Bool { a2_long_double_is_finite(bits) }
    public var isZero: Bool { self == 0 }

    public static func == (left: Self, right: Self) -> Bool { a2_long_double_is_equal(left.bits, right.bits) }
    public static func < (left: Self, right: Self) -> Bool { a2_long_double_is_less(left.bits, right.bits) }
    public static func + (left: Self, right: Self) -> Self { Self(bits: a2_long_double_add(left.bits, right.bits)) }
    public static func - (left: Self, right: Self) -> Self { left + -right }
    public static prefix func - (value: Self) -> Self { Self(bits: a2_long_double_negate(value.bits)) }
}
