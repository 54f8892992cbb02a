/// Makes the comparison of ZADD GT and LT apply to concurrently written scores.
///
/// The mark stays with the score until the cell settles. The latest concurrent score decides: if it is marked, the
/// highest or lowest of them all wins. Otherwise it wins itself, so a plain ZADD can still correct a score.
import A2Base

public enum ScoreMark: UInt8, Sendable {
    case highest = 1
    case lowest = 2
}

extension Cell {
    /// The index of the visible base, given the index of the latest one, whose score mark decides. Equal scores resolve
    /// to the same base on every node.
    func applyingScoreMark(ofLatest latest: Int) -> Int {
        guard let mark = bases[latest].scoreMark else { return latest }
        func score(_ index: Int) -> Double { bases[index].value.withView { Double(text: $0) } ?? 0 }
        var best = latest
        for index in bases.indices where !bases[index].yields {
            if mark == .highest ? score(index) > score(best) : score(index) < score(best) { best = index }
        }
        return best
    }
}
