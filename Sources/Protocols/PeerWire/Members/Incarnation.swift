/// An incarnation identifies one data directory, or one run of a node that has none.
///
/// The low 112 bits are random and identify the directory. The high 16 are a counter, incremented when the node reuses
/// a freed replica id, so that no peer confuses it with the run that had the id before.
import A2Base

public enum Incarnation {
    private static let countBits = 16

    public static func isOfOneDirectory(_ left: UInt128, _ right: UInt128) -> Bool {
        left << countBits == right << countBits
    }

    public static func next(_ incarnation: UInt128) -> UInt128 { incarnation &+ 1 << (128 - countBits) }
}
