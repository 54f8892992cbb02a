/// Position identifiers of the sequence CRDT for lists. Names never change and sort in list order on every node, so a
/// list is a table of cells like any other collection.
///
///     name   = step…, 2
///     step   = 1: before or 3: after the position named by the earlier steps; stamp (8); number in the frame (1 to 9)
///
/// An element pushed to an end has one step. An inserted element gets the shortest name between its neighbours'. Of two
/// concurrent inserts at the same position, the later is nearer to that position.
import A2Base
import A2CRDT

public enum ListName {
    static let before: UInt8 = 1
    private static let end: UInt8 = 2
    private static let behind: UInt8 = 3
    private static let stampBytes = 8
    /// `middleStep` is tried only if the neighbours share this many bytes, which is three steps. Otherwise names use
    /// only steps with the stamps of real writes.
    private static let deepBytes = 30

    /// Writes a new name between those of two neighbours, either of which may be missing. `number` increases with each
    /// element that the frame adds.
    static func write(
        to name: inout ByteBuffer, left: ByteView?, right: ByteView?, _ stamp: Stamp, number: UInt64,
        from end: ListEnd = .right
    ) {
        // Even in an empty list the name records the side of the push, because another region may push onto the same
        // end concurrently.
        if left == nil, right == nil, end == .left {
            return compose(into: &name, prefix: .empty, side: before, stamp: stamp, number: number)
        }
        let shared = sharedBytes(left, right)
        if shared >= deepBytes, let left, let right, let middle = middleStep(left, right, at: shared) {
            name.removeAll()
            name.append(left.slice(0, shared))
            name.reserve(2 * SequenceName.bytesMax)
            name.commit(write(middle, to: name.writable) - 1)
            name.commit(write(Step(toward: .right, stamp, number: number), to: name.writable))
            if isBetween(name.view, left, right) { return }
        }
        var leftDepth = shared
        var rightDepth = shared
        while true {
            compose(
                into: &name, prefix: left?.slice(0, leftDepth) ?? .empty, side: behind, stamp: stamp, number: number)
            if isBetween(name.view, left, right) { return }
            compose(
                into: &name, prefix: right?.slice(0, rightDepth) ?? .empty, side: before, stamp: stamp, number: number)
            if isBetween(name.view, left, right) { return }
            let leftNext = next(left, leftDepth)
            let rightNext = next(right, rightDepth)
            // Only names that a2 did not generate can leave no room between them.
            if leftNext == leftDepth, rightNext == rightDepth { return }
            leftDepth = leftNext
            rightDepth = rightNext
        }
    }

    /// Writes the name of an element of an imported list, numbered from 0. Every node that imports the same list
    /// generates the same names.
    public static func write(to name: inout ByteBuffer, number: UInt64) {
        compose(into: &name, prefix: .empty, side: behind, stamp: .zero, number: number)
    }

    /// An artificial step halfway between the first steps in which the neighbours' names differ; nil if those are
    /// adjacent.
    ///
    /// Inserts that always fall between the two latest elements would each lengthen the name by a step. With halving, a
    /// hundred of them share one step.
    private static func middleStep(_ left: ByteView, _ right: ByteView, at depth: Int) -> Step? {
        func step(of name: ByteView) -> Step? {
            onlyStep(of: name.slice(depth, next(name, depth) - depth), isEnded: false)
        }
        func number(_ step: Step) -> UInt128 { UInt128(step.stamp) << 64 | UInt128(step.number) }
        let lower = step(of: left)
        let upper = step(of: right)
        guard let side = upper?.side ?? lower?.side else { return nil }
        let low = lower.flatMap { $0.side == side ? number($0) : nil } ?? 0
        let high = upper.map(number) ?? .max
        guard high > low, high - low > 1 else { return nil }
        let middle = low + (high - low) / 2
        let rounded = Step(side, UInt64(truncatingIfNeeded: middle >> 64), side == before ? .max : 0)
        return low < number(rounded) && number(rounded) < high
            ? rounded : Step(side, rounded.stamp, UInt64(truncatingIfNeeded: middle))
    }

    /// The length of the neighbours' common steps, which prefix every name between them.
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

    /// The end of the step at `depth`, or `depth` itself after the last step.
    private static func next(_ name: ByteView?, _ depth: Int) -> Int {
        guard let name, depth + stampBytes + 1 < name.count, name[depth] != end else { return depth }
        let first = name[depth + 1 + stampBytes]
        let number = name[depth] == before ? ~first : first
        return min(depth + stampBytes + 2 + max(Int(number) - wideNumberMin + 1, 0), name.count)
    }

    private static func compose(
        into name: inout ByteBuffer, prefix: ByteView, side: UInt8, stamp: Stamp, number: UInt64
    ) {
        name.removeAll()
        name.append(prefix)
        name.reserve(SequenceName.bytesMax)
        name.commit(write(Step(toward: side == before ? .left : .right, stamp, number: number), to: name.writable))
    }

    /// One component of a list element's name. On the side `before`, the stamp and number are inverted, so that steps
    /// always sort by (side, stamp, number).
    struct Step {
        let side: UInt8
        let stamp: UInt64
        let number: UInt64

        init(_ side: UInt8, _ stamp: UInt64, _ number: UInt64) {
            self.side = side
            self.stamp = stamp
            self.number = number
        }

        /// Among inserts before an element, the later sorts first.
        @inline(__always)
        init(toward end: ListEnd, _ stamp: Stamp, number: UInt64) {
            self = end == .left ? Step(before, ~stamp.rawValue, ~number) : Step(behind, stamp.rawValue, number)
        }
    }

    /// From this value up, the first byte gives the number of bytes that follow.
    private static let wideNumberMin = 240

    /// Writes the last step of a name, and returns its length. The encoding of the number preserves its order.
    @inline(__always)
    static func write(_ step: Step, to out: UnsafeMutablePointer<UInt8>) -> Int {
        let mask: UInt8 = step.side == before ? .max : 0
        let number = step.side == before ? ~step.number : step.number
        let bytes = number < UInt64(wideNumberMin) ? 0 : (71 - number.leadingZeroBitCount) / 8
        out[0] = step.side
        UnsafeMutableRawPointer(out + 1).storeBytes(of: step.stamp.bigEndian, as: UInt64.self)
        out[9] = (bytes == 0 ? UInt8(truncatingIfNeeded: number) : UInt8(wideNumberMin - 1 + bytes)) ^ mask
        for index in 0..<bytes { out[9 + bytes - index] = UInt8(truncatingIfNeeded: step.number >> UInt64(8 * index)) }
        out[10 + bytes] = end
        return 11 + bytes
    }

    /// Decodes a name that is exactly one step, as `write` encodes it; nil for any other name. Without `isEnded`, the
    /// name must lack its terminating byte.
    @inline(__always)
    static func onlyStep(of name: ByteView, isEnded: Bool = true) -> Step? {
        let shortestBytes = isEnded ? 11 : 10
        guard name.count >= shortestBytes, name[0] == before || name[0] == behind,
            !isEnded || name[name.count - 1] == end
        else { return nil }
        let mask: UInt8 = name[0] == before ? .max : 0
        var number = UInt64(name[9] ^ mask)
        let bytes = max(Int(number) - wideNumberMin + 1, 0)
        guard name.count == shortestBytes + bytes, bytes <= 8 else { return nil }
        if bytes > 0 {
            number = (10..<10 + bytes).reduce(0) { $0 << 8 | UInt64(name[$1] ^ mask) }
            guard number >= UInt64(wideNumberMin), name[10] != mask else { return nil }
        }
        return Step(name[0], name.word64(at: 1).bigEndian, mask == 0 ? number : ~number)
    }

    /// A sort prefix that decides nearly all comparisons of names.
    @inline(__always)
    static func rank(_ name: ByteView) -> UInt64 {
        if name.count >= 8 { return name.word64(at: 0).byteSwapped }
        var rank: UInt64 = 0
        for index in 0..<name.count { rank |= UInt64(name[index]) << UInt64(56 - 8 * index) }
        return rank
    }
}
