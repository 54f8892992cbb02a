/// Detects stalled event loops by sampling their turn counts.
import A2Base

public struct LoopWatch {
    private var turns: [UInt64]
    /// When each count was last seen to have grown.
    private var grownAt: [MonotonicTime]
    public private(set) var isStalled = false

    /// An idle loop turns ten times a second, so samples closer together than this prove nothing.
    static let toleranceMilliseconds: Int64 = 500

    public init(loopCount: Int, now: MonotonicTime) {
        turns = Array(repeating: 0, count: loopCount)
        grownAt = Array(repeating: now, count: loopCount)
    }

    /// Returns the stalled loops: those whose number in `counts` has not grown for longer than the tolerance, except
    /// the `excused` ones.
    public mutating func look(_ counts: [UInt64], excusing excused: Set<Int> = [], now: MonotonicTime) -> [Int] {
        var stalled: [Int] = []
        for index in turns.indices {
            if counts[index] != turns[index] {
                turns[index] = counts[index]
                grownAt[index] = now
            } else if now - grownAt[index] > Self.toleranceMilliseconds,
                !excused.contains(index)
            {
                stalled.append(index)
            }
        }
        isStalled = !stalled.isEmpty
        return stalled
    }
}
