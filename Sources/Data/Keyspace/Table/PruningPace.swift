/// Decides when to prune cells that no longer exist from a queue of unsettled cells.
///
/// The settle cut drains these queues. While it stalls they would keep an item for every cell ever written. Pruning
/// after each growth by a third keeps them proportional to the live cells, at constant amortized cost per write.

struct PruningPace {
    private var keptCount = 0

    /// In a healthy cluster the settle cut lags by less than this.
    static let stallMilliseconds: Int64 = 5000

    /// `liveMax` is an upper bound on the cells that can be waiting.
    mutating func isDue(count: Int, liveMax: Int) -> Bool {
        keptCount = min(keptCount, count, liveMax)
        return count > keptCount + keptCount / 3
    }

    mutating func note(kept count: Int) { keptCount = count }
}
