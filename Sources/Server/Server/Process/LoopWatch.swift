/// Detects stalled event loops by sampling their turn counts.

struct LoopWatch {
    private var turns: [UInt64]
    /// When each count was last seen to have grown.
    private var grownMilliseconds: [Int64]
    private(set) var isStalled = false

    /// An idle loop turns ten times a second, so samples closer together than this prove nothing.
    static let toleranceMilliseconds: Int64 = 500

    init(loopCount: Int, nowMilliseconds: Int64) {
        turns = Array(repeating: 0, count: loopCount)
        grownMilliseconds = Array(repeating: nowMilliseconds, count: loopCount)
    }

    /// Returns the stalled loops: those whose turn count in `now` has not grown for longer than the tolerance, except
    /// the `excused` ones.
    mutating func look(_ now: [UInt64], excusing excused: Set<Int> = [], nowMilliseconds: Int64) -> [Int] {
        var stalled: [Int] = []
        for index in turns.indices {
            if now[index] != turns[index] {
                turns[index] = now[index]
                grownMilliseconds[index] = nowMilliseconds
            } else if nowMilliseconds - grownMilliseconds[index] > Self.toleranceMilliseconds,
                !excused.contains(index)
            {
                stalled.append(index)
            }
        }
        isStalled = !stalled.isEmpty
        return stalled
    }
}
