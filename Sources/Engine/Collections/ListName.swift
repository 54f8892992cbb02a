/// The names of a list's elements. They sort as the elements stand, on every node and for ever, so that a list is a table of
/// cells like any other collection.
///
///     name   = step…, 2
///     step   = 1: before, or 3: behind what the steps in front of it name; stamp (8); number in the frame (1 to 9)
///
/// What is pushed to an end has one step. An element between two others has the shortest name that sorts between theirs. Of
/// two elements that two nodes put at the same place at the same time, the later is nearer to that place.
import Base
import CRDT

public enum ListName {
    static let before: UInt8 = 1
    private static let end: UInt8 = 2
    private static let behind: UInt8 = 3
    private static let stampBytes = 8

    /// Writes a new name between those of two neighbours, either of which may be missing. `number` tells the elements apart
    /// that one frame puts in, and rises with each.
    static func write(
        to name: inout ByteBuffer, left: ByteView?, right: ByteView?, _ stamp: Stamp, number: UInt64,
        from end: ListEnd = .right
    ) {
        // Another region may push onto the same end of the empty list.
        if left == nil, right == nil, end == .left { return compose(&name, .empty, before, stamp, number) }
        let shared = sharedBytes(left, right)
        var (leftDepth, rightDepth) = (shared, shared)
        while true {
            compose(&name, left?.slice(0, leftDepth) ?? .empty, behind, stamp, number)
            if isBetween(name.view, left, right) { return }
            compose(&name, right?.slice(0, rightDepth) ?? .empty, before, stamp, number)
            if isBetween(name.view, left, right) { return }
            let (leftNext, rightNext) = (next(left, leftDepth), next(right, rightDepth))
            // Only names that no a2 has written leave no room between them.
            if leftNext == leftDepth, rightNext == rightDepth { return }
            (leftDepth, rightDepth) = (leftNext, rightNext)
        }
    }

    /// The same for a list that comes from elsewhere as a whole: its first element has the number 0. Every node that imports
    /// the same list gives its elements the same names.
    public static func write(to name: inout ByteBuffer, number: UInt64) {
        compose(&name, .empty, behind, .zero, number)
    }

    /// The steps that both neighbours begin with: every name between them does so too.
    private static func sharedBytes(_ left: ByteView?, _ right: ByteView?) -> Int {
        guard let left, let right else { return 0 }
        var depth = 0
        while case let end = next(left, depth), end > depth, end <= right.count,
            left.slice(depth, end - depth) == right.slice(depth, end - depth)
        { depth = end }
        return depth
    }

    private static func isBetween(_ name: ByteView, _ left: ByteView?, _ right: ByteView?) -> Bool {
        (left.map { $0 < name } ?? true) && (right.map { name < $0 } ?? true)
    }

    /// Where the step at `depth` ends; `depth` itself behind the last.
    private static func next(_ name: ByteView?, _ depth: Int) -> Int {
        guard let name, depth + stampBytes + 1 < name.count, name[depth] != end else { return depth }
        let first = name[depth + 1 + stampBytes]
        let number = name[depth] == before ? ~first : first
        return min(depth + stampBytes + 2 + max(Int(number) - wideNumberMin + 1, 0), name.count)
    }

    private static func compose(
        _ name: inout ByteBuffer, _ prefix: ByteView, _ side: UInt8, _ stamp: Stamp, _ number: UInt64
    ) {
        name.removeAll()
        name.append(prefix)
        name.append(side)
        // Of what stands before an element the later comes first.
        let mask: UInt64 = side == before ? .max : 0
        name.append(littleEndian: (stamp.rawValue ^ mask).byteSwapped)
        append(number, mask: UInt8(truncatingIfNeeded: mask), to: &name)
        name.append(end)
    }

    /// From here on the first byte says how many follow it.
    private static let wideNumberMin = 240

    /// Sorts as the numbers do.
    private static func append(_ number: UInt64, mask: UInt8, to name: inout ByteBuffer) {
        if number < UInt64(wideNumberMin) { return name.append(UInt8(truncatingIfNeeded: number) ^ mask) }
        let bytes = (71 - number.leadingZeroBitCount) / 8
        name.append(UInt8(wideNumberMin - 1 + bytes) ^ mask)
        for index in (0..<bytes).reversed() {
            name.append(UInt8(truncatingIfNeeded: number >> UInt64(8 * index)) ^ mask)
        }
    }

    /// What decides between two names in nearly all cases.
    @inline(__always)
    static func rank(_ name: ByteView) -> UInt64 {
        if name.count >= 8 { return name.word64(at: 0).byteSwapped }
        var rank: UInt64 = 0
        for index in 0..<name.count { rank |= UInt64(name[index]) << UInt64(56 - 8 * index) }
        return rank
    }
}
