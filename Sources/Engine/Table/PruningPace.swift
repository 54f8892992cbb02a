/// When to look through a queue of unsettled cells for those that no longer exist.
///
/// The settle cut empties these queues. While it stands still they would keep an item for every cell that was ever written.
/// Pruning after each change by a third keeps them in proportion to the live cells, at a constant cost per write.

struct PruningPace {
    private var keptCount = 0

    /// The settle cut of a healthy cluster is younger than this.
    static let stallMilliseconds: Int64 = 5000

    /// `liveMax`: no more cells than this can be waiting.
    mutating func isDue(count: Int, liveMax: Int) -> Bool {
        keptCount = min(keptCount, count, liveMax)
        return count > keptCount + keptCount / 3
    }

    mutating func note(kept count: Int) { keptCount = count }
}
