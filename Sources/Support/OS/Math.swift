/// Functions of libm that Swift's standard library lacks, for the distributions and statistics of the benchmarks.
import Glibc

public enum Math {
    public static func exp(_ x: Double) -> Double { Glibc.exp(x) }

    /// exp(x) - 1, accurate near 0.
    public static func expMinusOne(_ x: Double) -> Double { expm1(x) }

    /// The natural logarithm.
    public static func log(_ x: Double) -> Double { Glibc.log(x) }

    /// log(1 + x), accurate near 0.
    public static func log(onePlus x: Double) -> Double { log1p(x) }

    public static func sinh(_ x: Double) -> Double { Glibc.sinh(x) }
}
